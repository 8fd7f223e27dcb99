//! Which cluster and which host `ctl` talks to: a JSON file of named contexts,
//! `$ROADSTEAD_CONFIG` or `~/.roadstead/config.json`.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use crate::error::{CommandError, Kind, Reason};
use crate::input;
use crate::platform;
use crate::ssh::{self, Destination};

/// The agent's default socket.
pub const AGENT_SOCKET: &str = "/run/roadstead/agent.sock";

/// The contexts that the agent of a manager writes for root.
const OF_MANAGER: &str = "/run/roadstead/ctl.json";

/// One cluster as this user reaches it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Context {
    /// `host:port` of controllers, tried in order. Or one `ssh://` address and nothing else: see [`Context::ssh`].
    pub controllers: Vec<String>,
    /// PEM file of the cluster's root certificate.
    pub root: PathBuf,
    /// PEM file of the client certificate.
    pub cert: PathBuf,
    /// PEM file of its key.
    pub key: PathBuf,
    /// Unix socket of the agent on this host, if there is one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub agent: Option<PathBuf>,
    /// The context's ssh host is only the way to the cluster, and commands are not about that host's containers.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_cluster_only: bool,
    /// Used instead of the three files.
    #[serde(skip)]
    pub pem: Option<Box<Pem>>,
}

/// Credentials that are in no file.
#[derive(Clone, PartialEq, Eq)]
pub struct Pem {
    /// The cluster's root certificate.
    pub root: Vec<u8>,
    /// The client certificate.
    pub cert: Vec<u8>,
    /// Its key.
    pub key: Vec<u8>,
}

impl std::fmt::Debug for Pem {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Pem").finish_non_exhaustive()
    }
}

impl Context {
    /// Whether commands without `--node` are about a host's containers.
    pub fn has_host(&self) -> bool {
        self.agent.is_some() || !self.is_cluster_only && self.ssh().is_ok_and(|host| host.is_some())
    }

    /// The host that all commands go to through ssh, where that host's own credentials apply.
    ///
    /// # Errors
    /// When the address is malformed, or the context also has a certificate, which would not be used.
    pub fn ssh(&self) -> Result<Option<Destination>, CommandError> {
        let Some(address) = self.controllers.iter().find(|address| address.starts_with(ssh::SCHEME)) else {
            return Ok(None);
        };
        if !self.cert.as_os_str().is_empty() {
            let text = format!("a context with a certificate needs a controller's address, not {address}");
            return Err(CommandError::new(Kind::Environment, text).hint(
                "create one with:  ctl context create NAME --bundle DIRECTORY --controller HOST:PORT",
            ));
        }
        address.parse().map(Some).map_err(|why| CommandError::new(Kind::Environment, why))
    }
}

/// The file of contexts.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Config {
    /// The context that is used when none is named.
    pub current: String,
    /// Contexts by name.
    pub contexts: BTreeMap<String, Context>,
    /// The file, if it is not for this user to read.
    #[serde(skip)]
    pub withheld: Option<PathBuf>,
}

/// What names the file.
const VARIABLE: &str = "ROADSTEAD_CONFIG";
const HINT: &str = "choose a context file:  ROADSTEAD_CONFIG=FILE ctl ...";

/// Where the file is to be written.
///
/// # Errors
/// When `$ROADSTEAD_CONFIG` is not set and this user has no home directory.
pub fn path() -> Result<PathBuf, CommandError> {
    found(std::env::var_os(VARIABLE).map(PathBuf::from), std::env::home_dir()).ok_or_else(|| {
        let text = "cannot locate the context file: this user has no home directory";
        CommandError::new(Kind::Environment, text).hint(HINT)
    })
}

/// A home directory that is empty or relative is that of nobody.
fn found(named: Option<PathBuf>, home: Option<PathBuf>) -> Option<PathBuf> {
    named.or_else(|| Some(home.filter(|home| home.is_absolute())?.join(".roadstead/config.json")))
}

