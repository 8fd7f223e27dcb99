//! `ctl cluster init --restore` and `ctl cluster take-over`.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use ctl_client::input;
use ctl_client::view::printable;
use proto::v1::{
    GetRecoveryRequest, LostNode, NodeOptions, RefilledVolume, RestoreClusterRequest, RestorePlan,
    RestoreSource, TakeOverRequest,
};

use super::membership;
use crate::cmd::backup;
use crate::cmd::recovery;
use crate::error::{CommandError, Kind};
use crate::global::Global;
use crate::output::rows::backup::BackupRow;
use crate::output::{self, time};
use crate::terminal;

const MAX_SECRET_BYTES: u64 = 16 << 10;

/// The options of `init` that recover a cluster.
#[derive(Debug, clap::Args)]
#[group(skip)]
pub(super) struct Options {
    /// Recover the cluster that was backed up to this destination, as given to `ctl backup enable`. Hosts that are alive
    /// keep their tasks and volumes
    #[arg(long, value_name = "DESTINATION", requires = "secret_file")]
    #[arg(conflicts_with_all = ["force_new_cluster", "trusted_network"])]
    pub(super) restore: Option<String>,
    /// With --restore: the secret file of `ctl backup enable`
    #[arg(long, value_name = "FILE", requires = "restore")]
    secret_file: Option<PathBuf>,
    /// With --restore: take this backup of the state and the volumes of its time, instead of the latest
    #[arg(long, value_name = "ID", requires = "restore")]
    backup: Option<String>,
    /// With --backup: file with the password that the backups had before `ctl backup password`
    #[arg(long, value_name = "FILE", requires = "backup")]
    old_password_file: Option<PathBuf>,
    /// With --restore: the lost node whose name, labels and volumes this host gets [default: the one with this host's name,
    /// or else a manager]
    #[arg(long, value_name = "NODE", requires = "restore")]
    replace: Option<String>,
    /// With --restore: bring up a copy on spare hosts that writes nothing outside: no backups, alerts, jobs, commits or
    /// certificates
    #[arg(long, requires = "restore")]
    rehearse: bool,
    /// With --restore: show the plan, and change nothing
    #[arg(long, requires = "restore")]
    dry_run: bool,
    /// With --restore: do not ask after the plan
    #[arg(long, short = 'y', requires = "restore")]
    yes: bool,
}

/// A file with a password or key.
pub(super) fn read(path: &Path) -> Result<Vec<u8>, CommandError> {
    input::read(path, MAX_SECRET_BYTES).map_err(|error| {
        CommandError::new(Kind::Environment, format!("cannot read {}: {error}", path.display()))
    })
}

impl Options {
    fn source(&self) -> Result<RestoreSource, CommandError> {
        let old_password = self.old_password_file.as_deref().map(read).transpose()?.unwrap_or_default();
        Ok(RestoreSource {
            destination: self.restore.clone().unwrap_or_default(),
            secret: self.secret_file.as_deref().map(read).transpose()?.unwrap_or_default(),
            backup: self.backup.clone().unwrap_or_default(),
            old_password: String::from_utf8_lossy(old_password.trim_ascii_end()).into_owned(),
            rehearse: self.rehearse,
        })
    }
}

pub(super) async fn run(
    global: &Global,
    options: &Options,
    node: NodeOptions,
) -> Result<ExitCode, CommandError> {
    let source = options.source()?;
    let mut agent = membership::agent(global).await?;
    let plan = agent.plan_restore(source.clone()).await?.into_inner();
    check_old_cluster_is_off(&plan)?;

    let replaced = choose_node(&plan, options.replace.as_deref())?;
    for line in plan_lines(&plan, replaced, options.rehearse, time::now_ms()) {
        output::note(&printable(&line));
    }
    if options.dry_run {
        return Ok(ExitCode::SUCCESS);
    }
    // A script goes on without a question: nothing that survives is deleted or replaced.
    if !options.yes && terminal::stdin_is_terminal() && !terminal::confirm("Continue?")? {
        return Err(CommandError::internal("cancelled; nothing was changed"));
    }

    let replaces = replaced.map(|node| node.name.clone()).unwrap_or_default();
    let request = RestoreClusterRequest { node: Some(node), source: Some(source), replaces };
    let made = agent.restore_cluster(request).await?.into_inner();
    membership::print_node(global, &made.node_id);
    output::note(&format!(
        "this host is the manager of the restored cluster, at {}",
        made.advertised_address
    ));

    match membership::remember(global, &made) {
        Ok(context) => {
            let global = Global { context: context.or(global.context.clone()), ..global.clone() };
            recovery::follow(&global, plan.backup_at_ms).await
        }
        Err(error) => Err(error.hint("the recovery goes on; follow it with `ctl status`")),
    }
}

