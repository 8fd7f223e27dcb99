//! `ctl cluster`: what the cluster is, and tokens to join it.

pub(super) mod backup;
pub(super) mod certificates;
mod encryption;
mod floating;
mod lock;
mod membership;
mod restore;
mod rotation;
pub(super) mod routing;
mod upgrade;

use std::process::ExitCode;

use proto::v1::{
    CreateJoinTokenRequest, GetClusterRequest, GetClusterResponse, SetCertificateExpiryRequest,
    SetLostAfterRequest, SetStrictDefaultsRequest,
};
use serde::Serialize;

use crate::cmd::container::options::notation;
use crate::error::CommandError;
use crate::global::Global;
use crate::output::{self, Format, Row, time};

/// Manage the cluster: settings, join tokens and certificates
#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Create a cluster with this host as its manager, or recover one from its backup, and make it the current context
    Init(Box<membership::Init>),
    /// Join this host to a cluster
    Join(membership::Join),
    /// Take this host out of its cluster; its tasks are removed, and its volumes stay
    Leave {
        /// Leave even as a manager; on the last one this erases the cluster
        #[arg(long, short = 'f')]
        force: bool,
    },
    /// End a rehearsal: make this copy the real cluster, after the old one was switched off
    TakeOver {
        /// Also if hosts of the old cluster answer, or it has made a later backup
        #[arg(long)]
        force: bool,
    },
    /// Show information about the cluster
    Info,
    /// The old spelling of `ctl backup create --state-only --file`
    #[command(hide = true)]
    Backup(backup::Args),
    /// Create a join token for an agent or a controller
    Token {
        /// Role of the host that joins with the token
        #[arg(long, default_value = "agent", value_parser = ["agent", "controller"])]
        role: String,
        /// Time until the token expires
        #[arg(long, default_value = "1h", value_name = "DURATION")]
        #[arg(value_parser = container_spec::notation::seconds::<u64>)]
        ttl: u64,
    },
    /// Change the cluster's settings
    Update(Box<Changes>),
    /// Upgrade all hosts over ssh: one at a time, controllers first, after a backup
    Upgrade(Box<upgrade::Args>),
    /// Unlock the controller of this manager after a restart; reads the unlock key from standard input
    Unlock,
    /// Show the unlock key that controllers need at startup when autolock is enabled
    UnlockKey {
        /// Replace the unlock key with a new one
        #[arg(long)]
        rotate: bool,
    },
    /// Show the root certificate and the progress of its rotation
    Root,
    /// Show the settings for routes: which nodes serve them, and where certificates come from
    Routing {
        /// Print the root certificate of the internal CA for routes instead, in PEM
        #[arg(long)]
        root_certificate: bool,
    },
    /// Replace the certificates of routes now, with new keys, and wait until that is done
    RenewCertificates(certificates::Args),
    /// Show which node holds the floating addresses, and which could take over
    FloatingAddress,
    /// Rotate the root certificate and wait until all reachable nodes use the new one
    RotateRoot {
        /// Do not wait for the rotation to finish
        #[arg(long, short = 'd')]
        detach: bool,
    },
}

/// What can be changed of a cluster.
#[derive(Debug, clap::Args)]
#[group(skip)]
#[command(group = clap::ArgGroup::new("changes").required(true).multiple(true))]
pub struct Changes {
    /// Reschedule a node's tasks after this long without a heartbeat: 3s to 300s (initially 6s)
    #[arg(long, group = "changes", value_name = "TIME", value_parser = crate::cmd::service::spec::seconds)]
    lost_after: Option<u32>,
    /// How long a node may be offline and still rejoin without a new token: 1h to 10 years, such as 2160h or
    /// 90d (initially 90d)
    #[arg(long, group = "changes", value_name = "TIME", value_parser = hours)]
    cert_expiry: Option<u32>,
    /// Encrypt the cluster's keys on the controllers' disks; each controller then needs the unlock key at
    /// startup
    #[arg(group = "changes")]
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    autolock: Option<bool>,
    /// Give new tasks of stacks the strict defaults of other containers (no-new-privileges, no raw sockets)
    /// instead of Compose's
    #[arg(group = "changes")]
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    strict_defaults: Option<bool>,
    /// IP addresses that one healthy router holds at a time, and another takes over when it fails; "" for none
    /// (initially none)
    #[arg(long, group = "changes", value_name = "IP,...", value_delimiter = ',')]
    floating_address: Option<Vec<String>>,
    /// Settings for the traffic between nodes.
    #[command(flatten)]
    encryption: encryption::Settings,
    /// Settings for routes.
    #[command(flatten)]
    routing: routing::Settings,
}

/// Reads a time such as `2160h` or `90d` into whole hours.
fn hours(text: &str) -> Result<u32, String> {
    u32::try_from(notation::duration(text)?.as_secs().div_ceil(3600))
        .map_err(|_| format!("{text} is too long"))
}

#[derive(Debug, Serialize)]
struct ClusterRow {
    id: String,
    controller: String,
    leader: String,
    applied_index: u64,
    version: String,
    nodes_ready: u32,
    nodes: u32,
    services: u32,
    lost_after_seconds: u32,
    certificate_expiry_hours: u32,
    strict_defaults: bool,
    encryption: &'static str,
    trusted_networks: Vec<String>,
}

