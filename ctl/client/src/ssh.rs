//! Commands on other hosts, through the system's `ssh`: the user's configuration, agent and known hosts apply.

use std::fmt;
use std::net::Ipv6Addr;
use std::process::Stdio;
use std::str::FromStr;

use container_spec::ParseError;
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, BufReader};
use tokio::process::{Child, ChildStderr, ChildStdin, ChildStdout, Command};
use tokio::task::JoinHandle;

use crate::error::{CommandError, Kind};

/// What an address of this kind begins with.
pub const SCHEME: &str = "ssh://";
/// Longer lines from a host are split.
const MAX_LINE_BYTES: u64 = 4096;
/// How much of the end of a command's standard error is kept, in bytes.
const MAX_STDERR_BYTES: usize = 4096;
/// The exit code of `ssh` itself.
const SSH_FAILED: i32 = 255;

/// A host to log in to. Its parts hold nothing that `ssh` or a shell would read as syntax.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Destination {
    user: Option<String>,
    host: String,
    port: Option<u16>,
    /// Commands run on this machine, without `ssh`.
    is_local: bool,
}

impl FromStr for Destination {
    type Err = ParseError;

    fn from_str(text: &str) -> Result<Self, ParseError> {
        let wrong =
            || format!("{text:?} is not an ssh destination: write [USER@]HOST or ssh://[USER@]HOST[:PORT]");
        let is_name = |name: &str| {
            (1..=253).contains(&name.len())
                && !name.starts_with('-')
                && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte))
        };
        let is_ipv6 = |host: &str| host.parse::<Ipv6Addr>().is_ok();
        let rest = text.strip_prefix(SCHEME).map_or(text, |rest| rest.strip_suffix('/').unwrap_or(rest));
        let (user, rest) = rest.split_once('@').map_or((None, rest), |(user, rest)| (Some(user), rest));
        let (host, port) = match rest.rsplit_once(':') {
            Some((host, port)) if !is_ipv6(rest) && !rest.ends_with(']') => {
                (host, Some(port.parse().ok().filter(|port| *port != 0).ok_or_else(wrong)?))
            }
            _ => (rest, None),
        };
        let inner = host.strip_prefix('[').and_then(|host| host.strip_suffix(']'));
        let host = inner.filter(|inner| is_ipv6(inner)).unwrap_or(host);
        if !(is_name(host) || is_ipv6(host)) || !user.is_none_or(is_name) {
            return Err(wrong().into());
        }
        Ok(Self { user: user.map(str::to_owned), host: host.to_owned(), port, is_local: false })
    }
}

impl fmt::Display for Destination {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_local {
            return f.write_str(&self.host);
        }
        f.write_str(SCHEME)?;
        if let Some(user) = &self.user {
            write!(f, "{user}@")?;
        }
        match self.host.contains(':') {
            true => write!(f, "[{}]", self.host)?,
            false => f.write_str(&self.host)?,
        }
        self.port.map_or(Ok(()), |port| write!(f, ":{port}"))
    }
}

