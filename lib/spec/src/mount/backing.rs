//! What the options of a volume of the driver `local` mount. `option` looks one up by its name.

/// They ignore the device that a volume names, and show the host's own state, or any of its folders.
const KERNEL_FILE_SYSTEMS: [&str; 15] = [
    "binfmt_misc",
    "bpf",
    "cgroup",
    "cgroup2",
    "configfs",
    "cpuset",
    "debugfs",
    "devtmpfs",
    "efivarfs",
    "mqueue",
    "overlay",
    "proc",
    "securityfs",
    "sysfs",
    "tracefs",
];

/// A folder, a device or a share; `/` if it can be any part of the host.
pub fn source<'a>(option: impl Fn(&str) -> Option<&'a String>) -> &'a str {
    match option("type") {
        Some(kind) if KERNEL_FILE_SYSTEMS.contains(&kind.as_str()) => "/",
        _ => option("device").map_or("", String::as_str),
    }
}

/// Whether it is a folder or device of the host, and not a network share or memory.
pub fn is_of_host<'a>(option: impl Fn(&str) -> Option<&'a String>) -> bool {
    let is_share = option("type").is_some_and(|kind| ["cifs", "smb3"].contains(&kind.as_str()));
    !is_share && source(option).starts_with('/')
}
