//! Keys of a cluster that are made before any of its controllers runs, for places where nobody is there to carry a token
//! from the first controller to the others. They are one file:
//!
//! * the authority, which the founder takes over instead of making its own;
//! * who may found the cluster, and until when. Afterwards an empty directory only leads to joining, so a founder that
//!   lost its disk does not make a second cluster under the same name;
//! * a token each for controllers and agents, which stay valid while controllers are started with this file.
//!
//! When the cluster's root is replaced, or the cluster begins anew from a backup, the file is of another root than the
//! cluster: [`Renew`] makes the next one.
//!
//! Deliberately absent: any use of the file once a controller has keys in its own directory, but for the tokens.

pub mod kubernetes;
mod standing;

use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use clap::{Args, Subcommand};
use controller_base::clock::clock;
use controller_core::Timestamp;
use serde::{Deserialize, Serialize};

use self::kubernetes::{Api, SecretError};
use crate::{Authority, Ca, CaError};

pub use self::standing::keep_tokens;

/// How long after the keys were made a cluster may be founded with them.
const FOUNDING: Duration = Duration::from_secs(60 * 60);
/// The entry of the Secret that holds all of this, and that of each token.
const KEYS: &str = "keys.json";
const TOKEN: &str = "token";

/// The subcommands for keys that are made ahead of a cluster.
#[derive(Debug, Clone, Subcommand)]
pub enum Command {
    /// Generate the keys of a new cluster and store them in Kubernetes Secrets, unless these already exist
    Make(Make),
    /// Print updated Kubernetes Secrets with new tokens, for `kubectl replace -f -`; use after rotating the
    /// root certificate or restoring the cluster from a backup
    Renew(Renew),
    /// Write an administrator certificate that is valid for one day
    Admin(Admin),
}

/// Where new keys go.
#[derive(Debug, Clone, Args)]
pub struct Make {
    /// Name of the controller that may create the cluster; it must do so within an hour
    #[arg(long, value_name = "NAME")]
    pub founder: String,
    /// Which.
    #[command(flatten)]
    pub secrets: Secrets,
    /// Print the Secrets for `kubectl create -f -` instead of creating them with the pod's service account
    #[arg(long)]
    pub print: bool,
}

/// The options for renewing the keys of a cluster.
#[derive(Debug, Clone, Args)]
pub struct Renew {
    /// Data directory of one of the cluster's controllers, which may be running
    #[arg(long, value_name = "DIR")]
    pub data_dir: PathBuf,
    /// Which.
    #[command(flatten)]
    pub secrets: Secrets,
}

/// The names of the Secrets.
#[derive(Debug, Clone, Args)]
pub struct Secrets {
    /// Name of the Secret for controllers; anyone who can read it has full control of the cluster
    #[arg(long, value_name = "SECRET")]
    pub controllers: String,
    /// Name of the Secret for agents, which contains a join token for nodes
    #[arg(long, value_name = "SECRET")]
    pub agents: String,
}

/// Whose certificate is wanted.
#[derive(Debug, Clone, Args)]
pub struct Admin {
    /// Key file from `controller keys make`
    #[arg(long, value_name = "FILE")]
    pub keys: PathBuf,
    /// Directory to write root.pem, cert.pem and key.pem to
    #[arg(long, value_name = "DIR")]
    pub out: PathBuf,
}

