//! The mounts and secrets of a command, as the engine takes them.

use std::collections::BTreeSet;
use std::path::PathBuf;

use agent_engine::container::mount::{Kind, Mount};
use agent_engine::container::{ContainerConfig, MemoryFile};
use agent_engine::content::Digest;
use agent_engine::files::Tree;
use buildkit::pb::{self, CacheSharingOpt, ExecOp, MountType};
use tokio::sync::OwnedRwLockWriteGuard;

use crate::error::{Failure, Invalid, Result};
use crate::graph::{Selection, clean, is_output};
use crate::session::ssh::SshSocket;
use crate::snapshot::Snapshot;
use crate::solve::Build;

/// The mounts of one command. Its sockets and cache locks are released when this is dropped.
#[derive(Default)]
pub(super) struct Mounts {
    pub(super) trees: Vec<(String, Vec<Digest>)>,
    pub(super) secrets: Vec<MemoryFile>,
    /// Where the mounts that are outputs lie on the host.
    pub(super) outputs: Vec<PathBuf>,
    sockets: Vec<SshSocket>,
    /// Volumes that one step at a time may use. All steps lock them in this order, so there is no deadlock.
    exclusive: BTreeSet<String>,
    locks: Vec<OwnedRwLockWriteGuard<()>>,
}

impl Mounts {
    pub(super) async fn prepare(
        build: &Build,
        exec: &ExecOp,
        reads: &[Snapshot],
        config: &mut ContainerConfig,
    ) -> Result<Self> {
        let mut all = Self::default();
        for (wanted, source) in exec.mounts.iter().zip(reads) {
            let base = if wanted.dest.starts_with('/') { "" } else { &config.working_dir };
            let target = format!("/{}", clean(&format!("{base}/{}", wanted.dest)));
            let size =
                wanted.tmpfs_opt.and_then(|tmpfs| u64::try_from(tmpfs.size).ok()).filter(|size| *size > 0);
            let mount = match wanted.mount_type() {
                _ if wanted.dest == "/" => None,
                MountType::Bind => Some(all.bind(build, wanted, source).await?),
                MountType::Cache => Some(all.cache(build, wanted, source).await?),
                MountType::Ssh => all.ssh(build, &wanted.ssh_opt.clone().unwrap_or_default()).await?,
                MountType::Tmpfs if target == "/dev/shm" => {
                    config.isolation.resources.shm_bytes = size;
                    None
                }
                MountType::Tmpfs => {
                    let mut mount = Mount { kind: Kind::Tmpfs, ..Mount::default() };
                    mount.tmpfs.size_bytes = size;
                    mount.tmpfs.options = vec!["exec".to_owned()];
                    Some(mount)
                }
                MountType::Secret => {
                    let pb::SecretOpt { id, uid, gid, mode, optional } =
                        wanted.secret_opt.clone().unwrap_or_default();
                    let file = |content| MemoryFile { path: target.clone(), uid, gid, mode, content };
                    all.secrets.extend(secret(build, &id, optional).await?.map(file));
                    None
                }
            };
            config.mounts.extend(mount.map(|mount| Mount { target, ..mount }));
        }
        for pb::SecretEnv { id, name, optional } in &exec.secretenv {
            let Some(value) = secret(build, id, *optional).await? else { continue };
            let value = String::from_utf8(value).map_err(|_| Invalid::BinarySecret(id.clone()))?;
            config.secret_env.push(format!("{name}={value}"));
        }
        for volume in &all.exclusive {
            all.locks.push(build.building.lock(volume).await);
        }
        Ok(all)
    }

    async fn bind(&mut self, build: &Build, wanted: &pb::Mount, source: &Snapshot) -> Result<Mount> {
        let (tree, path) = selected(build, wanted, source).await?;
        let subpath = String::from_utf8_lossy(&path).into_owned();
        if wanted.readonly {
            let name = format!("build-mount-{}", self.trees.len());
            self.trees.push((name.clone(), build.directories(source).await?));
            return Ok(Mount { kind: Kind::Image, source: name, subpath, ..Mount::default() });
        }
        if !is_output(wanted) {
            return Ok(build.building.writable(tree, path).await?.0);
        }
        let (mount, copy) = build.building.writable(tree, Vec::new()).await?;
        self.outputs.push(copy);
        Ok(Mount { subpath: clean(&format!("{}/{subpath}", mount.subpath)), ..mount })
    }

    async fn cache(&mut self, build: &Build, wanted: &pb::Mount, source: &Snapshot) -> Result<Mount> {
        let options = wanted.cache_opt.clone().unwrap_or_default();
        // Another seed, or another owner, is another cache.
        let name =
            format!("{} {:.19}", options.id, build.digest(source, &Selection::of(&wanted.selector)).await?);
        let seed = if wanted.input < 0 { None } else { Some(selected(build, wanted, source).await?) };
        let volume = build.building.cache(&build.scoped(name.trim_end()), seed).await?;
        self.exclusive.extend((options.sharing() != CacheSharingOpt::Shared).then(|| volume.clone()));
        let mut mount = Mount { source: volume, read_only: wanted.readonly, ..Mount::default() };
        mount.volume.no_copy = true;
        Ok(mount)
    }

    async fn ssh(&mut self, build: &Build, wanted: &pb::SshOpt) -> Result<Option<Mount>> {
        let socket = match build.client.session() {
            Ok(session) => session.ssh_socket(build.engine(), wanted).await?,
            Err(_) => None,
        };
        if socket.is_none() && !wanted.optional {
            return Err(Failure::SshAgentNotFound(wanted.id.clone()).into());
        }
        let source = socket.as_ref().map(|socket| socket.path.to_string_lossy().into_owned());
        self.sockets.extend(socket);
        Ok(source.map(|source| Mount { kind: Kind::Bind, source, ..Mount::default() }))
    }
}

async fn selected(build: &Build, wanted: &pb::Mount, source: &Snapshot) -> Result<(Tree, Vec<u8>)> {
    let tree = build.tree(source).await?;
    let path = tree.resolve(wanted.selector.as_bytes())?;
    tree.look(&path, false)?.ok_or_else(|| Failure::MountSourceNotFound(wanted.selector.clone()))?;
    Ok((tree, path))
}

async fn secret(build: &Build, id: &str, is_optional: bool) -> Result<Option<Vec<u8>>> {
    match build.client.secret(id).await? {
        None if !is_optional => Err(Failure::SecretNotFound(id.to_owned()).into()),
        found => Ok(found),
    }
}
