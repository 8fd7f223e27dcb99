//! `ctl alert receiver` and `ctl alert test`: where alerts are sent.

use std::path::{Path, PathBuf};

use ctl_client::input;
use ctl_client::view::printable;
use ctl_client::view::status::severity_name;
use proto::v1::{self, Severity};
use serde::Serialize;
use serde_json::json;

use super::Client;
use crate::error::{CommandError, Kind};
use crate::output::{self, Format, Row};

const MAX_FILE_BYTES: u64 = 16 << 10;

/// Manage receivers: where alerts are sent
#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Add a receiver, or replace the one with that name
    #[command(visible_alias = "create")]
    Add(Box<AddArgs>),
    /// List receivers, with the error of their last alert or heartbeat
    #[command(visible_alias = "list")]
    Ls,
    /// Remove a receiver
    #[command(visible_alias = "remove")]
    Rm {
        /// Receiver name
        #[arg(value_name = "NAME")]
        receiver: String,
    },
}

/// Add a receiver, or replace the one with that name
#[derive(Debug, clap::Args)]
pub struct AddArgs {
    /// Receiver name
    name: String,
    /// What is at the URL. A heartbeat gets no alerts, but regular requests while the cluster has a leader
    #[arg(long = "type", value_name = "TYPE")]
    #[arg(value_parser = ["webhook", "slack", "discord", "ntfy", "alertmanager", "mail", "heartbeat"])]
    kind: String,
    /// Where to send to; it is stored encrypted, and only its host is shown again. For mail: smtp://USER@HOST (STARTTLS) or smtps://USER@HOST
    #[arg(long, value_name = "URL", required_unless_present = "url_file", conflicts_with = "url_file")]
    url: Option<String>,
    /// Read the URL from a file, or from standard input with -, to keep it out of the shell's history
    #[arg(long, value_name = "FILE")]
    url_file: Option<PathBuf>,
    /// Add an HTTP header to each request; it is stored encrypted
    #[arg(long, value_name = "NAME=VALUE", value_parser = header)]
    header: Vec<(String, String)>,
    /// Go template for the body of a webhook [default: the alert as JSON]
    #[arg(long, value_name = "TEMPLATE")]
    template: Option<String>,
    /// Send only alerts that are at least this severe: info, warning or critical
    #[arg(long, value_name = "SEVERITY", default_value = "warning", value_parser = severity)]
    min_severity: Severity,
    /// Time between the requests of a heartbeat [default: 1m]
    #[arg(long, value_name = "DURATION", value_parser = super::seconds)]
    interval: Option<u32>,
    /// Send only the alerts of this stack, whose name may end with *; repeatable [default: all alerts]
    #[arg(long = "stack", value_name = "STACK")]
    stacks: Vec<String>,
    /// What messages call this cluster [default: the dashboard's host name, or the cluster's ID]
    #[arg(long, value_name = "NAME")]
    cluster_name: Option<String>,
    /// Sender of mails
    #[arg(long, value_name = "ADDRESS", required_if_eq("kind", "mail"))]
    from: Option<String>,
    /// Recipient of mails; repeatable
    #[arg(long, value_name = "ADDRESS", required_if_eq("kind", "mail"))]
    to: Vec<String>,
    /// Read the mail server's password from a file, or from standard input with -; it is stored encrypted
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,
    /// Verify the mail server with these CA certificates (PEM) [default: those of the controller's host]
    #[arg(long, value_name = "FILE")]
    ca_file: Option<PathBuf>,
}

/// Reads `NAME=VALUE`, or curl's `NAME: VALUE`.
fn header(text: &str) -> Result<(String, String), &'static str> {
    let (name, value) = text.split_once(['=', ':']).ok_or("expected NAME=VALUE")?;
    Ok((name.to_owned(), value.trim().to_owned()))
}

fn severity(text: &str) -> Result<Severity, &'static str> {
    let mut all = [Severity::Info, Severity::Warning, Severity::Critical].into_iter();
    all.find(|severity| severity_name(*severity) == text).ok_or("expected info, warning or critical")
}

#[derive(Debug, Serialize)]
pub(super) struct ReceiverRow {
    name: String,
    r#type: String,
    host: String,
    template: String,
    min_severity: &'static str,
    interval_seconds: u32,
    error: String,
    stacks: Vec<String>,
    cluster_name: String,
}

