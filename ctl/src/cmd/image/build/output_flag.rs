//! `ctl build -o`.

use std::ffi::OsStr;

use super::Args;
use crate::output::flag::{self, OutputFlag};

impl OutputFlag for Args {
    const VALUE_NAME: &str = "DESTINATION";
    const HELP: &str = "Same as --export, except that table or json selects the output format";

    fn set_output(&mut self, value: &OsStr) -> Result<(), String> {
        self.export.push(flag::text(value)?.to_owned());
        Ok(())
    }
}