impl From<GetClusterResponse> for ClusterRow {
    fn from(cluster: GetClusterResponse) -> Self {
        let underlay = cluster.underlay.unwrap_or_default();
        Self {
            encryption: encryption::name(underlay.encryption()),
            trusted_networks: underlay.trusted_networks,
            id: cluster.id,
            controller: cluster.controller_id,
            leader: cluster.leader_id,
            applied_index: cluster.applied_index,
            version: cluster.version,
            nodes_ready: cluster.nodes_ready,
            nodes: cluster.nodes,
            services: cluster.services,
            lost_after_seconds: cluster.lost_after_seconds,
            certificate_expiry_hours: cluster.certificate_expiry_hours,
            strict_defaults: cluster.strict_defaults,
        }
    }
}

impl Row for ClusterRow {
    fn headings() -> Vec<&'static str> {
        vec![
            "CLUSTER",
            "CONTROLLER",
            "LEADER",
            "APPLIED",
            "NODES",
            "SERVICES",
            "LOST AFTER",
            "CERT EXPIRY",
            "VERSION",
        ]
    }
    fn cells(&self) -> Vec<String> {
        vec![
            output::rows::short(&self.id),
            self.controller.clone(),
            self.leader.clone(),
            self.applied_index.to_string(),
            format!("{}/{}", self.nodes_ready, self.nodes),
            self.services.to_string(),
            format!("{} s", self.lost_after_seconds),
            match self.certificate_expiry_hours {
                0 => String::new(),
                hours if hours % 24 == 0 => format!("{} d", hours / 24),
                hours => format!("{hours} h"),
            },
            self.version.clone(),
        ]
    }
}

#[derive(Debug, Serialize)]
struct Token {
    token: String,
    expires_at: String,
}

/// Performs the command.
pub async fn run(global: &Global, command: Command) -> Result<ExitCode, CommandError> {
    match command {
        Command::Init(args) => return Box::pin(membership::init(global, *args)).await,
        Command::TakeOver { force } => restore::take_over(global, force).await?,
        Command::Upgrade(args) => return Box::pin(upgrade::run(global, *args)).await,
        Command::Unlock => lock::unlock(global).await?,
        Command::Join(args) => return membership::join(global, args).await,
        Command::Leave { force } => membership::leave(global, force).await?,
        Command::Backup(args) => _ = backup::run(global, args).await?,
        Command::RenewCertificates(args) => certificates::renew(global, args).await?,
        Command::FloatingAddress => floating::show(global).await?,
        Command::Root => rotation::show(global).await?,
        Command::RotateRoot { detach } => rotation::run(global, detach).await?,
        Command::Routing { root_certificate } => routing::show(global, root_certificate).await?,
        Command::Update(changes) => {
            let Changes {
                lost_after,
                cert_expiry,
                autolock,
                strict_defaults,
                floating_address,
                encryption,
                routing,
            } = *changes;
            routing::update(global, routing).await?;
            if let Some(seconds) = lost_after {
                let mut steer = super::steer(global).await?;
                steer.set_lost_after(SetLostAfterRequest { seconds }).await?;
            }
            if let Some(hours) = cert_expiry {
                let mut steer = super::steer(global).await?;
                steer.set_certificate_expiry(SetCertificateExpiryRequest { hours }).await?;
            }
            if let Some(strict) = strict_defaults {
                let mut steer = super::steer(global).await?;
                steer.set_strict_defaults(SetStrictDefaultsRequest { strict }).await?;
            }
            if let Some(locked) = autolock {
                lock::lock(global, locked).await?;
            }
            if let Some(addresses) = floating_address {
                floating::update(global, addresses).await?;
            }
            encryption::update(global, encryption).await?;
        }
        Command::UnlockKey { rotate } => lock::key(global, rotate).await?,
        Command::Info => {
            let mut control = super::control(global).await?;
            let cluster = control.get_cluster(GetClusterRequest {}).await?.into_inner();
            output::list(global.output, &[ClusterRow::from(cluster)]);
            certificates::warn(global).await;
        }
        Command::Token { role, ttl } => {
            let join = match role.as_str() {
                "agent" => "ctl cluster join --token TOKEN HOST:PORT",
                _ => "controller join --data-dir DIR --token ... HOST:PORT",
            };
            let request = CreateJoinTokenRequest { role, ttl_seconds: ttl };
            let mut control = super::control(global).await?;
            let made = control.create_join_token(request).await?.into_inner();
            let token = Token { token: made.token, expires_at: time::rfc3339(made.expires_at_ms) };
            match global.output {
                Format::Json => output::json(&token),
                Format::Table => {
                    output::line(&token.token);
                    output::note(&format!("valid until {}; join with:  {join}", token.expires_at));
                }
            }
        }
    }
    Ok(ExitCode::SUCCESS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_absence_is_read_in_days_and_as_docker_writes_it() {
        for (text, wanted) in [("90d", 2160), ("2160h", 2160), ("2160h0m0s", 2160), ("30m", 1)] {
            assert_eq!(hours(text), Ok(wanted), "{text}");
        }
        for text in ["", "d", "-1d", "9999999999d", "soon"] {
            assert!(hours(text).is_err(), "{text}");
        }
    }
}
