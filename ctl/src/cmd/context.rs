//! `ctl context`: the clusters that this user knows, in the context file. Only `connect` and `login` talk to one.

pub(super) mod archive;
mod connect;
pub(super) mod login;

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use serde::Serialize;
use serde_json::Value;

use super::container::refused::{List, Refusal, Refused, valued};
use super::listing;
use crate::context::{Config, Context, path};
use crate::error::{CommandError, Kind};
use crate::global::Global;
use crate::output::shape::{self, Named, Shape};
use crate::output::{self, Row};
use crate::ssh::{self, Destination};

/// Manage contexts, which select the cluster that ctl connects to
#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Get access to a cluster through ssh to one of its managers, and make that the current context
    Connect(connect::Args),
    /// Create a context for a cluster; the first one becomes the current context
    Create(CreateArgs),
    /// Log in to a cluster by single sign-on, as a person or as a CI job, and make it the current context
    Login(login::Args),
    /// End the login of the context in use, with its open shells, dashboard links and registry token
    Logout,
    /// List contexts
    #[command(visible_alias = "list")]
    Ls {
        /// Print only names
        #[arg(long, short = 'q')]
        quiet: bool,
        /// Output format: table, json, a Go template such as '{{.Name}} {{.Current}}', or table TEMPLATE
        #[arg(long, value_name = "FORMAT", value_parser = shape::shape, conflicts_with = "quiet")]
        format: Option<Shape>,
    },
    /// Print the name of the context in use
    Show,
    /// Show details of contexts as JSON
    Inspect {
        /// Output format: json, or a Go template applied to each context, such as '{{.Controllers}}'
        #[arg(long, short = 'f', value_name = "FORMAT", value_parser = shape::shape)]
        format: Option<Shape>,
        /// Context names (default: the context in use)
        #[arg(value_name = "NAME")]
        names: Vec<String>,
    },
    /// Print shell commands that point Docker clients at this host's agent: eval "$(ctl context docker-env)"
    DockerEnv,
    /// Set the current context
    Use {
        /// Context name
        name: String,
    },
    /// Change the addresses or certificates of a context
    Update(UpdateArgs),
    /// Write a context to a tar archive, including its private key
    Export {
        /// Context name
        name: String,
        /// File to create, or - for standard output (default: NAME.tar)
        file: Option<PathBuf>,
    },
    /// Create a context from an archive written by `ctl context export`
    Import {
        /// Name for the new context
        name: String,
        /// Archive to read, or - for standard input
        file: PathBuf,
    },
    /// Remove contexts; their certificate files are not deleted
    #[command(visible_alias = "remove")]
    Rm {
        /// Ignore contexts that do not exist
        #[arg(long, short = 'f')]
        force: bool,
        /// Context names
        #[arg(required = true, value_name = "NAME")]
        names: Vec<String>,
    },
}

/// Create a context for a cluster; the first one becomes the current context
#[derive(Debug, clap::Args)]
pub struct CreateArgs {
    /// Name for the new context
    name: String,
    /// Copy this context, with the changes that the other options make
    #[arg(long, value_name = "CONTEXT")]
    from: Option<String>,
    #[command(flatten)]
    settings: Settings,
}

/// Change the addresses or certificates of a context
#[derive(Debug, clap::Args)]
pub struct UpdateArgs {
    /// Context name
    name: String,
    #[command(flatten)]
    settings: Settings,
}

/// What `create` and `update` set.
#[derive(Debug, Default, clap::Args)]
struct Settings {
    /// Send all commands through ssh to this host, ssh://[USER@]HOST[:PORT], and use that user's credentials there
    #[arg(value_name = "URL", value_parser = url, conflicts_with_all = ["bundle", "controllers", "agent"])]
    host: Option<Destination>,
    /// Directory with the certificates: a controller's admin/ directory, or the output of `ctl user create`; - reads that from standard input
    #[arg(long, value_name = "DIRECTORY")]
    bundle: Option<PathBuf>,
    /// Controller address, HOST:PORT; repeat for each controller to allow failover
    #[arg(long = "controller", value_name = "ADDRESS")]
    controllers: Vec<String>,
    /// Unix socket of an agent on this host
    #[arg(long, value_name = "SOCKET")]
    agent: Option<PathBuf>,
    #[command(flatten)]
    refused: Refused<OfContext>,
}

/// Options of `docker context create` and `update` that are refused.
#[derive(Debug, Default)]
struct OfContext;