impl Config {
    /// The contexts of whoever runs this. In a unit of systemd, in cron and in a container that may be somebody without a
    /// home directory, or with one that is another's: then there are none, and whatever needs none works.
    /// Root on a manager, without contexts of its own, has that manager's cluster.
    ///
    /// # Errors
    /// When the file can't be parsed, or `$ROADSTEAD_CONFIG` names one that can't be read.
    pub fn known() -> Result<Self, CommandError> {
        let named = std::env::var_os(VARIABLE).map(PathBuf::from);
        match found(named.clone(), std::env::home_dir()) {
            Some(path) if named.is_none() && is_withheld(&path) => {
                Ok(Self { withheld: Some(path), ..Self::default() })
            }
            Some(path) if named.is_some() => Self::load(&path),
            path => {
                let own = path.map_or_else(|| Ok(Self::default()), |path| Self::load(&path))?;
                Ok(if own.contexts.is_empty() {
                    Self::load(Path::new(OF_MANAGER)).unwrap_or(own)
                } else {
                    own
                })
            }
        }
    }

    /// Reads the file; a missing one is an empty one.
    pub fn load(path: &Path) -> Result<Self, CommandError> {
        let bytes = match input::read(path, input::MAX_BYTES) {
            Ok(bytes) => bytes,
            Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {
                return Ok(Self::default());
            }
            Err(error) => return Err(broken(path, &error)),
        };
        let mut config: Self = serde_json::from_slice(&bytes).map_err(|error| broken(path, &error))?;
        // So that a directory with such a file can be moved and given away.
        let beside = path.parent().unwrap_or(Path::new(""));
        for context in config.contexts.values_mut() {
            for file in [&mut context.root, &mut context.cert, &mut context.key] {
                if !file.as_os_str().is_empty() && file.is_relative() {
                    *file = beside.join(&*file);
                }
            }
        }
        Ok(config)
    }

    /// Writes the file, readable by its owner only, whole or not at all.
    pub fn save(&self, path: &Path) -> Result<(), CommandError> {
        let write = || -> std::io::Result<()> {
            if let Some(parent) = path.parent() {
                std::fs::create_dir_all(parent)?;
            }
            let temporary = path.with_extension("tmp");
            let file = platform::private_file().create(true).truncate(true).open(&temporary)?;
            serde_json::to_writer_pretty(&file, self)?;
            file.sync_all()?;
            drop(file);
            std::fs::rename(&temporary, path)
        };
        write().map_err(|error| {
            CommandError::new(
                Kind::Environment,
                format!("cannot write the context file {}: {error}", path.display()),
            )
            .hint(HINT)
        })
    }

    /// The context `name`, or the current one.
    pub fn select(&self, name: Option<&str>) -> Result<&Context, CommandError> {
        if let Some(path) = &self.withheld {
            let text = format!("cannot read the context file {}: permission denied", path.display());
            return Err(CommandError::new(Kind::Environment, text).hint(HINT));
        }
        let wanted = name.unwrap_or(&self.current);
        if wanted.is_empty() {
            return Err(CommandError::new(Kind::Environment, "ctl does not know any cluster yet")
                .because(Some(Reason::NoContext))
                .hint("start one on this machine:  ctl cluster init, or for a try  ctl dev")
                .hint("or add an existing one:  ctl context connect USER@HOST, or  ctl context create")
                .hint(HINT));
        }
        self.contexts.get(wanted).ok_or_else(|| {
            let known: Vec<&str> = self.contexts.keys().map(String::as_str).collect();
            CommandError::new(Kind::NotFound, format!("there is no context named {wanted}")).hint(format!(
                "known contexts: {}",
                if known.is_empty() { "none".into() } else { known.join(", ") }
            ))
        })
    }

    /// The ssh host whose containers are meant in the context `name` or in the current context, if there is one.
    ///
    /// # Errors
    /// As [`Context::ssh`].
    pub fn ssh(&self, name: Option<&str>) -> Result<Option<Destination>, CommandError> {
        self.select(name).ok().filter(|context| !context.is_cluster_only).map_or(Ok(None), Context::ssh)
    }

