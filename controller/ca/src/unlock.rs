//! A controller whose keys are locked waits here before it does anything else, until somebody brings it the unlock key:
//! in a file that the command line names, or through a socket in the data directory, which only its owner can open.
//! What brings it there is `controller unlock`, also in this file.

use std::io::{self, IsTerminal as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use controller_base::systemd;
use rustix::termios::{LocalModes, OptionalActions, tcgetattr, tcsetattr};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{UnixListener, UnixStream};
use tokio::time::timeout;

use crate::{Ca, CaError, UnlockKey};

const SOCKET: &str = "unlock.sock";
/// How long who has connected may take to send a key.
const TIMEOUT: Duration = Duration::from_secs(5);
/// The longest text that is read as a key, in bytes.
const MAX_KEY_BYTES: u64 = 1024;
/// The controller's answer to the right key.
const UNLOCKED: &str = "unlocked";

/// Why locked keys do not open.
#[derive(Debug, thiserror::Error)]
pub enum UnlockError {
    /// The authority itself.
    #[error(transparent)]
    Ca(#[from] CaError),
    /// The file with the key, or the socket.
    #[error("{}: {source}", path.display())]
    File {
        /// Which.
        path: PathBuf,
        /// Why.
        source: io::Error,
    },
    /// Nobody is there to be unlocked.
    #[error("no controller is waiting for its unlock key in {}", .0.display())]
    NotWaiting(PathBuf),
    /// The locked controller has refused the key.
    #[error("{0}")]
    Refused(String),
}

/// Opens the keys in a data directory, with the key in a file if they are locked.
pub fn open(data_dir: &Path, key_file: Option<&Path>) -> Result<Ca, UnlockError> {
    let keys = data_dir.join("ca");
    match key_file.filter(|_| Ca::is_locked(&keys).unwrap_or(false)) {
        Some(file) => Ok(Ca::unlock(&keys, read_key(file)?)?),
        None => Ok(Ca::open_or_create(&keys)?),
    }
}

/// Waits until the keys in a data directory are unlocked; `None` when they are not locked.
///
/// # Errors
/// When the key in `key_file` is a wrong one, or nobody can bring another.
pub async fn wait(data_dir: &Path, key_file: Option<&Path>) -> Result<Option<Ca>, UnlockError> {
    let keys = data_dir.join("ca");
    if !Ca::is_locked(&keys)? {
        return Ok(None);
    }
    if key_file.is_some() {
        return open(data_dir, key_file).map(Some);
    }
    let path = data_dir.join(SOCKET);
    let failed = |source| UnlockError::File { path: path.clone(), source };
    let listener = listen(&path).map_err(failed)?;
    // It does what it can; whoever starts it must not wait for a person.
    systemd::ready();
    let command = format!("controller unlock --data-dir {}", data_dir.display());
    tracing::warn!("the cluster's keys are locked on this disk; provide the unlock key:  {command}");
    loop {
        let (stream, _) = listener.accept().await.map_err(failed)?;
        match timeout(TIMEOUT, attempt(&keys, stream)).await {
            Ok(Ok(ca)) => {
                // The next start clears it away as well.
                let _ = std::fs::remove_file(&path);
                return Ok(Some(ca));
            }
            Ok(Err(error)) => tracing::warn!(%error, "the keys stay locked"),
            Err(_) => tracing::warn!("the client sent no unlock key"),
        }
    }
}

fn listen(path: &Path) -> io::Result<UnixListener> {
    match std::fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    let listener = UnixListener::bind(path)?;
    std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o600))?;
    Ok(listener)
}

/// Tries one key. Who brought it is told what came of it.
async fn attempt(keys: &Path, mut stream: UnixStream) -> Result<Ca, CaError> {
    let mut text = String::new();
    // What is cut off is no key.
    let _ = (&mut stream).take(MAX_KEY_BYTES).read_to_string(&mut text).await;
    let opened = UnlockKey::parse(&text).and_then(|key| Ca::unlock(keys, key));
    let answer = opened.as_ref().map_or_else(ToString::to_string, |_| UNLOCKED.to_owned());
    // They see from the log too whether it runs.
    let _ = stream.write_all(answer.as_bytes()).await;
    let _ = stream.shutdown().await;
    opened
}

/// Asks for the unlock key, or reads it from standard input, and brings it to the controller that waits for it.
pub async fn bring(data_dir: &Path) -> Result<(), UnlockError> {
    let path = data_dir.join(SOCKET);
    let not_waiting = || UnlockError::NotWaiting(data_dir.to_owned());
    if !path.exists() {
        return Err(not_waiting());
    }
    let key = ask().map_err(|source| UnlockError::File { path: "standard input".into(), source })?;
    let mut stream = UnixStream::connect(&path).await.map_err(|_| not_waiting())?;
    let mut answer = String::new();
    let talk = async {
        stream.write_all(key.as_bytes()).await?;
        stream.shutdown().await?;
        stream.read_to_string(&mut answer).await
    };
    talk.await.map_err(|source| UnlockError::File { path, source })?;
    if answer == UNLOCKED { Ok(()) } else { Err(UnlockError::Refused(answer)) }
}

fn read_key(file: &Path) -> Result<UnlockKey, UnlockError> {
    let text =
        if file == Path::new("-") { io::read_to_string(io::stdin()) } else { std::fs::read_to_string(file) };
    let text = text.map_err(|source| UnlockError::File { path: file.to_owned(), source })?;
    Ok(UnlockKey::parse(&text)?)
}

/// One line, which a terminal does not show.
fn ask() -> io::Result<String> {
    let input = io::stdin();
    let mut line = String::new();
    if !input.is_terminal() {
        input.read_line(&mut line)?;
        return Ok(line);
    }
    eprint!("unlock key: ");
    let shown = tcgetattr(&input)?;
    let mut hidden = shown.clone();
    hidden.local_modes.remove(LocalModes::ECHO);
    tcsetattr(&input, OptionalActions::Flush, &hidden)?;
    let read = input.read_line(&mut line);
    tcsetattr(&input, OptionalActions::Flush, &shown)?;
    eprintln!();
    read.map(|_| line)
}
