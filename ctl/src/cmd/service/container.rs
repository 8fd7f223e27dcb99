//! How the containers of a service are made: the flags that say one thing each, for `create` and `update` alike. Flags
//! that add to lists are in `lists.rs`.

use proto::v1::{Confinement, ServiceSpec, TaskOptions};

use super::spec;
use crate::cmd::container::options::{
    health::Checks,
    refused::{OfService, Refused},
    security,
};
use crate::error::{CommandError, Kind};

/// Containers.
#[derive(Debug, Clone, Default, clap::Args)]
#[command(next_help_heading = "Containers")]
pub(super) struct Container {
    /// Override the image's entrypoint; may include arguments, quoted as in a shell
    #[arg(long, value_name = "PROGRAM", value_parser = spec::words)]
    entrypoint: Option<spec::Words>,
    /// Run as this user: UID[:GID], or a user name defined in the image
    #[arg(long, short = 'u')]
    user: Option<String>,
    /// Working directory inside the container
    #[arg(long, short = 'w', value_name = "DIRECTORY")]
    workdir: Option<String>,
    /// Hostname of each container, such as db-{{.Task.Slot}}
    #[arg(long, value_name = "NAME")]
    hostname: Option<String>,
    /// Signal that stops the container (default: the image's stop signal, or SIGTERM)
    #[arg(long, value_name = "SIGNAL")]
    stop_signal: Option<String>,
    /// Time to wait after the stop signal before sending SIGKILL (default 10s)
    #[arg(long, value_name = "TIME", value_parser = spec::seconds)]
    stop_grace_period: Option<u32>,
    /// Run an init process as PID 1 that reaps zombies and forwards signals
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true", value_name = "BOOL")]
    init: Option<bool>,
    /// Make the container's root file system read-only
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true", value_name = "BOOL")]
    read_only: Option<bool>,
    /// Allocate a pseudo-terminal (TTY)
    #[arg(long, short = 't', num_args = 0..=1, require_equals = true, default_missing_value = "true", value_name = "BOOL")]
    tty: Option<bool>,
    /// Add a Linux capability, or ALL
    #[arg(long, value_name = "CAPABILITY")]
    cap_add: Vec<String>,
    /// Drop a Linux capability, or ALL
    #[arg(long, value_name = "CAPABILITY")]
    cap_drop: Vec<String>,
    /// Set a security option: no-new-privileges=false, seccomp=unconfined, seccomp=FILE or
    /// systempaths=unconfined
    #[arg(long, value_name = "OPTION")]
    security_opt: Vec<String>,
    /// Adjust the OOM score, -1000 to 1000; a higher score is killed first when the host is out of memory
    #[arg(long, value_name = "NUMBER", allow_hyphen_values = true)]
    oom_score_adj: Option<i32>,
    /// How its health is checked.
    #[command(flatten)]
    health: Checks,
    /// What Docker knows beyond that.
    #[command(flatten)]
    refused: Refused<OfService>,
}

impl Container {
    /// Changes what was named.
    ///
    /// # Errors
    /// When an option makes no sense.
    pub(super) fn change(&self, spec: &mut ServiceSpec) -> Result<(), CommandError> {
        self.refused.check()?;
        let container = spec.container.get_or_insert_default();
        if let Some(program) = &self.entrypoint {
            container.entrypoint.clone_from(&program.0);
        }
        container.stop_grace_seconds = self.stop_grace_period.unwrap_or(container.stop_grace_seconds);
        set(&mut container.user, self.user.as_ref());
        set(&mut container.working_dir, self.workdir.as_ref());
        set(&mut container.hostname, self.hostname.as_ref());
        let mut options = spec.options.take().unwrap_or_default();
        options.read_only = self.read_only.unwrap_or(options.read_only);
        options.terminal = self.tty.unwrap_or(options.terminal);
        self.health.change(&mut options.health);
        let mut isolation = options.isolation.take().unwrap_or_default();
        isolation.init = self.init.unwrap_or(isolation.init);
        set(&mut isolation.stop_signal, self.stop_signal.as_ref());
        if let Some(adjustment) = self.oom_score_adj {
            isolation.resources.get_or_insert_default().oom_score_adj = Some(adjustment);
        }
        let mut confinement = isolation.confinement.take().unwrap_or_default();
        self.confine(&mut confinement)?;
        isolation.confinement = (confinement != Confinement::default()).then_some(confinement);
        options.isolation = (*isolation != Default::default()).then_some(isolation);
        spec.options = (options != TaskOptions::default()).then_some(options);
        Ok(())
    }

    /// What is added is not dropped any more, and the other way round.
    fn confine(&self, confinement: &mut Confinement) -> Result<(), CommandError> {
        let Confinement { cap_add, cap_drop, .. } = confinement;
        cap_add.retain(|name| !self.cap_drop.contains(name) && !self.cap_add.contains(name));
        cap_drop.retain(|name| !self.cap_add.contains(name) && !self.cap_drop.contains(name));
        cap_add.extend(self.cap_add.iter().cloned());
        cap_drop.extend(self.cap_drop.iter().cloned());
        for option in &self.security_opt {
            security::read(option, confinement).map_err(|reason| {
                CommandError::new(Kind::Usage, format!("--security-opt {option}: {reason}"))
            })?;
        }
        Ok(())
    }
}

fn set(known: &mut String, new: Option<&String>) {
    if let Some(new) = new {
        known.clone_from(new);
    }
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
}
