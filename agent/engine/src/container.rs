//! A container as the engine's callers see it: what is asked for
//! ([`ContainerConfig`]), what is ([`Container`]) and what happens to it
//! ([`ContainerEvent`]). The folder holds the verbs; this file is plain data.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::network::spec::{EndpointInfo, EndpointSpec};
use crate::state::ContainerState;

pub(crate) mod admit;
pub mod attach;
pub mod collector;
pub(crate) mod collectors;
pub(crate) mod commit;
pub(crate) mod connect;
pub(crate) mod context;
pub(crate) mod copy;
pub(crate) mod create;
mod device_names;
pub(crate) mod endpoint;
pub(crate) mod etc_layer;
pub(crate) mod event;
pub mod exec;
pub(crate) mod files;
pub(crate) mod fleeting;
pub(crate) mod freeze;
pub mod health;
mod host_check;
pub(crate) mod identity;
pub mod isolation;
pub(crate) mod launch;
pub(crate) mod life;
pub(crate) mod lifecycle;
mod lineage;
mod link;
pub mod logging;
pub mod logs;
mod memory_file;
mod missing_program;
pub(crate) mod mounting;
pub(crate) mod plug;
pub(crate) mod ports;
pub(crate) mod probe;
mod propagation;
pub(crate) mod prune;
pub(crate) mod record;
pub(crate) mod registry;
pub(crate) mod remove;
pub(crate) mod rename;
pub mod restart;
mod rootless;
mod secret_env;
mod senders;
pub(crate) mod shared_folder;
mod sharing;
mod source;
pub(crate) mod spec;
mod startup_checks;
pub mod statistics;
pub(crate) mod stop;
pub mod top;
mod trust;
pub(crate) mod unheard_stop;
pub(crate) mod update;
pub mod usage;
pub(crate) mod user;

pub use self::event::{ContainerEvent, ContainerEventKind};
pub use self::prune::{PruneFilter, Pruned};
pub use self::stop::StopOptions;
pub use self::top::Process;
pub use self::update::Update;
pub use agent_runtime::container::{LogDriver, WindowSize};
pub use container_spec::limits::{Limits, MEMORY_MINIMUM};
pub use container_spec::port::{HostPorts, PortMapping, Protocol};
pub use container_spec::{mount, signal};

/// What a caller asks for. `Default` with an image is enough to run it.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ContainerConfig {
    /// Unique on this engine; made from the id when `None`.
    pub name: Option<String>,
    /// Image reference; the image must be on this host already.
    pub image: String,
    /// Which variant of the image runs. `None`: the host's own, or the only one that is here.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub platform: Option<crate::image::Platform>,
    /// Replaces the image's entrypoint, and drops its command, when not empty.
    pub entrypoint: Vec<String>,
    /// Replaces the image's command when not empty.
    pub command: Vec<String>,
    /// `NAME=value`, over the image's.
    pub env: Vec<String>,
    /// Further variables for its first process that are neither stored nor shown; they are gone when the agent restarts.
    #[serde(skip)]
    pub secret_env: Vec<String>,
    /// `user[:group]`, names or numbers; empty: the image's.
    pub user: String,
    /// Absolute path in the container; empty: the image's.
    pub working_dir: String,
    /// Empty: the first 12 digits of the id.
    pub hostname: String,
    /// Free text by key.
    pub labels: BTreeMap<String, String>,
    /// Options that a client expects to read back as it wrote them, by its names for them. The engine only keeps them.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub verbatim: BTreeMap<String, String>,
    /// Limits on resources.
    pub limits: Limits,
    /// What is mounted into it; once it is made, in the order of mounting and with what the image and other
    /// containers add.
    pub mounts: Vec<mount::Mount>,
    /// Containers whose volumes and binds it has too: `CONTAINER[:ro]`.
    pub volumes_from: Vec<String>,
    /// Takes write access from its root file system.
    pub read_only_root: bool,
    /// Its anonymous volumes go with it. Set by the engine.
    pub remove_volumes: bool,
    /// How long [`crate::Engine::stop`] waits between SIGTERM and SIGKILL when
    /// its caller does not say.
    pub stop_grace: Option<Duration>,
    /// Give it a terminal; standard output and error are then one stream.
    pub terminal: bool,
    /// Keep standard input open for [`crate::Engine::attach`].
    pub open_stdin: bool,
    /// First size of the terminal.
    pub window: Option<WindowSize>,
    /// Remove it as soon as it has exited, or when it cannot be started.
    pub auto_remove: bool,
    /// The caller starts it at once and does not care for it before: with `auto_remove` its making does not wait for
    /// the disk then, and a power cut before its end leaves nothing of it. A crash of the agent does.
    #[serde(default)]
    pub start_follows: bool,
    /// It runs once, for a build that ends with this agent: nothing about it waits for the disk.
    #[serde(skip)]
    pub is_build_step: bool,
    /// Whether it is started again when it has ended.
    pub restart: restart::RestartPolicy,
    /// Ports of the host that lead to it.
    pub ports: Vec<PortMapping>,
    /// The task it belongs to; such a container's ports are its owner's business
    /// ([`crate::Engine::publish_service_ports`]).
    pub task: Option<String>,
    /// The service and revision of that task, by which its log is found.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub origin: Option<logs::TaskOrigin>,
    /// The slot whose volumes it gets instead of new anonymous ones. Only its creation needs this.
    #[serde(skip)]
    pub slot: Option<crate::volume::Slot>,
    /// Further names that its own `/etc/hosts` gives its addresses.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub own_names: Vec<String>,
    /// Of a stack's task: its `container_name`. Docker's API shows it by this name while it runs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub container_name: Option<String>,
    /// Of a stack's task: `PROJECT-SERVICE-SLOT`. It is found by this name too.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub compose_name: Option<String>,
    /// W3C trace context of the request that led here.
    pub traceparent: Option<String>,
    /// What is kept of its output; three compact files of 10 MiB when `None`.
    pub log: Option<logging::Logging>,
    /// How its health is checked.
    pub health: Option<health::Healthcheck>,
    /// The networks it is on, in the order of its interfaces; the default one when empty.
    pub networks: Vec<EndpointSpec>,
    /// Its `NET_RAW` takes effect without `--cap-add`, as in Docker. The engine clears this where it could not keep the
    /// container from spoofing.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub raw_sockets: bool,
    /// How it is confined, and what it gets of the host.
    pub isolation: Box<isolation::Isolation>,
}

