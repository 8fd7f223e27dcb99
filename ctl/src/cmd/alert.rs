//! `ctl alert`: the findings of `ctl status` that last, who is told of them, and silences.

mod receiver;

use std::process::ExitCode;

use container_spec::notation;
use ctl_client::view::status::FindingView;
use proto::v1::alerts_client::AlertsClient;
use proto::v1::{self, ListAlertsResponse};
use serde::Serialize;
use serde_json::json;

use self::receiver::ReceiverRow;
use crate::error::{CommandError, Kind};
use crate::global::Global;
use crate::output::{self, Format, Row, time};

/// Manage alerts: messages about problems that last
#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// List the alerts that are firing, and the silences
    #[command(visible_alias = "list")]
    Ls,
    /// Manage receivers: where alerts are sent
    #[command(subcommand)]
    Receiver(receiver::Command),
    /// Send a test message to receivers
    Test {
        /// Receiver names [default: all]
        #[arg(value_name = "NAME")]
        receivers: Vec<String>,
    },
    /// Set how long a problem must last before its alert is sent
    Delay {
        /// From 1s to 1h; a new cluster has 1m
        #[arg(value_name = "DURATION", value_parser = seconds)]
        seconds: u32,
    },
    /// Send no messages about some alerts for a while, and print the silence's ID
    Silence {
        /// Only this check, such as node-down; `ctl status` shows it in brackets [default: all]
        #[arg(long, value_name = "CHECK", value_parser = clap::builder::NonEmptyStringValueParser::new())]
        check: Option<String>,
        /// Only the service, node or other object with this name, which may end with * [default: all]
        #[arg(long, value_name = "NAME", value_parser = clap::builder::NonEmptyStringValueParser::new())]
        object: Option<String>,
        /// Only the alerts about this stack, and its services, volumes and routes [default: all]
        #[arg(long, value_name = "STACK", value_parser = clap::builder::NonEmptyStringValueParser::new())]
        stack: Option<String>,
        /// How long the silence lasts, such as 2h or 7d
        #[arg(long = "for", value_name = "DURATION", value_parser = seconds)]
        seconds: u32,
        /// The reason, shown by `ctl alert ls`
        #[arg(long, value_name = "TEXT")]
        comment: Option<String>,
    },
    /// End a silence
    Unsilence {
        /// Silence ID, from `ctl alert ls`
        id: u64,
    },
}

fn seconds(text: &str) -> Result<u32, String> {
    match u32::try_from(notation::duration(text)?.as_secs()) {
        Ok(0) => Err("expected at least 1s".to_owned()),
        Ok(seconds) => Ok(seconds),
        Err(_) => Err("the duration is too long".to_owned()),
    }
}

#[derive(Debug, Serialize)]
struct SilenceRow {
    id: u64,
    check: String,
    object: String,
    until_ms: u64,
    comment: String,
    user: String,
    stack: String,
}

impl From<v1::Silence> for SilenceRow {
    fn from(silence: v1::Silence) -> Self {
        let v1::Silence { id, check, object, until_ms, comment, user, stack } = silence;
        Self { id, check, object, until_ms, comment, user, stack }
    }
}

impl Row for SilenceRow {
    fn headings() -> Vec<&'static str> {
        vec!["SILENCE", "CHECK", "OBJECT", "STACK", "UNTIL", "USER", "COMMENT"]
    }
    fn cells(&self) -> Vec<String> {
        let or_all = |text: &str| if text.is_empty() { "*" } else { text }.to_owned();
        let until = time::rfc3339(self.until_ms);
        vec![
            self.id.to_string(),
            or_all(&self.check),
            or_all(&self.object),
            or_all(&self.stack),
            until,
            self.user.clone(),
            self.comment.clone(),
        ]
    }
}

type Client = AlertsClient;

/// Performs the command.
pub async fn run(global: &Global, command: Command) -> Result<ExitCode, CommandError> {
    let mut client = Client::new(super::controller(global).await?);
    let format = global.output;
    match command {
        Command::Ls => list(format, client.list_alerts(v1::ListAlertsRequest {}).await?.into_inner()),
        Command::Receiver(command) => receiver::run(&mut client, format, command).await?,
        Command::Test { receivers } => receiver::test(&mut client, format, receivers).await?,
        Command::Delay { seconds } => {
            client.set_alert_delay(v1::SetAlertDelayRequest { seconds }).await?;
            let text = format!("alerts are sent once a problem has lasted {seconds}s");
            output::result(format, &text, &json!({ "delay_seconds": seconds }));
        }
        Command::Silence { check, object, stack, seconds, comment } => {
            if stack.is_some() {
                require_stacks(&mut client).await?;
            }
            let request = v1::CreateSilenceRequest {
                check: check.unwrap_or_default(),
                object: object.unwrap_or_default(),
                stack: stack.unwrap_or_default(),
                duration_seconds: seconds.into(),
                comment: comment.unwrap_or_default(),
            };
            let silence = client.create_silence(request).await?.into_inner().silence.unwrap_or_default();
            output::result(format, &silence.id.to_string(), &SilenceRow::from(silence));
        }
        Command::Unsilence { id } => {
            client.remove_silence(v1::RemoveSilenceRequest { id }).await?;
            output::result(format, &id.to_string(), &json!({ "id": id }));
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// An older controller would ignore the stack, and send or silence all alerts.
async fn require_stacks(client: &mut Client) -> Result<(), CommandError> {
    if client.list_alerts(v1::ListAlertsRequest {}).await?.into_inner().supports_stacks {
        return Ok(());
    }
    Err(CommandError::new(Kind::Invalid, "the controllers are too old for --stack and --cluster-name")
        .hint("upgrade them first; `ctl controller ls` shows their versions"))
}

fn list(format: Format, listed: ListAlertsResponse) {
    let silences: Vec<_> = listed.silences.into_iter().map(SilenceRow::from).collect();
    if format == Format::Json {
        return output::json(&json!({
            "alerts": listed.alerts.iter().map(FindingView::from).collect::<Vec<_>>(),
            "receivers": ReceiverRow::all(listed.receivers),
            "silences": silences,
            "delay_seconds": listed.delay_seconds,
            "now_ms": listed.now_ms,
        }));
    }
    if listed.alerts.is_empty() {
        output::line(&format!(
            "No alerts are firing. A problem becomes one after {}s.",
            listed.delay_seconds
        ));
    }
    for alert in &listed.alerts {
        output::line(&super::status::describe(alert, listed.now_ms, output::is_coloured(&std::io::stdout())));
    }
    if !silences.is_empty() {
        output::line(&format!("\n{}", output::table(&silences)));
    }
    if listed.receivers.is_empty() {
        output::note("there is no receiver, so alerts are not sent:  ctl alert receiver add --help");
    }
}
