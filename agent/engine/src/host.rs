//! What this host's kernel has of the things that containers are limited and confined with, and what is done where it
//! lacks one: never silently less. Looked up once, when the engine is opened.
//!
//! [`Host::features`] is for people; [`Host::check`] refuses a request that needs what is not there, by the option's
//! name. Reading and judging are apart, so that other hosts than this one can be tested.

use std::collections::BTreeSet;
use std::path::Path;

use agent_runtime::cgroup::Layout;
use agent_runtime::trial::Trial;
use agent_volume::image;

use self::facts::Facts;

mod facts;
pub(crate) mod kernel;
pub(crate) mod rootless;
pub(crate) mod trial;

/// Processes and threads a container may have on this host where nobody says otherwise.
pub fn pids_limit() -> i64 {
    let read = |name: &str| -> Option<i64> {
        std::fs::read_to_string(format!("/proc/sys/kernel/{name}")).ok()?.trim().parse().ok()
    };
    agent_runtime::defaults::pids_limit(read("pid_max"), read("threads-max"))
}

/// Bytes of a page of memory: 4 KiB on x86-64, and 4, 16 or 64 KiB on arm64.
pub(crate) fn page_size() -> usize {
    let size = nix::unistd::sysconf(nix::unistd::SysconfVar::PAGE_SIZE).ok().flatten();
    size.and_then(|size| usize::try_from(size).ok()).unwrap_or(4096)
}

/// What becomes of something that a kernel may have.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Availability {
    /// It is there and used.
    Used,
    /// It is there, and this engine does nothing with it.
    Unused,
    /// It is not there.
    Missing,
}

/// One thing that a kernel may have.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Feature {
    /// What it is called.
    pub name: &'static str,
    /// Whether it is there.
    pub availability: Availability,
    /// What of it there is, or what is done without it.
    pub detail: String,
}

/// What this host has.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Host {
    features: Vec<Feature>,
    hierarchies: Vec<(String, Vec<String>)>,
    filesystem: String,
}

impl Host {
    /// Looks at this host; `data_dir` is where writable layers and volumes lie, `trial` what it can of them. Blocking.
    pub fn look(data_dir: &Path, trial: Trial) -> Host {
        let layout = Layout::detect().ok();
        let hierarchies = layout.as_ref().map(Layout::mounted).unwrap_or_default();
        let mut host = Host::of(&Facts::read(layout.as_ref(), &hierarchies, trial), data_dir, hierarchies);
        host.features.push(packet_filter(crate::network::has_legacy_rules()));
        if crate::is_rootless() {
            rootless::amend(&mut host.features, !host.hierarchies.is_empty());
        }
        host.features.push(xfs());
        host
    }

    fn of(facts: &Facts, data_dir: &Path, hierarchies: Vec<(String, Vec<String>)>) -> Host {
        let (filesystem, options) = facts.mount_of(data_dir);
        let mut features = cgroups(facts);
        features.extend(namespaces(facts));
        features.extend(modules(facts));
        features.push(quotas(&filesystem, &options));
        Host { features, hierarchies, filesystem }
    }

    /// All that was looked for, in a fixed order.
    pub fn features(&self) -> &[Feature] {
        &self.features
    }

    /// What is not there.
    pub fn lacks(&self) -> impl Iterator<Item = &Feature> {
        self.features.iter().filter(|feature| feature.availability == Availability::Missing)
    }

    /// Where cgroup hierarchies are mounted, and their controllers.
    pub fn hierarchies(&self) -> &[(String, Vec<String>)] {
        &self.hierarchies
    }

    /// The file system that the data directory lies on.
    pub fn filesystem(&self) -> &str {
        &self.filesystem
    }

    /// Bytes of the file system that `path` lies on, and those of them that are free; 0 when it does not say. Blocking.
    pub fn disk(path: &Path) -> (u64, u64) {
        rustix::fs::statvfs(path).map_or((0, 0), |found| {
            (found.f_blocks.saturating_mul(found.f_frsize), found.f_bavail.saturating_mul(found.f_frsize))
        })
    }

    /// Whether containers can have users of their own here.
    pub fn has_own_users(&self) -> bool {
        [USERS, MAPPED].iter().all(|needed| self.missing(needed).is_none())
    }

    /// Whether the processes of a container can be limited here.
    pub fn limits_processes(&self) -> bool {
        self.missing(PIDS).is_none()
    }

    pub(crate) fn missing(&self, name: &str) -> Option<&Feature> {
        self.lacks().find(|feature| feature.name == name)
    }
}

