//! `ctl cluster upgrade`: takes a release to all hosts, one at a time. It stores nothing: a second run asks the hosts what is
//! left to do.

#[cfg(test)]
mod fixtures;
mod health;
mod plan;
mod survey;

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use container_spec::notation;
use proto::v1::{BackUpRequest, GetBackupPolicyRequest};
use serde::Serialize;
use tonic::Code;

use self::health::Monitor;
use self::plan::Step;
use crate::cmd::node::host::{self, Facts, Script, packages};
use crate::error::{CommandError, Kind};
use crate::global::Global;
use crate::output::{self, Row};

/// Upgrade all hosts over ssh: one at a time, controllers first, after a backup
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Directory with the files of the release, as built by `make dist` or `make deb`
    #[arg(long, value_name = "DIRECTORY")]
    packages: PathBuf,
    /// Back up the cluster's state into this directory (default: run `ctl backup create`)
    #[arg(long, value_name = "DIRECTORY", requires = "passphrase_file")]
    backup_dir: Option<PathBuf>,
    /// File with the passphrase for --backup-dir
    #[arg(long, value_name = "FILE", requires = "backup_dir")]
    passphrase_file: Option<PathBuf>,
    /// Make no backup; controllers cannot be downgraded without one
    #[arg(long, conflicts_with = "backup_dir")]
    no_backup: bool,
    #[command(flatten)]
    hosts: survey::Options,
    /// Begin even though `ctl status` is critical
    #[arg(long)]
    force: bool,
    /// Check all hosts and show what would be done, without changing anything
    #[arg(long)]
    dry_run: bool,
    /// After each host, how long the cluster must stay as healthy as before
    #[arg(long, default_value = "15s", value_name = "DURATION", value_parser = time)]
    monitor: Duration,
    /// After each host, how long to wait for the cluster to recover
    #[arg(long, default_value = "5m", value_name = "DURATION", value_parser = time)]
    timeout: Duration,
}

fn time(text: &str) -> Result<Duration, container_spec::ParseError> {
    notation::seconds_in(text, 1..=86_400).map(Duration::from_secs)
}

#[derive(Debug, Serialize)]
struct HostRow {
    host: String,
    role: &'static str,
    login: String,
    from: String,
    to: String,
}

impl From<&Step> for HostRow {
    fn from(step: &Step) -> Self {
        Self {
            host: step.host.name.clone(),
            role: step.host.role(),
            login: step.host.login.to_string(),
            from: step.from.clone(),
            to: step.to.clone(),
        }
    }
}

impl Row for HostRow {
    fn headings() -> Vec<&'static str> {
        vec!["HOST", "ROLE", "LOGIN", "FROM", "TO"]
    }
    fn cells(&self) -> Vec<String> {
        vec![self.host.clone(), self.role.to_owned(), self.login.clone(), self.from.clone(), self.to.clone()]
    }
}

/// Prints the hosts in their order, and upgrades them.
pub(super) async fn run(global: &Global, args: Args) -> Result<ExitCode, CommandError> {
    let release = packages::list(&args.packages)?;
    packages::verify(&args.packages, &release)?;
    let mut monitor = Monitor::start(global).await?;
    let hosts =
        survey::find_hosts(&args.hosts, &monitor.cluster_id, &monitor.before).await.map_err(refusal)?;
    let steps = plan::plan(hosts, &release, &monitor.before.controllers).map_err(refusal)?;
    output::list(global.output, &steps.iter().map(HostRow::from).collect::<Vec<_>>());
    if steps.is_empty() {
        output::note("nothing to do: the hosts have packages of this version already");
        return Ok(ExitCode::SUCCESS);
    }
    monitor.before.check_start(&args.hosts.skip, args.force)?;
    let backup = Backup::choose(global, &args).await?;
    // Whoever is no administrator is refused here.
    if super::lock::is_enabled(global).await? {
        output::note(
            "autolock is on: get the key from `ctl cluster unlock-key`, and unlock each controller once it has restarted",
        );
    }
    if args.dry_run {
        return Ok(ExitCode::SUCCESS);
    }
    backup.make(global).await.map_err(|error| error.hint("the backup failed, so no host was changed"))?;
    for (done, step) in steps.iter().enumerate() {
        let name = &step.host.name;
        output::note(&format!("[{}/{}] upgrading {name}", done + 1, steps.len()));
        Box::pin(upgrade(&args, step, &mut monitor)).await.map_err(|error| {
            error.hint(format!("the upgrade stopped at {name}; the hosts after it were not changed")).hint(
                "the cluster works with mixed versions. Fix the cause, and repeat the command to continue",
            )
        })?;
    }
    output::note("the upgrade is complete");
    Ok(ExitCode::SUCCESS)
}