impl ReceiverRow {
    pub(super) fn all(receivers: Vec<v1::Receiver>) -> Vec<Self> {
        let row = |receiver: v1::Receiver| {
            let min_severity = severity_name(receiver.min_severity());
            let v1::Receiver {
                name,
                r#type,
                host,
                template,
                interval_seconds,
                error,
                stacks,
                cluster_name,
                ..
            } = receiver;
            Self { name, r#type, host, template, min_severity, interval_seconds, error, stacks, cluster_name }
        };
        receivers.into_iter().map(row).collect()
    }
}

impl Row for ReceiverRow {
    fn headings() -> Vec<&'static str> {
        vec!["NAME", "TYPE", "HOST", "RECEIVES", "ERROR"]
    }
    fn cells(&self) -> Vec<String> {
        let mut receives = match (self.r#type.as_str(), self.interval_seconds) {
            ("heartbeat", 0) => "a request every minute".to_owned(),
            ("heartbeat", seconds) => format!("a request every {seconds}s"),
            _ if self.min_severity == "critical" => "critical".to_owned(),
            _ => format!("{} and worse", self.min_severity),
        };
        if !self.stacks.is_empty() {
            receives += &format!(", of {}", self.stacks.join(", "));
        }
        vec![self.name.clone(), self.r#type.clone(), self.host.clone(), receives, self.error.clone()]
    }
}

pub(super) async fn run(client: &mut Client, format: Format, command: Command) -> Result<(), CommandError> {
    match command {
        Command::Add(args) => {
            let url = match &args.url_file {
                Some(file) => read_text(file)?,
                None => args.url.unwrap_or_default(),
            };
            let optional = |file: Option<PathBuf>| file.map_or(Ok(String::new()), |file| read_text(&file));
            let mail = v1::MailSettings {
                from: args.from.unwrap_or_default(),
                to: args.to,
                password: optional(args.password_file)?,
                ca_certificates: optional(args.ca_file)?,
            };
            let mail = Some(mail).filter(|mail| *mail != v1::MailSettings::default());
            if !args.stacks.is_empty() || args.cluster_name.is_some() {
                super::require_stacks(client).await?;
            }
            let receiver = Some(v1::Receiver {
                name: args.name.clone(),
                r#type: args.kind,
                template: args.template.unwrap_or_default(),
                min_severity: args.min_severity.into(),
                interval_seconds: args.interval.unwrap_or_default(),
                stacks: args.stacks,
                cluster_name: args.cluster_name.unwrap_or_default(),
                ..v1::Receiver::default()
            });
            let headers = args.header.into_iter().collect();
            client.set_receiver(v1::SetReceiverRequest { receiver, url, headers, mail }).await?;
            output::result(format, &args.name, &json!({ "name": args.name }));
            output::note(&format!("send it a test message:  ctl alert test {}", printable(&args.name)));
        }
        Command::Ls => {
            let listed = client.list_alerts(v1::ListAlertsRequest {}).await?.into_inner();
            output::list(format, &ReceiverRow::all(listed.receivers));
        }
        Command::Rm { receiver } => {
            client.remove_receiver(v1::RemoveReceiverRequest { name: receiver.clone() }).await?;
            output::result(format, &receiver, &json!({ "name": receiver }));
        }
    }
    Ok(())
}

fn read_text(path: &Path) -> Result<String, CommandError> {
    let failed = |error| CommandError::file(path, &error);
    let bytes = input::read_or_stdin(path, MAX_FILE_BYTES).map_err(|error| match error.kind() {
        std::io::ErrorKind::FileTooLarge => failed(error).of_kind(Kind::Invalid),
        _ => failed(error),
    })?;
    Ok(compose::decode(&bytes).map_err(failed)?.trim().to_owned())
}

/// Sends a test message to these receivers, or to all. It is an error if any does not accept it.
pub(super) async fn test(
    client: &mut Client,
    format: Format,
    names: Vec<String>,
) -> Result<(), CommandError> {
    let tested = client.test_receivers(v1::TestReceiversRequest { names }).await?.into_inner();
    let rows = ReceiverRow::all(tested.receivers);
    let line = |row: &ReceiverRow| match row.error.as_str() {
        "" => format!("{}: delivered to {}", row.name, row.host),
        error => format!("{}: failed: {error}", row.name),
    };
    match format {
        Format::Json => output::json(&rows),
        Format::Table => rows.iter().for_each(|row| output::line(&printable(&line(row)))),
    }
    let failed: Vec<&str> = rows.iter().filter(|row| !row.error.is_empty()).map(|row| &*row.name).collect();
    if failed.is_empty() {
        return Ok(());
    }
    Err(CommandError::new(Kind::Unavailable, format!("the test message did not reach {}", failed.join(", ")))
        .hint("check the URL, and that the controllers can reach it; `ctl alert receiver add` replaces a receiver"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_file_is_read_as_windows_saves_it() {
        let text = "\u{feff}https://example.org/hook \r\n";
        let file = tempfile::NamedTempFile::new().unwrap();
        for bytes in [text.as_bytes().to_vec(), text.encode_utf16().flat_map(u16::to_le_bytes).collect()] {
            std::fs::write(&file, bytes).unwrap();
            assert_eq!(read_text(file.path()).unwrap(), "https://example.org/hook");
        }
    }
}