const VERSION_2: &str = "cgroup version 2";
pub(crate) const MEMORY: &str = "cgroup controller memory";
pub(crate) const PIDS: &str = "cgroup controller pids";
pub(crate) const CPU: &str = "cgroup controller cpu";
pub(crate) const CPUSET: &str = "cgroup controller cpuset";
pub(crate) const DISKS: &str = "cgroup controller io";
pub(crate) const REAL_TIME: &str = "real-time budgets of cgroups";
pub(crate) const WEIGHTS: &str = "weights of disk accesses";
pub(crate) const SWAP: &str = "swap accounting";
pub(crate) const RESERVATIONS: &str = "memory reservations";
pub(crate) const USERS: &str = "user namespaces";
pub(crate) const MAPPED: &str = "overlays with mapped ids";
pub(crate) const SECCOMP: &str = "system call filters";
pub(crate) const QUOTAS: &str = "project quotas";

fn feature(name: &'static str, there: bool, detail: impl Into<String>, without: &str) -> Feature {
    let (availability, detail) = match there {
        true => (Availability::Used, detail.into()),
        false => (Availability::Missing, without.to_owned()),
    };
    Feature { name, availability, detail }
}

fn xfs() -> Feature {
    let checked = image::check_host(image::Filesystem::Xfs);
    let why = checked.as_ref().err().map(ToString::to_string).unwrap_or_default();
    let without = format!("volumes with a size need btrfs, where commits are slower: {why}");
    feature("XFS for volumes", checked.is_ok(), "in files on loop devices", &without)
}

fn cgroups(facts: &Facts) -> Vec<Feature> {
    let has = |controller: &str| facts.controllers.contains(controller);
    let disks = has("io") || has("blkio");
    let version_2 = facts.cgroups == Some("v2");
    vec![
        feature(
            VERSION_2,
            version_2,
            "limits are written to it",
            "limits are written to version 1 hierarchies; each container has a private cgroup namespace there too",
        ),
        feature(CPU, has("cpu"), "", "--cpus, --cpu-shares, --cpu-quota and --cpu-period are refused"),
        feature(CPUSET, has("cpuset"), "", "--cpuset-cpus and --cpuset-mems are refused"),
        feature(DISKS, disks, "", "--device-read-bps and the other disk rate limits are refused"),
        feature(MEMORY, has("memory"), "", "--memory and --memory-reservation are refused"),
        feature(PIDS, has("pids"), "", "--pids-limit is refused, and containers have no limit of processes"),
        feature(
            SWAP,
            facts.swap.unwrap_or(true),
            "a container with a memory limit has no swap unless it asks for it",
            "--memory-swap is refused, and memory limits do not count swap (boot with swapaccount=1)",
        ),
        feature(
            RESERVATIONS,
            !facts.ignores_reservations,
            "",
            "--memory-reservation has no effect: this kernel supports it with cgroup version 2 only",
        ),
        feature(
            WEIGHTS,
            facts.weights.unwrap_or(true),
            "",
            "--blkio-weight is refused; it needs the disk scheduler BFQ, or io.cost on version 2",
        ),
        feature(
            REAL_TIME,
            facts.real_time == Some(true),
            "",
            "--cpu-rt-runtime and --cpu-rt-period are refused; they need version 1 and CONFIG_RT_GROUP_SCHED",
        ),
    ]
}

fn namespaces(facts: &Facts) -> Vec<Feature> {
    vec![
        feature(
            USERS,
            facts.user_namespaces > 0,
            "containers have their own, where layers can be mapped into them",
            "containers have the host's users (user.max_user_namespaces is 0)",
        ),
        feature(
            MAPPED,
            facts.trial.mapped.is_none(),
            "no file of an image is copied to change its owner",
            &format!(
                "containers have the host's users, as Docker's do, and --userns private is refused: the agent {}",
                facts.trial.mapped.as_deref().unwrap_or_default()
            ),
        ),
        feature("overlay file systems", facts.trial.layers.is_none(), "", "the agent does not start"),
        feature(
            SECCOMP,
            facts.seccomp,
            "Docker's list of system calls, as a search tree",
            "containers start with --security-opt seccomp=unconfined only",
        ),
        feature(
            "counts of open descriptors",
            facts.counts_descriptors,
            "attested at each start",
            "the attestation of a start does not compare them",
        ),
    ]
}

fn modules(facts: &Facts) -> Vec<Feature> {
    let module = |name, word: &str, instead: &str| {
        let (availability, detail) = match facts.security_modules.contains(word) {
            true => (
                Availability::Unused,
                format!("active on this host and not applied to containers; {instead}"),
            ),
            false => (Availability::Missing, instead.to_owned()),
        };
        Feature { name, availability, detail }
    };
    vec![
        module(
            "AppArmor",
            "apparmor",
            "--security-opt apparmor=PROFILE is refused; user namespaces, masked paths and the system call filter confine",
        ),
        module("SELinux", "selinux", "--security-opt label=... is refused, and :z and :Z change no label"),
        feature(
            "Landlock",
            facts.landlock,
            "the process that unpacks layers can neither read nor run what it writes; containers are not given any",
            "it needs Linux 5.19 and lsm=landlock; layers are unpacked without it, in the remaining sandbox",
        ),
        module("BPF security module", "bpf", "Roadstead does not use it"),
    ]
}

