//! When a container is started again.

/// Restarts.
#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Restarts")]
pub(super) struct Restart {
    /// Restart policy for when the container exits: no, on-failure[:TIMES], always or unless-stopped
    #[arg(long, value_name = "POLICY", default_value = "no", conflicts_with = "rm")]
    pub(super) restart: String,
    /// Stop the container when it becomes unhealthy, so that the --restart policy restarts it
    #[arg(long, conflicts_with = "no_healthcheck", help_heading = "Health")]
    pub(super) restart_unhealthy: bool,
}
