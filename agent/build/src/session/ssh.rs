//! A socket on this host whose connections end at the client's SSH agent. The keys never come here.

use std::os::fd::AsRawFd as _;
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;

use agent_engine::Engine;
use buildkit::pb::SshOpt;
use buildkit::ssh::ssh_client::SshClient;
use buildkit::ssh::{BytesMessage, CheckAgentRequest};
use futures::StreamExt as _;
use tokio::net::UnixListener;
use tokio_stream::wrappers::UnixListenerStream;
use tokio_util::task::AbortOnDropHandle;

use super::{Session, request};
use crate::error::Result;
use crate::scratch::Scratch;

const MAX_CONNECTIONS: usize = 64;

/// The socket and its connections go with this value.
#[derive(Debug)]
pub(crate) struct SshSocket {
    pub(crate) path: PathBuf,
    _serving: AbortOnDropHandle<()>,
    _scratch: Scratch,
}

impl Session {
    /// `None` if the client has no such agent.
    pub(crate) async fn ssh_socket(&self, engine: &Engine, wanted: &SshOpt) -> Result<Option<SshSocket>> {
        let mut client = SshClient::new(self.channel.clone());
        let id = wanted.id.clone();
        if client.check_agent(CheckAgentRequest { id: id.clone() }).await.is_err() {
            return Ok(None);
        }
        let scratch = Scratch::new(engine)?;
        let path = scratch.path().join("ssh");
        let directory = std::fs::File::open(scratch.path())?;
        // The data directory may be longer than the address of a socket.
        let listener = UnixListener::bind(format!("/proc/self/fd/{}/ssh", directory.as_raw_fd()))?;
        std::os::unix::fs::chown(&path, Some(wanted.uid), Some(wanted.gid))?;
        std::fs::set_permissions(&path, std::fs::Permissions::from_mode(wanted.mode & 0o777))?;
        let connections =
            tokio_stream::StreamExt::map_while(UnixListenerStream::new(listener), std::io::Result::ok);
        let serving = connections.for_each_concurrent(MAX_CONNECTIONS, move |connection| {
            let (reader, writer) = connection.into_split();
            let mut client = client.clone();
            let call = request(
                buildkit::outgoing(reader).map(|data| BytesMessage { data }),
                buildkit::header::SSH,
                &id,
            );
            async move {
                if let Ok(replies) = client.forward_agent(call).await {
                    buildkit::incoming(replies.into_inner(), |message| message.data, writer).await;
                }
            }
        });
        Ok(Some(SshSocket {
            path,
            _serving: AbortOnDropHandle::new(tokio::spawn(serving)),
            _scratch: scratch,
        }))
    }
}
