//! firewalld since 2.2, which owns its table: our interfaces go into its zone `trusted`, until it is restarted.
//!
//! A zone of our own would take a reload, which discards the administrator's runtime rules.

use std::{
    io,
    process::{Command, Stdio},
};

use super::super::{
    Socket,
    batch::{Sees, list_rules},
};

pub(super) const TABLE: &str = "firewalld";
/// Holds a rule for each interface that is in a zone.
const DISPATCH_CHAIN: &str = "filter_INPUT_POLICIES";
const TIMEOUT_SECONDS: &str = "60";

/// Adds those of the interfaces that are in no zone yet. One that the administrator has put into another stays there.
pub(super) fn trust(socket: &mut Socket, interfaces: &[&str]) -> io::Result<()> {
    let mut missing = interfaces.to_vec();
    let list = |sequence| list_rules(Sees::Inet, TABLE, Some(DISPATCH_CHAIN), sequence);
    socket.request(list, |rule| missing.retain(|name| !mentions(rule, name)))?;
    if missing.is_empty() {
        return Ok(());
    }
    let mut line = vec!["firewall-cmd".to_owned(), "--zone=trusted".to_owned()];
    line.extend(missing.iter().map(|name| format!("--add-interface={}", name.replace('*', "+"))));
    let reason = match Command::new("timeout").arg(TIMEOUT_SECONDS).args(&line).stdin(Stdio::null()).output()
    {
        Ok(output) if output.status.success() => return Ok(()),
        Ok(output) => {
            String::from_utf8_lossy(&output.stderr).lines().last().unwrap_or("no answer").to_owned()
        }
        Err(error) => error.to_string(),
    };
    Err(io::Error::other(format!(
        "firewalld blocks them; run `{}`, and again with --permanent ({reason})",
        line.join(" ")
    )))
}

/// Whether a rule compares with this name: its bytes follow the header of a value.
fn mentions(rule: &[u8], interface: &str) -> bool {
    let value = [&1_u16.to_ne_bytes(), interface.trim_end_matches('*').as_bytes()].concat();
    rule.windows(value.len()).any(|part| part == value)
}
