//! `ctl service requests`: the latest requests that failed or were slow.

use std::process::ExitCode;

use proto::v1::requests_client::RequestsClient;
use proto::v1::{ListRequestsRequest, RecordedRequest};
use serde::Serialize;

use crate::error::CommandError;
use crate::global::Global;
use crate::output::{self, Row, time};

/// List the latest requests to a service's routes that got a 5xx, or took a second or longer
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Service name or ID
    service: String,
    /// Show only those of this route, such as shop.example.com/api
    #[arg(long, value_name = "HOST[/PATH]")]
    route: Option<String>,
}

#[derive(Debug, Serialize)]
struct RequestRow {
    at: String,
    status: u32,
    duration_ms: u64,
    route: String,
    method: String,
    path: String,
    node: String,
    reason: String,
}

impl From<RecordedRequest> for RequestRow {
    fn from(request: RecordedRequest) -> Self {
        let RecordedRequest { at_ms, route, method, path, status, duration_ms, reason, node } = request;
        Self { at: time::rfc3339(at_ms), status, duration_ms, route, method, path, node, reason }
    }
}

impl Row for RequestRow {
    fn headings() -> Vec<&'static str> {
        vec!["TIME", "STATUS", "DURATION", "ROUTE", "REQUEST", "NODE", "REASON"]
    }

    fn cells(&self) -> Vec<String> {
        vec![
            self.at.clone(),
            self.status.to_string(),
            format!("{} ms", self.duration_ms),
            self.route.clone(),
            format!("{} {}", self.method, self.path),
            self.node.clone(),
            self.reason.clone(),
        ]
    }
}

pub(super) async fn run(global: &Global, args: Args) -> Result<ExitCode, CommandError> {
    let mut client = RequestsClient::new(crate::cmd::controller(global).await?);
    let route = args.route.unwrap_or_default();
    // `ctl service routes` shows a route with its scheme.
    let route = route.trim_start_matches("https://").trim_start_matches("http://").trim_end_matches('/');
    let request = ListRequestsRequest { service: args.service, route: route.to_owned() };
    let listed = client.list_requests(request).await?.into_inner();
    output::warnings(&listed.warnings);
    output::list(global.output, &listed.requests.into_iter().map(RequestRow::from).collect::<Vec<_>>());
    Ok(ExitCode::SUCCESS)
}
