//! The services FloatingAddresses, for users, and Failover, which relays the reports of routers. Reports never reach
//! the log: a new leader has them all within a second.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use controller_api::error::ApiError;
use controller_base::caller::Caller;
use controller_ca::identity::known_node;
use controller_consensus::store::ProposeError;
use controller_core::{Command, NodeId, Refusal, SpecError};
use parking_lot::Mutex;
use proto::v1::failover_report::Role;
use proto::v1::failover_server::Failover;
use proto::v1::floating_addresses_server::FloatingAddresses;
use proto::{Reply, v1};
use tonic::{Request, Response};

use crate::Context;

/// An older report is not shown to users.
const MAX_SHOWN_AGE: Duration = Duration::from_secs(3);
/// An older report is dropped: its agent has had time to restart.
const MAX_AGE: Duration = Duration::from_secs(15);
/// The largest report, in bytes.
const MAX_REPORT: usize = 8 << 10;

/// Serves both services. Clones share the reports.
#[derive(Clone, Debug)]
pub(crate) struct FloatingApi {
    context: Context,
    reports: Arc<Mutex<BTreeMap<NodeId, (Instant, v1::FailoverReport)>>>,
}

#[tonic::async_trait]
impl FloatingAddresses for FloatingApi {
    async fn get_floating_addresses(
        &self,
        _: Request<v1::GetFloatingAddressesRequest>,
    ) -> Reply<v1::GetFloatingAddressesResponse> {
        let state = self.context.store.state();
        let reports = self.reports.lock();
        let current = |id: &NodeId| {
            let (at, report) = reports.get(id)?;
            let limit = if report.role() == Role::Restarting { MAX_AGE } else { MAX_SHOWN_AGE };
            (at.elapsed() < limit).then(|| report.clone())
        };
        let candidates = state
            .floating_candidates()
            .map(|node| v1::FloatingCandidate { node_name: node.name.clone(), report: current(&node.id) });
        Ok(Response::new(v1::GetFloatingAddressesResponse {
            addresses: state.floating_addresses().iter().map(ToString::to_string).collect(),
            candidates: candidates.collect(),
            has_routes: state.routes().next().is_some() || state.registry().settings.host_name().is_some(),
        }))
    }

    async fn set_floating_addresses(
        &self,
        request: Request<v1::SetFloatingAddressesRequest>,
    ) -> Reply<v1::SetFloatingAddressesResponse> {
        let caller = Caller::of(request.extensions())?;
        let parsed: Result<Vec<IpAddr>, _> =
            request.get_ref().addresses.iter().map(|text| text.parse()).collect();
        let rule = "must be an IP address without a prefix length, such as 192.0.2.10".to_owned();
        let mut addresses =
            parsed.map_err(|_| ApiError::Field(SpecError { field: "floating_address".into(), rule }))?;
        addresses.sort_unstable();
        addresses.dedup();
        let command = Command::SetFloatingAddresses { addresses };
        self.context.store.propose_as(&caller, command).await.map_err(|error| match error {
            // Not a field of a service's specification, as it would be reported.
            ProposeError::Refused(Refusal::Invalid(field)) => ApiError::Field(field),
            other => other.into(),
        })?;
        Ok(Response::new(v1::SetFloatingAddressesResponse {}))
    }
}

#[tonic::async_trait]
impl Failover for FloatingApi {
    async fn exchange_reports(
        &self,
        request: Request<v1::FailoverReport>,
    ) -> Reply<v1::ExchangeReportsResponse> {
        let caller = known_node(&self.context.store, request.extensions())?;
        let state = self.context.store.state();
        let mut reports = self.reports.lock();
        reports.retain(|_, (at, _)| at.elapsed() < MAX_AGE);
        let node = state.floating_candidates().find(|node| node.id == caller);
        if node.is_some() {
            reports.insert(caller, (Instant::now(), request.into_inner()));
        }
        let others = reports.iter().filter(|(id, _)| **id != caller);
        let relayed = others.map(|(id, (at, report))| v1::RelayedReport {
            node_id: id.to_string(),
            report: Some(report.clone()),
            age_ms: u32::try_from(at.elapsed().as_millis()).unwrap_or(u32::MAX),
        });
        Ok(Response::new(v1::ExchangeReportsResponse {
            reports: relayed.collect(),
            same_host: state.controllers().count() == 1 && node.is_some_and(|node| node.is_manager),
        }))
    }
}

pub(crate) fn services(context: &Context) -> [proto::Service; 2] {
    let api = FloatingApi { context: context.clone(), reports: Arc::default() };
    [
        v1::floating_addresses_server::service(api.clone()),
        v1::failover_server::service(api).max_decoding_message_size(MAX_REPORT),
    ]
}
