//! `ctl context login` and `logout`: a short-lived certificate in exchange for an ID token.

mod browser;
mod job;

use std::path::Path;
use std::time::Duration;

use ctl_client::connect;
use proto::v1;
use proto::v1::cluster_status_client::ClusterStatusClient;
use proto::v1::sign_on_client::SignOnClient;

pub(in crate::cmd) use self::browser::{DEFAULT_PORT, redirect_url};
use crate::cmd::user::bundle::Bundle;
use crate::context::{Config, Context, path};
use crate::credentials::DockerConfig;
use crate::error::{CommandError, Kind};
use crate::global::Global;
use crate::output::{self, time};
use crate::{cmd, platform};

/// How the directories of logins' certificates begin. A later login replaces only such a context.
const DIRECTORY_PREFIX: &str = "login-";
const CONTROLLER_PORT: u16 = 7443;
/// How long a follower may take to learn of the session.
const REPLICATION_TIMEOUT: Duration = Duration::from_secs(5);

/// Log in to a cluster by single sign-on
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Controllers, as HOST[:PORT] (default: those of the context in use)
    #[arg(value_name = "ADDRESS", requires = "root")]
    controllers: Vec<String>,
    /// SHA-256 of the cluster's root certificate, from `ctl issuer ls`; it is no secret
    #[arg(long, value_name = "HASH", value_parser = hash)]
    root: Option<[u8; 32]>,
    /// Name for the context (default: the first controller's host)
    #[arg(long, value_name = "NAME")]
    name: Option<String>,
    /// For a person: the provider, if the cluster has several
    #[arg(long, value_name = "NAME")]
    issuer: Option<String>,
    /// For a person: the port on 127.0.0.1 to which the provider sends the browser back
    #[arg(long, value_name = "PORT", default_value_t = DEFAULT_PORT)]
    port: u16,
    /// For a CI job: the user to act as, if several trust the job
    #[arg(long, value_name = "NAME", conflicts_with = "issuer")]
    user: Option<String>,
}

fn hash(text: &str) -> Result<[u8; 32], String> {
    hex::FromHex::from_hex(text.trim().trim_start_matches("sha256:").replace(':', ""))
        .map_err(|_| "expected 64 hexadecimal digits".to_owned())
}

/// The host of an address, and the address with a port.
fn split(address: &str) -> (&str, String) {
    match address.rsplit_once(':').filter(|(_, port)| port.parse::<u16>().is_ok()) {
        Some((host, _)) => (host, address.to_owned()),
        None => (address, format!("{address}:{CONTROLLER_PORT}")),
    }
}

/// The directory that a login has made for a context.
fn login_directory<'a>(context: &'a Context, store: &Path) -> Option<&'a Path> {
    let directory = context.key.parent()?.parent()?;
    let is_ours =
        directory.parent()? == store && directory.file_name()?.to_str()?.starts_with(DIRECTORY_PREFIX);
    is_ours.then_some(directory)
}

pub(super) async fn log_in(config: &Config, in_use: &str, args: Args) -> Result<(), CommandError> {
    let name =
        args.name.as_deref().or(args.controllers.first().map(|address| split(address).0)).unwrap_or(in_use);
    let target = match args.controllers.is_empty() {
        true if in_use.is_empty() => {
            return Err(cmd::usage("the first login needs a controller's address and --root"));
        }
        true => config.select(Some(if config.contexts.contains_key(name) { name } else { in_use }))?.clone(),
        false => Context {
            controllers: args.controllers.iter().map(|address| split(address).1).collect(),
            ..Context::default()
        },
    };
    let store = super::store()?;
    let store = std::fs::create_dir_all(&store)
        .and_then(|()| store.canonicalize())
        .map_err(|error| CommandError::file(&store, &error))?;
    if config.contexts.get(name).is_some_and(|old| login_directory(old, &store).is_none()) {
        return Err(CommandError::new(
            Kind::Conflict,
            format!("context {name} has credentials that a login would replace"),
        )
        .hint("give the login a context of its own:  --name NAME"));
    }
    let directory = platform::private_temporary(&store, DIRECTORY_PREFIX)
        .map_err(|error| CommandError::file(&store, &error))?;
    let files = directory.path().join("bundle");
    let bundle = Bundle::new(&files)?;

    let mut client = SignOnClient::new(connect::anonymous(&target, args.root).await?);
    let id_token = if args.issuer.is_none() { job::token(&mut client).await? } else { None };
    let proof = match id_token {
        Some(id_token) => {
            v1::LogInRequest { id_token, user: args.user.unwrap_or_default(), ..Default::default() }
        }
        None => browser::authenticate(&mut client, args.issuer.unwrap_or_default(), args.port).await?,
    };
    // The connection may not have lasted while the person typed.
    let mut client = SignOnClient::new(connect::anonymous(&target, args.root).await?);
    let session = client.log_in(v1::LogInRequest { csr_der: bundle.request()?, ..proof }).await;
    // The usual hints are about certificates.
    let session = session.map_err(|status| CommandError { hints: Vec::new(), ..status.into() })?.into_inner();
    bundle.write(&target, &session.chain_der)?;

    let context = Context { agent: target.agent, ..super::read_bundle(&files)? };
    let mut config = Config::load(&path()?)?;
    let old = config.contexts.insert(name.to_owned(), context.clone());
    name.clone_into(&mut config.current);
    config.save(&path()?)?;
    let _ = directory.keep();
    // What stays is a key that expires by itself.
    let _ = old.as_ref().and_then(|old| login_directory(old, &store)).map(std::fs::remove_dir_all);

    output::line(name);
    output::note(&format!("logged in as {} until {}", session.user, time::rfc3339(session.expires_at_ms)));
    if let Ok(Ok(user)) = tokio::time::timeout(REPLICATION_TIMEOUT, own_user(&context)).await {
        output::note(&ctl_client::view::user::rights(&user));
    }
    output::warnings(&session.warnings);
    store_registry_token(session).await;
    Ok(())
}

/// Waits until the context's controller knows the session.
async fn own_user(context: &Context) -> Result<v1::User, CommandError> {
    let mut client = ClusterStatusClient::new(connect::controller(context).await?);
    loop {
        match client.get_caller(v1::GetCallerRequest {}).await {
            Ok(response) => return Ok(response.into_inner().user.unwrap_or_default()),
            Err(_) => tokio::time::sleep(Duration::from_millis(100)).await,
        }
    }
}

async fn store_registry_token(session: v1::LogInResponse) {
    if session.registry_token.is_empty() {
        return;
    }
    let auth = v1::RegistryAuth {
        registry: session.registry,
        username: session.user,
        password: session.registry_token,
        ..Default::default()
    };
    match async { DockerConfig::load()?.store(&auth).await }.await {
        Ok(_) => output::note(&format!("also logged in to the registry {}", auth.registry)),
        Err(error) => {
            output::warnings(&[format!("you are not logged in to the registry {}: {error}", auth.registry)]);
        }
    }
}

pub(super) async fn log_out(global: &Global) -> Result<(), CommandError> {
    let ended = SignOnClient::new(cmd::controller(global).await?).log_out(v1::LogOutRequest {}).await;
    let registry = match ended.map_err(CommandError::from) {
        Err(error) if error.reason == Some(crate::error::Reason::SessionEnded) => String::new(),
        ended => ended?.into_inner().registry,
    };
    output::note("logged out");
    if !registry.is_empty() {
        DockerConfig::load()?.erase(&registry).await?;
    }
    Ok(())
}