impl List for OfContext {
    const ALL: &'static [Refusal] = &[
        valued("description", "a context has no description; give it a name that says what it is"),
        valued("docker", "ctl does not connect to Docker's API; give ssh://HOST after the name, or --bundle"),
    ];
}

impl Settings {
    /// The context `base` with these settings. A bundle brings its controllers' addresses, if it has any.
    fn apply(self, base: Context) -> Result<Context, CommandError> {
        self.refused.check()?;
        if let Some(host) = self.host {
            return Ok(Context { controllers: vec![host.to_string()], ..Context::default() });
        }
        let mut context = base;
        if let Some(bundle) = &self.bundle {
            let new = if bundle.as_os_str() == "-" {
                archive::import(bundle, &store()?)?
            } else {
                read_bundle(bundle)?
            };
            let controllers = if new.controllers.is_empty() { context.controllers } else { new.controllers };
            context = Context { controllers, agent: context.agent, ..new };
        }
        if !self.controllers.is_empty() {
            context.controllers = self.controllers;
        }
        context.agent = self.agent.or(context.agent);
        if context.ssh()?.is_some() {
            return Ok(context);
        }
        if context.cert.as_os_str().is_empty() {
            return Err(CommandError::new(Kind::Usage, "a context needs certificates or an ssh host")
                .hint("give --bundle DIRECTORY, or ssh://[USER@]HOST after the name"));
        }
        if context.controllers.is_empty() {
            return Err(CommandError::new(Kind::Usage, "the bundle contains no controller addresses")
                .hint("give them with:  --controller HOST:PORT"));
        }
        Ok(context)
    }
}

/// Where the certificates of imported contexts are kept.
fn store() -> Result<PathBuf, CommandError> {
    Ok(path()?.with_file_name("contexts"))
}

/// The certificate files in a bundle directory, and the controllers that its context file names.
fn read_bundle(bundle: &Path) -> Result<Context, CommandError> {
    let directory = bundle.canonicalize().map_err(|error| unreadable(bundle, &error))?;
    let own = Config::load(&directory.join(archive::CONFIG))?;
    let controllers = own.select(None).map(|context| context.controllers.clone()).unwrap_or_default();
    let [root, cert, key] = archive::CERTIFICATES.map(|name| directory.join(name));
    for file in [&root, &cert, &key] {
        std::fs::File::open(file).map_err(|error| unreadable(file, &error))?;
    }
    Ok(Context { controllers, root, cert, key, ..Context::default() })
}

fn unreadable(file: &Path, error: &std::io::Error) -> CommandError {
    CommandError::new(Kind::Environment, format!("cannot read {}: {error}", file.display()))
}

fn url(text: &str) -> Result<Destination, String> {
    if text.starts_with(ssh::SCHEME) {
        Ok(text.parse()?)
    } else {
        Err("expected ssh://[USER@]HOST[:PORT]".to_owned())
    }
}

#[derive(Debug, Serialize)]
struct ContextRow {
    name: String,
    current: bool,
    controllers: Vec<String>,
}

impl Row for ContextRow {
    fn headings() -> Vec<&'static str> {
        vec!["NAME", "CURRENT", "CONTROLLERS"]
    }
    fn cells(&self) -> Vec<String> {
        let current = if self.current { "*" } else { "" };
        vec![self.name.clone(), current.to_owned(), self.controllers.join(", ")]
    }
}

impl Named for ContextRow {
    fn fields(&self) -> Vec<(&'static str, &'static str, Value)> {
        vec![
            ("Name", "NAME", self.name.clone().into()),
            ("Current", "CURRENT", self.current.into()),
            ("Controllers", "CONTROLLERS", self.controllers.join(", ").into()),
        ]
    }
}

/// What `inspect` shows: the paths of the certificate files, never their content.
#[derive(Debug, Serialize)]
struct Details<'c> {
    name: &'c str,
    current: bool,
    #[serde(flatten)]
    context: &'c Context,
}

