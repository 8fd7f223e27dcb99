//! `ctl user`: who may use the cluster. The key of a new user is made here and never leaves this machine; the cluster
//! signs a certificate for it.

mod bundle;

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use proto::v1::users_client::UsersClient;
use proto::v1::{
    CheckUserRequest, CreateUserRequest, ListUsersRequest, RemoveUserRequest, RenewUserRequest,
    UpdateUserRequest, User,
};
use serde::Serialize;

use self::bundle::Bundle;
use crate::context::Config;
use crate::error::CommandError;
use crate::global::Global;
use crate::output::{self, Row, time};

/// Manage users and their access to the cluster
#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Create a user and write their credentials to a directory
    Create {
        /// Role of the user: viewer (read-only), operator (can also change services, networks, secrets and
        /// configs) or admin (full access)
        #[arg(long, value_name = "ROLE", default_value = "viewer")]
        role: String,
        /// Allow the user to change and read the logs of only these services: a name,
        /// or a prefix followed by "*"
        #[arg(long = "service", value_name = "PATTERN")]
        services: Vec<String>,
        /// Allow the user's services this access to the host, or a viewer to see environment values (env);
        /// see `ctl user allow` for the rules
        #[arg(long = "allow", value_name = "RULE")]
        allowed: Vec<String>,
        /// Let the Docker socket of this node act as the user in `docker service`, `docker stack` and the
        /// other Swarm commands; "*" for all nodes
        #[arg(long = "docker-socket", value_name = "NODE")]
        nodes: Vec<String>,
        /// Days until the certificate expires, at most 365
        #[arg(long, default_value_t = 90, value_name = "DAYS")]
        days: u32,
        /// Directory to write the credentials to, which must not exist yet, or - for standard output. Optional with --docker-socket
        #[arg(long, value_name = "DIR", required_unless_present = "nodes")]
        out: Option<PathBuf>,
        /// User name; may contain a-z, 0-9, "-", "_", "." and "@"
        name: String,
    },
    /// List users
    Ls,
    /// Change the role of a user
    Role {
        /// Allow the user to change and read the logs of only these services; omitting this option
        /// removes any such restriction
        #[arg(long = "service", value_name = "PATTERN")]
        services: Vec<String>,
        /// User name
        name: String,
        /// New role: viewer, operator or admin
        role: String,
    },
    /// Set what access to the host a user's services may have, replacing the previous rules
    Allow {
        /// User name
        name: String,
        /// Rules such as mount=/srv/data, device=/dev/fuse, capability=NET_ADMIN, network=host or privileged;
        /// a trailing "*" is a wildcard. With no rules, nothing is allowed. node-label=KEY=VALUE restricts the
        /// user's services to nodes with that label; env lets a viewer see the values of environment variables
        #[arg(value_name = "RULE")]
        rules: Vec<String>,
    },
    /// Set the nodes whose Docker socket acts as a user in Swarm commands, replacing the previous list
    DockerSocket {
        /// User name
        name: String,
        /// Node names, or "*" for all nodes that no other user lists. With no nodes, the grant is revoked
        #[arg(value_name = "NODE")]
        nodes: Vec<String>,
    },
    /// Check whether a user may change a service, and show the reason if not
    Can {
        /// User name
        name: String,
        /// Service name
        service: String,
    },
    /// Replace a user's keys; the old ones are revoked immediately
    Rekey {
        /// Days until the certificate expires, at most 365
        #[arg(long, default_value_t = 90, value_name = "DAYS")]
        days: u32,
        /// Directory to write the credentials to, which must not exist yet, or - for standard output
        #[arg(long, value_name = "DIR")]
        out: PathBuf,
        /// User name
        name: String,
    },
    /// Renew the certificate of the current context before it expires
    Renew {
        /// Days until the new certificate expires, at most 365
        #[arg(long, default_value_t = 90, value_name = "DAYS")]
        days: u32,
    },
    /// Remove users; their certificates are revoked immediately
    Rm {
        /// User names
        #[arg(required = true, value_name = "NAME")]
        names: Vec<String>,
    },
}

#[derive(Debug, Serialize)]
struct UserRow {
    name: String,
    role: String,
    services: Vec<String>,
    allowed: Vec<String>,
    docker_sockets: Vec<String>,
    created: String,
}

impl From<User> for UserRow {
    fn from(user: User) -> Self {
        let created = time::rfc3339(user.created_at_ms);
        let User { name, role, services, allowed, nodes, .. } = user;
        Self { name, role, services, allowed, docker_sockets: nodes, created }
    }
}

impl Row for UserRow {
    fn headings() -> Vec<&'static str> {
        vec!["NAME", "ROLE", "SERVICES", "CREATED", "DOCKER SOCKETS"]
    }
    fn cells(&self) -> Vec<String> {
        let services = if self.services.is_empty() { "all".to_owned() } else { self.services.join(", ") };
        vec![
            self.name.clone(),
            self.role.clone(),
            services,
            self.created.clone(),
            self.docker_sockets.join(", "),
        ]
    }
}