fn check_old_cluster_is_off(plan: &RestorePlan) -> Result<(), CommandError> {
    let Some(running) = plan.running.first() else { return Ok(()) };
    Err(CommandError::new(Kind::Conflict, format!("the old cluster still runs: {running} answers; nothing was changed"))
        .hint("if a manager is left without a quorum, it knows more than any backup; run there:  ctl cluster init --force-new-cluster")
        .hint("to practise on this host while the cluster goes on, add --rehearse")
        .hint("to restore the backup in its place, switch its managers off first; nodes notice that within half a minute"))
}

/// The old node whose place this host takes.
fn choose_node<'a>(
    plan: &'a RestorePlan,
    wished: Option<&str>,
) -> Result<Option<&'a LostNode>, CommandError> {
    let lost = || plan.nodes.iter().filter(|node| !node.answers);
    let Some(wished) = wished else {
        if plan.is_own_node {
            return Ok(None);
        }
        let same_name = lost().find(|node| node.name.eq_ignore_ascii_case(&plan.own_name));
        return Ok(same_name.or_else(|| lost().find(|node| node.is_manager)));
    };

    let why = match plan.nodes.iter().find(|node| node.name == wished) {
        _ if plan.is_own_node => "this host is a node of the cluster already".to_owned(),
        Some(node) if !node.answers => return Ok(Some(node)),
        Some(_) => "its host is alive".to_owned(),
        None => format!(
            "the backup has no such node; lost are: {}",
            Vec::from_iter(lost().map(|it| it.name.as_str())).join(", ")
        ),
    };
    Err(CommandError::new(Kind::Usage, format!("cannot replace node {wished}: {why}")))
}

fn plan_lines(
    plan: &RestorePlan,
    replaced: Option<&LostNode>,
    is_rehearsal: bool,
    now_ms: u64,
) -> Vec<String> {
    let mut lines = vec![format!(
        "{} backup {} of {} ({} old). Stacks: {}, services: {}.",
        if is_rehearsal { "Rehearse the recovery from" } else { "Restore the cluster from" },
        plan.backup,
        time::rfc3339(plan.backup_at_ms),
        time::age(plan.backup_at_ms, now_ms),
        plan.stacks,
        plan.services
    )];

    for node in &plan.nodes {
        let name = &node.name;
        if node.answers {
            lines.push(format!("  node {name} is alive, and keeps its tasks and volumes"));
            continue;
        }

        lines.push(if replaced.is_some_and(|replaced| replaced.name == *name) {
            format!("  node {name}: this host takes its place")
        } else if is_rehearsal {
            format!("  node {name}: add a spare host with --replace {name}, or after a minute its volumes go to a host that can run their tasks")
        } else if node.volumes.is_empty() {
            format!("  node {name} does not answer, and has no volumes")
        } else {
            format!("  node {name} does not answer: it keeps all if it comes back; if you replace it:")
        });
        lines.extend(recovery::volume_lines(node, now_ms).iter().map(|line| format!("    {line}")));
        if !is_rehearsal && plan.takes_latest {
            lines.extend(recovery::absent_copies(node).iter().map(|line| format!("    {line}")));
        }
    }

    if plan.takes_latest && plan.nodes.iter().any(|node| !node.answers && !node.volumes.is_empty()) {
        lines.push(
            "These times are as of that backup. A volume that has a later backup or copy gets that."
                .to_owned(),
        );
    }
    if !plan.passed_over.is_empty() {
        lines.push(format!(
            "This state stems from a restore to an earlier time. If that was a mistake, take backup {} with --backup.",
            plan.passed_over
        ));
    }
    if !plan.error.is_empty() {
        lines.push(format!("That backup is incomplete: {}", plan.error));
    }
    if is_rehearsal {
        lines.push("The copy makes no backups, sends no alerts, runs no jobs, follows no git and orders no certificates.".to_owned());
        lines.push(
            "Its services have their real passwords, and reach whatever this host can reach.".to_owned(),
        );
    } else if plan.is_earlier {
        lines.push("This is not the latest state, so stacks deploy no commit and services follow no tag until you say so.".to_owned());
        if plan.nodes.iter().any(|node| node.answers && !node.volumes.is_empty()) {
            lines.push(format!(
                "To take the volumes of hosts that are alive back to that time too:  ctl backup restore --stack STACK --at {}",
                time::rfc3339(plan.backup_at_ms)
            ));
        }
        lines.push(
            "It does not know hosts that joined later. Add those with `ctl node add`; they keep their data."
                .to_owned(),
        );
    }
    lines
}

