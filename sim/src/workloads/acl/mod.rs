//! A client whose ACLs change, and the admin client that changes them.

pub(crate) mod admin;
pub(crate) mod restricted;
