//! The notation of `--mount`: fields `KEY=VALUE` with commas between them, as in a line of a CSV file. Keys and
//! refusals are Docker's.

use std::path::Path;

use super::{Kind, Mount, Spread, absolute};
use crate::{ParseError, notation};

/// Reads one mount; the relative source of a bind is below `directory`.
pub fn parse(text: &str, directory: &Path) -> Result<Mount, ParseError> {
    let mut fields = Fields::default();
    for field in notation::fields(text)? {
        fields.take(&field, text)?;
    }
    fields.finish(directory)
}

/// What was read so far.
#[derive(Debug, Default)]
struct Fields {
    mount: Mount,
    kind: Option<Kind>,
    propagation: String,
    recursive: Option<String>,
    /// Keys that only one kind has.
    of_kind: Vec<String>,
}

impl Fields {
    fn take(&mut self, field: &str, text: &str) -> Result<(), ParseError> {
        let (key, value) = match field.split_once('=') {
            Some((key, value)) => (key.to_ascii_lowercase(), value),
            None => (field.to_ascii_lowercase(), ""),
        };
        let has_value = field.contains('=');
        let flags = ["readonly", "ro", "volume-nocopy", "bind-nonrecursive", "bind-create-src"];
        if !has_value && !flags.contains(&key.as_str()) {
            return Err(format!("invalid field '{field}' must be a key=value pair").into());
        }
        let flag = || if has_value { truth(&key, value) } else { Ok(true) };
        if key.starts_with("bind-")
            || key.starts_with("volume-")
            || key.starts_with("tmpfs-")
            || key.starts_with("image-")
        {
            self.of_kind.push(key.clone());
        }
        let mount = &mut self.mount;
        match key.as_str() {
            "type" => self.kind = Some(value.to_ascii_lowercase().parse()?),
            "source" | "src" => value.clone_into(&mut mount.source),
            "target" | "dst" | "destination" => value.clone_into(&mut mount.target),
            "readonly" | "ro" => mount.read_only = flag()?,
            "consistency" => {}
            "bind-propagation" => value.clone_into(&mut self.propagation),
            "bind-nonrecursive" => mount.bind.non_recursive = flag()?,
            "bind-recursive" => self.recursive = Some(value.to_owned()),
            "bind-create-src" => mount.bind.create_source = flag()?,
            "volume-subpath" | "image-subpath" => value.clone_into(&mut mount.subpath),
            "volume-nocopy" => mount.volume.no_copy = flag()?,
            "volume-driver" => value.clone_into(&mut mount.volume.driver),
            "volume-label" => insert(&mut mount.volume.labels, value),
            "volume-opt" => insert(&mut mount.volume.options, value),
            "tmpfs-size" => {
                let size = notation::size(value).map_err(|_| format!("invalid value for {key}: {value}"))?;
                mount.tmpfs.size_bytes = (size > 0).then_some(size);
            }
            "tmpfs-mode" => {
                let mode = u32::from_str_radix(value, 8);
                mount.tmpfs.mode = Some(mode.map_err(|_| format!("invalid value for {key}: {value}"))?);
            }
            _ => return Err(format!("unexpected key '{key}' in '{text}'").into()),
        }
        Ok(())
    }

    fn finish(mut self, directory: &Path) -> Result<Mount, ParseError> {
        let kind = self.kind.unwrap_or(Kind::Volume);
        let name = kind.name();
        if self.mount.target.is_empty() {
            return Err("target is required".into());
        }
        for key in &self.of_kind {
            let owner = key.split('-').next().unwrap_or_default();
            if owner != name {
                return Err(format!("cannot mix '{owner}-*' options with mount type '{name}'").into());
            }
        }
        if let Some(how) = self.recursive.take() {
            self.recursive(&how)?;
        }
        if kind == Kind::Bind {
            self.mount.source = absolute(&self.mount.source, directory);
        }
        if kind == Kind::Image {
            self.mount.read_only = true;
        }
        self.mount.kind = kind;
        self.mount.bind.propagation = Spread::parse(&self.propagation)?;
        Ok(self.mount)
    }

