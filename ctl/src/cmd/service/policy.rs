//! How the tasks of a service are replaced, restarted and spread: the flags of `create` and `update`.

use proto::v1::{ServiceSpec, UpdatePolicy, placement, restart_policy, update_policy};

use super::spec;

/// What is done when too many tasks of an update fail.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum Action {
    Rollback,
    Pause,
    Continue,
}

/// Which of two tasks goes first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum Order {
    StopFirst,
    StartFirst,
}

/// The same flags for an update and for its way back.
macro_rules! policy {
    ($(#[$about:meta])* $name:ident, $prefix:literal, $heading:literal) => {
        $(#[$about])*
        #[derive(Debug, Clone, Default, clap::Args)]
        #[command(next_help_heading = $heading)]
        pub(super) struct $name {
            /// Number of tasks to replace at a time; 0 replaces all at once
            #[arg(id = concat!($prefix, "-parallelism"), long = concat!($prefix, "-parallelism"), value_name = "COUNT")]
            parallelism: Option<u32>,
            /// Delay after a new task is running before the next task is replaced
            #[arg(id = concat!($prefix, "-delay"), long = concat!($prefix, "-delay"), value_name = "TIME", value_parser = spec::milliseconds)]
            delay: Option<u32>,
            /// Time to monitor each new task; a task that fails within it counts as a failure (default 5s)
            #[arg(id = concat!($prefix, "-monitor"), long = concat!($prefix, "-monitor"), value_name = "TIME", value_parser = spec::seconds)]
            monitor: Option<u32>,
            /// Count a new task as a failure if it is not running after this time (default 10m)
            #[arg(id = concat!($prefix, "-deadline"), long = concat!($prefix, "-deadline"), value_name = "TIME", value_parser = spec::seconds)]
            deadline: Option<u32>,
            /// Fraction of tasks that may fail before the failure action is taken, such as 0.1
            #[arg(id = concat!($prefix, "-max-failure-ratio"), long = concat!($prefix, "-max-failure-ratio"), value_name = "RATIO", value_parser = permille)]
            max_failure_ratio: Option<u32>,
            /// Action to take when more tasks fail than the maximum failure ratio allows
            #[arg(id = concat!($prefix, "-failure-action"), long = concat!($prefix, "-failure-action"), value_enum, value_name = "ACTION")]
            failure_action: Option<Action>,
            /// Whether to stop the old task first or start the new task first
            #[arg(id = concat!($prefix, "-order"), long = concat!($prefix, "-order"), value_enum, value_name = "ORDER")]
            order: Option<Order>,
        }

        impl $name {
            /// Changes what was named.
            pub(super) fn change(&self, known: &mut Option<UpdatePolicy>) {
                let policy = known.get_or_insert_default();
                if let Some(count) = self.parallelism {
                    policy.parallelism = if count == 0 { u32::MAX } else { count };
                }
                policy.delay_ms = self.delay.unwrap_or(policy.delay_ms);
                policy.monitor_seconds = self.monitor.unwrap_or(policy.monitor_seconds);
                policy.progress_seconds = self.deadline.unwrap_or(policy.progress_seconds);
                policy.max_failure_permille = self.max_failure_ratio.unwrap_or(policy.max_failure_permille);
                if let Some(action) = self.failure_action {
                    policy.failure_action = wire_action(action).into();
                }
                if let Some(order) = self.order {
                    policy.order = wire_order(order).into();
                }
            }
        }
    };
}

policy!(
    /// Of updates.
    Update,
    "update",
    "Updates"
);
policy!(
    /// Of the way back.
    Rollback,
    "rollback",
    "Rollbacks"
);

fn wire_action(action: Action) -> update_policy::FailureAction {
    match action {
        Action::Rollback => update_policy::FailureAction::Rollback,
        Action::Pause => update_policy::FailureAction::Pause,
        Action::Continue => update_policy::FailureAction::Continue,
    }
}

fn wire_order(order: Order) -> update_policy::Order {
    match order {
        Order::StopFirst => update_policy::Order::StopFirst,
        Order::StartFirst => update_policy::Order::StartFirst,
    }
}

/// Reads a ratio into thousandths.
#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "the range was just checked")]
fn permille(text: &str) -> Result<u32, String> {
    match text.parse::<f64>() {
        Ok(ratio) if (0.0..=1.0).contains(&ratio) => Ok((ratio * 1000.0).floor() as u32),
        _ => Err(format!("{text:?} is not a ratio from 0 to 1")),
    }
}

/// After which end a task is followed by another one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum Condition {
    Any,
    OnFailure,
    None,
}

/// How nodes are filled.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum Filling {
    Spread,
    Binpack,
}

