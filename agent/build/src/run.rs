//! RUN: a program in a container of the engine's, and the layer of what it changed.

mod keys;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use agent_engine::container::isolation::{Isolation, NetworkMode};
use agent_engine::container::mount::{Kind, Mount as EngineMount, Tmpfs};
use agent_engine::container::{ContainerConfig, LogDriver, MemoryFile};
use agent_engine::content::Digest;
use agent_engine::image::DraftLayer;
use agent_engine::network::spec::EndpointSpec;
use agent_engine::{Attachment, Engine, EngineError, Logging};
use serde_json::json;
use tokio::io::AsyncReadExt as _;

use self::keys::Keys;
use crate::build::BuildError;
use crate::copy::content_key;
use crate::language::command::{Line, Run};
use crate::language::lines::Instruction;
use crate::language::mounts::{Mount, MountKind};
use crate::progress::Progress;
use crate::stage::{Work, Worker};

/// The name that programs of steps have for their host.
const HOSTNAME: &str = "buildkitsandbox";
/// Where a script of a heredoc lies while it runs.
const SCRIPTS: &str = "/dev/pipes";

/// A container of a step; it goes with this value.
struct Cell {
    engine: Engine,
    id: String,
}

impl Drop for Cell {
    fn drop(&mut self) {
        let (engine, id) = (self.engine.clone(), std::mem::take(&mut self.id));
        if let Ok(runtime) = tokio::runtime::Handle::try_current()
            && !id.is_empty()
        {
            runtime.spawn(async move {
                if let Err(error) = engine.remove(&id, true).await {
                    tracing::warn!(container = id, %error, "the container of a step stays");
                }
            });
        }
    }
}

impl Cell {
    async fn remove(mut self) -> Result<(), EngineError> {
        let id = std::mem::take(&mut self.id);
        self.engine.remove(&id, true).await
    }
}

/// What a step's program finds mounted.
#[derive(Debug, Default)]
struct Mounts {
    mounts: Vec<EngineMount>,
    trees: Vec<(String, Vec<Digest>)>,
    files: Vec<MemoryFile>,
    variables: Vec<String>,
    /// Ways to keys of `ssh`.
    sockets: Vec<Keys>,
    /// Caches that the step needs for itself. All steps lock them in this order, so none waits for another in a circle.
    exclusive: BTreeSet<String>,
    /// What of it the result depends on.
    keys: Vec<String>,
}

impl Mounts {
    /// Where something is mounted that need not be in the image.
    fn targets(&self) -> Vec<String> {
        let mounts = self.mounts.iter().map(|mount| mount.target.clone());
        mounts.chain(self.files.iter().map(|file| file.path.clone())).collect()
    }
}

impl Worker {
    pub(crate) async fn run(&mut self, instruction: &Instruction, run: Run) -> Result<Work, BuildError> {
        let mut mounts = self.mounts(instruction, &run.mounts).await?;
        let command = self.command(&run, &mut mounts);
        let (declared, proxies) = self.environment();
        let network = run.network.clone().unwrap_or_else(|| self.shop.request.network.clone());
        let network = if matches!(network.as_str(), "" | "bridge") { "default".to_owned() } else { network };
        let told: Vec<String> = declared.iter().map(|entry| format!("{entry} ")).collect();
        let made_by = match told.len() {
            0 => format!("RUN {} # buildkit", command.join(" ")),
            count => format!("RUN |{count} {}{} # buildkit", told.concat(), command.join(" ")),
        };
        let mut key = json!({
            "layers": self.draft.diff_ids().iter().map(ToString::to_string).collect::<Vec<_>>(),
            "command": command,
            "variables": [self.list("Env"), declared.clone()],
            "user": self.text("User"),
            "directory": self.working_dir(),
            "network": network,
            "insecure": run.insecure,
            "mounts": mounts.keys,
        });
        if let Some(epoch) = self.shop.epoch {
            key["epoch"] = json!(epoch);
        }
        let key = format!("run:{}", Digest::of(key.to_string().as_bytes()).hex());
        // Whoever asks for the same step meanwhile waits, and finds it in the cache.
        let _only_one = if self.uses_cache() { Some(self.shop.building.lock(&key).await) } else { None };
        let known = if self.uses_cache() { self.shop.building.cached(&key).await? } else { None };
        if let Some(step) = known {
            let has_layer = step.layer.is_some();
            self.draft.layers.extend(step.layer);
            self.note(&made_by, has_layer.then_some(step.created_ms));
            return Ok(Work::Cached);
        }
        if self.draft.layers.is_empty() {
            return Err(self.at(
                instruction,
                "there is nothing to run in an empty image: begin with another one, or copy it first",
            ));
        }
        let config = self
            .container(&command, &run, &network, &mounts, [declared, proxies].concat())
            .map_err(|reason| self.at(instruction, reason))?;
        let layer = self.execute(instruction, config, mounts).await?;
        let made_ms = self.shop.building.remember(&key, &instruction.original, Some(layer.clone())).await?;
        self.draft.layers.push(layer);
        self.note(&made_by, Some(made_ms));
        Ok(Work::Done)
    }

