//! How the containers of a service are made, for `create` and `update` alike: the flags of `ctl run`, and the few that
//! only services have or that differ for them.

use std::time::Duration;

use container_spec::task::TaskOptions;
use proto::v1::{self, ServiceSpec};

use super::spec;
use crate::cmd::container::options::notation;
use crate::cmd::container::options::refused::{OfService, Refused};
use crate::cmd::container::options::shared::{Shared, set};
use crate::error::CommandError;

/// Containers.
#[derive(Debug, Clone, Default, clap::Args)]
#[command(next_help_heading = "Process")]
pub(super) struct Container {
    /// Override the image's entrypoint; may include arguments, quoted as in a shell
    #[arg(long, value_name = "PROGRAM", value_parser = spec::words)]
    entrypoint: Option<spec::Words>,
    /// Hostname of each container, such as db-{{.Task.Slot}}
    #[arg(long, value_name = "NAME")]
    hostname: Option<String>,
    /// Time to wait after the stop signal before sending SIGKILL (default 10s)
    #[arg(long, value_name = "TIME", value_parser = spec::seconds)]
    stop_grace_period: Option<u32>,
    /// Allocate a pseudo-terminal (TTY)
    #[arg(long, short = 't', num_args = 0..=1, require_equals = true, default_missing_value = "true", value_name = "BOOL")]
    tty: Option<bool>,
    /// Let a task start on a writable volume while the task that it replaces is still running
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true", value_name = "BOOL", hide_possible_values = true)]
    #[arg(help_heading = "Mounts")]
    allow_overlap: Option<bool>,
    /// What `ctl run` has too.
    #[command(flatten)]
    shared: Shared,
    /// What Docker knows beyond that.
    #[command(flatten)]
    refused: Refused<OfService>,
}

impl Container {
    /// Changes what was named.
    pub(super) fn change(&self, spec: &mut ServiceSpec) -> Result<(), CommandError> {
        self.refused.check()?;
        change_options(spec, |container, options| {
            set(&mut container.entrypoint, self.entrypoint.as_ref().map(|program| &program.0));
            set(&mut container.hostname, self.hostname.as_ref());
            if let Some(seconds) = self.stop_grace_period {
                container.stop_grace_seconds = seconds;
                // In that field, 0 stands for the default.
                options.stop_grace = (seconds == 0).then_some(Duration::ZERO);
            }
            set(&mut options.terminal, self.tty.as_ref());
            set(&mut options.allow_overlap, self.allow_overlap.as_ref());
            self.shared.change(container, options)
        })
    }
}

/// Lets `change` work on the typed options of a service. Options that it leaves alone stay exactly as they were sent.
///
/// # Errors
/// Those of `change`, or when it changes options that cannot be read.
pub(super) fn change_options(
    spec: &mut ServiceSpec,
    change: impl FnOnce(&mut v1::ContainerSpec, &mut TaskOptions) -> Result<(), CommandError>,
) -> Result<(), CommandError> {
    let stored = TaskOptions::try_from(spec.options.clone().unwrap_or_default());
    let before = stored.clone().unwrap_or_default();
    let mut options = before.clone();
    let container = spec.container.get_or_insert_default();
    change(container, &mut options)?;
    if options == before {
        return Ok(());
    }
    stored.map_err(|error| notation::invalid(&error))?;
    // An archive is the content of one mount, and goes with it.
    let is_gone = |target: &str| {
        before.mounts.iter().any(|mount| mount.target == target && !options.mounts.contains(mount))
    };
    container.files.retain(|file| !(file.is_archive && is_gone(&file.target)));
    spec.options = (options != TaskOptions::default()).then(|| options.into());
    Ok(())
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        container: Container,
    }

    fn change(line: &str, spec: &mut ServiceSpec) {
        let line = Line::parse_from(format!("create {line}").split(' '));
        line.container.change(spec).unwrap();
    }

    #[test]
    fn only_what_is_named_changes_and_nothing_is_nothing() {
        let mut spec = ServiceSpec::default();
        change("--user 5", &mut spec);
        assert_eq!(spec.options, None);
        change("--init --read-only --cap-drop ALL --health-cmd true --health-retries 2", &mut spec);
        change("--init=false --cap-add ALL --health-interval 1s", &mut spec);
        let options = spec.options.clone().unwrap();
        let health = options.health.clone().unwrap();
        assert_eq!(
            (health.test[1].as_str(), health.retries, health.interval_ms),
            ("true", Some(2), Some(1000))
        );
        let confinement = options.isolation.unwrap().confinement.unwrap();
        assert_eq!((confinement.cap_add.len(), confinement.cap_drop.len(), options.read_only), (1, 0, true));
        change("--read-only=false --no-healthcheck", &mut spec);
        assert_eq!(spec.options.unwrap().health.unwrap().test, ["NONE"]);
        assert_eq!(spec.container.unwrap().user, "5");
    }

    #[test]
    fn an_update_can_restore_the_defaults() {
        let mut spec = ServiceSpec::default();
        change(
            "--privileged --shm-size 1.5g --pid host --pids-limit -1 --allow-overlap --gpus all",
            &mut spec,
        );
        change("--gpus device=1", &mut spec);
        let options = TaskOptions::try_from(spec.options.clone().unwrap()).unwrap();
        assert!(options.allow_overlap && options.isolation.confinement.privileged);
        assert_eq!(options.isolation.resources.shm_bytes, Some(3 << 29));
        change(
            "--privileged=false --shm-size 0 --pid private --pids-limit 0 --allow-overlap=false",
            &mut spec,
        );
        let mut expected = TaskOptions::default();
        expected.isolation.devices.names = vec!["nvidia.com/gpu=1".into()];
        assert_eq!(spec.options, Some(expected.into()));
    }

    #[test]
    fn an_archive_goes_with_its_mount() {
        let mut spec = ServiceSpec::default();
        change("--mount dst=/a,ro --mount dst=/b,ro", &mut spec);
        let archive =
            |target: &str| v1::ServiceFile { target: target.into(), is_archive: true, ..Default::default() };
        spec.container.as_mut().unwrap().files = vec![archive("/a"), archive("/b")];
        change("--tmpfs /a", &mut spec);
        assert_eq!(spec.container.unwrap().files, [archive("/b")]);
    }
}
