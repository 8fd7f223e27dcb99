//! `--stack`, `--volume` and `--state-only`, which mean the same for each verb of `ctl backup`.

use clap::builder::NonEmptyStringValueParser;
use ctl_client::Target;
use proto::v1::{ClusterVolume, GetBackupPolicyResponse, GetCallerRequest};

use crate::cmd::volume::{cluster, records};
use crate::error::{CommandError, Kind};
use crate::global::Global;
use crate::output::rows::backup::{Scope, is_backed_up};
use crate::output::rows::user;

// Without any of these, a command is about the whole cluster.
#[derive(Debug, Default, clap::Args)]
#[group(multiple = false)]
pub(super) struct Selection {
    /// Only the volumes of this stack, instead of the whole cluster
    #[arg(long, value_name = "STACK", value_parser = NonEmptyStringValueParser::new())]
    stack: Option<String>,
    /// Only this volume
    #[arg(long, value_name = "VOLUME", value_parser = NonEmptyStringValueParser::new())]
    volume: Option<String>,
    /// Only the cluster's state (stacks, secrets, users, keys), without any volume
    #[arg(long)]
    pub(super) state_only: bool,
}

impl Selection {
    pub(super) fn scope(&self) -> Scope {
        match (&self.stack, &self.volume) {
            (Some(stack), _) => Scope::Stack(stack.clone()),
            (None, Some(volume)) => Scope::Volume(volume.clone()),
            (None, None) => Scope::Cluster,
        }
    }

    /// The selected volumes, with or without backups. Fails if a stack or a volume was named, and there is none.
    pub(super) async fn volumes(&self, global: &Global) -> Result<Vec<ClusterVolume>, CommandError> {
        if self.state_only {
            return Ok(Vec::new());
        }

        let scope = self.scope();
        let records = if self.stack.is_some() { records::list(global).await? } else { Vec::new() };
        let mut volumes = cluster::known(global).await?;
        volumes.retain(|volume| scope.contains(volume, &records));

        let missing = match &scope {
            Scope::Stack(stack) if volumes.is_empty() => format!("there is no volume of a stack {stack}"),
            Scope::Volume(volume) if volumes.is_empty() => format!("the cluster has no volume {volume}"),
            _ => return Ok(volumes),
        };
        Err(with_ways_to_find(CommandError::new(Kind::NotFound, missing), &scope))
    }

    /// Whether the backups of the cluster's state are selected. A team's user selects only the team's volumes.
    pub(super) async fn has_state(
        &self,
        global: &Global,
        status: &GetBackupPolicyResponse,
    ) -> Result<bool, CommandError> {
        if self.state_only {
            // The controllers say why, if there are none or the user may not see them.
            return Ok(true);
        }
        if self.scope() != Scope::Cluster || status.policy.is_none() {
            return Ok(false);
        }

        let caller = Target::from(global).status().await?.get_caller(GetCallerRequest {}).await?;
        Ok(caller.into_inner().user.is_none_or(|caller| user::stacks(&caller).is_none()))
    }
}

/// Adds where to look for a stack or a volume that is not there. Whoever asks has often just removed it by mistake.
pub(super) fn with_ways_to_find(error: CommandError, scope: &Scope) -> CommandError {
    let error = error.hint("list the volumes:  ctl volume ls --cluster");
    let Scope::Stack(stack) = scope else { return error };

    error.hint(format!("if they were removed today:  ctl volume undelete --stack {stack}")).hint(format!(
        "a removed volume's backups are found by its name:  ctl backup ls --volume {stack}_NAME"
    ))
}

/// Fails if none of the volumes has a destination for backups.
pub(super) fn check_backed_up(scope: &Scope, volumes: &[ClusterVolume]) -> Result<(), CommandError> {
    if volumes.iter().any(is_backed_up) {
        return Ok(());
    }
    Err(CommandError::new(Kind::NotFound, format!("{scope} has no backups"))
        .hint(format!("back up the whole cluster:  {}", super::ENABLE))
        .hint("or give a volume x-backup in its stack's file"))
}
