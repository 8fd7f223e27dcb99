//! The host's devices that a container gets: `--device` and `--device-cgroup-rule`.

use std::path::Path;

use serde::{Deserialize, Serialize};

use super::bounded;
use crate::Invalid;

/// What was asked for.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Devices {
    /// Nodes, or directories of them.
    pub devices: Vec<Device>,
    /// Further rules, as `c 10:200 rwm`.
    pub rules: Vec<String>,
    /// CDI names, `vendor.com/class=device`.
    pub names: Vec<String>,
}

/// One device, or those in a directory.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Device {
    /// Path on the host.
    pub host: String,
    /// Path in the container, below `/dev`; empty: the same.
    pub container: String,
    /// Of `r`, `w` and `m`; empty: all three.
    pub access: String,
}

/// A rule for the device cgroup; it can only allow.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeviceRule {
    /// Which kind of device.
    pub kind: DeviceKind,
    /// The major number; `None` is any.
    pub major: Option<u32>,
    /// The minor number; `None` is any.
    pub minor: Option<u32>,
    /// Of `r`, `w` and `m`.
    pub access: String,
}

/// The kinds of devices that a rule can name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DeviceKind {
    /// `a`.
    All,
    /// `b`.
    Block,
    /// `c`.
    Character,
}

impl Devices {
    pub(super) fn validate(&self) -> Result<(), Invalid> {
        bounded("device", self.devices.len())?;
        bounded("device-cgroup-rule", self.rules.len())?;
        bounded("device", self.names.len())?;
        for device in &self.devices {
            check_access("device", device.access())?;
            device.paths()?;
        }
        self.rules.iter().try_for_each(|rule| DeviceRule::parse(rule).map(drop))
    }
}

impl Device {
    /// Reads `HOST[:CONTAINER][:ACCESS]`. The second part is an access when it is made of its letters, as in Docker.
    pub fn parse(text: &str) -> Self {
        let is_access = |part: &str| !part.is_empty() && part.chars().all(|letter| "rwm".contains(letter));
        let mut parts = text.splitn(3, ':');
        let host = parts.next().unwrap_or_default().to_owned();
        let (container, access) = match (parts.next(), parts.next()) {
            (Some(access), None) if is_access(access) => ("", access),
            (second, third) => (second.unwrap_or_default(), third.unwrap_or_default()),
        };
        Self { host, container: container.to_owned(), access: access.to_owned() }
    }

    /// What the container may do with it.
    pub fn access(&self) -> &str {
        if self.access.is_empty() { "rwm" } else { &self.access }
    }

    /// Its path on the host and its path in the container.
    pub fn paths(&self) -> Result<(&Path, &Path), Invalid> {
        let refuse = |rule: String| Invalid::new("device", rule);
        let host = Path::new(&self.host);
        let inside = if self.container.is_empty() { host } else { Path::new(&self.container) };
        for path in [host, inside] {
            if !path.has_root() || path.components().any(|part| part.as_os_str() == "..") {
                return Err(refuse(format!("{} is not an absolute path without '..'", path.display())));
            }
        }
        if !inside.starts_with("/dev") || inside == Path::new("/dev") {
            return Err(refuse(format!(
                "{} is not below /dev; give a path there: HOST:/dev/NAME",
                inside.display()
            )));
        }
        Ok((host, inside))
    }
}

impl DeviceRule {
    /// Reads `TYPE MAJOR:MINOR ACCESS`.
    pub fn parse(text: &str) -> Result<Self, Invalid> {
        let refuse = || {
            let rule = format!(
                "{text:?} is not a device cgroup rule; expected for example \"c 10:200 rwm\", with * for every number"
            );
            Invalid::new("device-cgroup-rule", rule)
        };
        let words: Vec<&str> = text.split_ascii_whitespace().collect();
        let [kind, numbers, access] = words[..] else { return Err(refuse()) };
        let kind = match kind {
            "a" => DeviceKind::All,
            "b" => DeviceKind::Block,
            "c" => DeviceKind::Character,
            _ => return Err(refuse()),
        };
        let (major, minor) = numbers.split_once(':').ok_or_else(refuse)?;
        let number = |text: &str| match text {
            "*" => Ok(None),
            _ => text.parse::<u32>().map(Some).map_err(|_| refuse()),
        };
        check_access("device-cgroup-rule", access)?;
        Ok(Self { kind, major: number(major)?, minor: number(minor)?, access: access.to_owned() })
    }
}

fn check_access(field: &'static str, access: &str) -> Result<(), Invalid> {
    let once = |letter: char| access.matches(letter).count() <= 1;
    if access.is_empty() || !access.chars().all(|letter| "rwm".contains(letter) && once(letter)) {
        return Err(Invalid::new(
            field,
            format!("invalid permissions {access:?}; use r, w and m, each at most once"),
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn device(host: &str, container: &str, access: &str) -> Devices {
        let device = Device { host: host.into(), container: container.into(), access: access.into() };
        Devices { devices: vec![device], ..Devices::default() }
    }

    #[test]
    fn a_wrong_path_access_or_rule_is_refused() {
        for bad in [
            device("dev/null", "", ""),
            device("/dev/null", "/etc/null", ""),
            device("/dev/null", "/dev/../etc/null", ""),
            device("/dev/null", "/dev", ""),
            device("/dev/null", "", "x"),
            device("/dev/null", "", "rr"),
            Devices { rules: vec!["c 1:2".into()], ..Devices::default() },
            Devices { rules: vec!["x 1:2 r".into()], ..Devices::default() },
            Devices { rules: vec!["c 1 r".into()], ..Devices::default() },
            Devices { rules: vec!["c -1:2 r".into()], ..Devices::default() },
        ] {
            assert!(bad.validate().is_err(), "{bad:?}");
        }
        Devices { rules: vec!["a *:* rwm".into(), "c 10:* r".into()], ..Devices::default() }
            .validate()
            .expect("rules");
    }

    #[test]
    fn devices_are_read_as_docker_writes_them() {
        let read = |text| {
            let device = Device::parse(text);
            (device.host, device.container, device.access)
        };
        let expected = |a: &str, b: &str, c: &str| (a.to_owned(), b.to_owned(), c.to_owned());
        assert_eq!(read("/dev/kvm"), expected("/dev/kvm", "", ""));
        assert_eq!(read("/dev/kvm:r"), expected("/dev/kvm", "", "r"));
        assert_eq!(read("/dev/kvm:/dev/x"), expected("/dev/kvm", "/dev/x", ""));
        assert_eq!(read("/dev/kvm:/dev/x:rw"), expected("/dev/kvm", "/dev/x", "rw"));
    }
}