    fn recursive(&mut self, how: &str) -> Result<(), ParseError> {
        let needs = |what: &str| {
            format!("option 'bind-recursive={how}' requires '{what}' to be specified in conjunction")
        };
        match how {
            "enabled" => {}
            "disabled" => self.mount.bind.non_recursive = true,
            "writable" if !self.mount.read_only => return Err(needs("readonly").into()),
            "writable" => self.mount.bind.read_only_non_recursive = true,
            // What read-only is here anyway.
            "readonly" if !self.mount.read_only => return Err(needs("readonly").into()),
            "readonly" if self.propagation != "rprivate" => {
                return Err(needs("bind-propagation=rprivate").into());
            }
            "readonly" => {}
            other => {
                return Err(format!(
                    "invalid value for bind-recursive: {other} (must be \"enabled\", \"disabled\", \"writable\", or \"readonly\")"
                ).into());
            }
        }
        Ok(())
    }
}

/// As Go reads them.
fn truth(key: &str, value: &str) -> Result<bool, ParseError> {
    match value {
        "1" | "t" | "T" | "true" | "TRUE" | "True" => Ok(true),
        "0" | "f" | "F" | "false" | "FALSE" | "False" => Ok(false),
        _ => Err(format!("invalid value for {key}: {value}").into()),
    }
}

fn insert(map: &mut std::collections::BTreeMap<String, String>, pair: &str) {
    let (key, value) = pair.split_once('=').unwrap_or((pair, ""));
    map.insert(key.to_owned(), value.to_owned());
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(text: &str) -> Result<Mount, ParseError> {
        parse(text, Path::new("/here"))
    }

    #[test]
    fn every_key_has_its_meaning() {
        let bind =
            parsed("type=bind,src=./x,dst=/data,ro,bind-propagation=rslave,bind-recursive=writable").unwrap();
        assert_eq!((bind.kind, bind.source.as_str(), bind.target.as_str()), (Kind::Bind, "/here/x", "/data"));
        assert!(
            bind.read_only
                && bind.bind.read_only_non_recursive
                && bind.bind.propagation == Some(Spread::Slave)
        );
        assert!(!bind.bind.create_source);
        let volume = parsed("src=v,target=/d,volume-nocopy=true,volume-subpath=a/b,volume-label=k=v,\"volume-opt=o=addr=1.2.3.4,rw\"").unwrap();
        assert_eq!(
            (volume.kind, volume.subpath.as_str(), volume.volume.no_copy),
            (Kind::Volume, "a/b", true)
        );
        assert_eq!(volume.volume.options["o"], "addr=1.2.3.4,rw");
        assert_eq!(volume.volume.labels["k"], "v");
        let tmpfs = parsed("type=tmpfs,destination=/t,tmpfs-size=64m,tmpfs-mode=1770").unwrap();
        assert_eq!((tmpfs.tmpfs.size_bytes, tmpfs.tmpfs.mode), (Some(64 << 20), Some(0o1770)));
        let image = parsed("type=image,source=busybox,target=/i,image-subpath=bin").unwrap();
        assert!(image.read_only && image.kind == Kind::Image && image.subpath == "bin");
        assert!(!parsed("type=bind,src=/a,dst=/b,readonly=false").unwrap().read_only);
    }

    #[test]
    fn wrong_combinations_are_refused_in_dockers_words() {
        for (text, words) in [
            ("type=bind,source=/a", "target is required"),
            ("type=bind,source=/a,target", "must be a key=value pair"),
            ("type=bind,source=/a,target=/b,odd=1", "unexpected key 'odd'"),
            (
                "type=bind,source=/a,target=/b,volume-nocopy",
                "cannot mix 'volume-*' options with mount type 'bind'",
            ),
            (
                "source=v,target=/b,bind-propagation=rslave",
                "cannot mix 'bind-*' options with mount type 'volume'",
            ),
            (
                "type=tmpfs,target=/b,volume-label=x=y",
                "cannot mix 'volume-*' options with mount type 'tmpfs'",
            ),
            ("type=bind,source=/a,target=/b,ro=maybe", "invalid value for ro: maybe"),
            ("type=bind,source=/a,target=/b,bind-recursive=writable", "requires 'readonly'"),
            (
                "type=bind,source=/a,target=/b,ro,bind-recursive=readonly",
                "requires 'bind-propagation=rprivate'",
            ),
            ("type=bind,source=/a,target=/b,bind-recursive=odd", "must be \"enabled\""),
            ("type=bind,source=/a,target=/b,bind-propagation=odd", "invalid propagation mode"),
            ("type=odd,target=/b", "is not supported"),
            ("type=tmpfs,target=/b,tmpfs-size=much", "invalid value for tmpfs-size"),
            ("type=tmpfs,target=/b,tmpfs-mode=9", "invalid value for tmpfs-mode"),
            ("\"type=bind", "without its end"),
        ] {
            let error = parsed(text).unwrap_err();
            assert!(error.to_string().contains(words), "{text}: {error}");
        }
    }
}
