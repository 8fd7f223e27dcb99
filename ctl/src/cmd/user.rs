//! `ctl user`: who may use the cluster. The key of a new user is made here and never leaves this machine; the cluster
//! signs a certificate for it.

pub(super) mod bundle;
mod rights;

use std::path::PathBuf;
use std::process::ExitCode;

use proto::v1::users_client::UsersClient;
use proto::v1::{
    CheckUserRequest, CreateUserRequest, ListUsersRequest, RemoveUserRequest, RenewUserRequest, Tenancy,
    UpdateUserRequest, User,
};
use serde::Serialize;

use self::bundle::Bundle;
use crate::context::Config;
use crate::error::{CommandError, Kind};
use crate::global::Global;
use crate::output::{self, Row, time};
use ctl_client::view::user as shown;

/// Manage users and their access to the cluster
#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Create a user and write their credentials to a directory
    Create(CreateArgs),
    /// List users
    Ls,
    /// The commands that change a user's rights.
    #[command(flatten)]
    Change(rights::Change),
    /// Check whether a user may do something, and show why
    Can {
        /// User name
        name: String,
        /// read, logs, env, use, change, exec or restore. Alone, the name of a service to change
        action: String,
        /// stack, service, network, secret, config, volume or image
        #[arg(requires = "object")]
        kind: Option<String>,
        /// Its name
        object: Option<String>,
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

/// Create a user and write their credentials to a directory
#[derive(Debug, clap::Args)]
pub struct CreateArgs {
    /// Role of the user: viewer (read-only), operator (can also change services, networks, secrets and
    /// configs) or admin (full access)
    #[arg(long, value_name = "ROLE", default_value = "viewer")]
    role: String,
    /// Restrict the user to this stack: a name, or a prefix followed by "*". STACK=viewer makes it read-only
    #[arg(long = "stack", value_name = "STACK[=ROLE]", conflicts_with = "services")]
    stacks: Vec<String>,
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
    #[arg(long, value_name = "DIR", required_unless_present_any = ["nodes", "no_bundle"])]
    out: Option<PathBuf>,
    /// Write no credentials: the user is for single sign-on (ctl user trust)
    #[arg(long, conflicts_with = "out")]
    no_bundle: bool,
    /// User name; may contain a-z, 0-9, "-", "_", "." and "@"
    name: String,
}

#[derive(Debug, Serialize)]
struct UserRow {
    name: String,
    role: String,
    services: Vec<String>,
    allowed: Vec<String>,
    docker_sockets: Vec<String>,
    created: String,
    /// `None`: the whole cluster.
    stacks: Option<Vec<String>>,
    quota: Vec<String>,
    sign_on: Vec<String>,
    #[serde(skip)]
    stacks_cell: String,
}

impl From<User> for UserRow {
    fn from(user: User) -> Self {
        Self {
            created: time::rfc3339(user.created_at_ms),
            stacks: shown::stacks(&user),
            stacks_cell: shown::stacks_cell(&user),
            quota: shown::quota(&user),
            sign_on: shown::sign_on(&user),
            name: user.name,
            role: user.role,
            services: user.services,
            allowed: user.allowed,
            docker_sockets: user.nodes,
        }
    }
}

impl Row for UserRow {
    fn headings() -> Vec<&'static str> {
        vec!["NAME", "ROLE", "SERVICES", "CREATED", "DOCKER SOCKETS", "STACKS", "RULES", "QUOTA", "SIGN-ON"]
    }
    fn cells(&self) -> Vec<String> {
        let services = if self.services.is_empty() && self.stacks.is_none() {
            "all".to_owned()
        } else {
            self.services.join(", ")
        };
        let stacks = if self.services.is_empty() { self.stacks_cell.clone() } else { String::new() };
        vec![
            self.name.clone(),
            self.role.clone(),
            services,
            self.created.clone(),
            self.docker_sockets.join(", "),
            stacks,
            self.allowed.join(" "),
            self.quota.join(" "),
            self.sign_on.join("; "),
        ]
    }
}

