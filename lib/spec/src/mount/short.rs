//! The notation of `--volume`: `[SOURCE:]TARGET[:OPTIONS]`. A source with a slash or a dot at its beginning is a path
//! of the host, which is made when it is missing; anything else is the name of a volume. And that of `--tmpfs`.

use std::path::Path;

use super::{Bind, Kind, Mount, Spread, Tmpfs, absolute};
use crate::{ParseError, windows};

/// What was understood.
#[derive(Debug, Clone, PartialEq)]
pub struct Parsed {
    /// The mount.
    pub mount: Mount,
    /// An SELinux label was asked for.
    pub labelled: bool,
}

/// Reads one mount. A relative path is below `directory`; without one, only an absolute source is a path.
pub fn parse(text: &str, directory: Option<&Path>) -> Result<Parsed, ParseError> {
    let mut parts: Vec<&str> = text.split(':').collect();
    // `c:/data` is the volume c, and `c:/data:ro` too.
    let is_on_drive = windows::is_absolute(text)
        && windows::has_drive(text)
        && parts.get(2).is_some_and(|next| next.starts_with('/'));
    if is_on_drive {
        let source = &text[..parts[0].len() + 1 + parts[1].len()];
        parts.splice(..2, [source]);
    }
    if parts.iter().any(|part| part.is_empty()) {
        return Err(format!("invalid spec: {text}: empty section between colons").into());
    }
    let (source, target, options) = match parts[..] {
        [target] => ("", target, ""),
        // `/a:ro` is a path and a wrong target in Docker too, so the target decides.
        [source, target] => (source, target, ""),
        [source, target, options] => (source, target, options),
        _ => return Err(format!("invalid volume specification: '{text}'").into()),
    };
    if !target.starts_with('/') {
        return Err(format!(
            "invalid volume specification: '{text}': invalid mount path: '{target}' mount path must be absolute"
        ).into());
    }
    let is_path = is_on_drive || source.starts_with('/') || source.starts_with('.') && directory.is_some();
    let kind = if is_path { Kind::Bind } else { Kind::Volume };
    let mut mount = Mount {
        kind,
        source: directory.map_or_else(|| source.to_owned(), |directory| absolute(source, directory)),
        target: target.to_owned(),
        bind: Bind { create_source: is_path, ..Bind::default() },
        ..Mount::default()
    };
    let mut labelled = false;
    let mut modes = 0;
    let mut propagations = 0;
    for option in options.split(',').filter(|option| !option.is_empty()) {
        match option {
            "ro" | "rw" => {
                mount.read_only = option == "ro";
                modes += 1;
            }
            "z" | "Z" => labelled = true,
            "nocopy" if !is_path => mount.volume.no_copy = true,
            "private" | "rprivate" | "slave" | "rslave" | "shared" | "rshared" if is_path => {
                mount.bind.propagation = Spread::parse(option)?;
                propagations += 1;
            }
            // Consistency, which meant something on a Mac.
            "consistent" | "cached" | "delegated" => {}
            _ => return Err(format!("invalid mode: {options}").into()),
        }
    }
    if modes > 1 || propagations > 1 {
        return Err(format!("invalid mode: {options}").into());
    }
    Ok(Parsed { mount, labelled })
}

/// A tmpfs at `target`, with comma-separated mount options.
pub fn tmpfs(target: &str, options: &str) -> Mount {
    let words = options.split(',').filter(|word| !word.is_empty());
    let (read_only, options) = words.partition::<Vec<_>, _>(|word| *word == "ro");
    let tmpfs = Tmpfs { options: options.into_iter().map(str::to_owned).collect(), ..Tmpfs::default() };
    Mount {
        kind: Kind::Tmpfs,
        target: target.to_owned(),
        read_only: !read_only.is_empty(),
        tmpfs,
        ..Mount::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(text: &str) -> Result<Mount, ParseError> {
        parse(text, Some(Path::new("/here"))).map(|parsed| parsed.mount)
    }

    #[test]
    fn a_path_of_windows_is_refused_as_that() {
        for text in [r"C:\src:/app", "c:/src:/app:ro"] {
            assert!(
                parsed(text).unwrap().check().unwrap_err().to_string().contains("a path of Windows"),
                "{text}"
            );
        }
        assert_eq!(parsed("c:/data:ro").unwrap().kind, Kind::Volume);
    }

    #[test]
    fn a_path_is_bound_and_a_name_is_a_volume() {
        let bind = parsed("/srv:/data:ro").unwrap();
        assert_eq!((bind.kind, bind.source.as_str(), bind.read_only), (Kind::Bind, "/srv", true));
        assert!(bind.bind.create_source);
        assert_eq!(parsed("./x:/data").unwrap().source, "/here/x");
        let named = parsed("data:/data:nocopy").unwrap();
        assert_eq!((named.kind, named.source.as_str(), named.volume.no_copy), (Kind::Volume, "data", true));
        let anonymous = parsed("/data").unwrap();
        assert_eq!((anonymous.kind, anonymous.source.as_str()), (Kind::Volume, ""));
        assert_eq!(parsed("/a:/b:rslave,rw").unwrap().bind.propagation, Some(Spread::Slave));
        assert!(parse("/a:/b:Z", None).unwrap().labelled);
    }

    #[test]
    fn without_a_directory_a_relative_source_is_no_path() {
        assert_eq!(parse("./x:/data", None).unwrap().mount.kind, Kind::Volume);
    }

    #[test]
    fn a_tmpfs_has_a_target_and_options() {
        let mount = tmpfs("/run", "ro,size=64m,noexec");
        assert_eq!((mount.target.as_str(), mount.read_only), ("/run", true));
        assert_eq!(mount.tmpfs.options, ["size=64m", "noexec"]);
        assert!(tmpfs("/run", "").tmpfs.options.is_empty());
    }

    #[test]
    fn what_docker_refuses_is_refused_in_its_words() {
        for (text, words) in [
            ("/a::ro", "empty section between colons"),
            ("", "empty section between colons"),
            ("a:b:c:d", "invalid volume specification"),
            ("data", "mount path must be absolute"),
            ("/a:b", "mount path must be absolute"),
            ("/a:/b:odd", "invalid mode: odd"),
            ("/a:/b:ro,rw", "invalid mode"),
            ("/a:/b:nocopy", "invalid mode"),
            ("data:/b:rslave", "invalid mode"),
            ("/a:/b:slave,shared", "invalid mode"),
        ] {
            let error = parsed(text).unwrap_err();
            assert!(error.to_string().contains(words), "{text}: {error}");
        }
    }
}
