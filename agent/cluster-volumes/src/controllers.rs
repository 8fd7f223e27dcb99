//! What this node asks of the controllers: that they record what became of its volumes, and that they renew its leases.

use std::time::Duration;

use agent_engine::{boot_ms, problems};
use agent_identity::tls;
use proto::v1::volume_report::Kind;
use proto::v1::volume_reports_client::VolumeReportsClient;
use proto::v1::{
    RenewVolumeLeasesRequest, ReportVolumesRequest, VolumeAssignment, VolumeLease, VolumeReport,
};
use tonic::{Response, Status};
use tracing::debug;

use super::{Assigned, ClusterVolumes, Fault};

pub(crate) const TIMEOUT: Duration = Duration::from_secs(5);
const RETRY: Duration = Duration::from_millis(250);
/// A lease is renewed this many times within its length.
const RENEWALS: u64 = 6;

/// A report about a volume as it is assigned.
pub(crate) fn report(assigned: &VolumeAssignment, kind: Kind) -> VolumeReport {
    VolumeReport {
        name: assigned.name.clone(),
        id: assigned.id,
        epoch: assigned.epoch,
        kind: kind.into(),
        revision: assigned.revision,
        attempt: assigned.r#move.as_ref().map_or(0, |moving| moving.attempt),
        copy_number: assigned.copy_number,
        ..VolumeReport::default()
    }
}

impl ClusterVolumes {
    pub(super) async fn call<T, F: Future<Output = Result<Response<T>, Status>>>(
        &self,
        timeout: Duration,
        call: impl FnOnce(VolumeReportsClient) -> F,
    ) -> Result<T, Fault> {
        let known = self.0.controller.lock().clone();
        let channel = match known {
            Some(channel) => channel,
            None => {
                let stream =
                    self.identity()?.dial().await.map_err(|error| Fault::interrupted(error.to_string()))?;
                tls::channel(stream).await.map_err(|error| Fault::interrupted(error.to_string()))?
            }
        };
        let answer = tokio::time::timeout(timeout, call(VolumeReportsClient::new(channel.clone()))).await;
        let answer = answer.unwrap_or_else(|_| Err(Status::unavailable("the controller does not answer")));
        // Another controller may do better.
        *self.0.controller.lock() = answer.is_ok().then_some(channel);
        Ok(answer?.into_inner())
    }

    /// Tries until the controllers have recorded it.
    pub(super) async fn report(&self, mut reports: Vec<VolumeReport>) {
        loop {
            let began = boot_ms();
            let request =
                ReportVolumesRequest { reports: reports.clone(), ..ReportVolumesRequest::default() };
            match self.call(TIMEOUT, async move |mut client| client.report_volumes(request).await).await {
                Ok(_) => return,
                Err(error) => debug!(%error, "cannot report about volumes yet"),
            }
            tokio::time::sleep(RETRY).await;
            reports.iter_mut().for_each(|report| report.age_ms += boot_ms() - began);
        }
    }

    pub(super) async fn keep_leases(&self) {
        let mut changes = self.0.assigned.subscribe();
        loop {
            changes.mark_unchanged();
            let leased: Vec<Assigned> =
                self.assignments().into_iter().filter(|volume| volume.lease_ms != 0).collect();
            let Some(shortest) = leased.iter().map(|volume| volume.lease_ms).min() else {
                let _ = changes.changed().await;
                continue;
            };
            let interval = Duration::from_millis(shortest / RENEWALS);
            let pause = match self.renew(&leased, (2 * interval).min(TIMEOUT)).await {
                Ok(()) => interval,
                Err(error) => {
                    debug!(%error, "cannot renew the leases of volumes");
                    RETRY
                }
            };
            // A volume that has just arrived waits for its first lease.
            let is_new = |volume: &Assigned| {
                volume.lease_ms != 0
                    && !leased.iter().any(|known| known.name == volume.name && known.epoch == volume.epoch)
            };
            let arrived = changes.wait_for(|all| all.iter().flat_map(|all| all.values()).any(is_new));
            let _ = tokio::time::timeout(pause, async { drop(arrived.await) }).await;
        }
    }

    async fn renew(&self, leased: &[Assigned], timeout: Duration) -> Result<(), Fault> {
        let lease = |volume: &Assigned| VolumeLease {
            name: volume.name.clone(),
            id: volume.id,
            epoch: volume.epoch,
            lease_ms: 0,
        };
        let request = RenewVolumeLeasesRequest { leases: leased.iter().map(lease).collect() };
        // Before the request: the controllers may write a fence right after they have answered.
        let asked_at = boot_ms();
        let answer =
            self.call(timeout, async move |mut client| client.renew_volume_leases(request).await).await?;
        for granted in answer.granted {
            let subject = format!("lease {}", granted.name);
            match self.0.engine.renew_lease(&granted.name, asked_at + granted.lease_ms).await {
                Ok(_) => problems::clear(&subject),
                Err(error) => problems::failed(
                    &subject,
                    &format!(
                        "the tasks of volume {} will stop, as its lease cannot be renewed",
                        granted.name
                    ),
                    &error,
                ),
            }
        }
        Ok(())
    }
}