fn refusal(problems: Vec<String>) -> CommandError {
    let error = CommandError::new(Kind::Environment, "cannot upgrade the cluster; nothing was changed");
    problems.into_iter().fold(error, |error, problem| error.hint(format!("- {problem}")))
}

/// What is backed up before the first host.
enum Backup {
    Nothing,
    State(super::backup::Args),
    WholeCluster,
}

impl Backup {
    async fn choose(global: &Global, args: &Args) -> Result<Self, CommandError> {
        if args.no_backup {
            return Ok(Self::Nothing);
        }
        if let Some((file, passphrase_file)) = args.backup_dir.clone().zip(args.passphrase_file.clone()) {
            return Ok(Self::State(super::backup::Args { file, keep: None, passphrase_file }));
        }
        match crate::cmd::backup::client(global).await?.get_backup_policy(GetBackupPolicyRequest {}).await {
            Ok(answer) if answer.get_ref().policy.is_some() => Ok(Self::WholeCluster),
            // Controllers from before `ctl backup` refuse calls that they do not know.
            Err(status) if !matches!(status.code(), Code::Unimplemented | Code::PermissionDenied) => Err(status.into()),
            _ => Err(crate::cmd::usage("an upgrade begins with a backup, and `ctl backup` is not enabled")
                .hint("save the cluster's state on this machine:  --backup-dir DIRECTORY --passphrase-file FILE")
                .hint("or go without:  --no-backup")),
        }
    }

    async fn make(self, global: &Global) -> Result<(), CommandError> {
        match self {
            Self::Nothing => {}
            Self::State(backup) => {
                output::note("backing up the cluster's state, without images and volumes");
                // In a directory each backup gets a new name, so a second run keeps the one from before the upgrade.
                std::fs::create_dir_all(&backup.file)
                    .map_err(|error| CommandError::file(&backup.file, &error))?;
                super::backup::run(global, backup).await?;
            }
            Self::WholeCluster => {
                output::note("backing up the cluster's state, images and volumes");
                crate::cmd::backup::create::announce_freezes(global, BackUpRequest::default()).await?;
                let made =
                    crate::cmd::backup::client(global).await?.back_up(BackUpRequest::default()).await?;
                output::warnings(&made.into_inner().warnings);
            }
        }
        Ok(())
    }
}

async fn upgrade(args: &Args, step: &Step, monitor: &mut Monitor<'_>) -> Result<(), CommandError> {
    monitor.read().await?.check_quorum(&step.host)?;
    let variables = [
        ("cluster", monitor.cluster_id.as_str()),
        ("format", step.host.facts.text("format")),
        ("sizes", &packages::sizes(&step.packages)),
        ("timeout", &args.timeout.as_secs().to_string()),
    ];
    let mut session = host::start(&step.host.login, Script::Upgrade, &variables).await?;
    let facts = match packages::send(&step.packages, &mut session).await? {
        true => Facts::until(&mut session, "done").await,
        false => None,
    };
    let ending = host::end(session).await;
    let facts = facts.ok_or_else(|| ending.error("upgrade the programs"))?;
    output::warnings(facts.all("warning"));
    monitor.wait_for(&step.host, facts.text("version"), args.monitor, args.timeout).await
}
