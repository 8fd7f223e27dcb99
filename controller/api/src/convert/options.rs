//! The options of a service's containers. They are checked before they are proposed, never when the log is applied, because
//! the log may hold options that an earlier version accepted.

use container_spec::task::TaskOptions;
use controller_core::{Options, Resources, ServiceSpec, SpecError};
use prost::Message as _;
use proto::v1;

use super::{broken, spec};

/// The most bytes of the options of one service; an entry of the log has to carry them.
const MAX_BYTES: usize = 512 << 10;

/// Refuses options that every node would refuse. Those that the service had `before` pass, so that it can be scaled, and
/// keep their stored form, so that no task is replaced for them. `generation` is what all controllers understand.
pub(super) fn from_wire(
    given: Option<v1::TaskOptions>,
    limits: Resources,
    before: Option<&ServiceSpec>,
    generation: u32,
) -> Result<Options, SpecError> {
    let refuse = |rule: String| broken("spec.options", rule);
    let given = given.unwrap_or_default();
    let typed = TaskOptions::try_from(given.clone());
    let is_same = |old: &&ServiceSpec| {
        let stored = to_wire(&old.options).unwrap_or_default();
        stored != v1::TaskOptions::damaged()
            && (stored == given
                || typed.is_ok() && TaskOptions::try_from(stored).ok().as_ref() == typed.as_ref().ok())
    };
    let same = before.filter(is_same);
    if let Some(old) = same.filter(|old| old.container.limits == limits) {
        return Ok(old.options.clone());
    }
    if given.encoded_len() > MAX_BYTES {
        return Err(refuse(format!("must be at most {} KiB together", MAX_BYTES >> 10)));
    }
    let typed = typed.map_err(|error| refuse(error.to_string()))?;
    typed.validate(&spec::resources_to_wire(limits).into()).map_err(|error| refuse(error.to_string()))?;
    Ok(if generation >= 6 { typed.into() } else { for_older_controllers(typed) })
}

/// The form of generation 5, if that can say all of it. Otherwise the change is refused until the upgrade is complete.
fn for_older_controllers(mut typed: TaskOptions) -> Options {
    // External volumes were created where they were missing, and are until then.
    typed.mounts.iter_mut().for_each(|mount| mount.volume.external = false);
    let text = hex::encode(v1::TaskOptions::from(typed.clone()).encode_to_vec());
    let encoded = Options::from_encoded(text.into());
    let typed = Options::from(typed);
    if *encoded == *typed && typed.joins_networks() { encoded } else { typed }
}

