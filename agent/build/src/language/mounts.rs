//! Parses `RUN --mount`.

use super::words::boolean;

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
    /// The environment variable that receives a secret.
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

/// Parses the value of one `--mount`.
pub(super) fn mount(text: &str) -> Result<Mount, String> {
    let mut mount = Mount::default();
    let number = |name: &str, value: &str| {
        value.parse::<u32>().map_err(|_| format!("invalid value for {name}: {value}"))
    };
    for field in text.split(',') {
        let (name, value) = field.split_once('=').unwrap_or((field, ""));
        let flag = || if value.is_empty() { Ok(true) } else { boolean(name, value) };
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
            "sharing" => {
                return Err(format!("unsupported sharing value {value:?}: use shared, private or locked"));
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

    #[test]
    fn the_default_is_a_bind_mount_and_keys_have_aliases() {
        let expected =
            Mount { source: "a".into(), target: "/b".into(), read_only: Some(false), ..Mount::default() };
        for text in [
            "type=bind,source=a,target=/b,readwrite",
            "src=a,dst=/b,rw=true",
            "SRC=a,destination=/b,ro=false",
        ] {
            assert_eq!(mount(text).unwrap(), expected, "{text}");
        }
    }

    #[test]
    fn a_secret_needs_no_target_and_its_mode_is_octal() {
        let secret = mount("type=secret,id=key,required,mode=0440,uid=1000,gid=50").unwrap();
        assert_eq!((secret.required, secret.mode, secret.uid, secret.gid), (true, Some(0o440), 1000, 50));
    }

    #[test]
    fn a_tmpfs_size_is_written_as_for_docker_run() {
        let size =
            |text| mount(&format!("type=tmpfs,target=/t,size={text}")).map(|mount| mount.size.unwrap());
        assert_eq!(["4096", "64MB", "1.5g"].map(size), [Ok(4096), Ok(64 << 20), Ok(3 << 29)]);
        assert!(size("big").is_err());
    }

    #[test]
    fn only_a_shared_cache_is_used_by_several_steps_at_once() {
        let exclusive =
            |sharing| mount(&format!("type=cache,target=/c,sharing={sharing}")).map(|mount| mount.exclusive);
        assert_eq!(["shared", "private", "locked"].map(exclusive), [Ok(false), Ok(true), Ok(true)]);
        assert_eq!(
            exclusive("lock").unwrap_err(),
            "unsupported sharing value \"lock\": use shared, private or locked"
        );
    }
}