    /// The socket of this host's agent: the one of the context `name` or of the current context; without any
    /// context that of an agent which runs by itself, the user's rootless one first.
    pub fn agent(&self, name: Option<&str>) -> Result<PathBuf, CommandError> {
        if name.is_none() && self.current.is_empty() {
            // By its lock file, which stays: while the user's own agent is down, commands must not reach the host's.
            let rootless = user_dirs::run().filter(|directory| directory.join("agent.lock").exists());
            return Ok(rootless.map_or_else(|| AGENT_SOCKET.into(), |directory| directory.join("agent.sock")));
        }
        self.select(name)?.agent.clone().ok_or_else(|| {
            CommandError::new(Kind::Environment, "the context has no agent socket for this host")
                .hint("for the containers of a node, add --node NAME; in a project's folder, ps, logs, exec, run, restart and cp take its services")
                .hint("or run this on a host with an agent, or name its socket with --agent-socket")
                .because(Some(Reason::NoAgent))
        })
    }
}

fn is_withheld(path: &Path) -> bool {
    std::fs::File::open(path).is_err_and(|error| error.kind() == ErrorKind::PermissionDenied)
}

fn broken(path: &Path, error: &dyn std::fmt::Display) -> CommandError {
    CommandError::new(Kind::Environment, format!("cannot read the context file {}: {error}", path.display()))
        .hint("fix it, or move it away and run `ctl dev` to get a fresh one")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_saved_config_reads_back_the_same() {
        let dir = std::env::temp_dir().join(format!("ctl-context-{}", std::process::id()));
        let path = dir.join("config.json");
        let mut config = Config { current: "dev".into(), ..Config::default() };
        let context = Context { controllers: vec!["127.0.0.1:7443".into()], ..Context::default() };
        config.contexts.insert("dev".into(), context.clone());
        config.save(&path).expect("saved");
        let read = Config::load(&path).expect("read");
        assert_eq!(read.select(None).expect("current"), &context);
        std::fs::remove_dir_all(dir).expect("removed");
    }

    #[test]
    fn no_context_at_all_says_how_to_get_one() {
        let error = Config::default().select(None).expect_err("nothing there");
        let says = |word: &str| error.hints.iter().any(|hint| hint.contains(word));
        assert!(says("ctl dev") && says(VARIABLE), "{error:?}");
    }

    #[test]
    fn the_file_is_the_named_one_or_in_a_real_home() {
        let path = |named: Option<&str>, home: Option<&str>| {
            found(named.map(PathBuf::from), home.map(PathBuf::from)).map(|path| path.display().to_string())
        };
        assert_eq!(path(Some("a.json"), Some("/root")).as_deref(), Some("a.json"));
        assert_eq!(path(None, Some("/root")).as_deref(), Some("/root/.roadstead/config.json"));
        assert_eq!((path(None, None), path(None, Some(""))), (None, None));
        let nowhere =
            Config::load(Path::new("/dev/null/.roadstead/config.json")).expect("as if it were not there");
        assert!(nowhere.contexts.is_empty());
    }

    #[test]
    fn without_a_context_the_agent_is_the_one_that_runs_by_itself() {
        let socket = Config::default().agent(None).expect("a default");
        assert_eq!(socket, Path::new(AGENT_SOCKET));
        let mut config = Config { current: "prod".into(), ..Config::default() };
        config.contexts.insert("prod".into(), Context::default());
        assert!(config.agent(None).is_err(), "a cluster elsewhere has no agent here");
    }

    #[test]
    fn an_unknown_context_lists_the_known_ones() {
        let mut config = Config::default();
        config.contexts.insert("prod".into(), Context::default());
        let error = config.select(Some("pord")).expect_err("unknown");
        assert!(error.hints[0].contains("prod"));
    }
}
