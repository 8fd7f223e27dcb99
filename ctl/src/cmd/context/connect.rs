//! `ctl context connect`: turns ssh access to a manager into a context. The key is made on this machine, and the cluster
//! signs it through ssh. Where only ssh gets through, the context goes on using that.

use std::sync::Arc;
use std::time::Duration;

use ctl_client::Target;
use proto::v1::users_client::UsersClient;
use proto::v1::{CreateUserRequest, GetCallerRequest, ListUsersRequest, RemoveUserRequest, User};
use tokio::net::TcpStream;

use super::{read_bundle, store};
use crate::cmd::user::advertised_addresses;
use crate::cmd::user::bundle::Bundle;
use crate::context::{Config, Context, path};
use crate::error::{CommandError, Kind};
use crate::ssh::Destination;
use crate::{output, platform};

/// A firewall usually drops what it does not let through.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

/// Get access to a cluster through ssh to one of its managers, and make that the current context
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Name for the context (default: the host's)
    #[arg(long, value_name = "NAME")]
    name: Option<String>,
    /// Name for the administrator that is created for you (default: your login name on this machine; for root, laptop)
    #[arg(long, value_name = "NAME")]
    user: Option<String>,
    /// Days until the certificate expires, at most 365; `ctl user renew` extends it
    #[arg(long, default_value_t = 90, value_name = "DAYS")]
    days: u32,
    /// [USER@]HOST or ssh://[USER@]HOST[:PORT]; the user is root, or may use sudo without a password
    #[arg(value_name = "HOST")]
    host: Destination,
}

pub(super) async fn run(known: &Config, args: Args) -> Result<(), CommandError> {
    let name = args.name.clone().unwrap_or_else(|| args.host.host().to_owned());
    if let Some(context) = known.contexts.get(&name) {
        return use_existing(&name, context).await;
    }

    let over_ssh =
        Context { controllers: vec![args.host.to_string()], is_cluster_only: true, ..Context::default() };
    let target = target_of(&over_ssh);
    let caller = caller(&target).await?;

    let direct = if caller.role == "admin" { direct_context(&target, &args).await? } else { None };
    let (context, how) = match direct {
        Some((context, user)) => (context, format!("as the new administrator {user}")),
        None => (over_ssh, format!("through {}, as {}", args.host, caller.name)),
    };

    make_current(&name, context)?;
    output::line(&name);
    output::note(&format!(
        "this is now the current context, {how}; in a project's folder, deploy with:  ctl up -d"
    ));
    Ok(())
}

/// The second time, the command only selects what it has made.
async fn use_existing(name: &str, context: &Context) -> Result<(), CommandError> {
    if let Err(error) = caller(&target_of(context)).await {
        return Err(CommandError::new(
            Kind::Conflict,
            format!("a context named {name} exists, and does not work: {error}"),
        )
        .hint("to make another one beside it, add  --name NAME")
        .hint(format!("if its cluster is gone, run this again after  ctl context rm {name}")));
    }

    make_current(name, context.clone())?;
    output::line(name);
    output::note(
        "this context exists already, and is now the current one; to make another one, add  --name NAME",
    );
    Ok(())
}

fn make_current(name: &str, context: Context) -> Result<(), CommandError> {
    let path = path()?;
    let mut config = Config::load(&path)?;

    config.contexts.insert(name.to_owned(), context);
    name.clone_into(&mut config.current);
    config.save(&path)
}

fn target_of(context: &Context) -> Target {
    let contexts = [("new".to_owned(), context.clone())].into();
    let config = Config { current: "new".to_owned(), contexts, ..Config::default() };

    Target { config: Some(Arc::new(config)), ..Target::default() }
}

async fn caller(target: &Target) -> Result<User, CommandError> {
    let answer = target.status().await?.get_caller(GetCallerRequest {}).await?;
    Ok(answer.into_inner().user.unwrap_or_default())
}

/// A context with a certificate of its own, and the name of its user. `None` if this machine cannot reach the controllers.
async fn direct_context(over_ssh: &Target, args: &Args) -> Result<Option<(Context, String)>, CommandError> {
    let controllers = reachable_controllers(over_ssh, &args.host).await?;
    if controllers.is_empty() {
        return Ok(None);
    }

    let store = store()?;
    let directory =
        std::fs::create_dir_all(&store).and_then(|()| platform::private_temporary(&store, "connected-"));
    let directory = directory.map_err(|error| CommandError::file(&store, &error))?;
    let files = directory.path().join("bundle");
    let bundle = Bundle::new(&files)?;

    let mut users = UsersClient::new(over_ssh.cluster().await?);
    let name = match &args.user {
        Some(name) => name.clone(),
        None => free_name(&users.list_users(ListUsersRequest {}).await?.into_inner().users),
    };
    let user = User { name: name.clone(), role: "admin".to_owned(), ..User::default() };
    let request = CreateUserRequest { user: Some(user), csr_der: bundle.request()?, days: args.days };
    let chain = users.create_user(request).await?.into_inner().chain_der;

    let context = bundle
        .write(&Context { controllers, ..Context::default() }, &chain)
        .and_then(|_| read_bundle(&files));
    match context {
        // Something else may listen at that address on this side.
        Ok(context) if caller(&target_of(&context)).await.is_ok() => {
            drop(directory.keep());
            Ok(Some((context, name)))
        }
        failed => {
            users.remove_user(RemoveUserRequest { name }).await?;
            failed.map(|_| None)
        }
    }
}

/// The controllers' own addresses if one of them answers. Those may be private, so otherwise the ssh host is tried.
async fn reachable_controllers(over_ssh: &Target, host: &Destination) -> Result<Vec<String>, CommandError> {
    let advertised = advertised_addresses(over_ssh).await?;
    let port = advertised.first().and_then(|address| address.rsplit(':').next()).unwrap_or("7443");
    let of_host = if host.host().contains(':') {
        format!("[{}]:{port}", host.host())
    } else {
        format!("{}:{port}", host.host())
    };

    let answers = async |address: &String| {
        matches!(tokio::time::timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await, Ok(Ok(_)))
    };
    let (of_controllers, host_answers) =
        tokio::join!(futures::future::join_all(advertised.iter().map(answers)), answers(&of_host));

    if of_controllers.contains(&true) {
        return Ok(advertised);
    }
    Ok(if host_answers { vec![of_host] } else { Vec::new() })
}

/// The login name on this machine, with a number if the cluster has such a user. That one's keys must stay valid.
fn free_name(users: &[User]) -> String {
    let mut login =
        std::env::var("USER").or_else(|_| std::env::var("USERNAME")).unwrap_or_default().to_lowercase();
    login.retain(|letter| letter.is_ascii_alphanumeric() || "-_.".contains(letter));
    if ["", "root", "admin"].contains(&login.as_str()) {
        "laptop".clone_into(&mut login);
    }

    let mut name = login.clone();
    for number in 2.. {
        if !users.iter().any(|user| user.name == name) {
            break;
        }
        name = format!("{login}-{number}");
    }
    name
}
