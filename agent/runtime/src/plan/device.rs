//! What a container finds in `/dev`: the nodes and links that every container has, and the nodes that it asks for. Pure.
//!
//! Users of a new namespace may not make device nodes. So the parent makes a `/dev` of the container's own with the usual
//! nodes in it, and each further node is a mount. Without users or a `/dev` of its own, the child makes them in place.

use std::path::{Path, PathBuf};

use oci_spec::runtime::{Linux, LinuxDevice, LinuxDeviceType, Mount};

use super::mount::{Mounts, destination};
use super::step::{
    Attributes, DeviceNumber, Filesystem, HostStep, IdMap, IdMaps, InitStep, NewDevice, Node, Owner, Source,
    Special,
};
use super::{Namespaces, PlanError, Slots};

/// Devices every container has in its `/dev`.
const NODES: [Node; 6] = [
    Node { name: "null", major: 1, minor: 3 },
    Node { name: "zero", major: 1, minor: 5 },
    Node { name: "full", major: 1, minor: 7 },
    Node { name: "random", major: 1, minor: 8 },
    Node { name: "urandom", major: 1, minor: 9 },
    Node { name: "tty", major: 5, minor: 0 },
];

/// Links every container has in its `/dev`.
const LINKS: [(&str, &str); 6] = [
    ("/dev/fd", "/proc/self/fd"),
    ("/dev/stdin", "/proc/self/fd/0"),
    ("/dev/stdout", "/proc/self/fd/1"),
    ("/dev/stderr", "/proc/self/fd/2"),
    ("/dev/ptmx", "pts/ptmx"),
    ("/dev/core", "/proc/kcore"),
];

/// Most nodes: a privileged container has all of the host's.
const MAX_DEVICES: usize = 4096;

/// Permissions where none are given, as in runc.
const MODE: u32 = 0o666;

const FIELD: &str = "linux.devices";

const ROOT: Owner = Owner { uid: 0, gid: 0 };

/// The devices that every container has, as a specification would list them.
pub fn default_devices() -> [LinuxDevice; 6] {
    NODES.map(|node| {
        let mut device = LinuxDevice::default();
        device.set_path(Path::new("/dev").join(node.name)).set_typ(LinuxDeviceType::C);
        device.set_major(node.major.into()).set_minor(node.minor.into());
        device
    })
}

/// What is still to be made.
pub(super) struct Devices<'a> {
    maps: Option<&'a IdMaps>,
    usual: Vec<Node>,
    asked: Vec<(PathBuf, Special)>,
    links: Vec<InitStep>,
}

impl<'a> Devices<'a> {
    pub(super) fn of(linux: &Linux, mounts: &[Mount], namespaces: &'a Namespaces) -> Result<Self, PlanError> {
        let listed = linux.devices().as_deref().unwrap_or_default();
        if listed.len() > MAX_DEVICES {
            return Err(PlanError::new(FIELD, format!("more than {MAX_DEVICES} entries")));
        }
        if !listed.is_empty() && !namespaces.mount {
            return Err(PlanError::new(FIELD, "need a mount namespace"));
        }
        let is_mounted = |at: &str| mounts.iter().any(|mount| mount.destination() == Path::new(at));
        let mut asked: Vec<(PathBuf, Special)> = Vec::with_capacity(listed.len());
        for device in listed {
            let path = destination(FIELD, device.path())?;
            asked.retain(|(known, _)| *known != path);
            // The host's multiplexer would hand out the host's terminals.
            if path != Path::new("/dev/ptmx") || !is_mounted("/dev/pts") {
                asked.push((path, special(device)?));
            }
        }
        let is_asked = |path: &Path| asked.iter().any(|(known, _)| known == path);
        let leads_somewhere =
            |target: &str| is_mounted(if target.starts_with("/proc") { "/proc" } else { "/dev/pts" });
        let links =
            LINKS.into_iter().filter(|(at, target)| leads_somewhere(target) && !is_asked(Path::new(at)));
        let links = links.map(|(at, target)| InitStep::Symlink { target, at }).collect();
        let usual = NODES.into_iter().filter(|node| !is_asked(&Path::new("/dev").join(node.name))).collect();
        Ok(Devices { maps: namespaces.user.as_ref(), usual, asked, links })
    }

