//! The handlers for classic, consumer and streams groups, and for their offsets.

pub(super) mod classic_groups;
pub(super) mod consumer_groups;
pub(super) mod delete_groups;
pub(super) mod group_admin;
pub(super) mod offsets;
pub(super) mod streams_groups;