/// One file in memory.
#[derive(Clone, PartialEq, Eq)]
pub struct MemoryFile {
    /// Where the container finds it; absolute.
    pub path: String,
    /// Who owns it, in the container.
    pub uid: u32,
    /// Its group, in the container.
    pub gid: u32,
    /// Permissions.
    pub mode: u32,
    /// What is in it.
    pub content: Vec<u8>,
}

impl MemoryFile {
    /// Such as an entrypoint script that comes as a config.
    fn is_executable(&self) -> bool {
        self.mode & 0o111 != 0
    }
}

impl std::fmt::Debug for MemoryFile {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "MemoryFile({}, {} bytes)", self.path, self.content.len())
    }
}

/// A container as it is now.
#[derive(Debug, Clone)]
pub struct Container {
    /// 64 hexadecimal digits.
    pub id: String,
    /// Unique on this engine.
    pub name: String,
    /// What was asked for.
    pub config: ContainerConfig,
    /// Digest of the image's manifest.
    pub image_digest: String,
    /// Entrypoint and command after merging with the image's.
    pub command: Vec<String>,
    /// Environment after merging with the image's.
    pub env: Vec<String>,
    /// Where its program starts.
    pub working_dir: String,
    /// What it calls itself.
    pub hostname: String,
    /// Where it is in its life.
    pub state: ContainerState,
    /// Its first process, in the host's numbering, while it runs.
    pub pid: Option<i32>,
    /// How it ended, once it has.
    pub exit: Option<agent_runtime::keeper::Exit>,
    /// How often its policy has started it since it was started by hand.
    pub restart_count: u32,
    /// When its policy starts it again, in milliseconds since 1970.
    pub restart_at_ms: Option<u64>,
    /// Why the last start failed, or its end was not its own.
    pub error: Option<String>,
    /// What a shell would exit with, if the last start failed.
    pub failed_start_code: Option<i32>,
    /// It did not end by itself: its engine was ended with all containers, or the host was restarted.
    pub taken_down: bool,
    /// This engine has sent it a signal since its last start.
    pub was_signalled: bool,
    /// What its checks say of it, if it has any and runs.
    pub health: Option<health::Health>,
    /// Its address while it runs.
    pub address: Option<Ipv4Addr>,
    /// How it is on its networks, in the order of its interfaces; without addresses while it does not run.
    pub endpoints: Vec<EndpointInfo>,
    /// Milliseconds since 1970.
    pub created_at_ms: u64,
    /// Milliseconds since 1970.
    pub started_at_ms: Option<u64>,
}