    /// A fresh `/dev` and what fills it.
    pub(super) fn make_dev(
        &mut self,
        filesystem: Filesystem,
        attributes: Attributes,
        slots: &mut Slots,
        steps: &mut Mounts,
    ) -> Result<(), PlanError> {
        let slot = slots.next();
        let owner = self.on_host(ROOT)?;
        let nodes = std::mem::take(&mut self.usual);
        steps.before.push(HostStep::MakeDev { slot, filesystem, attributes, owner, nodes });
        let source = Source::Fresh(slot);
        steps.init.push(InitStep::Mount {
            source,
            at: "/dev".into(),
            attributes: Attributes::default(),
            strict: true,
        });
        let inside = self
            .asked
            .extract_if(.., |(path, special)| path.starts_with("/dev") && special.kind != 'p')
            .collect();
        self.bind(inside, slots, steps)?;
        steps.init.append(&mut self.links);
        Ok(())
    }

    /// Everything that [`Devices::make_dev`] has not made, once all is mounted.
    pub(super) fn make_rest(mut self, slots: &mut Slots, steps: &mut Mounts) -> Result<(), PlanError> {
        let usual = self.usual.iter().map(|node| {
            let special =
                Special { kind: 'c', major: node.major, minor: node.minor, mode: MODE, owner: ROOT };
            (Path::new("/dev").join(node.name), special)
        });
        let is_bound = |(_, special): &(PathBuf, Special)| self.maps.is_some() && special.kind != 'p';
        let (bound, made): (Vec<_>, Vec<_>) =
            usual.chain(std::mem::take(&mut self.asked)).partition(is_bound);
        self.bind(bound, slots, steps)?;
        steps.init.extend(made.into_iter().map(|(at, special)| InitStep::MakeSpecial { at, special }));
        steps.init.append(&mut self.links);
        Ok(())
    }

    fn bind(
        &self,
        devices: Vec<(PathBuf, Special)>,
        slots: &mut Slots,
        steps: &mut Mounts,
    ) -> Result<(), PlanError> {
        let mut made = Vec::with_capacity(devices.len());
        for (at, Special { kind, major, minor, mode, owner }) in devices {
            let slot = slots.next();
            let number = DeviceNumber { character: kind == 'c', major, minor };
            made.push(NewDevice { slot, number, mode, owner: self.on_host(owner)? });
            steps.init.push(InitStep::BindDevice { slot, at });
        }
        steps.before.extend((!made.is_empty()).then_some(HostStep::MakeDevices(made)));
        Ok(())
    }

    fn on_host(&self, owner: Owner) -> Result<Owner, PlanError> {
        Ok(Owner {
            uid: outside(owner.uid, self.maps.map(|maps| maps.uids.as_slice()))?,
            gid: outside(owner.gid, self.maps.map(|maps| maps.gids.as_slice()))?,
        })
    }
}

fn special(device: &LinuxDevice) -> Result<Special, PlanError> {
    let kind = match device.typ() {
        LinuxDeviceType::C | LinuxDeviceType::U => 'c',
        LinuxDeviceType::B => 'b',
        LinuxDeviceType::P => 'p',
        LinuxDeviceType::A => {
            return Err(PlanError::new(FIELD, format!("{} is not a device", device.path().display())));
        }
    };
    let number = |number: i64| {
        u32::try_from(number).map_err(|_| PlanError::new(FIELD, format!("{number} is not a device number")))
    };
    Ok(Special {
        kind,
        major: number(device.major())?,
        minor: number(device.minor())?,
        mode: device.file_mode().unwrap_or(MODE) & 0o7777,
        owner: Owner { uid: device.uid().unwrap_or(0), gid: device.gid().unwrap_or(0) },
    })
}

/// The host's id of a container's.
fn outside(id: u32, maps: Option<&[IdMap]>) -> Result<u32, PlanError> {
    let Some(maps) = maps else { return Ok(id) };
    let within = |map: &&IdMap| id.checked_sub(map.container).is_some_and(|offset| offset < map.size);
    let map = maps.iter().find(within);
    map.map(|map| map.host + (id - map.container))
        .ok_or_else(|| PlanError::new(FIELD, format!("the owner {id} is not an id of the container")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn owners_are_ids_of_the_container() {
        let maps = [IdMap { container: 0, host: 100_000, size: 10 }];
        assert_eq!(outside(3, Some(&maps)), Ok(100_003));
        assert!(outside(10, Some(&maps)).is_err());
        assert_eq!(outside(10, None), Ok(10));
    }
}
