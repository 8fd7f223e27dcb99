//! Mounts, masked and read-only paths, and the change of root. Pure.

pub(crate) mod options;

use std::path::{Component, Path, PathBuf};

use oci_spec::runtime::{Linux, Mount};

use super::request::{Launcher, Request};
use super::step::{Attributes, Filesystem, HostStep, InitStep, Owner, Source};
use super::{Namespaces, Network, PlanError, Slots, device, namespace};
use crate::container::DESCRIPTOR;
use options::Options;

/// Steps in the places the order demands.
#[derive(Default)]
pub(super) struct Mounts {
    /// In the child, while it has the host's rights.
    pub early: Vec<InitStep>,
    /// In the parent, before the clone.
    pub before: Vec<HostStep>,
    /// In the parent, once the user namespace has its maps.
    pub after: Vec<HostStep>,
    /// In the child, with the root attached.
    pub init: Vec<InitStep>,
    /// In the child, when nothing more is mounted or made: up to being inside its root.
    pub seal: Vec<InitStep>,
}

/// Most mounts and paths of each kind.
const MAX_MOUNTS: usize = 4096;
/// Most mounts that are handed over as descriptors.
const MAX_GIVEN_MOUNTS: usize = 256;

/// The steps so far, and what decides the next ones.
struct Planner<'a> {
    request: &'a Request<'a>,
    namespaces: &'a Namespaces,
    slots: &'a mut Slots,
    /// Of bind mounts that name none.
    propagation: u64,
    /// Whether `/dev` is a tmpfs of the container's own.
    own_dev: bool,
    steps: Mounts,
}

pub(super) fn plan(
    request: &Request<'_>,
    linux: &Linux,
    namespaces: &Namespaces,
    slots: &mut Slots,
) -> Result<Mounts, PlanError> {
    let mounts = request.oci.mounts().as_deref().unwrap_or_default();
    bounded("mounts", mounts.len())?;
    let dev = mounts.iter().rfind(|mount| mount.destination() == Path::new("/dev"));
    let hosts_dev = dev.is_some_and(|dev| kind(dev) == DESCRIPTOR || Options::is_bind(dev));
    let own_dev = !hosts_dev && dev.is_some_and(|dev| kind(dev) == "tmpfs");
    let propagation = root_propagation(linux)?;
    let mut devices = device::Devices::of(linux, mounts, namespaces)?;
    let mut planner = Planner { request, namespaces, slots, propagation, own_dev, steps: Mounts::default() };
    for mount in mounts {
        let at = destination("mounts.destination", &Path::new("/").join(mount.destination()))?;
        let field = format!("mounts[{}]", at.display());
        if !namespaces.mount {
            return Err(PlanError::new(field, "needs a mount namespace"));
        }
        let options = Options::parse(&field, mount.options().as_deref().unwrap_or_default())?;
        if own_dev && dev.is_some_and(|dev| std::ptr::eq(dev, mount)) {
            let attributes = options.attributes;
            devices.make_dev(filesystem(mount, options), attributes, planner.slots, &mut planner.steps)?;
        } else {
            planner.add(&field, mount, at, options)?;
        }
    }
    let Planner { slots, mut steps, .. } = planner;
    if namespaces.mount && !hosts_dev {
        devices.make_rest(slots, &mut steps)?;
    }
    let cwd = request.process.oci.cwd();
    if namespaces.mount && cwd != Path::new("/") {
        let user = request.process.oci.user();
        if request.process.launcher == Launcher::Keeper && user.uid() != 0 {
            let owner = Owner { uid: user.uid(), gid: user.gid() };
            steps.init.push(InitStep::MakeOwnedDirectory(cwd.clone(), owner));
        }
        steps.init.push(InitStep::MakeDirectory(cwd.clone()));
    }
    steps.seal = seal(request, linux)?;
    if !namespaces.mount && !steps.seal.is_empty() {
        return Err(PlanError::new("linux.namespaces", "paths can only be masked in a mount namespace"));
    }
    let is_alone = namespaces.mount && namespaces.joined.mount.is_none();
    steps.seal.push(if is_alone { InitStep::Pivot } else { InitStep::Chroot });
    if namespaces.mount && propagation != libc::MS_PRIVATE {
        steps.seal.push(InitStep::RootPropagation(propagation));
    }
    Ok(steps)
}

