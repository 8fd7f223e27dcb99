//! What plans say of backups: each volume's policy, what it will delete, what starts empty, and who is frozen for long.

use std::collections::BTreeMap;
use std::time::Duration;

use container_spec::mount::backup::{Backup, GRACE_PERIOD, Keys, OPT_OUT_LABEL, Retention};
use container_spec::mount::cluster::Options;
use container_spec::mount::{Kind, Mount};
use controller_api::error::ApiError;
use controller_base::clock::clock;
use controller_ca::file_value;
use controller_core::volume::group::all_sources;
use controller_core::volume::protection::places;
use controller_core::volume::survey::Survey;
use controller_core::volume::{self, Source, cluster, protection};
use controller_core::{FileKind, StackContent, State};
use data_gate::backups::{self, Keep};
use futures::{StreamExt as _, TryStreamExt as _};
use proto::v1;
use tonic::Code;

use crate::Context;
use crate::api::cluster_volume::check;
use crate::convert::milliseconds;
use crate::protection::{choose, node, refused};

/// From here on a freeze is announced.
const LONG_FREEZE: Duration = Duration::from_secs(5);
const MAX_PARALLEL: usize = 8;

/// One warning for each directory whose backup would freeze its services for long.
pub(super) async fn freezes(context: &Context, state: &State, names: &[String]) -> Vec<String> {
    let looks: Vec<_> = names.iter().map(|name| freeze(context, state, name)).collect();
    let found: Vec<Option<String>> = futures::stream::iter(looks).buffered(MAX_PARALLEL).collect().await;
    found.into_iter().flatten().collect()
}

async fn freeze(context: &Context, state: &State, name: &str) -> Option<String> {
    let volume = state.volume(name).filter(|volume| volume.options.size.is_none())?;
    let services = Some(cluster::services_with(state, name)).filter(|services| !services.is_empty())?;
    let request = v1::PlanVolumeMoveRequest { name: name.to_owned() };
    let plan = check::ask(context, state.node(&volume.node()?)?, async |mut node| {
        node.plan_volume_move(request).await
    })
    .await
    .ok()
    .filter(|plan| !plan.has_snapshots)?;
    let seconds = Some(Duration::from_millis(plan.pause_ms)).filter(|pause| *pause >= LONG_FREEZE)?.as_secs();
    Some(format!(
        "a backup of volume {name} freezes {} for about {seconds} s, to copy {} MiB that change; with a size it is read from a snapshot instead: see `ctl volume convert`",
        services.join(", "),
        plan.paused_bytes >> 20
    ))
}

/// A deploy, as far as backups care.
#[derive(Debug)]
pub struct Deploy<'a> {
    /// For calls to nodes.
    pub context: &'a Context,
    /// The stack's name.
    pub stack: &'a str,
    /// The state before the deploy.
    pub live: &'a State,
    /// With its new secrets.
    pub trial: &'a State,
    /// The stack as it is to be deployed.
    pub wanted: &'a StackContent,
}

