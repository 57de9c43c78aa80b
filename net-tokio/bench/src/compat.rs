//! Former names of released public items. They stay available so that programs written against an
//! earlier release still compile; new code must not use them.

use std::io::Write;

use verdict_client::ClientSecurity;

use crate::{Bench, BenchError};

impl Bench {
    #[deprecated = "renamed to `run_with_security`"]
    #[doc(hidden)]
    pub fn run_by(
        &self,
        security: &ClientSecurity,
        out: &mut impl Write,
    ) -> Result<(), BenchError> {
        self.run_with_security(security, out)
    }
}