/// What hides paths, and takes write access from others.
fn seal(request: &Request<'_>, linux: &Linux) -> Result<Vec<InitStep>, PlanError> {
    let paths = |field: &str, listed: &Option<Vec<String>>| -> Result<Vec<PathBuf>, PlanError> {
        let listed = listed.as_deref().unwrap_or_default();
        bounded(field, listed.len())?;
        listed.iter().map(|path| destination(field, Path::new(path))).collect()
    };
    let masked = paths("linux.maskedPaths", linux.masked_paths())?.into_iter().map(InitStep::Mask);
    let read_only = paths("linux.readonlyPaths", linux.readonly_paths())?.into_iter().map(InitStep::ReadOnly);
    let root = request.oci.root().as_ref().is_some_and(|root| root.readonly().unwrap_or(false));
    Ok(masked.chain(read_only).chain(root.then_some(InitStep::ReadOnlyRoot)).collect())
}

impl Planner<'_> {
    fn add(&mut self, field: &str, mount: &Mount, at: PathBuf, options: Options) -> Result<(), PlanError> {
        let attributes = options.attributes;
        match kind(mount) {
            _ if options.remount => self.steps.init.push(InitStep::Remount { at, attributes }),
            DESCRIPTOR => self.add_taken(field, mount, at, &options)?,
            _ if Options::is_bind(mount) => self.add_bind(field, mount, at, &options)?,
            _ if options.id_map.is_some()
                || mount.uid_mappings().is_some()
                || mount.gid_mappings().is_some() =>
            {
                return Err(PlanError::new(field, "only bind mounts can be id-mapped"));
            }
            "" | "none" => return Err(PlanError::new(field, "has neither a type nor the option bind")),
            "cgroup" | "cgroup2" => {
                let is_hosts = self.namespaces.user.is_some() && !self.namespaces.cgroup;
                self.steps.before.push(HostStep::OpenCgroupTrees { is_hosts });
                self.steps.init.push(InitStep::MountCgroupTrees { at, attributes });
            }
            "overlay" => self.steps.init.push(InitStep::Mount {
                source: overlay(&options.data),
                at,
                attributes,
                strict: false,
            }),
            _ => self.add_new(filesystem(mount, options), at, attributes),
        }
        Ok(())
    }

    fn add_new(&mut self, filesystem: Filesystem, at: PathBuf, attributes: Attributes) {
        let namespaces = self.namespaces;
        let fstype = filesystem.fstype.as_str();
        // Only a namespace's owner may show what is in it, and the child does not own these.
        let shows_others = match fstype {
            "sysfs" => namespaces.network != Network::New,
            "proc" => !namespaces.pid,
            "mqueue" => !namespaces.ipc || namespaces.joined.ipc.is_some(),
            _ => false,
        };
        // Links on the way to a user's filesystem are followed inside the root, as Docker does; what the kernel shows must
        // be where its name says.
        let is_kernels = matches!(fstype, "proc" | "sysfs");
        let strict = is_kernels || self.own_dev && at.starts_with("/dev");
        let source = if shows_others {
            let slot = self.slots.next();
            self.steps.before.push(HostStep::OpenFilesystem { slot, filesystem, attributes });
            if is_kernels { Source::Kernel(slot) } else { Source::Slot(slot) }
        } else if fstype == "proc" && namespaces.joined.user.is_some() {
            // The process ids may belong to the host's users, whether they are its own (see `share`) or another container's.
            let slot = self.slots.next();
            self.steps.early.push(InitStep::OpenProc { slot, filesystem, attributes });
            Source::Slot(slot)
        } else {
            Source::New(filesystem)
        };
        self.steps.init.push(InitStep::Mount { source, at, attributes, strict });
    }

    fn add_bind(
        &mut self,
        field: &str,
        mount: &Mount,
        at: PathBuf,
        options: &Options,
    ) -> Result<(), PlanError> {
        let source = mount.source().as_deref().filter(|source| !source.as_os_str().is_empty());
        let source = source.ok_or_else(|| PlanError::new(field, "a bind mount needs a source"))?;
        let is_hardened = self.request.process.launcher == Launcher::Keeper;
        let mut attributes = options.attributes;
        let mut below = options.below;
        if is_hardened {
            let own = std::mem::take(&mut attributes);
            below.set |= own.set | libc::MOUNT_ATTR_NODEV & !own.clear;
            below.clear = own.clear & libc::MOUNT_ATTR__ATIME;
        }
        let slot = self.slots.next();
        self.steps.before.push(HostStep::OpenBind {
            slot,
            // Joined, an absolute source stays what it is.
            source: self.request.bundle.join(source),
            recursive: options.recursive,
            follow: !is_hardened,
            attributes,
            below,
            propagation: options.propagation.unwrap_or(self.propagation),
        });
        match (namespace::maps(field, mount.uid_mappings(), mount.gid_mappings())?, options.id_map) {
            (Some(maps), recursive) => {
                self.steps.before.push(HostStep::MapBindAs {
                    slot,
                    recursive: recursive.unwrap_or(false),
                    maps,
                });
            }
            (None, Some(_)) if self.namespaces.user.is_some() => {
                self.steps.after.push(HostStep::MapBind(slot));
            }
            (None, Some(_)) => return Err(PlanError::new(field, "idmap needs mappings or a user namespace")),
            (None, None) => {}
        }
        let source = Source::Slot(slot);
        self.steps.init.push(InitStep::Mount {
            source,
            at,
            attributes: Attributes::default(),
            strict: false,
        });
        Ok(())
    }

    /// A mount that the caller has opened, with its flags set: only its ids are still to be mapped.
    fn add_taken(
        &mut self,
        field: &str,
        mount: &Mount,
        at: PathBuf,
        options: &Options,
    ) -> Result<(), PlanError> {
        let number = mount.source().as_deref().and_then(Path::to_str).and_then(|text| text.parse().ok());
        let index = number.filter(|index| *index < MAX_GIVEN_MOUNTS).ok_or_else(|| {
            PlanError::new(field, "its source must be the number of a passed file descriptor")
        })?;
        // Flags are set already; the options repeat them for whoever compares.
        if let Some(option) = options.data.first() {
            return Err(PlanError::new(
                field,
                format!("{option:?} is not an option of a mount passed as a file descriptor"),
            ));
        }
        if options.propagation == Some(libc::MS_SHARED) && self.namespaces.user.is_some() {
            return Err(PlanError::new(field, "shared propagation would reach out of the user namespace"));
        }
        let slot = self.slots.next();
        self.steps.before.push(HostStep::TakeMount { slot, index });
        if options.id_map.is_some() && self.namespaces.user.is_some() {
            self.steps.after.push(HostStep::MapTaken(slot));
        }
        // Links of the image on the way are followed inside the root, but not where the kernel's own views are.
        let strict = ["/dev", "/proc", "/sys"].iter().any(|kernel| at.starts_with(kernel));
        let source = Source::Slot(slot);
        self.steps.init.push(InitStep::Mount { source, at, attributes: Attributes::default(), strict });
        Ok(())
    }
}

