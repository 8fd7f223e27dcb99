//! The destination and schedule of the whole cluster's backups.

use std::collections::BTreeMap;

use container_spec::mount::backup::{Backup, Keys, duration_text};
use container_spec::mount::cluster::Options;
use controller_api::error::ApiError;
use controller_base::calendar;
use controller_base::caller::Caller;
use controller_base::clock::clock;
use controller_ca::backup::MIN_PASSPHRASE_CHARS;
use controller_core::command::protection::ProtectionChange;
use controller_core::object::protection::BackupPolicy;
use controller_core::volume::protection::{self, checks, places};
use controller_core::{Command, NodeId, Schedule, State, recovery};
use proto::v1;
use tonic::Status;

use crate::Context;
use crate::protection::schedule::{DAY, due};
use crate::protection::{
    STATE_REPOSITORY, catalog, choose, cluster_keys, for_nodes, interim, known, node, seal,
};

const MAX_SECRET_BYTES: usize = 16 << 10;

pub(super) fn get(state: &State) -> v1::GetBackupPolicyResponse {
    let policy = state.protection().policy.as_ref();
    let last = state.protection().last_backup.as_ref();
    let shown = |policy: &BackupPolicy| v1::BackupPolicy {
        to: policy.backup.to.clone(),
        every: duration_text(policy.backup.every),
        keep: policy.backup.keep.map(|keep| keep.to_string()).unwrap_or_default(),
        at: policy.at.as_ref().and_then(time_of_day).unwrap_or_default(),
        time_zone: policy.at.as_ref().map(|at| at.time_zone.clone()).unwrap_or_default(),
    };
    v1::GetBackupPolicyResponse {
        policy: policy.map(shown),
        last_at_ms: last.map_or(0, |last| last.at.0),
        next_at_ms: policy.and_then(|policy| due(policy, last)).unwrap_or_default().0,
        error: last.map(|last| last.error.clone()).unwrap_or_default(),
        unprotected: unprotected(state),
        outdated: outdated(state),
        problems: problems(state),
        lacks_state: last.and_then(|last| last.retry.as_ref()).is_some_and(|retry| retry.lacks_state),
        is_held: recovery::is_held(state),
    }
}

/// What has changed since its last backup.
fn outdated(state: &State) -> Vec<String> {
    let mut titles = Vec::new();
    if interim::is_outdated(state) {
        titles.push("the cluster's state, which has changed".to_owned());
    }
    for volume in checks::outdated(state) {
        let why =
            if volume.backups.last.is_some() { "was restored or replaced" } else { "is new or renamed" };
        titles.push(format!("volume {}, which {why}", volume.name));
    }
    titles
}

/// What the looks at the repositories have found.
pub(super) fn problems(state: &State) -> Vec<String> {
    checks::findings(state, clock()).into_iter().map(|finding| finding.summary).collect()
}

/// A warning if the destination has backups of another cluster's state. Its user may have meant to recover that cluster.
fn other_cluster(state: &State, destination: &str, mut backups: Vec<v1::Snapshot>) -> Option<String> {
    catalog::mark(state, &mut backups);
    let own_id = state.cluster()?.id;
    let is_other = |backup: &&v1::Snapshot| {
        backup.is_of_other_cluster || !backup.cluster_id.is_empty() && backup.cluster_id != own_id.as_str()
    };

    let latest = backups.iter().rfind(is_other)?;
    Some(format!(
        "{destination} has backups of another cluster, the latest of {}; they stay as they are. If you meant to recover \
         that cluster, run on a host that is in none: ctl cluster init --restore {destination} --secret-file FILE --backup {}",
        choose::time(latest.created_at_ms),
        latest.name
    ))
}

/// All that a recovery on new hosts would lack.
pub(super) fn unprotected(state: &State) -> Vec<String> {
    protection::unprotected(state, None).into_iter().chain(protection::beyond_stacks(state)).collect()
}

fn time_of_day(schedule: &Schedule) -> Option<String> {
    let (minute, rest) = schedule.cron.split_once(' ')?;
    Some(format!("{:0>2}:{minute:0>2}", rest.split(' ').next()?))
}

fn schedule(at: &str, time_zone: String, backup: &Backup) -> Result<Schedule, String> {
    let time = jiff::civil::Time::strptime("%H:%M", at)
        .map_err(|_| format!("at: {at:.40?} is not a time of day such as 03:00"))?;
    if !backup.every.as_secs().is_multiple_of(DAY.as_secs()) {
        return Err("every: with a time of day it must be whole days, such as 1d".to_owned());
    }
    let schedule = Schedule { cron: format!("{} {} * * *", time.minute(), time.hour()), time_zone };
    calendar::check(&schedule).map(|()| schedule).map_err(Into::into)
}

fn settings(policy: &v1::BackupPolicy) -> Result<Backup, String> {
    let given =
        [("to", policy.to.as_str()), ("secret", "cluster"), ("every", &policy.every), ("keep", &policy.keep)];
    let given: BTreeMap<String, String> = given
        .iter()
        .filter(|(_, value)| !value.is_empty())
        .map(|(key, value)| (format!("backup-{key}"), (*value).to_owned()))
        .collect();
    let backup = Options::parse(&given)
        .map_err(|rule| rule.to_string().replace("backup-", ""))?
        .backup
        .unwrap_or_default();

    if backup.keeps_less_than_its_interval() {
        return Err("keep: is shorter than the time between two backups".to_owned());
    }
    Ok(Backup { secret: String::new(), ..backup })
}