/// Why keys could not be made or used.
#[derive(Debug, thiserror::Error)]
pub enum KeysError {
    /// The file can't be read, or is not one of keys.
    #[error("the keys in {} cannot be used: {source}", path.display())]
    File {
        /// Which.
        path: PathBuf,
        /// Why.
        source: io::Error,
    },
    /// There is no room for a moment.
    #[error("no temporary directory: {0}")]
    Scratch(#[source] io::Error),
    /// They cannot be written down.
    #[error("the keys cannot be printed: {0}")]
    Unprinted(#[source] io::Error),
    /// The authority.
    #[error(transparent)]
    Ca(#[from] CaError),
    /// Kubernetes.
    #[error(transparent)]
    Secret(#[from] SecretError),
}

/// The file.
#[derive(Clone, Serialize, Deserialize)]
pub struct Keys {
    authority: Authority,
    founder: String,
    founding_ends: Timestamp,
    controller_token: String,
    agent_token: String,
}

impl Keys {
    /// New ones, of a cluster that does not exist yet. `scratch` is a directory for a moment.
    ///
    /// # Errors
    /// When there are no random numbers, or `scratch` is not writable.
    pub fn make(founder: &str, scratch: &Path, now: Timestamp) -> Result<Self, CaError> {
        let ca = Ca::open_or_create(&scratch.join("ca"))?;
        Ok(Self { founder: founder.to_owned(), founding_ends: now.plus(FOUNDING), ..Self::of(&ca)? })
    }

    /// The keys of an existing cluster; they allow nobody to found one.
    fn of(ca: &Ca) -> Result<Self, CaError> {
        Ok(Self {
            authority: ca.export(),
            founder: String::new(),
            founding_ends: Timestamp(0),
            controller_token: ca.make_token()?.to_string(),
            agent_token: ca.make_token()?.to_string(),
        })
    }

    /// Reads the file.
    pub fn read(path: &Path) -> Result<Self, KeysError> {
        let read = || -> io::Result<Self> { Ok(serde_json::from_slice(&std::fs::read(path)?)?) };
        read().map_err(|source| KeysError::File { path: path.to_owned(), source })
    }

    /// Takes the keys over into the directory of the authority, if the controller `name` may found the cluster now.
    pub fn found(&self, ca_dir: &Path, name: &str, now: Timestamp) -> Result<bool, CaError> {
        let may = self.founder == name && now < self.founding_ends;
        if may {
            Ca::import(ca_dir, &self.authority)?;
        }
        Ok(may)
    }
}

/// Without anything secret.
impl std::fmt::Debug for Keys {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(out, "Keys(founder {})", self.founder)
    }
}

/// Performs a command.
///
/// # Errors
/// See [`KeysError`].
pub fn run(command: &Command) -> Result<(), KeysError> {
    match command {
        Command::Make(make) => {
            let scratch = Scratch::new()?;
            let keys = Keys::make(&make.founder, &scratch.0, clock())?;
            if make.print { keys.print(&make.secrets) } else { keys.keep(&make.secrets) }
        }
        Command::Renew(renew) => {
            let dir = renew.data_dir.join("ca");
            let root = renew.data_dir.join("ca/root.pem");
            std::fs::metadata(&root).map_err(|source| KeysError::File { path: root, source })?;
            Keys::of(&Ca::open_or_create(&dir)?)?.print(&renew.secrets)
        }
        Command::Admin(admin) => {
            let scratch = Scratch::new()?;
            let ca = Ca::import(&scratch.0.join("ca"), &Keys::read(&admin.keys)?.authority)?;
            Ok(ca.ensure_admin_bundle(&admin.out, SystemTime::now())?)
        }
    }
}

impl Keys {
    fn to_text(&self) -> Result<String, KeysError> {
        serde_json::to_string(self).map_err(|error| KeysError::Unprinted(error.into()))
    }

    /// Makes the Secrets; those that are there count.
    fn keep(self, secrets: &Secrets) -> Result<(), KeysError> {
        let api = Api::from_pod()?;
        let made =
            api.create(&secrets.controllers, &[(KEYS, &self.to_text()?), (TOKEN, &self.controller_token)])?;
        // Also if the last attempt ended between the two Secrets.
        let keys = if made { self } else { api.read(&secrets.controllers, KEYS)? };
        api.create(&secrets.agents, &[(TOKEN, &keys.agent_token)])?;
        Ok(())
    }

    fn print(&self, secrets: &Secrets) -> Result<(), KeysError> {
        let all = [
            kubernetes::secret(
                &secrets.controllers,
                &[(KEYS, &self.to_text()?), (TOKEN, &self.controller_token)],
            ),
            kubernetes::secret(&secrets.agents, &[(TOKEN, &self.agent_token)]),
        ];
        let list = serde_json::json!({ "apiVersion": "v1", "kind": "List", "items": all });
        writeln!(io::stdout(), "{list:#}").map_err(KeysError::Unprinted)
    }
}

/// A private directory that ends with the command.
struct Scratch(PathBuf);

impl Scratch {
    fn new() -> Result<Self, KeysError> {
        let path = std::env::temp_dir().join(format!("roadstead-keys-{}", std::process::id()));
        let made =
            std::os::unix::fs::DirBuilderExt::mode(&mut std::fs::DirBuilder::new(), 0o700).create(&path);
        made.map(|()| Self(path)).map_err(KeysError::Scratch)
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_founder_takes_them_over_and_only_at_first() {
        let scratch = tempfile::tempdir().unwrap();
        let keys = Keys::make("c-0", scratch.path(), Timestamp(1000)).unwrap();
        let text = serde_json::to_string(&keys).unwrap();
        std::fs::write(scratch.path().join(KEYS), &text).unwrap();
        let keys = Keys::read(&scratch.path().join(KEYS)).unwrap();
        let dir = scratch.path().join("c-0");
        let late = Timestamp(1000).plus(FOUNDING);
        assert!(!keys.found(&dir, "c-1", Timestamp(2000)).unwrap(), "another controller");
        assert!(!keys.found(&dir, "c-0", late).unwrap(), "a founder that lost its disk");
        assert!(!dir.exists());
        assert!(keys.found(&dir, "c-0", Timestamp(2000)).unwrap());
        let taken = Ca::open_or_create(&dir).unwrap();
        assert!(crate::JoinToken::parse(&keys.agent_token).unwrap().pins(&taken.root_der()));
        assert!(!format!("{keys:?}").contains("KEY"));
    }

    #[test]
    fn an_administrators_certificate_is_made_from_the_file() {
        let scratch = tempfile::tempdir().unwrap();
        let file = scratch.path().join(KEYS);
        let out = scratch.path().join("admin");
        let keys = Keys::make("c-0", scratch.path(), Timestamp(0)).unwrap();
        std::fs::write(&file, serde_json::to_string(&keys).unwrap()).unwrap();
        run(&Command::Admin(Admin { keys: file, out: out.clone() })).unwrap();
        assert!(["root.pem", "cert.pem", "key.pem"].iter().all(|name| out.join(name).is_file()));
        let missing = Admin { keys: scratch.path().join("none"), out };
        assert!(run(&Command::Admin(missing)).unwrap_err().to_string().contains("none"));
    }
}