/// Restarts and placement.
#[derive(Debug, Clone, Default, clap::Args)]
#[command(next_help_heading = "Tasks")]
pub(super) struct Tasks {
    /// When to restart a task that exits
    #[arg(long, value_enum, value_name = "CONDITION")]
    restart_condition: Option<Condition>,
    /// Delay before restarting a task (default: none at first, then a backoff of up to 30s)
    #[arg(long, value_name = "TIME", value_parser = spec::milliseconds)]
    restart_delay: Option<u32>,
    /// Maximum restarts per replica within --restart-window; 0 for no limit
    #[arg(long, value_name = "COUNT")]
    restart_max_attempts: Option<u32>,
    /// Time window in which restarts count toward --restart-max-attempts; 0 never resets the count
    #[arg(long, value_name = "TIME", value_parser = spec::seconds)]
    restart_window: Option<u32>,
    /// Maximum number of tasks per node; 0 for no limit
    #[arg(long, value_name = "COUNT")]
    replicas_max_per_node: Option<u32>,
    /// Place tasks on the emptiest nodes first (spread) or on the fullest (binpack)
    #[arg(long, value_enum, value_name = "STRATEGY")]
    placement_strategy: Option<Filling>,
    /// Maximum number of a job's tasks to run at once; 0 for no limit
    #[arg(long, value_name = "COUNT")]
    max_concurrent: Option<u32>,
    /// Cron schedule of a job, such as "0 3 * * *"; "" runs the job once, immediately
    #[arg(long, value_name = "TIMES")]
    schedule: Option<String>,
    /// Time zone of --schedule, such as Europe/Berlin (default UTC)
    #[arg(long, value_name = "ZONE")]
    time_zone: Option<String>,
    /// Time after which a run of a scheduled job is stopped; 0 for no limit
    #[arg(long, value_name = "TIME", value_parser = spec::seconds)]
    run_timeout: Option<u32>,
}

impl Tasks {
    /// Changes what was named.
    pub(super) fn change(&self, spec: &mut ServiceSpec) {
        let restart = spec.restart.get_or_insert_default();
        if let Some(condition) = self.restart_condition {
            let condition = match condition {
                Condition::Any => restart_policy::Condition::Any,
                Condition::OnFailure => restart_policy::Condition::OnFailure,
                Condition::None => restart_policy::Condition::Never,
            };
            restart.condition = condition.into();
        }
        restart.delay_ms = self.restart_delay.or(restart.delay_ms);
        restart.max_attempts = self.restart_max_attempts.unwrap_or(restart.max_attempts);
        restart.window_seconds = self.restart_window.unwrap_or(restart.window_seconds);
        let placement = spec.placement.get_or_insert_default();
        placement.max_per_node = self.replicas_max_per_node.unwrap_or(placement.max_per_node);
        if let Some(filling) = self.placement_strategy {
            let strategy = match filling {
                Filling::Spread => placement::Strategy::Spread,
                Filling::Binpack => placement::Strategy::Binpack,
            };
            placement.strategy = strategy.into();
        }
        spec.max_concurrent = self.max_concurrent.unwrap_or(spec.max_concurrent);
        if self.schedule.is_some() || self.time_zone.is_some() {
            let schedule = spec.schedule.get_or_insert_default();
            schedule.cron = self.schedule.clone().unwrap_or_else(|| schedule.cron.clone());
            schedule.time_zone = self.time_zone.clone().unwrap_or_else(|| schedule.time_zone.clone());
        }
        if self.schedule.as_deref() == Some("") {
            spec.schedule = None;
            spec.run_timeout_seconds = None;
        }
        spec.run_timeout_seconds = self.run_timeout.or(spec.run_timeout_seconds);
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        update: Update,
        #[command(flatten)]
        rollback: Rollback,
    }

    #[test]
    fn updates_and_rollbacks_have_flags_of_their_own() {
        let line = "x --update-parallelism 0 --update-delay 500ms --update-order start-first \
                    --rollback-max-failure-ratio 0.25 --rollback-monitor 1m --rollback-failure-action pause";
        let line = Line::parse_from(line.split_whitespace());
        let mut update = None;
        let mut rollback = None;
        line.update.change(&mut update);
        line.rollback.change(&mut rollback);
        let update = update.unwrap();
        let rollback = rollback.unwrap();
        assert_eq!((update.parallelism, update.delay_ms), (u32::MAX, 500));
        assert_eq!(update.order(), update_policy::Order::StartFirst);
        assert_eq!(
            (rollback.max_failure_permille, rollback.monitor_seconds, rollback.delay_ms),
            (250, 60, 0)
        );
        assert!(permille("1.5").is_err());
    }
}