pub(super) fn keys(secret: &[u8]) -> Result<Keys, Status> {
    let invalid = |why: String| Status::invalid_argument(format!("the secret is invalid: {why}"));
    match Keys::parse(secret).map_err(|error| invalid(error.into()))? {
        _ if secret.len() > MAX_SECRET_BYTES => {
            Err(invalid(format!("it has more than {MAX_SECRET_BYTES} bytes")))
        }
        keys if keys.password.chars().count() < MIN_PASSPHRASE_CHARS => {
            Err(invalid(format!("its password has fewer than {MIN_PASSPHRASE_CHARS} characters")))
        }
        keys => Ok(keys),
    }
}

pub(super) fn command(policy: Option<BackupPolicy>) -> Command {
    Command::ChangeProtection { change: Box::new(ProtectionChange::SetPolicy(policy)), at: clock() }
}

/// Turns the cluster's backups on, changes them or turns them off. Returns warnings.
pub(super) async fn set(
    context: &Context,
    caller: &Caller,
    request: v1::SetBackupPolicyRequest,
) -> Result<Vec<String>, Status> {
    let mut policy = None;
    let mut opened = None;
    let mut warnings = Vec::new();
    if let Some(wanted) = request.policy {
        let mut backup = settings(&wanted).map_err(Status::invalid_argument)?;
        let at = (!wanted.at.is_empty()).then(|| schedule(&wanted.at, wanted.time_zone, &backup));
        let at = at.transpose().map_err(Status::invalid_argument)?;

        let secret = request.secret.unwrap_or_default().data;
        let keys = keys(&secret)?;

        let state = context.store.state();
        let old = state.protection().policy.as_ref();
        if let Some(old) = old
            && old.backup.destination() == backup.destination()
        {
            // With another spelling, such as a slash at the end, it would count as a new destination.
            backup.to.clone_from(&old.backup.to);
        } else if cluster_keys(&context.ca, &state).as_ref() != Some(&keys) {
            warnings.extend(left_behind(&state, &backup));
        }
        warnings.extend(old.and_then(|old| lost_time_of_day(old, at.as_ref())));

        opened = check_destination(context, &backup, &keys, &mut warnings).await?;
        let secret = seal(&context.ca, &secret).map_err(ApiError::from)?;
        policy = Some(BackupPolicy { backup, at, secret, since: clock(), keep_all_until: None });
    }

    context.store.propose_as(caller, command(policy)).await.map_err(ApiError::from)?;
    if let Some((node, report)) = opened {
        known::record(context, node, vec![report]).await?;
    }
    Ok(warnings)
}

/// New settings replace all old ones, so whoever changes one may lose another.
fn lost_time_of_day(old: &BackupPolicy, at: Option<&Schedule>) -> Option<String> {
    if at.is_some() {
        return None;
    }
    let time = time_of_day(old.at.as_ref()?)?;
    Some(format!("backups are no longer made at {time}; to keep that, add --at {time}"))
}

/// One warning for each former destination of the cluster's backups, when the cluster may not have its keys any more.
fn left_behind(state: &State, backup: &Backup) -> Vec<String> {
    let mut warnings = Vec::new();
    for (destination, known) in &state.protection().destinations {
        if destination != backup.destination() && known.repositories.contains_key(STATE_REPOSITORY) {
            warnings.push(format!(
                "the earlier backups stay in {destination}, and open only with the secret file that they were made \
                 with; keep that file"
            ));
        }
    }
    warnings
}

/// One node opens or creates the state's repository, and all others have to find it. Returns that node's report.
async fn check_destination(
    context: &Context,
    backup: &Backup,
    keys: &Keys,
    warnings: &mut Vec<String>,
) -> Result<Option<(NodeId, v1::RepositoryReport)>, ApiError> {
    let state = context.store.state();
    let first = node::any(&state)?;
    let mut repository = v1::AssignedBackup {
        repository: backup.repository(STATE_REPOSITORY),
        secret: Some(for_nodes(keys)),
        ..v1::AssignedBackup::default()
    };
    known::add_to(&mut repository, &state, &first.id, backup);

    let opened =
        super::destination::open_on_all_nodes(context, &state, first, &backup.to, &repository).await?;

    let old = state.protection().policy.as_ref().map(|old| &old.backup);
    if backup.keeps_less_than(old) && (!opened.backups.is_empty() || has_volume_backups(&state, backup)) {
        warnings.push(
            "backups beyond the new --keep are deleted after a day, unless you raise it again".to_owned(),
        );
    }
    warnings.extend(other_cluster(&state, &backup.to, opened.backups));
    if opened.is_beside_volumes {
        warnings.push(format!(
            "{} is on the same disk as the volumes of node {}, and would be lost with them; if you meant a share, \
             check its name and that it is mounted",
            backup.to, first.name
        ));
    }
    Ok(opened.report.map(|report| (first.id, report)))
}

fn has_volume_backups(state: &State, backup: &Backup) -> bool {
    let mut all = state.volumes().flat_map(|volume| places::of_volume(state, volume.id));
    all.any(|place| place.destination == backup.destination())
}
