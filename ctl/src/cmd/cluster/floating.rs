//! Floating addresses: `ctl cluster floating-address`, and `--floating-address` of `ctl cluster update`.

use std::time::{Duration, Instant};

use proto::v1::failover_report::Role;
use proto::v1::floating_addresses_client::FloatingAddressesClient;
use proto::v1::{FloatingCandidate, GetFloatingAddressesRequest, SetFloatingAddressesRequest};
use serde::Serialize;

use crate::error::{CommandError, Kind};
use crate::global::Global;
use crate::output::{self, Row};

/// How long a router may take to acquire new addresses; its hook alone has 30 seconds.
const TIMEOUT: Duration = Duration::from_secs(40);
/// How long all routers may say that they cannot hold them: reports about the previous addresses are over by then.
const UNAVAILABLE_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug, Serialize)]
struct CandidateRow {
    node: String,
    state: &'static str,
    addresses: Vec<String>,
    problem: String,
}

impl From<FloatingCandidate> for CandidateRow {
    fn from(candidate: FloatingCandidate) -> Self {
        let state = candidate.report.as_ref().map_or("unreachable", |report| match report.role() {
            Role::Unavailable => "unavailable",
            Role::Standby => "standby",
            Role::Holder => "holder",
            Role::Restarting => "restarting",
        });
        let report = candidate.report.unwrap_or_default();
        let printable = |text: &String| text.replace(char::is_control, " ");
        Self {
            node: candidate.node_name,
            state,
            addresses: report.addresses.iter().map(printable).collect(),
            problem: printable(&report.problem),
        }
    }
}

impl Row for CandidateRow {
    fn headings() -> Vec<&'static str> {
        vec!["NODE", "STATE", "ADDRESSES", "PROBLEM"]
    }

    fn cells(&self) -> Vec<String> {
        vec![self.node.clone(), self.state.to_owned(), self.addresses.join(", "), self.problem.clone()]
    }
}

fn rows(candidates: Vec<FloatingCandidate>) -> Vec<CandidateRow> {
    let mut rows: Vec<_> = candidates.into_iter().map(CandidateRow::from).collect();
    rows.sort_by(|one, other| one.node.cmp(&other.node));
    rows
}

/// Replaces the addresses, and waits until a node holds them.
pub(super) async fn update(global: &Global, mut addresses: Vec<String>) -> Result<(), CommandError> {
    addresses.retain(|address| !address.is_empty());
    let mut client = FloatingAddressesClient::new(crate::cmd::controller(global).await?);
    client.set_floating_addresses(SetFloatingAddressesRequest { addresses }).await?;
    let began = Instant::now();
    loop {
        let status = client.get_floating_addresses(GetFloatingAddressesRequest {}).await?.into_inner();
        let addresses = status.addresses.join(", ");
        if addresses.is_empty() {
            return Ok(());
        }
        if !status.has_routes {
            output::note(&format!("a node will hold {addresses} once a service has a route"));
            return Ok(());
        }
        let rows = rows(status.candidates);
        if let Some(holder) = rows.iter().find(|row| row.addresses == status.addresses) {
            output::note(&format!("node {} holds {addresses}", holder.node));
            return Ok(());
        }
        let none_can = rows.iter().all(|row| row.state == "unavailable");
        if began.elapsed() > if none_can { UNAVAILABLE_TIMEOUT } else { TIMEOUT } {
            let why = match rows.iter().find(|row| !row.problem.is_empty()) {
                Some(row) => format!("node {}: {}", row.node, row.problem),
                None => "no router with a current agent is reachable".to_owned(),
            };
            let message = format!("the setting is saved, but no node holds {addresses}: {why}");
            let error = CommandError::new(Kind::NotConverged, message);
            return Err(error.hint("see each router's state:  ctl cluster floating-address"));
        }
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}

/// Lists the nodes that may hold the addresses.
pub(super) async fn show(global: &Global) -> Result<(), CommandError> {
    let mut client = FloatingAddressesClient::new(crate::cmd::controller(global).await?);
    let status = client.get_floating_addresses(GetFloatingAddressesRequest {}).await?.into_inner();
    let rows = rows(status.candidates);
    output::list(global.output, &rows);
    if status.addresses.is_empty() {
        output::note(
            "this cluster has no floating address; set one:  ctl cluster update --floating-address IP",
        );
    } else if rows.iter().all(|row| row.addresses.is_empty()) {
        output::note(&format!("no node holds {}", status.addresses.join(", ")));
    }
    Ok(())
}
