//! The engine's duties, and who uses whom. Each is made from those before it, so there is no circle.

use std::sync::Arc;

use parking_lot::Mutex;

use super::short_disk::ShortDisk;
use crate::container::attach::Streams;
use crate::container::collectors::Collectors;
use crate::container::context::Context;
use crate::container::copy::Copier;
use crate::container::create::Creator;
use crate::container::event::Announcer;
use crate::container::exec::Execs;
use crate::container::launch::Launcher;
use crate::container::lifecycle::Lifecycle;
use crate::container::logs::LogArchive;
use crate::container::mounting::Mounter;
use crate::container::plug::Networking;
use crate::container::ports::Ports;
use crate::container::probe::Probes;
use crate::container::remove::Teardown;
use crate::container::stop::Signals;
use crate::locks::Locks;
use crate::recovery::Recovery;

/// Those that the engine's verbs call.
#[derive(Debug)]
pub(super) struct Duties {
    pub(super) announcer: Arc<Announcer>,
    pub(super) ports: Arc<Ports>,
    pub(super) networking: Arc<Networking>,
    pub(super) execs: Arc<Execs>,
    pub(super) streams: Arc<Streams>,
    pub(super) collectors: Arc<Collectors>,
    pub(super) log_archive: Arc<LogArchive>,
    pub(super) lifecycle: Arc<Lifecycle>,
    pub(super) creator: Arc<Creator>,
    pub(super) copier: Arc<Copier>,
    pub(super) recovery: Arc<Recovery>,
    /// Steps of builds that are running, and cache mounts that one of them has for itself.
    pub(super) build_locks: Locks,
    /// The volumes of the cache mounts of running builds, once for each use.
    pub(super) mounted_caches: Mutex<Vec<String>>,
    pub(super) short_disk: ShortDisk,
}

impl Duties {
    pub(super) fn new(context: &Context) -> Duties {
        let announcer = Announcer::new(context);
        let ports = Ports::new(context);
        let networking = Networking::new(context, &ports);
        let mounter = Mounter::new(context);
        let execs = Execs::new(context, &announcer, &networking);
        let probes = Probes::new(context, &announcer, &execs);
        let streams = Streams::new(context, &announcer);
        let collectors = Collectors::new(context);
        let log_archive = LogArchive::open(context.config.containers_dir());
        let launcher = Launcher::new(context, &announcer, &ports, &networking, &mounter);
        let signals = Signals::new(context, &announcer);
        let teardown =
            Teardown::new(context, &announcer, &ports, &networking, &mounter, &collectors, &log_archive);
        let lifecycle =
            Lifecycle::new(context, &announcer, &probes, &collectors, &launcher, &signals, &teardown);
        let creator = Creator::new(context, &announcer, &ports, &networking, &mounter, &teardown);
        let copier = Copier::new(context, &mounter);
        let recovery = Recovery::new(context, &networking, &mounter, &execs, &teardown, &lifecycle);
        Duties {
            announcer,
            ports,
            networking,
            execs,
            streams,
            collectors,
            log_archive,
            lifecycle,
            creator,
            copier,
            recovery,
            build_locks: Locks::default(),
            mounted_caches: Mutex::default(),
            short_disk: ShortDisk::default(),
        }
    }
}