/// Damaged text becomes options that agents and [`from_wire`] refuse: a task must not run without its confinement, and the
/// service must stay listed, so that it can be rolled back or removed.
pub(super) fn to_wire(options: &Options) -> Option<v1::TaskOptions> {
    let decode = |text: &str| v1::TaskOptions::decode(hex::decode(text).ok()?.as_slice()).ok();
    match options.encoded() {
        Some("") => None,
        Some(text) => Some(decode(text).unwrap_or_else(v1::TaskOptions::damaged)),
        None => Some(TaskOptions::clone(options).into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Every field that generation 5 had, with a value of its own.
    fn everything() -> v1::TaskOptions {
        let texts = |text: &str| vec![text.to_owned()];
        let pairs = |key: &str| [(key.to_owned(), "1".to_owned())].into();
        let device = |value| vec![v1::DeviceValue { path: "/dev/sda".into(), value }];
        let mounts = [
            "src=db,dst=/a,ro,volume-subpath=x,volume-nocopy,volume-driver=local,volume-label=a=b,volume-opt=size=1g",
            "type=bind,src=/b,dst=/b,bind-propagation=rslave,bind-recursive=disabled",
            "type=tmpfs,dst=/c,tmpfs-size=1m,tmpfs-mode=700",
            "type=image,src=alpine,dst=/d",
        ];
        let mount = |text| container_spec::mount::long::parse(text, "/".as_ref()).unwrap().into();
        let mut mounts: Vec<v1::Mount> = mounts.map(mount).into();
        mounts[1].create_source = true;
        mounts[1].read_only_non_recursive = true;
        mounts[2].tmpfs_options = texts("noexec");
        let isolation = v1::Isolation {
            groups: texts("audio"),
            domainname: "example".into(),
            extra_hosts: texts("db:10.0.0.5"),
            dns: texts("10.0.0.2"),
            dns_search: texts("lan"),
            dns_options: texts("ndots:2"),
            annotations: pairs("note"),
            stop_signal: "HUP".into(),
            init: true,
            expose: texts("53/udp"),
            publish_all: true,
            stop_seconds: Some(1),
            resources: Some(resources(device)),
            confinement: Some(v1::Confinement {
                cap_add: texts("NET_ADMIN"),
                cap_drop: texts("KILL"),
                privileged: true,
                no_new_privileges: Some(false),
                seccomp_unconfined: false,
                seccomp_profile: "{}".into(),
                system_paths_unconfined: true,
            }),
            namespaces: Some(v1::NamespaceModes {
                network: String::new(),
                pid: "host".into(),
                ipc: "none".into(),
                uts: "host".into(),
                cgroup: "host".into(),
                user: "private".into(),
            }),
            devices: Some(v1::Devices {
                devices: vec![v1::Device {
                    host: "/dev/a".into(),
                    container: "/dev/b".into(),
                    access: "r".into(),
                }],
                rules: texts("c 1:3 r"),
                names: texts("a/b=c"),
            }),
            sysctls: pairs("net.core.somaxconn"),
        };
        v1::TaskOptions {
            post_start: Vec::new(),
            pre_stop: Vec::new(),
            health: Some(health()),
            mounts,
            isolation: Some(Box::new(isolation)),
            read_only: true,
            terminal: true,
            stdin: true,
            allow_overlap: false,
        }
    }

    fn health() -> v1::HealthCheck {
        v1::HealthCheck {
            test: vec!["CMD".into(), "true".into()],
            interval_ms: Some(1),
            timeout_ms: Some(2),
            retries: Some(3),
            start_period_ms: Some(4),
            start_interval_ms: Some(5),
            restart_unhealthy: true,
        }
    }

    fn resources(device: impl Fn(u64) -> Vec<v1::DeviceValue>) -> v1::ResourceLimits {
        v1::ResourceLimits {
            memory_swap_bytes: Some(-1),
            memory_reservation_bytes: Some(2),
            memory_swappiness: Some(3),
            oom_kill_disable: true,
            oom_score_adj: Some(-5),
            cpu_shares: Some(6),
            cpu_period_us: Some(7),
            cpu_quota_us: Some(8),
            cpuset_cpus: "9".into(),
            cpuset_mems: "10".into(),
            pids_unlimited: true,
            blkio_weight: Some(12),
            blkio_weight_device: device(13),
            device_read_bps: device(14),
            device_write_bps: device(15),
            device_read_iops: device(16),
            device_write_iops: device(17),
            ulimits: vec![v1::Ulimit { name: "nofile".into(), soft: 18, hard: -1 }],
            shm_bytes: Some(19),
            cgroup_parent: "/20".into(),
            cpu_rt_runtime_us: Some(21),
            cpu_rt_period_us: Some(22),
            root_bytes: Some(23),
        }
    }

    #[test]
    fn the_text_of_old_logs_means_what_it_meant() {
        let typed = TaskOptions::try_from(everything()).unwrap();
        let stored = Options::from_encoded(hex::encode(everything().encode_to_vec()).into());
        assert_eq!(*stored, typed);
        assert_eq!(to_wire(&stored), Some(everything()));
        assert_eq!(to_wire(&typed.into()), Some(everything()));
    }

    #[test]
    fn older_controllers_get_text_unless_that_would_lose_something() {
        let stored = |options: TaskOptions, generation| {
            from_wire(Some(options.into()), Resources::default(), None, generation).unwrap()
        };
        let read_only = TaskOptions { read_only: true, ..TaskOptions::default() };
        assert_eq!(stored(read_only.clone(), 5).encoded(), Some("2001"));
        assert_eq!(stored(read_only, 6).encoded(), None);
        assert_eq!(stored(TaskOptions { allow_overlap: true, ..TaskOptions::default() }, 5).encoded(), None);
    }

    #[test]
    fn unchanged_options_keep_their_stored_form() {
        // An empty isolation, which says nothing.
        let before =
            ServiceSpec { options: Options::from_encoded("1a002001".into()), ..ServiceSpec::default() };
        let given = v1::TaskOptions { read_only: true, ..v1::TaskOptions::default() };
        assert_eq!(from_wire(Some(given), Resources::default(), Some(&before), 6), Ok(before.options));
    }
}