    /// Runs the step's container to its end; answers what it changed.
    async fn execute(
        &self,
        instruction: &Instruction,
        config: ContainerConfig,
        mounts: Mounts,
    ) -> Result<DraftLayer, BuildError> {
        let mut locks = Vec::new();
        for cache in &mounts.exclusive {
            locks.push(self.shop.building.lock(cache).await);
        }
        let (engine, command) = (&self.shop.engine, [&config.entrypoint[..], &config.command].concat());
        let made = self.shop.building.container(&self.draft, config, &mounts.trees).await;
        let cell = Cell { engine: engine.clone(), id: made.map_err(|error| self.at(instruction, error))? };
        let output = engine.attach(&cell.id).await?;
        let targets = mounts.targets();
        if let Err(error) = engine.start_with(&cell.id, mounts.files, None).await {
            let hint = self.draft.platform().check_runnable().err().map(|why| format!(": {why}"));
            return Err(self.at(instruction, format!("{error}{}", hint.unwrap_or_default())));
        }
        self.listen(output).await;
        let exit = engine.wait(&cell.id).await?;
        if exit.code != 0 {
            if exit.oom_killed {
                let text = "the kernel killed a program of it for want of memory".to_owned();
                self.shop.reporter.tell(Progress::Note { step: self.step, text }).await;
            }
            let (code, line) = (exit.code, instruction.line);
            cell.remove().await?;
            return Err(BuildError::Command { command: command.join(" "), code, line });
        }
        let layer = self.shop.building.changes_of(&cell.id, &targets, self.shop.epoch).await?;
        cell.remove().await?;
        Ok(layer)
    }

    /// Passes on what the program writes, until it has ended.
    async fn listen(&self, mut output: Attachment) {
        let mut head = [0; 8];
        while output.read_exact(&mut head).await.is_ok() {
            let length = u32::from_be_bytes([head[4], head[5], head[6], head[7]]);
            let mut data = vec![0; usize::try_from(length).unwrap_or_default()];
            if output.read_exact(&mut data).await.is_err() {
                return;
            }
            let (step, stderr) = (self.step, head[0] == 2);
            self.shop.reporter.tell(Progress::Output { step, stderr, data }).await;
        }
    }

