//! Which mounts hold data that a task must find again, and where that data is kept.

use super::{Kind, Mount};

/// Types of file systems that several hosts mount at once.
const NETWORK_TYPES: [&str; 11] =
    ["nfs", "nfs4", "cifs", "smb3", "smbfs", "ceph", "glusterfs", "lustre", "9p", "virtiofs", "davfs"];

/// Directories in which every host has its own state. Containers mount them to see or manage the host that they are on.
const SYSTEM_TREES: [&str; 11] = [
    "/dev",
    "/proc",
    "/sys",
    "/run",
    "/var/run",
    "/boot",
    "/lib/modules",
    "/usr/share/zoneinfo",
    "/var/lib/docker",
    "/var/log/journal",
    "/tmp/.X11-unix",
];

/// As [`SYSTEM_TREES`], but what is below them may be an application's.
const SYSTEM_PATHS: [&str; 12] = [
    "/",
    "/etc",
    "/etc/group",
    "/etc/hostname",
    "/etc/hosts",
    "/etc/localtime",
    "/etc/machine-id",
    "/etc/os-release",
    "/etc/passwd",
    "/etc/timezone",
    "/tmp",
    "/var/log",
];

/// Where the content of a mount is kept.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Storage {
    /// On a disk of one host: a volume, or a path of that host.
    Local,
    /// On a network file system, which every host can mount.
    Network,
    /// It holds no data of the application: memory, an image, or a part of the host's system.
    None,
}

impl Mount {
    /// Where its content is kept, as far as the mount itself tells. A host path may still be on a network file system.
    pub fn storage(&self) -> Storage {
        match self.kind {
            Kind::Tmpfs | Kind::Image => Storage::None,
            Kind::Bind if is_system_path(&self.source) => Storage::None,
            Kind::Bind => Storage::Local,
            // Its options are the plugin's own, and only a node knows its scope.
            Kind::Volume if self.plugin().is_some() => Storage::Local,
            Kind::Volume => match self.volume.options.get("type").map(String::as_str) {
                Some("tmpfs") => Storage::None,
                Some(name) if is_network_type(name) => Storage::Network,
                _ => Storage::Local,
            },
        }
    }

    /// Whether it shows the host's Docker socket.
    #[must_use]
    pub fn is_docker_socket(&self) -> bool {
        self.kind == Kind::Bind && self.source.ends_with("/docker.sock")
    }

    /// Whether it is a named volume in memory, which only the containers of one host can share.
    #[must_use]
    pub fn is_memory_volume(&self) -> bool {
        self.kind == Kind::Volume && !self.source.is_empty() && self.storage() == Storage::None
    }

    /// Whether a container can change data through it that outlives the container.
    pub fn writes_data(&self) -> bool {
        !self.read_only && self.storage() != Storage::None
    }
}

/// Whether several hosts may mount a file system of this type at once.
pub fn is_network_type(name: &str) -> bool {
    NETWORK_TYPES.contains(&name) || name.starts_with("fuse.")
}

fn is_system_path(path: &str) -> bool {
    let path = std::path::Path::new(path);
    SYSTEM_PATHS.iter().any(|system| path == *system)
        || SYSTEM_TREES.iter().any(|tree| path.starts_with(tree))
        || path.extension().is_some_and(|extension| extension == "sock")
}

/// A missing path with one of these extensions was meant to be a file.
const FILE_EXTENSIONS: &str = "cfg cnf conf config crt css csv db env hcl html ini jar js json key log lua pem php \
    properties pub py rb sh sock sql sqlite sqlite3 template toml txt xml yaml yml";

/// Whether the name alone says that it is no folder: `app.conf`, `.env`, `Caddyfile`.
#[must_use]
pub fn looks_like_file(path: &std::path::Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    match name.rsplit_once('.') {
        Some(("", hidden)) => hidden == "env",
        Some((_, extension)) => FILE_EXTENSIONS.split(' ').any(|known| known == extension),
        None => name.ends_with("file") && name.starts_with(char::is_uppercase),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn volumes_and_the_paths_of_applications_hold_data() {
        for (text, expected) in [
            ("src=db,dst=/d", Storage::Local),
            ("dst=/d", Storage::Local),
            ("src=db,dst=/d,volume-opt=type=none,volume-opt=o=bind,volume-opt=device=/srv", Storage::Local),
            ("src=db,dst=/d,volume-opt=type=nfs4,volume-opt=device=:/srv", Storage::Network),
            ("src=db,dst=/d,volume-opt=type=tmpfs,volume-opt=device=tmpfs", Storage::None),
            ("type=bind,src=/srv/db,dst=/d", Storage::Local),
            ("type=bind,src=/etc/letsencrypt,dst=/d", Storage::Local),
            ("type=bind,src=/devel,dst=/d", Storage::Local),
            ("type=bind,src=/etc/localtime,dst=/d", Storage::None),
            ("type=bind,src=/var/run/docker.sock,dst=/d", Storage::None),
            ("type=bind,src=/var/log/,dst=/d", Storage::None),
            ("type=tmpfs,dst=/d", Storage::None),
        ] {
            let mount = crate::mount::long::parse(text, "/".as_ref()).unwrap();
            assert_eq!(mount.storage(), expected, "{text}");
        }
    }
}