impl Deploy<'_> {
    /// Adds each volume's policy to the plan, and answers warnings. Fails if a repository refuses its secret.
    pub async fn describe(&self, survey: &mut Survey) -> Result<Vec<String>, ApiError> {
        let sources = self
            .wanted
            .services
            .iter()
            .filter(|service| !service.spec.mode.is_global())
            .flat_map(|service| all_sources(&service.spec));
        let is_own = |source: &Source<'_>| {
            source.pins()
                && source.mount.kind == Kind::Volume
                && volume::plan::other_owner(self.live, self.stack, &source.name).is_none()
        };
        let mounts: BTreeMap<String, &Mount> =
            sources.filter(is_own).map(|source| (source.name, source.mount)).collect();
        let mut warnings = Vec::new();
        let mut looks = Vec::new();
        for (name, mount) in &mounts {
            warnings.extend(self.lost_copies(name, mount));

            let before = self.live.volume(name).and_then(|volume| protection::backup_of(self.live, volume));
            let Some(backup) = self.policy(name, mount) else {
                warnings.extend(before.map(|before| {
                    format!("volume {name} is no longer backed up; its backups stay in {}", before.to)
                }));
                continue;
            };
            survey.places.push(format!("volume {name} is backed up {backup}"));
            if backup.keeps_less_than_its_interval() {
                warnings.push(format!(
                    "volume {name} keeps only its newest backup, because keep is shorter than every"
                ));
            }
            let is_new = volume::locate(self.live, self.stack, name).is_none()
                && !survey.records.iter().any(|record| record.name == *name);
            looks.push(self.look(name, mount, backup, before, is_new));
        }
        let found: Vec<Vec<String>> =
            futures::stream::iter(looks).buffered(MAX_PARALLEL).try_collect().await?;
        warnings.extend(found.concat());
        Ok(warnings)
    }

    /// A warning if the file no longer asks for the copies that it gave a volume.
    fn lost_copies(&self, name: &str, mount: &Mount) -> Option<String> {
        let known = self.live.volume(name)?;
        if known.options.copies == 0 || mount.volume.external {
            return None;
        }

        let is_kept = if mount.is_of_cluster() {
            Options::parse(&mount.volume.options).ok()?.copies != 0
        } else {
            // Options that were given by hand stay.
            known.ownership.declared_by.is_empty()
        };
        if is_kept {
            return None;
        }
        Some(format!("volume {name} no longer has copies, so it cannot fail over"))
    }

    /// The backup policy that a volume will have after the deploy, as [`protection::backup_of`] finds it.
    fn policy(&self, name: &str, mount: &Mount) -> Option<Backup> {
        let known = self.live.volume(name);
        let own = match mount.is_of_cluster() {
            true => Options::parse(&mount.volume.options).ok()?.backup,
            false => known
                .filter(|known| {
                    known.ownership.declared_by.is_empty()
                        || mount.volume.external && known.ownership.declared_by != self.stack
                })
                .and_then(|known| known.options.backup.clone()),
        };
        let is_elsewhere = mount.plugin().is_some()
            || (mount.volume.options.contains_key("device") && self.live.cluster_volume(name).is_none())
            || known.is_some_and(|known| !known.is_on_own_disk());
        let is_covered =
            !is_elsewhere && mount.volume.labels.get(OPT_OUT_LABEL).is_none_or(|value| value != "false");
        own.or_else(|| Some(self.live.protection().policy.as_ref().filter(|_| is_covered)?.backup.clone()))
    }

    fn secret(&self, name: &str) -> Option<v1::FileValue> {
        let file = self.trial.file_by_name(FileKind::Secret, name);
        match file.and_then(|file| Some((file, self.wanted.files.iter().find(|has| has.file == file.id)?))) {
            Some((file, has)) => {
                file_value::open(&self.context.ca, file, has.version).map(|data| v1::FileValue { data })
            }
            None => crate::protection::secret(&self.context.ca, self.trial, name),
        }
    }

    /// Opens a repository whose address, secret or retention is new.
    async fn look(
        &self,
        name: &str,
        mount: &Mount,
        backup: Backup,
        before: Option<&Backup>,
        is_new: bool,
    ) -> Result<Vec<String>, ApiError> {
        let secret = self.secret(&backup.secret);
        let is_known = before.is_some_and(|before| {
            before.to == backup.to
                && crate::protection::secret(&self.context.ca, self.live, &before.secret) == secret
        });
        if is_known && !backup.keeps_less_than(before) {
            return Ok(Vec::new());
        }
        let parsed = secret.as_ref().map(|secret| Keys::parse(&secret.data)).transpose();
        parsed
            .map_err(|why| refused(format!("volume {name}: secret {} is invalid: {why}", backup.secret)))?;
        let Ok(mut client) = node::near(self.live, name).and_then(|node| node::client(self.context, node))
        else {
            return Ok(Vec::new());
        };
        let repository = v1::AssignedBackup {
            repository: backup.repository(name),
            secret,
            secret_name: backup.secret.clone(),
            ..Default::default()
        };
        let backups = match client
            .open_repository(v1::OpenRepositoryRequest { repository: Some(repository), create: false })
            .await
        {
            Ok(opened) => opened.into_inner().backups,
            Err(status) if status.code() == Code::FailedPrecondition && !backup.secret.is_empty() => {
                let way = if before.is_some() {
                    format!("; to change a password: ctl backup password --volume {name}")
                } else {
                    String::new()
                };
                return Err(refused(format!(
                    "volume {name} could not be backed up: {}{way}",
                    status.message()
                )));
            }
            // The store may be a service of this very stack.
            Err(status) => {
                return Ok(vec![format!("volume {name} cannot be backed up yet: {}", status.message())]);
            }
        };

        let mut warnings = Vec::new();
        if backup.keeps_less_than(before) {
            warnings.extend(self.deletions(name, &backup, &backups));
        }
        let renamed = places::renamed(self.live).remove(&backup.repository(name)).unwrap_or_default();
        if is_new && let Some(newest) = backups.iter().rfind(|backup| !renamed.contains(&backup.volume_id)) {
            warnings.push(format!("volume {name} starts empty, but has a backup of {}; to go on from it: ctl backup restore {name}@{}", choose::time(newest.created_at_ms), newest.name));
        }
        if before.is_none() && !mount.volume.options.contains_key("size") {
            warnings.extend(freeze(self.context, self.live, name).await);
        }
        Ok(warnings)
    }

    fn deletions(&self, name: &str, backup: &Backup, all: &[v1::Snapshot]) -> Option<String> {
        let id = self.live.volume(name)?.id;
        let retention = backup.keep?;
        let keep = match retention {
            Retention::Last(count) => Keep::Count(count),
            Retention::Hours(hours) => Keep::Time(Duration::from_secs(u64::from(hours) * 3600)),
        };

        // As retention will see them when it begins: with the backups of one more day.
        let mut times: Vec<u64> =
            all.iter().filter(|backup| backup.volume_id == id).map(|backup| backup.created_at_ms).collect();
        let existing = times.len();
        let coming = GRACE_PERIOD.as_secs().div_ceil(backup.every.as_secs().max(1));
        let now_ms = clock().0;
        times.extend((1..=coming).map(|number| now_ms.saturating_add(number * milliseconds(backup.every))));
        let judged: Vec<_> = times
            .into_iter()
            .map(|made_at_ms| backups::Backup { made_at_ms, is_complete: true, is_pinned: false })
            .collect();

        let expired = backups::expired(&judged, keep, backup.every)?;
        let count = expired.positions.iter().filter(|position| **position < existing).count();
        if count == 0 {
            return None;
        }
        Some(format!(
            "volume {name}: keep: {} deletes {count} of its {existing} backups, a day from now",
            retention.in_words()
        ))
    }
}