/// A rehearsal has the data of its beginning, while the real cluster has gone on.
async fn check_no_later_backup(global: &Global) -> Result<(), CommandError> {
    let listed = backup::of_cluster(global).await;
    let backups =
        listed.map_err(|error| error.hint("to take over without a look at the backups, add --force"))?;
    let refilled =
        recovery::client(global).await?.get_recovery(GetRecoveryRequest {}).await?.into_inner().refilled;

    let Some(later) = later_backup(&backups, &refilled) else { return Ok(()) };
    let why = format!(
        "the old cluster has made the backup {} at {}, which this copy lacks",
        later.name,
        time::rfc3339(later.created_at_ms)
    );
    Err(CommandError::new(Kind::Conflict, why)
        .hint("to keep that data, end the copy with `ctl cluster leave --force`, and restore without --rehearse")
        .hint("to go on with the copy's data, add --force"))
}

/// The latest backup of the state or of a volume, if that is another cluster's and was not restored. `backups` are newest first.
fn later_backup<'a>(backups: &'a [BackupRow], refilled: &[RefilledVolume]) -> Option<&'a BackupRow> {
    let is_restored = |backup: &BackupRow| {
        refilled
            .iter()
            .any(|it| Some(&it.name) == backup.volume.as_ref() && it.data_of_ms >= backup.created_at_ms)
    };

    let mut seen = BTreeSet::new();
    let mut latest = backups.iter().filter(|backup| seen.insert(&backup.volume));
    latest.find(|backup| backup.is_of_other_cluster() && !is_restored(backup))
}

pub(super) async fn take_over(global: &Global, force: bool) -> Result<(), CommandError> {
    let mut client = recovery::client(global).await?;
    if !force {
        // Old hosts that are alive are the graver reason, so they are named first.
        client.take_over(TakeOverRequest { force, dry_run: true }).await?;
        check_no_later_backup(global).await?;
    }

    client.take_over(TakeOverRequest { force, dry_run: false }).await?;
    output::note(
        "this cluster is the real one now: it makes backups, sends alerts, runs jobs, follows git and orders certificates",
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn plan(own_name: &str) -> RestorePlan {
        let node = |name: &str, is_manager, answers| LostNode {
            name: name.into(),
            is_manager,
            answers,
            ..LostNode::default()
        };
        let nodes = vec![node("alive", false, true), node("one", true, false), node("two", false, false)];
        RestorePlan { nodes, own_name: own_name.into(), ..RestorePlan::default() }
    }

    fn chosen(plan: &RestorePlan, wished: Option<&str>) -> Result<Option<String>, String> {
        choose_node(plan, wished)
            .map(|node| node.map(|node| node.name.clone()))
            .map_err(|error| error.message)
    }

    #[test]
    fn a_new_host_replaces_the_lost_node_of_its_name_or_else_a_manager() {
        assert_eq!(chosen(&plan("TWO"), None), Ok(Some("two".into())));
        assert_eq!(chosen(&plan("spare"), None), Ok(Some("one".into())));
        assert_eq!(chosen(&plan("alive"), None), Ok(Some("one".into())));
        assert_eq!(chosen(&RestorePlan { is_own_node: true, ..plan("alive") }, None), Ok(None));
    }

    #[test]
    fn a_node_that_is_alive_or_unknown_cannot_be_replaced() {
        assert_eq!(chosen(&plan("spare"), Some("two")), Ok(Some("two".into())));
        assert!(chosen(&plan("spare"), Some("alive")).is_err_and(|why| why.contains("is alive")));
        assert!(chosen(&plan("spare"), Some("tow")).is_err_and(|why| why.contains("lost are: one, two")));
    }
}
