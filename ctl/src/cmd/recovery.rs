//! Shows what becomes of the data of lost hosts, and follows a recovery until all runs or it needs its user.

use std::collections::BTreeSet;
use std::process::ExitCode;
use std::time::Duration;

use ctl_client::Target;
use ctl_client::view::printable;
use proto::v1::lost_volume::Source;
use proto::v1::recoveries_client::RecoveriesClient;
use proto::v1::{
    GetRecoveryRequest, GetRecoveryResponse, GetStatusRequest, LostNode, LostVolume, RefilledVolume, Severity,
};
use tokio::time::{Instant, sleep};

use super::status;
use crate::error::CommandError;
use crate::global::Global;
use crate::output::{self, time};

const POLL: Duration = Duration::from_millis(500);
/// Once the data is back, services that have not started after so long are left to `ctl status`.
const START_TIMEOUT: Duration = Duration::from_secs(180);
/// After so long the user is told what the services wait for, since that may be the user.
const SILENCE: Duration = Duration::from_secs(30);
/// Hosts that are alive answer within seconds. After so long the command ends, and says how to replace the others.
const HOST_TIMEOUT: Duration = Duration::from_secs(20);

pub(super) async fn client(global: &Global) -> Result<RecoveriesClient, CommandError> {
    Ok(RecoveriesClient::new(super::controller(global).await?))
}

fn moment(at_ms: u64, now_ms: u64) -> String {
    format!("{} ({} old)", time::rfc3339(at_ms), time::age(at_ms, now_ms))
}

/// One line for each volume of a lost host.
pub(super) fn volume_lines(node: &LostNode, now_ms: u64) -> Vec<String> {
    let line = |volume: &LostVolume| {
        let name = printable(&volume.name);
        match (volume.source(), volume.data_of_ms) {
            (Source::Backup, at @ 1..) if volume.may_have_copy => {
                format!(
                    "volume {name} comes from its copy if that is newer, and else from its backup of {}",
                    moment(at, now_ms)
                )
            }
            _ if volume.may_have_copy => format!("volume {name} comes from its copy, if that is complete"),
            (Source::Backup, 0) => format!("volume {name} has no backup that the cluster knows of"),
            (Source::Backup, at) if volume.is_backup_damaged => format!(
                "volume {name} comes from its backup of {}, which may fail: its repository is damaged",
                moment(at, now_ms)
            ),
            (Source::Backup, at) => format!("volume {name} comes from its backup of {}", moment(at, now_ms)),
            (Source::Copy, at) => {
                format!(
                    "volume {name} comes from its copy of {}, unless a later backup is found",
                    moment(at, now_ms)
                )
            }
            (Source::Empty, _) => format!("volume {name} starts empty, since it has x-backup: false"),
            (Source::Nothing, _) if name.starts_with('/') => {
                format!("path {name} is in no backup; its services wait for you")
            }
            (Source::Nothing, _) => format!("volume {name} has no backup or copy; its services wait for you"),
        }
    };
    node.volumes.iter().map(line).collect()
}

/// Names the copies that a recovery cannot take, although they may be newer than what it takes.
pub(super) fn absent_copies(node: &LostNode) -> Vec<String> {
    let mut lines = Vec::new();
    for volume in node.volumes.iter().filter(|volume| !volume.absent_copy_node.is_empty()) {
        lines.push(printable(&format!(
            "node {} may have a newer copy of volume {}. To lose least, start that node first. If it returns later, \
             the copy is kept, and `ctl status` offers it",
            volume.absent_copy_node, volume.name
        )));
    }
    lines
}

fn refill_line(volume: &RefilledVolume, now_ms: u64) -> String {
    match volume.data_of_ms {
        0 => format!("volume {} starts empty", volume.name),
        at => format!("volume {} is back, with its data of {}", volume.name, moment(at, now_ms)),
    }
}

/// Reports progress until the services run. The exit code is that of `ctl status` if they do not, or if more is needed.
/// Volumes that came back before `since_ms` are not named.
pub(super) async fn follow(global: &Global, since_ms: u64) -> Result<ExitCode, CommandError> {
    let recovery = follow_data(global, since_ms).await?;
    let is_complete = recovery.waits_for.is_empty();
    if is_complete {
        output::note("nothing is left to restore; waiting for the services");
    }

    let mut client = Target::from(global).status().await?;
    let began = Instant::now();
    let mut has_explained = false;
    let status = loop {
        let status = client.get_status(GetStatusRequest {}).await?.into_inner();
        let are_running = status.tasks.is_none_or(|tasks| tasks.healthy >= tasks.total);
        let has_finding = |check: &str| {
            status
                .findings
                .iter()
                .any(|finding| finding.check == check && finding.severity() != Severity::Info)
        };

        // Services that are late while another host is missing probably wait for that.
        let patience = if has_finding("node-down") { HOST_TIMEOUT } else { START_TIMEOUT };
        if !is_complete || are_running || has_finding("volume-lost") || began.elapsed() > patience {
            break status;
        }

        if !has_explained && began.elapsed() > SILENCE {
            has_explained = true;
            output::note(&status::summary(&status));
            output::note(
                "still waiting for the services; they start without this command too, so Ctrl-C does no harm",
            );
        }
        sleep(POLL).await;
    };

    output::note(&status::summary(&status));
    Ok(status::exit_code(&status))
}

/// Returns when nothing is left to restore, or that needs a user.
async fn follow_data(global: &Global, since_ms: u64) -> Result<GetRecoveryResponse, CommandError> {
    let mut client = client(global).await?;
    let mut said = BTreeSet::new();
    let mut step_began = Instant::now();
    loop {
        let recovery = client.get_recovery(GetRecoveryRequest {}).await?.into_inner();
        for volume in recovery.refilled.iter().filter(|volume| volume.at_ms >= since_ms) {
            if said.insert(volume.name.clone()) {
                output::note(&refill_line(volume, recovery.now_ms));
            }
        }

        let awaits_hosts =
            recovery.command.starts_with("ctl node add") && step_began.elapsed() > HOST_TIMEOUT;
        if recovery.waits_for.is_empty() || recovery.needs_user || awaits_hosts {
            return Ok(recovery);
        }
        if said.insert(recovery.waits_for.clone()) {
            output::note(&printable(&recovery.waits_for));
            step_began = Instant::now();
        }
        sleep(POLL).await;
    }
}

/// The controllers' time, which [`follow`] compares with.
pub(super) async fn now_ms(global: &Global) -> Result<u64, CommandError> {
    Ok(client(global).await?.get_recovery(GetRecoveryRequest {}).await?.into_inner().now_ms)
}

/// Controllers that do not know the call are from before rehearsals.
pub(super) async fn is_rehearsal(global: &Global) -> bool {
    let Ok(mut client) = client(global).await else { return false };
    client.get_recovery(GetRecoveryRequest {}).await.is_ok_and(|recovery| recovery.get_ref().is_rehearsal)
}