/// The command line that runs `words`, which must need no quoting, as root: directly, or through `sudo`.
pub fn as_root(words: &str) -> String {
    let (program, arguments) = words.split_once(' ').unwrap_or((words, ""));
    // On RHEL, sudo does not look in /usr/local/bin.
    let found = format!(r#""$(command -v {program} || echo {program})""#);
    format!(r#"sh -c '[ "$(id -u)" = 0 ] && exec {words}; exec sudo -n {found} {arguments}'"#)
}

impl Destination {
    /// The Linux machine that this program runs on. It needs no login.
    pub fn this_host() -> Self {
        Self { user: None, host: "this host".to_owned(), port: None, is_local: true }
    }

    /// The host's name or address.
    pub fn host(&self) -> &str {
        &self.host
    }

    /// Whether the login is root's, as far as the address says.
    pub fn is_root(&self) -> bool {
        self.user.as_deref() == Some("root")
    }

    /// A command that runs its next argument there.
    fn shell(&self) -> Command {
        if self.is_local {
            // As on another host, Ctrl-C must not reach a package manager at work.
            let mut command = Command::new("setsid");
            command.args(["sh", "-c"]);
            return command;
        }
        let mut command = Command::new("ssh");
        // No terminal and no forwarded ports, whatever is configured for interactive logins.
        command.args(["-T", "-o", "ClearAllForwardings=yes", "-o", "RemoteCommand=none"]);
        command.args(["-o", "ConnectTimeout=30", "-o", "ServerAliveInterval=15"]);
        if let Some(user) = &self.user {
            command.args(["-l", user]);
        }
        if let Some(port) = self.port {
            command.args(["-p", &port.to_string()]);
        }
        command.args(["--", &self.host]);
        command
    }

    /// Starts a command line there, in the user's login shell.
    ///
    /// # Errors
    /// When `ssh` cannot be started.
    pub fn start(&self, line: &str) -> Result<Session, CommandError> {
        let mut command = self.shell();
        command.arg(line).kill_on_drop(true);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().map_err(|error| {
            CommandError::new(Kind::Environment, format!("cannot run ssh: {error}"))
                .hint("install an OpenSSH client, for example:  apt install openssh-client")
        })?;
        let (Some(input), Some(output), Some(errors)) =
            (child.stdin.take(), child.stdout.take(), child.stderr.take())
        else {
            return Err(CommandError::internal("ssh was started without pipes"));
        };
        let process = Process { destination: self.clone(), child, errors: tokio::spawn(last_of(errors)) };
        Ok(Session { input, output: BufReader::new(output), process })
    }
}

/// A command that runs on another host.
#[derive(Debug)]
pub struct Session {
    /// Its standard input.
    pub input: ChildStdin,
    /// Its standard output.
    pub output: BufReader<ChildStdout>,
    /// The `ssh` that carries it.
    pub process: Process,
}

/// A running `ssh`, which is killed when this is dropped.
#[derive(Debug)]
pub struct Process {
    destination: Destination,
    child: Child,
    errors: JoinHandle<Vec<u8>>,
}

/// How a command on another host ended.
#[derive(Debug)]
pub struct Ending {
    destination: Destination,
    /// Its exit code; none if `ssh` was killed.
    pub code: Option<i32>,
    /// The last lines of its standard error.
    pub errors: Vec<String>,
}

impl Process {
    /// Waits for the command to end.
    pub async fn wait(mut self) -> Ending {
        let code = self.child.wait().await.ok().and_then(|status| status.code());
        // A connection that ssh shares with later ones (ControlPersist) may keep the pipe open.
        let errors = tokio::time::timeout(std::time::Duration::from_secs(2), &mut self.errors).await;
        let errors = errors.ok().and_then(Result::ok).unwrap_or_default();
        let lines = errors.split(|byte| *byte == b'\n').map(printable).filter(|line| !line.is_empty());
        Ending { destination: self.destination, code, errors: lines.collect() }
    }
}

impl Ending {
    /// Whether `ssh` itself failed, and not the command.
    pub(crate) fn is_connection_failure(&self) -> bool {
        matches!(self.code, Some(SSH_FAILED) | None)
    }

    /// The error for a command that was to do `what`, followed by what the host said.
    pub fn error(self, what: &str) -> CommandError {
        let destination = &self.destination;
        match self.is_connection_failure() {
            true => {
                let text = format!("cannot {what}: the connection to {destination} failed");
                CommandError { hints: self.errors, ..CommandError::new(Kind::Unavailable, text) }
                    .hint(format!("check that you can log in:  ssh {destination}"))
            }
            false => {
                let text = format!("cannot {what} on {}", destination.host);
                CommandError { hints: self.errors, ..CommandError::new(Kind::Environment, text) }
            }
        }
    }
}

/// The next line from a host, safe to print; none at the end.
pub async fn line(output: &mut BufReader<impl AsyncRead + Unpin>) -> Option<String> {
    let mut line = Vec::new();
    let count = output.take(MAX_LINE_BYTES).read_until(b'\n', &mut line).await.ok()?;
    (count > 0).then(|| printable(&line))
}

fn printable(bytes: &[u8]) -> String {
    safe_text::printable(String::from_utf8_lossy(bytes).trim())
}

async fn last_of(mut errors: ChildStderr) -> Vec<u8> {
    let mut kept = Vec::new();
    while errors.read_buf(&mut kept).await.is_ok_and(|count| count > 0) {
        kept.drain(..kept.len().saturating_sub(MAX_STDERR_BYTES));
    }
    kept
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn destinations_are_read_in_both_notations() {
        for (text, url) in [
            ("n1", "ssh://n1"),
            ("root@192.0.2.7", "ssh://root@192.0.2.7"),
            ("ssh://a.b@n1.example:2222/", "ssh://a.b@n1.example:2222"),
            ("root@2001:db8::7", "ssh://root@[2001:db8::7]"),
            ("ssh://[2001:db8::7]:22", "ssh://[2001:db8::7]:22"),
        ] {
            assert_eq!(text.parse::<Destination>().map(|read| read.to_string()).as_deref(), Ok(url));
        }
        for text in ["", "-v", "a@-v", "-l@b", "a b", "a;b", "@b", "a@b@c", "a:0", "a:x", "[a]", "ssh://a/b"]
        {
            assert!(text.parse::<Destination>().is_err(), "{text}");
        }
    }

    #[test]
    fn whatever_is_accepted_is_plain_and_reads_back() {
        let pieces = ["ssh://", "a", "@", ":", "::1", "[", "]", "-", "22", "/", " ", "$", "é"];
        for number in 0..pieces.len().pow(5) {
            let piece = |place| pieces[number / pieces.len().pow(place) % pieces.len()];
            let text: String = (0..5).map(piece).collect();
            let Ok(read) = text.parse::<Destination>() else { continue };
            assert!(!read.host.starts_with('-') && !read.to_string().contains([' ', '$', 'é']), "{text}");
            assert_eq!(read.to_string().parse(), Ok(read), "{text}");
        }
    }
}
