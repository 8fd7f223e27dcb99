//! `ctl audit`: who changed what.

use std::process::ExitCode;

use proto::v1::users_client::UsersClient;
use proto::v1::{AuditEntry, ListAuditRequest};
use serde::Serialize;

use crate::error::CommandError;
use crate::global::Global;
use crate::output::{self, Row, time};

/// Show the audit log of the cluster
#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// List audit log entries, newest first
    Ls {
        /// Show only the actions of this user
        #[arg(long, value_name = "NAME", default_value = "", hide_default_value = true)]
        user: String,
        /// Maximum number of entries to show
        #[arg(long, short = 'n', value_name = "COUNT", default_value_t = 100)]
        limit: u32,
    },
}

#[derive(Debug, Serialize)]
struct AuditRow {
    number: u64,
    at: String,
    user: String,
    action: String,
    object: String,
    refused: String,
}

impl From<AuditEntry> for AuditRow {
    fn from(entry: AuditEntry) -> Self {
        let AuditEntry { number, at_ms, user, action, object, refused } = entry;
        Self { number, at: time::rfc3339(at_ms), user, action, object, refused }
    }
}

impl Row for AuditRow {
    fn headings() -> Vec<&'static str> {
        vec!["TIME", "USER", "ACTION", "OBJECT", "REFUSED"]
    }
    fn cells(&self) -> Vec<String> {
        vec![
            self.at.clone(),
            self.user.clone(),
            self.action.clone(),
            self.object.clone(),
            self.refused.clone(),
        ]
    }
}

/// Performs the command.
pub async fn run(global: &Global, command: Command) -> Result<ExitCode, CommandError> {
    let Command::Ls { user, limit } = command;
    let mut client = UsersClient::new(super::controller(global).await?);
    let entries = client.list_audit(ListAuditRequest { limit, user, before: 0 }).await?.into_inner().entries;
    output::list(global.output, &entries.into_iter().map(AuditRow::from).collect::<Vec<_>>());
    Ok(ExitCode::SUCCESS)
}