/// Performs the command.
pub async fn run(global: &Global, command: Command) -> Result<ExitCode, CommandError> {
    let path = path()?;
    let mut config = Config::load(&path)?;
    let in_use = global.context.clone().unwrap_or_else(|| config.current.clone());
    match command {
        Command::Login(args) => Box::pin(login::log_in(&config, &in_use, args)).await?,
        Command::Connect(args) => Box::pin(connect::run(&config, args)).await?,
        Command::Logout => login::log_out(global).await?,
        Command::DockerEnv => {
            let host = match config.ssh(global.context.as_deref())?.filter(|_| global.agent_socket.is_none())
            {
                Some(host) => host.to_string(),
                None => format!("unix://{}", super::system::docker::socket(global)?.display()),
            };
            output::line(&format!("export DOCKER_HOST={host}"));
        }
        Command::Ls { quiet: true, .. } => config.contexts.keys().for_each(|name| output::line(name)),
        Command::Ls { format, .. } => {
            let rows = config.contexts.iter().map(|(name, context)| ContextRow {
                name: name.clone(),
                current: *name == config.current,
                controllers: context.controllers.clone(),
            });
            listing::print(format.as_ref(), global.output, &rows.collect::<Vec<_>>())?;
        }
        Command::Show => {
            config.select(Some(&in_use))?;
            output::line(&in_use);
        }
        Command::Inspect { format, names } => {
            let names = if names.is_empty() { vec![in_use] } else { names };
            let mut details = Vec::new();
            for name in &names {
                details.push(Details {
                    name,
                    current: *name == config.current,
                    context: config.select(Some(name))?,
                });
            }
            shape::documents(format.as_ref(), &details)?;
        }
        Command::Export { name, file } => {
            let file = file.unwrap_or_else(|| format!("{name}.tar").into());
            archive::export(config.select(Some(&name))?, &file)?;
        }
        Command::Create(CreateArgs { name, from, settings }) => {
            let base = from.map(|from| config.select(Some(&from)).cloned()).transpose()?;
            add(&mut config, name, || settings.apply(base.unwrap_or_default()))?;
            config.save(&path)?;
        }
        Command::Import { name, file } => {
            add(&mut config, name, || archive::import(&file, &store()?))?;
            config.save(&path)?;
        }
        Command::Update(UpdateArgs { name, settings }) => {
            let context = settings.apply(config.select(Some(&name))?.clone())?;
            config.contexts.insert(name, context);
            config.save(&path)?;
        }
        Command::Use { name } => {
            config.select(Some(&name))?;
            config.current = name;
            config.save(&path)?;
        }
        Command::Rm { force, names } => {
            if !force {
                names.iter().try_for_each(|name| config.select(Some(name)).map(drop))?;
            }
            config.contexts.retain(|name, _| !names.contains(name));
            if names.contains(&config.current) {
                config.current.clear();
            }
            config.save(&path)?;
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// Adds the context that `make` returns, unless the name is taken. The first context becomes the current one.
fn add(
    config: &mut Config,
    name: String,
    make: impl FnOnce() -> Result<Context, CommandError>,
) -> Result<(), CommandError> {
    if config.contexts.contains_key(&name) {
        return Err(CommandError::new(Kind::Conflict, format!("a context named {name} already exists"))
            .hint(format!("remove it first:  ctl context rm {name}")));
    }
    config.contexts.insert(name.clone(), make()?);
    if config.current.is_empty() {
        config.current = name;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings(bundle: Option<&Path>, controllers: &[&str]) -> Settings {
        let controllers = controllers.iter().map(|&text| text.to_owned()).collect();
        Settings { bundle: bundle.map(Path::to_owned), controllers, ..Settings::default() }
    }

    #[test]
    fn a_bundle_becomes_a_context_when_all_of_it_is_there() {
        let directory = tempfile::tempdir().unwrap();
        let create =
            |controllers: &[&str]| settings(Some(directory.path()), controllers).apply(Context::default());
        for name in ["root.pem", "cert.pem"] {
            std::fs::write(directory.path().join(name), "").unwrap();
        }
        let refused = create(&["a:1"]).unwrap_err();
        assert!(refused.to_string().contains("key.pem"), "{refused}");
        std::fs::write(directory.path().join("key.pem"), "").unwrap();
        assert!(create(&[]).is_err(), "it has no controller addresses");
        let made = create(&["a:1", "b:1"]).unwrap();
        assert_eq!(made.controllers, ["a:1", "b:1"]);
        assert!(made.key.is_absolute());
        assert_eq!(settings(None, &["a:1"]).apply(Context::default()).unwrap_err().kind, Kind::Usage);
    }

    #[test]
    fn an_update_changes_only_what_is_given() {
        let before = Context {
            controllers: vec!["a:1".into()],
            cert: "/cert.pem".into(),
            agent: Some("/agent.sock".into()),
            ..Context::default()
        };
        let after = settings(None, &["b:1"]).apply(before.clone()).unwrap();
        assert_eq!(after, Context { controllers: vec!["b:1".into()], ..before.clone() });
        assert!(settings(None, &["ssh://host"]).apply(before).is_err(), "its certificate would not be used");
    }
}