fn packet_filter(is_legacy: bool) -> Feature {
    let detail = match is_legacy {
        true => {
            "rules of iptables-legacy on this host are not seen; if they drop what is forwarded, see \"Beside ufw, firewalld and \
             Docker\" in the guide's page on the packet filter"
        }
        false => "containers pass the host's own firewall where it would refuse everything",
    };
    feature("nftables", true, detail, "")
}

fn quotas(filesystem: &str, options: &BTreeSet<String>) -> Feature {
    let there = ["prjquota", "pquota"].iter().any(|option| options.contains(*option));
    let without = format!(
        "--storage-opt size= and the size of volumes are refused: {filesystem} of the data directory is mounted without \
         prjquota"
    );
    feature(QUOTAS, there, format!("on {filesystem} of the data directory"), &without)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::container::ContainerConfig;

    /// An option, what a host lacks for it, and who asks for it.
    type Case = (&'static str, fn(&mut Facts), fn(&mut ContainerConfig));

    fn host(facts: &Facts) -> Host {
        Host::of(facts, Path::new("/data/agent"), Vec::new())
    }

    /// A host that has everything.
    fn rich() -> Facts {
        let words = |text: &str| text.split(' ').map(str::to_owned).collect();
        Facts {
            cgroups: Some("v2"),
            controllers: words("cpu cpuset io memory pids"),
            swap: Some(true),
            weights: Some(true),
            real_time: Some(true),
            ignores_reservations: false,
            user_namespaces: 100,
            trial: Trial::default(),
            counts_descriptors: true,
            seccomp: true,
            landlock: true,
            security_modules: words("apparmor selinux bpf"),
            mounts: "1 0 8:1 / / rw - ext4 /dev/a rw\n2 1 8:2 / /data rw - xfs /dev/b rw,prjquota\n"
                .to_owned(),
        }
    }

    #[test]
    fn a_host_is_what_its_files_say() {
        let all = host(&rich());
        assert_eq!(all.lacks().count(), 0, "{all:?}");
        assert_eq!(all.filesystem(), "xfs");
        let nothing = Some("it cannot".to_owned());
        let trial = Trial { layers: nothing.clone(), mapped: nothing };
        let bare = host(&Facts { trial, ..Facts::default() });
        assert_eq!(
            bare.lacks().count(),
            bare.features().len() - 3,
            "what cannot be seen is not called missing"
        );
        assert!(
            bare.lacks().all(|feature| !feature.detail.is_empty()),
            "each says what is done instead: {bare:?}"
        );
    }

    #[test]
    fn what_needs_something_missing_is_refused_by_name() {
        let asked = |change: fn(&mut ContainerConfig)| {
            let mut config = ContainerConfig::default();
            change(&mut config);
            config
        };
        let poor = |change: fn(&mut Facts)| {
            let mut facts = rich();
            change(&mut facts);
            host(&facts)
        };
        let cases: [Case; 6] = [
            ("cpus", |f| f.controllers.retain(|one| one != "cpu"), |c| c.limits.nano_cpus = Some(1)),
            (
                "cpuset-cpus",
                |f| f.controllers.retain(|one| one != "cpuset"),
                |c| c.isolation.resources.cpuset_cpus = "0".into(),
            ),
            ("memory-swap", |f| f.swap = Some(false), |c| c.isolation.resources.memory_swap = Some(1 << 30)),
            ("blkio-weight", |f| f.weights = Some(false), |c| c.isolation.resources.blkio_weight = Some(10)),
            (
                "userns",
                |f| f.trial.mapped = Some("cannot".to_owned()),
                |c| c.isolation.namespaces.user_host = Some(false),
            ),
            ("security-opt", |f| f.seccomp = false, |_| {}),
        ];
        for (option, lack, ask) in cases {
            let said = poor(lack).check(&asked(ask)).expect_err("it is refused").to_string();
            assert!(said.starts_with(option) && said.contains("this host has no"), "{said}");
            host(&rich()).check(&asked(ask)).expect("nothing is missing");
        }
        let without_users = poor(|f| f.user_namespaces = 0);
        let mut config = ContainerConfig::default();
        without_users.fit(&mut config);
        assert_eq!(config.isolation.namespaces.user_host, Some(true), "the host's, where it has no others");
        without_users.check(&config).expect("it needs none");
        let unlimited = asked(|c| c.isolation.resources.memory_swap = Some(-1));
        poor(|f| f.swap = Some(false)).check(&unlimited).expect("nothing has to be counted");
    }

    #[test]
    fn this_host_can_run_containers() {
        let here = Host::look(Path::new("/"), Trial::default());
        for name in [USERS, MAPPED, SECCOMP, "overlay file systems", "cgroup controller memory"] {
            assert!(here.missing(name).is_none(), "{name}: {here:?}");
        }
        assert!(!here.hierarchies().is_empty());
        here.check(&ContainerConfig::default()).expect("a plain container");
    }
}
