//! What a `RUN` has beside the image's files, while it runs: `--mount`.

use super::command::truth;

/// `RUN --mount`
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Mount {
    pub(crate) kind: MountKind,
    pub(crate) target: String,
    pub(crate) source: String,
    pub(crate) from: Option<String>,
    pub(crate) id: String,
    pub(crate) read_only: Option<bool>,
    pub(crate) mode: Option<u32>,
    pub(crate) uid: u32,
    pub(crate) gid: u32,
    pub(crate) size: Option<u64>,
    pub(crate) required: bool,
    /// One step at a time may use this cache.
    pub(crate) exclusive: bool,
    /// The variable that a secret is in.
    pub(crate) env: Option<String>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum MountKind {
    #[default]
    Bind,
    Cache,
    Tmpfs,
    Secret,
    Ssh,
}

/// Reads what stands behind `--mount=`.
pub(super) fn mount(text: &str) -> Result<Mount, String> {
    let mut mount = Mount::default();
    let number = |name: &str, value: &str| {
        value.parse::<u32>().map_err(|_| format!("invalid value for {name}: {value}"))
    };
    for field in text.split(',') {
        let (name, value) = field.split_once('=').unwrap_or((field, ""));
        let flag = || if value.is_empty() { Ok(true) } else { truth(name, value) };
        match name.to_ascii_lowercase().as_str() {
            "type" => {
                mount.kind = match value {
                    "bind" => MountKind::Bind,
                    "cache" => MountKind::Cache,
                    "tmpfs" => MountKind::Tmpfs,
                    "secret" => MountKind::Secret,
                    "ssh" => MountKind::Ssh,
                    _ => return Err(format!("unsupported mount type {value:?}")),
                }
            }
            "target" | "dst" | "destination" => value.clone_into(&mut mount.target),
            "source" | "src" => value.clone_into(&mut mount.source),
            "from" => mount.from = Some(value.to_owned()),
            "id" => value.clone_into(&mut mount.id),
            "readonly" | "ro" => mount.read_only = Some(flag()?),
            "readwrite" | "rw" => mount.read_only = Some(!flag()?),
            "required" => mount.required = flag()?,
            "env" => mount.env = Some(value.to_owned()),
            "uid" => mount.uid = number(name, value)?,
            "gid" => mount.gid = number(name, value)?,
            "mode" => {
                let mode =
                    u32::from_str_radix(value, 8).map_err(|_| format!("invalid value for mode: {value}"))?;
                mount.mode = Some(mode & 0o7777);
            }
            "size" => {
                let size = container_spec::notation::size(value);
                mount.size = Some(size.map_err(|_| format!("invalid value for size: {value}"))?);
            }
            "sharing" if matches!(value, "shared" | "private" | "locked") => {
                mount.exclusive = value != "shared";
            }
            _ => return Err(format!("unexpected key '{name}' in '{field}'")),
        }
    }
    if mount.target.is_empty() && !matches!(mount.kind, MountKind::Secret | MountKind::Ssh) {
        return Err("invalid mount target \"\": set one with target=".to_owned());
    }
    Ok(mount)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mounts_are_read_field_by_field() {
        let cache = mount("type=cache,target=/a,id=x,sharing=locked,size=2m").unwrap();
        assert_eq!((cache.kind, cache.id.as_str(), cache.size), (MountKind::Cache, "x", Some(2 << 20)));
        for bad in ["type=odd,target=/a", "type=cache", "target=/a,colour=red", "target=/a,mode=9"] {
            assert!(mount(bad).is_err(), "{bad}");
        }
    }
}