/// Performs the command.
pub async fn run(global: &Global, command: Command) -> Result<ExitCode, CommandError> {
    let mut client = UsersClient::new(super::controller(global).await?);
    match command {
        Command::Create { role, services, allowed, nodes, days, out, name } => {
            let user = User { name, role, services, allowed, nodes, ..User::default() };
            create(global, &mut client, user, days, out.as_deref()).await?;
        }
        Command::DockerSocket { name, nodes } => {
            let user = Some(User { nodes: nodes.clone(), ..find(&mut client, &name).await? });
            let request = UpdateUserRequest { user, ..UpdateUserRequest::default() };
            check_granted(&nodes, client.update_user(request).await?.into_inner().user)?;
        }
        Command::Ls => {
            let users = client.list_users(ListUsersRequest {}).await?.into_inner().users;
            output::list(global.output, &users.into_iter().map(UserRow::from).collect::<Vec<_>>());
        }
        Command::Role { services, name, role } => {
            let known = find(&mut client, &name).await?;
            let user = Some(User { role, services, ..known });
            client.update_user(UpdateUserRequest { user, ..UpdateUserRequest::default() }).await?;
        }
        Command::Allow { name, rules } => {
            let user = Some(User { allowed: rules, ..find(&mut client, &name).await? });
            client.update_user(UpdateUserRequest { user, ..UpdateUserRequest::default() }).await?;
        }
        Command::Can { name, service } => {
            let request = CheckUserRequest { user: name.clone(), service: service.clone() };
            let reasons = client.check_user(request).await?.into_inner().reasons;
            if !reasons.is_empty() {
                let text = format!("user {name} may not change service {service}: {}", reasons.join("; "));
                return Err(CommandError::new(crate::error::Kind::Denied, text));
            }
            output::line(&format!("user {name} may change service {service}"));
        }
        Command::Rekey { days, out, name } => {
            let bundle = Bundle::new(&out)?;
            let user = Some(find(&mut client, &name).await?);
            let request = UpdateUserRequest { user, csr_der: bundle.request()?, days };
            let chain = client.update_user(request).await?.into_inner().chain_der;
            hand_over(global, &bundle, &chain)?;
        }
        Command::Renew { days } => {
            let config = Config::known()?;
            let context = config.select(global.context.as_deref())?;
            let request = RenewUserRequest { csr_der: bundle::request_of(&context.key)?, days };
            let chain = client.renew_user(request).await?.into_inner().chain_der;
            bundle::replace(context, &chain)?;
            output::line(&context.cert.display().to_string());
        }
        Command::Rm { names } => {
            for name in names {
                client.remove_user(RemoveUserRequest { name: name.clone() }).await?;
                output::line(&name);
            }
        }
    }
    Ok(ExitCode::SUCCESS)
}

async fn create(
    global: &Global,
    client: &mut UsersClient,
    user: User,
    days: u32,
    out: Option<&Path>,
) -> Result<(), CommandError> {
    let name = user.name.clone();
    let nodes = user.nodes.clone();
    let bundle = out.map(Bundle::new).transpose()?;
    let csr_der = bundle.as_ref().map(Bundle::request).transpose()?.unwrap_or_default();
    let made = client.create_user(CreateUserRequest { user: Some(user), csr_der, days }).await?.into_inner();
    match bundle {
        Some(bundle) => hand_over(global, &bundle, &made.chain_der)?,
        None => output::line(&name),
    }
    check_granted(&nodes, made.user)
}

/// A controller of an earlier version ignores the list.
fn check_granted(asked: &[String], stored: Option<User>) -> Result<(), CommandError> {
    if asked.is_empty() || stored.is_some_and(|user| !user.nodes.is_empty()) {
        return Ok(());
    }
    let text = "no Docker socket was granted: the controller runs an earlier version";
    Err(CommandError::new(crate::error::Kind::Environment, text).hint("upgrade the controllers first"))
}

async fn find(client: &mut UsersClient, name: &str) -> Result<User, CommandError> {
    let users = client.list_users(ListUsersRequest {}).await?.into_inner().users;
    let not_found = || CommandError::new(crate::error::Kind::NotFound, format!("there is no user {name:?}"));
    users.into_iter().find(|user| user.name == name).ok_or_else(not_found)
}

/// Writes the files, and says how they are used.
fn hand_over(global: &Global, bundle: &Bundle, chain: &[Vec<u8>]) -> Result<(), CommandError> {
    let config = Config::known()?;
    let Some(file) = bundle.write(config.select(global.context.as_deref())?, chain)? else { return Ok(()) };
    output::line(&file.display().to_string());
    output::note("give the whole directory to the user, who can then run, for example:");
    output::note(&format!("  ROADSTEAD_CONFIG={} ctl service ls", file.display()));
    Ok(())
}
