//! WireGuard in a process of its own (`agent tunnel`), so that traffic goes on while the agent restarts.
//!
//! The agent sends it lines of JSON on a Unix socket. It exits when it is told to, or when its interface is deleted.

use std::{
    fs,
    io::{self, BufRead, BufReader, Write},
    os::{
        fd::{AsFd, OwnedFd},
        unix::{
            fs::PermissionsExt,
            net::{UnixListener, UnixStream},
            process::CommandExt,
        },
    },
    path::PathBuf,
    process::{Command, ExitCode, Stdio},
    time::Duration,
};

use agent_base::problems;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use super::{Peer, PrivateKey, Tunnel, Userspace};

const TIMEOUT: Duration = Duration::from_secs(20);
/// Between two checks that the interface still exists.
const CHECK_INTERVAL: Timespec = Timespec { tv_sec: 1, tv_nsec: 0 };

#[derive(Serialize, Deserialize)]
enum Request {
    /// The reply is a `Result<bool, String>`: whether the process can go on with these settings.
    Open(Settings),
    SetPeers(Vec<Peer>),
    Redial(Peer),
    /// The reply is the peers, for a successor.
    Stop,
}

#[derive(Clone, PartialEq, Serialize, Deserialize)]
struct Settings {
    interface: String,
    port: u16,
    key: [u8; 32],
    program: PathBuf,
}

/// How the process is started and found again.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Launcher {
    /// Runs [`main`] when its first argument is `tunnel`.
    pub program: PathBuf,
    /// Where the process listens.
    pub socket: PathBuf,
}

/// The agent's connection to the process, which serves one at a time.
#[derive(Debug)]
pub(crate) struct Process {
    stream: UnixStream,
    /// The peers of the process that this one replaces. Some can be reached only where they were last heard from.
    inherited: Vec<Peer>,
}

impl Launcher {
    /// Adopts the running process, or starts one: also in place of one with other settings or an outdated program.
    pub(crate) fn open(&self, interface: &str, port: u16, key: &PrivateKey) -> io::Result<Process> {
        let settings = Settings {
            interface: interface.to_owned(),
            port,
            key: key.0.to_bytes(),
            program: self.program.clone(),
        };
        let open = |stream: &UnixStream| {
            call::<Result<bool, String>>(stream, &Request::Open(settings.clone()))?.map_err(io::Error::other)
        };
        if let Ok(stream) = self.connect()
            && open(&stream).unwrap_or(false)
        {
            return Ok(Process { stream, inherited: Vec::new() });
        }
        let inherited = self.stop();
        self.spawn()?;
        let stream = self.connect()?;
        open(&stream)?;
        Ok(Process { stream, inherited })
    }

    /// Ends the process, if one runs; returns its peers.
    pub(crate) fn stop(&self) -> Vec<Peer> {
        let peers = self.connect().and_then(|stream| call(&stream, &Request::Stop));
        // There is none if no process was ever started.
        let _ = fs::remove_file(&self.socket);
        peers.unwrap_or_default()
    }

    fn spawn(&self) -> io::Result<()> {
        let listener = UnixListener::bind(&self.socket)?;
        fs::set_permissions(&self.socket, fs::Permissions::from_mode(0o600))?;
        let mut command = Command::new(&self.program);
        // The path shows in `ps` whose tunnel it is. In a group of its own, Ctrl-C for the agent does not reach it.
        command
            .arg("tunnel")
            .arg(&self.socket)
            .current_dir("/")
            .env_remove("ROADSTEAD_JOIN_TOKEN")
            .process_group(0);
        let mut child =
            command.stdin(OwnedFd::from(listener)).stdout(Stdio::null()).stderr(Stdio::null()).spawn()?;
        std::thread::Builder::new().name("tunnel-reaper".into()).spawn(move || child.wait()).map(drop)
    }

    fn connect(&self) -> io::Result<UnixStream> {
        let stream = UnixStream::connect(&self.socket)?;
        stream.set_read_timeout(Some(TIMEOUT))?;
        stream.set_write_timeout(Some(TIMEOUT))?;
        Ok(stream)
    }
}

impl Tunnel for Process {
    fn set_peers(&mut self, peers: &[Peer]) -> io::Result<()> {
        let mut peers = peers.to_vec();
        for known in std::mem::take(&mut self.inherited) {
            peers
                .iter_mut()
                .filter(|peer| peer.key == known.key)
                .for_each(|peer| peer.endpoint = known.endpoint);
        }
        send(&self.stream, &Request::SetPeers(peers))
    }

    fn redial(&mut self, peer: &Peer) -> io::Result<()> {
        send(&self.stream, &Request::Redial(peer.clone()))
    }

    fn is_open(&self) -> bool {
        // All that it says unasked is the end of the stream.
        !is_readable(&self.stream, Timespec::default())
    }
}

fn send(mut stream: &UnixStream, message: &impl Serialize) -> io::Result<()> {
    stream.write_all((serde_json::to_string(message)? + "\n").as_bytes())
}

fn receive<T: DeserializeOwned>(stream: &mut impl BufRead) -> io::Result<T> {
    let line = stream.lines().next().ok_or_else(|| io::Error::other("the tunnel's process has exited"))??;
    Ok(serde_json::from_str(&line)?)
}

fn call<T: DeserializeOwned>(stream: &UnixStream, request: &Request) -> io::Result<T> {
    send(stream, request)?;
    receive(&mut BufReader::new(stream))
}

fn is_readable(socket: &impl AsFd, within: Timespec) -> bool {
    poll(&mut [PollFd::new(socket, PollFlags::IN)], Some(&within)).is_ok_and(|ready| ready > 0)
}

/// The program `agent tunnel`. Its standard input is the listening socket.
pub fn main() -> ExitCode {
    let served = io::stdin().as_fd().try_clone_to_owned().and_then(|listener| serve(&listener.into()));
    let Err(error) = served else { return ExitCode::SUCCESS };
    // Standard error may be closed; the exit code says it too.
    let _ = writeln!(io::stderr(), "agent tunnel: {error}; the agent starts this process itself");
    ExitCode::FAILURE
}

fn serve(listener: &UnixListener) -> io::Result<()> {
    let mut agent = BufReader::new(listener.accept()?.0);
    let Request::Open(settings) = receive(&mut agent)? else { return Ok(()) };
    let opened = Userspace::open(&settings.interface, settings.port, PrivateKey(settings.key.into()));
    let reply = opened.as_ref().map(|_| true).map_err(|error| problems::summary("in user space", error));
    send(agent.get_ref(), &reply)?;
    let mut tunnel = opened.map_err(io::Error::other)?;
    while tunnel.is_open() {
        if agent.buffer().is_empty() && !is_readable(agent.get_ref(), CHECK_INTERVAL) {
            continue;
        }
        match receive(&mut agent) {
            Ok(Request::Open(wanted)) => {
                // Once an upgrade has replaced the file, the kernel names it differently.
                let is_current =
                    wanted == settings && std::env::current_exe().is_ok_and(|program| program.exists());
                // An agent that has exited is noticed by the next read.
                let _ = send(agent.get_ref(), &Ok::<bool, String>(is_current));
            }
            Ok(Request::SetPeers(peers)) => tunnel.set_peers(&peers)?,
            Ok(Request::Redial(peer)) => tunnel.redial(&peer)?,
            Ok(Request::Stop) => return send(agent.get_ref(), &tunnel.close()),
            Err(_) if is_readable(listener, CHECK_INTERVAL) => agent = BufReader::new(listener.accept()?.0),
            Err(_) => {}
        }
    }
    Ok(())
}
