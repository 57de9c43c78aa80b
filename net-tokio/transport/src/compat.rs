//! Former names of released public items. They stay available so that programs written against an
//! earlier release still compile; new code must not use them.

use crate::listeners::ListenerProperties;

impl ListenerProperties {
    #[deprecated = "renamed to `is_listener_property`"]
    #[doc(hidden)]
    pub fn is_one(name: &str) -> bool {
        Self::is_listener_property(name)
    }
}