pub(super) fn kind(mount: &Mount) -> &str {
    mount.typ().as_deref().unwrap_or("none")
}

fn filesystem(mount: &Mount, options: Options) -> Filesystem {
    let source = mount.source().as_ref().map(|source| source.display().to_string());
    Filesystem {
        fstype: kind(mount).to_owned(),
        source: source.filter(|source| !source.is_empty()),
        options: options.data,
        propagation: options.propagation.filter(|flags| *flags != libc::MS_PRIVATE).unwrap_or(0),
        copy_up: options.copy_up && kind(mount) == "tmpfs",
    }
}

fn overlay(options: &[String]) -> Source {
    let named = |name: &str| options.iter().find_map(|option| option.strip_prefix(name)?.strip_prefix('='));
    let is_layer =
        |option: &&String| ["lowerdir=", "upperdir=", "workdir="].iter().any(|name| option.starts_with(name));
    Source::Overlay {
        lower: named("lowerdir").unwrap_or_default().split(':').map(PathBuf::from).collect(),
        writable: named("upperdir").zip(named("workdir")).map(|(upper, work)| (upper.into(), work.into())),
        options: options.iter().filter(|option| !is_layer(option)).cloned().collect(),
    }
}

fn root_propagation(linux: &Linux) -> Result<u64, PlanError> {
    Ok(match linux.rootfs_propagation().as_deref() {
        None | Some("" | "private" | "rprivate") => libc::MS_PRIVATE,
        Some("slave" | "rslave") => libc::MS_SLAVE,
        Some("shared" | "rshared") => libc::MS_SHARED,
        Some("unbindable" | "runbindable") => libc::MS_UNBINDABLE,
        Some(other) => {
            return Err(PlanError::new(
                "linux.rootfsPropagation",
                format!("{other:?} is not a propagation mode"),
            ));
        }
    })
}

pub(super) fn destination(field: &str, path: &Path) -> Result<PathBuf, PlanError> {
    let mut components = path.components();
    let rooted = components.next() == Some(Component::RootDir);
    let inner = components.clone().count();
    let text = path.to_str().ok_or_else(|| PlanError::new(field, "is not text"))?;
    if !rooted
        || inner == 0
        || text.len() > 4000
        || text.contains('\0')
        || !components.all(|part| matches!(part, Component::Normal(_)))
    {
        return Err(PlanError::new(field, format!("{text:?} is not an absolute path below / without '..'")));
    }
    Ok(path.to_owned())
}

fn bounded(field: &str, count: usize) -> Result<(), PlanError> {
    if count > MAX_MOUNTS {
        return Err(PlanError::new(field, format!("more than {MAX_MOUNTS} entries")));
    }
    Ok(())
}
