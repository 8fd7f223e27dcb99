//! Keys of `ssh` for programs of steps: a socket whose connections end at the agent of whoever asked for the build. The keys
//! themselves never come here.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use agent_engine::Engine;
use tokio::net::UnixListener;
use tokio::task::JoinSet;

use crate::build::Client;
use crate::scratch::Scratch;

/// The socket; it goes with this value, and its connections too.
#[derive(Debug)]
pub(super) struct Keys {
    path: PathBuf,
    _scratch: Scratch,
    _serving: JoinSet<()>,
}

impl Keys {
    pub(super) fn open(
        engine: &Engine,
        client: Arc<dyn Client>,
        id: String,
        (uid, gid): (u32, u32),
        mode: u32,
    ) -> io::Result<Self> {
        let scratch = Scratch::new(engine)?;
        let path = scratch.path().join("agent");
        let listener = UnixListener::bind(&path)?;
        std::os::unix::fs::chown(&path, Some(uid), Some(gid))?;
        std::fs::set_permissions(&path, std::os::unix::fs::PermissionsExt::from_mode(mode))?;
        let mut serving = JoinSet::new();
        serving.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((connection, _)) = listener.accept().await {
                let (client, id) = (Arc::clone(&client), id.clone());
                connections.spawn(async move { client.keys(id, connection).await });
                // Those that are over.
                while connections.try_join_next().is_some() {}
            }
        });
        Ok(Self { path, _scratch: scratch, _serving: serving })
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }
}