    /// What is executed. A heredoc alone is a script, which may name its interpreter.
    fn command(&self, run: &Run, mounts: &mut Mounts) -> Vec<String> {
        let text = match &run.line {
            Line::Words(words) => return words.clone(),
            Line::Shell(text) => text,
        };
        let [first, ..] = run.heredocs.as_slice() else { return [self.shell(), vec![text.clone()]].concat() };
        let is_alone = run.heredocs.len() == 1 && !text.trim().contains(char::is_whitespace);
        if !is_alone {
            let docs = run.heredocs.iter().map(|doc| format!("{}{}\n", doc.content, doc.name));
            return [self.shell(), vec![format!("{text}\n{}", docs.collect::<String>())]].concat();
        }
        let Some(interpreter) = first.content.lines().next().and_then(|line| line.strip_prefix("#!")) else {
            return [self.shell(), vec![first.content.clone()]].concat();
        };
        let path = format!("{SCRIPTS}/{}", first.name);
        mounts.keys.push(first.content.clone());
        mounts.files.push(MemoryFile {
            path: path.clone(),
            uid: 0,
            gid: 0,
            mode: 0o755,
            content: first.content.clone().into_bytes(),
        });
        // As the kernel reads that line: a program, and all the rest as one argument.
        let (program, argument) = match interpreter.trim().split_once(char::is_whitespace) {
            Some((program, argument)) => (program, Some(argument.trim().to_owned())),
            None => (interpreter.trim(), None),
        };
        [program.to_owned()].into_iter().chain(argument).chain([path]).collect()
    }

    fn container(
        &self,
        command: &[String],
        run: &Run,
        network: &str,
        mounts: &Mounts,
        variables: Vec<String>,
    ) -> Result<ContainerConfig, String> {
        let request = &self.shop.request;
        let mut isolation = Isolation::default();
        isolation.namespaces.network = match network {
            "none" => NetworkMode::None,
            "host" => NetworkMode::Host,
            _ => NetworkMode::Bridge,
        };
        let named = (!matches!(network, "default" | "none" | "host"))
            .then(|| EndpointSpec { network: network.to_owned(), ..EndpointSpec::default() });
        isolation.names.hosts.clone_from(&request.hosts);
        // Programs that install others change users on their way.
        isolation.confinement.no_new_privileges = Some(false);
        if run.insecure {
            if !request.insecure {
                return Err("security.insecure is not allowed: --allow security.insecure gives it".to_owned());
            }
            isolation.confinement.privileged = true;
        }
        isolation.resources.shm_bytes = request.shm_size;
        Ok(ContainerConfig {
            image: "roadstead/build".to_owned(),
            entrypoint: command.first().cloned().into_iter().collect(),
            command: command.iter().skip(1).cloned().collect(),
            env: variables,
            secret_env: mounts.variables.clone(),
            hostname: HOSTNAME.to_owned(),
            limits: request.limits.clone(),
            mounts: mounts.mounts.clone(),
            networks: named.into_iter().collect(),
            stop_grace: Some(Duration::ZERO),
            log: Some(Logging { driver: LogDriver::None, ..Logging::default() }),
            isolation: Box::new(isolation),
            ..ContainerConfig::default()
        })
    }

    async fn mounts(&self, instruction: &Instruction, wanted: &[Mount]) -> Result<Mounts, BuildError> {
        let mut all = Mounts::default();
        for (number, mount) in wanted.iter().enumerate() {
            let target = match mount.target.starts_with('/') || mount.target.is_empty() {
                true => mount.target.clone(),
                false => format!("{}/{}", self.working_dir().trim_end_matches('/'), mount.target),
            };
            let mut place = EngineMount { target: target.clone(), ..EngineMount::default() };
            match mount.kind {
                MountKind::Tmpfs => {
                    place.kind = Kind::Tmpfs;
                    place.tmpfs = Tmpfs { size_bytes: mount.size, ..Tmpfs::default() };
                    all.keys.push(format!("tmpfs {target}"));
                }
                MountKind::Cache => {
                    let id = if mount.id.is_empty() { &target } else { &mount.id };
                    let owner = (mount.uid, mount.gid);
                    place.source = self.shop.building.cache(id, owner, mount.mode.unwrap_or(0o755)).await?;
                    all.exclusive.extend(mount.exclusive.then(|| place.source.clone()));
                    place.volume.no_copy = true;
                    place.read_only = mount.read_only == Some(true);
                    // What is in it is nobody's result.
                    all.keys.push(format!("cache {target}"));
                }
                MountKind::Bind => {
                    let layers = self
                        .source(mount.from.as_deref())
                        .await
                        .map_err(|error| self.at(instruction, error))?;
                    let tree = self.shop.building.tree(&layers).await?;
                    let tree = tree.ok_or_else(|| {
                        self.at(instruction, "there is nothing to mount: the build has no context")
                    })?;
                    let path =
                        tree.resolve(mount.source.as_bytes()).map_err(|error| self.at(instruction, error))?;
                    let key = content_key(tree.clone(), path.clone())
                        .await
                        .map_err(|error| self.at(instruction, error))?;
                    all.keys.push(format!("bind {target} {key}"));
                    if mount.read_only == Some(false) {
                        all.mounts.push(self.shop.building.writable(tree, path, target).await?);
                        continue;
                    }
                    (place.kind, place.source) = (Kind::Image, format!("build-mount-{number}"));
                    place.subpath = String::from_utf8_lossy(&path).into_owned();
                    all.trees.push((place.source.clone(), layers));
                }
                MountKind::Secret => {
                    self.secret(instruction, mount, &target, &mut all).await?;
                    continue;
                }
                MountKind::Ssh => {
                    self.keys(instruction, mount, &target, &mut all).await?;
                    continue;
                }
            }
            all.mounts.push(place);
        }
        Ok(all)
    }

