//! Former names of released public items. They stay available so that programs written against an
//! earlier release still compile; new code must not use them.

use std::time::Duration;

use crate::fault_injection::{Fault, FaultInjector, FaultStatus};

impl FaultInjector {
    #[deprecated = "renamed to `fired`"]
    #[doc(hidden)]
    pub async fn struck(&self, number: u64, max_wait: Duration) -> Option<FaultStatus> {
        self.fired(number, max_wait).await
    }

    #[deprecated = "renamed to `resume`"]
    #[doc(hidden)]
    pub fn go_on(&self) {
        self.resume();
    }
}

impl Fault {
    #[deprecated = "renamed to `at_response`"]
    #[doc(hidden)]
    pub fn at_answer(api: &str, act: &str) -> Self {
        Self::at_response(api, act)
    }
}