/// Performs the command.
pub async fn run(global: &Global, command: Command) -> Result<ExitCode, CommandError> {
    let mut client = UsersClient::new(super::controller(global).await?);
    match command {
        Command::Create(args) => create(global, &mut client, args).await?,
        Command::Change(change) => rights::change(&mut client, change).await?,
        Command::Ls => {
            let users = client.list_users(ListUsersRequest {}).await?.into_inner().users;
            output::list(global.output, &users.into_iter().map(UserRow::from).collect::<Vec<_>>());
        }
        Command::Can { name, action, kind: Some(kind), object: Some(object) } => {
            check_knows_teams(global).await?;
            can(&mut client, CheckUserRequest { user: name, service: object, action, kind }).await?;
        }
        Command::Can { name, action: service, .. } => {
            can(
                &mut client,
                CheckUserRequest { user: name, service, action: "change".into(), kind: "service".into() },
            )
            .await?;
        }
        Command::Rekey { days, out, name } => {
            let bundle = Bundle::new(&out)?;
            let user = Some(find(&mut client, &name).await?);
            let request = UpdateUserRequest { user, csr_der: bundle.request()?, days, expected: None };
            let chain = client.update_user(request).await?.into_inner().chain_der;
            hand_over(global, &bundle, &chain).await?;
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
            let users = client.list_users(ListUsersRequest {}).await?.into_inner().users;
            for name in names {
                client.remove_user(RemoveUserRequest { name: name.clone() }).await?;
                output::line(&name);
                if let Some(person) = users.iter().find(|user| user.name == name && !user.issuer.is_empty()) {
                    output::warnings(&[format!(
                        "{name} is logged out, but can log in again until you also remove their access at {}",
                        person.issuer
                    )]);
                }
            }
        }
    }
    Ok(ExitCode::SUCCESS)
}

async fn can(client: &mut UsersClient, request: CheckUserRequest) -> Result<(), CommandError> {
    let verdict = client.check_user(request.clone()).await?.into_inner();
    let CheckUserRequest { user, service: name, action, kind } = request;
    let verb = match action.as_str() {
        "logs" => "read the logs of",
        "env" => "read the variables of",
        "exec" => "enter",
        other => other,
    };
    if !verdict.reasons.is_empty() {
        return Err(CommandError::new(
            Kind::Denied,
            format!("user {user} may not {verb} {kind} {name}: {}", verdict.reasons.join("; ")),
        ));
    }
    output::line(&format!("user {user} may {verb} {kind} {name}"));
    if !verdict.allowed_by.is_empty() {
        output::note(&format!("because {}", verdict.allowed_by));
    }
    Ok(())
}

/// An older leader would ignore a user's stacks, and create one for the whole cluster.
async fn check_knows_teams(global: &Global) -> Result<(), CommandError> {
    super::issuer::list(global).await.map(drop)
}

async fn create(global: &Global, client: &mut UsersClient, args: CreateArgs) -> Result<(), CommandError> {
    let CreateArgs { role, stacks, services, allowed, nodes, days, out, no_bundle: _, name } = args;
    let mut tenancy = Tenancy::default();
    if !stacks.is_empty() {
        rights::add_stacks(&mut tenancy, &role, &stacks)?;
        check_knows_teams(global).await?;
    }
    let user = User {
        name: name.clone(),
        role,
        services,
        allowed,
        nodes: nodes.clone(),
        tenancy: Some(tenancy),
        ..User::default()
    };
    let bundle = out.as_deref().map(Bundle::new).transpose()?;
    let csr_der = bundle.as_ref().map(Bundle::request).transpose()?.unwrap_or_default();
    let made = client.create_user(CreateUserRequest { user: Some(user), csr_der, days }).await?.into_inner();
    match bundle {
        Some(bundle) => hand_over(global, &bundle, &made.chain_der).await?,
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
    Err(CommandError::new(Kind::Environment, text).hint("upgrade the controllers first"))
}

async fn find(client: &mut UsersClient, name: &str) -> Result<User, CommandError> {
    let users = client.list_users(ListUsersRequest {}).await?.into_inner().users;
    let not_found = || CommandError::new(Kind::NotFound, format!("there is no user {name:?}"));
    users.into_iter().find(|user| user.name == name).ok_or_else(not_found)
}

/// The addresses at which other hosts reach the controllers.
pub(super) async fn advertised_addresses(target: &ctl_client::Target) -> Result<Vec<String>, CommandError> {
    let mut client = target.controllers().await?;
    let listed = client.list_controllers(proto::v1::ListControllersRequest {}).await?.into_inner();

    let addresses = listed.controllers.into_iter().map(|controller| controller.address);
    Ok(addresses.filter(|address| !address.is_empty() && !bundle::is_loopback(address)).collect())
}

/// Writes the files, and says how they are used.
async fn hand_over(global: &Global, bundle: &Bundle, chain: &[Vec<u8>]) -> Result<(), CommandError> {
    let mut context = Config::known()?.select(global.context.as_deref())?.clone();
    // Neither this machine's loopback address nor this user's ssh login is of use to somebody else.
    if context.ssh()?.is_some() || context.controllers.iter().all(|address| bundle::is_loopback(address)) {
        // The user has been created, and a bundle whose address has to be edited is better than none.
        let advertised = advertised_addresses(&global.into()).await.unwrap_or_default();
        if !advertised.is_empty() {
            context.controllers = advertised;
        }
    }

    let Some(file) = bundle.write(&context, chain)? else { return Ok(()) };
    output::line(&file.display().to_string());
    output::note("give the whole directory to the user, who can then run, for example:");
    output::note(&format!("  ROADSTEAD_CONFIG={} ctl service ls", file.display()));
    Ok(())
}
