//! `ctl context`: the clusters that this user knows, in the context file. Nothing here talks to any of them.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use serde::Serialize;

use crate::context::{Config, Context, path};
use crate::error::{CommandError, Kind};
use crate::global::Global;
use crate::output::{self, Row};
use crate::ssh::{self, Destination};

/// Manage contexts, which select the cluster that ctl connects to
#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Create a context for a cluster; the first one becomes the current context
    Create(CreateArgs),
    /// List contexts
    Ls,
    /// Print shell commands that point Docker clients at this host's agent: eval "$(ctl context docker-env)"
    DockerEnv,
    /// Set the current context
    Use {
        /// Context name
        name: String,
    },
    /// Remove a context; its certificate files are not deleted
    Rm {
        /// Context name
        name: String,
    },
}

/// Create a context for a cluster; the first one becomes the current context
#[derive(Debug, clap::Args)]
pub struct CreateArgs {
    /// Name for the new context
    name: String,
    /// Send all commands through ssh to this host, ssh://[USER@]HOST[:PORT], and use that user's credentials there
    #[arg(value_name = "URL", value_parser = url, conflicts_with_all = ["bundle", "controllers", "agent"])]
    host: Option<Destination>,
    /// Directory with the certificates: a controller's admin/ directory, or the output of `ctl user create`
    #[arg(long, value_name = "DIRECTORY", required_unless_present = "host")]
    bundle: Option<PathBuf>,
    /// Controller address, HOST:PORT; repeat for each controller to allow failover
    #[arg(long = "controller", value_name = "ADDRESS")]
    controllers: Vec<String>,
    /// Unix socket of an agent on this host
    #[arg(long, value_name = "SOCKET")]
    agent: Option<PathBuf>,
}

fn url(text: &str) -> Result<Destination, String> {
    if text.starts_with(ssh::SCHEME) {
        text.parse()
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

/// Performs the command.
///
/// # Errors
/// When the context file cannot be read or written, or a name or file is not there.
pub fn run(global: &Global, command: Command) -> Result<ExitCode, CommandError> {
    let path = path()?;
    let mut config = Config::load(&path)?;
    match command {
        Command::DockerEnv => {
            let host = match config.ssh(global.context.as_deref())?.filter(|_| global.agent_socket.is_none())
            {
                Some(host) => host.to_string(),
                None => format!("unix://{}", super::system::docker::socket(global)?.display()),
            };
            output::line(&format!("export DOCKER_HOST={host}"));
            return Ok(ExitCode::SUCCESS);
        }
        Command::Ls => {
            let row = |(name, context): (&String, &Context)| ContextRow {
                name: name.clone(),
                current: *name == config.current,
                controllers: context.controllers.clone(),
            };
            output::list(global.output, &config.contexts.iter().map(row).collect::<Vec<_>>());
            return Ok(ExitCode::SUCCESS);
        }
        Command::Create(args) => {
            if config.contexts.contains_key(&args.name) {
                let message = format!("a context named {} already exists", args.name);
                return Err(CommandError::new(Kind::Conflict, message)
                    .hint(format!("remove it first:  ctl context rm {}", args.name)));
            }
            if config.current.is_empty() {
                config.current.clone_from(&args.name);
            }
            let name = args.name.clone();
            config.contexts.insert(name, context(args)?);
        }
        Command::Use { name } => {
            config.select(Some(&name))?;
            config.current = name;
        }
        Command::Rm { name } => {
            config.select(Some(&name))?;
            config.contexts.remove(&name);
            if config.current == name {
                config.current.clear();
            }
        }
    }
    config.save(&path)?;
    Ok(ExitCode::SUCCESS)
}

/// The context for an ssh host, or for a bundle; where its controllers are, the bundle of a user says itself.
fn context(args: CreateArgs) -> Result<Context, CommandError> {
    let missing = |file: &Path, error: &dyn std::fmt::Display| {
        CommandError::new(Kind::Environment, format!("cannot read {}: {error}", file.display()))
    };
    let Some(bundle) = args.bundle else {
        return Ok(Context {
            controllers: args.host.iter().map(Destination::to_string).collect(),
            ..Context::default()
        });
    };
    let directory = bundle.canonicalize().map_err(|error| missing(&bundle, &error))?;
    let own = Config::load(&directory.join("config.json"))?;
    let known = own.select(None).map(|context| context.controllers.clone()).unwrap_or_default();
    let controllers = if args.controllers.is_empty() { known } else { args.controllers };
    if controllers.is_empty() {
        return Err(CommandError::new(Kind::Usage, "the bundle contains no controller addresses")
            .hint("give them with:  --controller HOST:PORT"));
    }
    let [root, cert, key] = ["root.pem", "cert.pem", "key.pem"].map(|name| directory.join(name));
    for file in [&root, &cert, &key] {
        std::fs::File::open(file).map_err(|error| missing(file, &error))?;
    }
    let context = Context { controllers, root, cert, key, agent: args.agent };
    context.ssh()?;
    Ok(context)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn args(bundle: &Path, controllers: &[&str]) -> CreateArgs {
        let controllers = controllers.iter().map(|&text| text.to_owned()).collect();
        CreateArgs {
            name: "prod".into(),
            host: None,
            bundle: Some(bundle.to_owned()),
            controllers,
            agent: None,
        }
    }

    #[test]
    fn a_bundle_becomes_a_context_when_all_of_it_is_there() {
        let directory = std::env::temp_dir().join(format!("ctl-bundle-{}", std::process::id()));
        std::fs::create_dir_all(&directory).expect("made");
        for name in ["root.pem", "cert.pem"] {
            std::fs::write(directory.join(name), "").expect("written");
        }
        let refused = context(args(&directory, &["a:1"])).expect_err("no key");
        assert!(refused.to_string().contains("key.pem"), "{refused}");
        std::fs::write(directory.join("key.pem"), "").expect("written");
        assert!(context(args(&directory, &[])).is_err(), "nobody says where the controllers are");
        let made = context(args(&directory, &["a:1", "b:1"])).expect("all is there");
        assert_eq!((made.controllers.len(), made.key.is_absolute()), (2, true));
        std::fs::remove_dir_all(directory).expect("removed");
    }
}
