//! Former names of released public items. They stay available so that programs written against an
//! earlier release still compile; new code must not use them.

use crate::config::{InvalidConfig, ServerConfig};

impl ServerConfig {
    #[deprecated = "renamed to `resolve`"]
    #[doc(hidden)]
    pub fn settle(&mut self) -> Result<Vec<String>, Vec<InvalidConfig>> {
        self.resolve()
    }

    #[deprecated = "renamed to `advertised_address_warnings`"]
    #[doc(hidden)]
    pub fn misleading(&self) -> Vec<String> {
        self.advertised_address_warnings()
    }

    #[deprecated = "renamed to `unauthenticated_addresses`"]
    #[doc(hidden)]
    pub fn open_to_everybody(&self) -> Option<String> {
        self.unauthenticated_addresses()
    }
}