    /// A socket that leads to an agent of `ssh`, and the variable that programs find it by.
    async fn keys(
        &self,
        instruction: &Instruction,
        mount: &Mount,
        target: &str,
        all: &mut Mounts,
    ) -> Result<(), BuildError> {
        let id = if mount.id.is_empty() { "default".to_owned() } else { mount.id.clone() };
        let client = match &self.shop.request.client {
            Some(client) if client.has_keys(id.clone()).await => Arc::clone(client),
            _ if mount.required => {
                let why = format!("no agent of ssh came with this build: --ssh {id} brings one");
                return Err(self.at(instruction, why));
            }
            _ => return Ok(()),
        };
        let owner = (mount.uid, mount.gid);
        let keys = Keys::open(&self.shop.engine, client, id, owner, mount.mode.unwrap_or(0o600));
        let keys = keys.map_err(|error| self.at(instruction, format!("the socket of ssh: {error}")))?;
        let target = match target {
            "" => format!("/run/buildkit/ssh_agent.{}", all.sockets.len()),
            target => target.to_owned(),
        };
        if all.sockets.is_empty() {
            all.variables.push(format!("SSH_AUTH_SOCK={target}"));
        }
        let source = keys.path().to_string_lossy().into_owned();
        all.mounts.push(EngineMount { kind: Kind::Bind, source, target, ..EngineMount::default() });
        all.sockets.push(keys);
        Ok(())
    }

    async fn secret(
        &self,
        instruction: &Instruction,
        mount: &Mount,
        target: &str,
        all: &mut Mounts,
    ) -> Result<(), BuildError> {
        let last = |path: &str| path.rsplit('/').next().unwrap_or_default().to_owned();
        let id = [&mount.id, &mount.source].into_iter().find(|id| !id.is_empty()).cloned();
        let id = id.unwrap_or_else(|| last(target));
        let Some(content) = self.shop.secret(&id).await else {
            return match mount.required {
                true => Err(self.at(
                    instruction,
                    format!("secret {id} is not there: --secret id={id},src=FILE gives it"),
                )),
                false => Ok(()),
            };
        };
        if let Some(name) = &mount.env {
            let text = std::str::from_utf8(&content).map_err(|_| {
                self.at(instruction, format!("secret {id} is no text, which variables have to be"))
            })?;
            all.variables.push(format!("{name}={text}"));
        }
        if mount.env.is_none() || !target.is_empty() {
            let path = if target.is_empty() { format!("/run/secrets/{id}") } else { target.to_owned() };
            let (uid, gid, mode) = (mount.uid, mount.gid, mount.mode.unwrap_or(0o400));
            all.files.push(MemoryFile { path, uid, gid, mode, content });
        }
        Ok(())
    }
}
