//! Secrets and configs as services name them: which, of which version, and where its tasks find it.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::SpecError;
use super::validate::broken;

/// The most secrets and configs one container may have.
const MAX_FILES: usize = 64;
/// The highest user and group of a container.
const HIGHEST_ID: u32 = 65_535;

/// The longest name of a variable that holds a secret, in bytes.
const MAX_VARIABLE_NAME: usize = 256;

/// What a file of the cluster is. Both are kept alike; a secret's value is never shown to people.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum FileKind {
    /// Only tasks may read it.
    #[default]
    Secret,
    /// People may read it too.
    Config,
}

impl fmt::Display for FileKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Secret => "secret",
            Self::Config => "config",
        })
    }
}

/// A secret or config in the containers of a service.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ServiceFile {
    /// Secret or config.
    pub kind: FileKind,
    /// Its name.
    pub source: String,
    /// `None`: always the newest one, so that a new version replaces the tasks.
    pub version: Option<u64>,
    /// Path in the container; one that does not begin with `/` is below `/run/secrets`, or `/` for a config. Empty: its name.
    pub target: String,
    /// Who owns it, in the container.
    pub uid: u32,
    /// Its group, in the container.
    pub gid: u32,
    /// Permissions; `None` is 0444.
    pub mode: Option<u32>,
    /// If not empty, it is this environment variable instead of a file.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub variable: String,
    /// It is a tar.gz with the content of the volume that is mounted at `target`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_archive: bool,
    /// Of an archive that is too large for the log: the distributed image whose only layer it is.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub image: String,
}

impl ServiceFile {
    /// The absolute path that it has in the container.
    #[must_use]
    pub fn path(&self) -> String {
        let name = if self.target.is_empty() { &self.source } else { &self.target };
        match (name.starts_with('/'), self.kind) {
            (true, _) => name.clone(),
            (false, FileKind::Secret) => format!("/run/secrets/{name}"),
            (false, FileKind::Config) => format!("/{name}"),
        }
    }

    fn check(&self) -> Result<(), String> {
        if self.source.is_empty() {
            return Err(format!("must name a {}", self.kind));
        }
        if self.variable.contains(['=', '\0']) || self.variable.len() > MAX_VARIABLE_NAME {
            return Err(format!("a variable's name has at most {MAX_VARIABLE_NAME} bytes, and no \"=\""));
        }
        if self.is_archive && !self.variable.is_empty() {
            return Err(format!("{} is an archive, and cannot be a variable", self.source));
        }
        let is_distributed = super::registry(&self.image) == super::image::CLUSTER
            && container_spec::image::pinned(&self.image).is_some();
        if !(self.image.is_empty() || self.is_archive && is_distributed) {
            return Err("only an archive has an image, and that is a distributed one".to_owned());
        }
        let path = self.path();
        let is_plain = |part: &str| !matches!(part, "" | "." | "..") && !part.contains('\0');
        if path.len() > 4000 || !path[1..].split('/').all(is_plain) {
            return Err(format!("{path:?} is not a valid file path: it has an empty part, \".\" or \"..\""));
        }
        if self.uid > HIGHEST_ID || self.gid > HIGHEST_ID {
            return Err(format!("{path}: users and groups of a container go up to {HIGHEST_ID}"));
        }
        match self.mode {
            Some(mode) if mode > 0o777 => Err(format!("{path}: mode {mode:o} must be from 0 to 777")),
            _ => Ok(()),
        }
    }
}

/// Checks the files of one container.
pub(super) fn check(files: &[ServiceFile]) -> Result<(), SpecError> {
    if files.len() > MAX_FILES {
        let rule = format!("at most {MAX_FILES} are allowed, not {}", files.len());
        return Err(broken("container.files", rule));
    }
    let place = |file: &ServiceFile| match file.variable.as_str() {
        "" => file.path(),
        name => format!("variable {name}"),
    };
    for (index, file) in files.iter().enumerate() {
        let field = || format!("container.files[{index}]");
        file.check().map_err(|rule| broken(field(), rule))?;
        if files[..index].iter().any(|other| place(other) == place(file)) {
            return Err(broken(field(), format!("{} is there twice", place(file))));
        }
    }
    Ok(())
}

/// Checks the name of a secret or config: it becomes that of a file.
pub(crate) fn check_name(name: &str) -> Result<(), SpecError> {
    let inner = |b: u8| b.is_ascii_alphanumeric() || b"-_.".contains(&b);
    let ends = |b: Option<&u8>| b.is_some_and(u8::is_ascii_alphanumeric);
    let bytes = name.as_bytes();
    if bytes.len() > 64 || !bytes.iter().all(|b| inner(*b)) || !ends(bytes.first()) || !ends(bytes.last()) {
        let rule =
            "must be 1 to 64 letters, digits, \"-\", \"_\" and \".\", with a letter or digit at both ends";
        return Err(broken("name", rule));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(source: &str, target: &str) -> ServiceFile {
        ServiceFile { source: source.into(), target: target.into(), ..ServiceFile::default() }
    }

    #[test]
    fn a_file_is_where_people_look_for_it() {
        let config = |target: &str| ServiceFile { kind: FileKind::Config, ..file("a", target) }.path();
        assert_eq!(file("a", "").path(), "/run/secrets/a");
        assert_eq!(file("a", "x/b").path(), "/run/secrets/x/b");
        assert_eq!((config(""), config("/etc/a.conf")), ("/a".into(), "/etc/a.conf".into()));
    }

    #[test]
    fn paths_lead_nowhere_else_and_are_there_once() {
        for target in ["..", "a/../b", "/", "/etc/", "a//b", "a\0"] {
            assert!(check(&[file("a", target)]).is_err(), "{target:?}");
        }
        let text = check(&[file("a", ""), file("b", "a")]).unwrap_err().to_string();
        assert_eq!(text, "container.files[1]: /run/secrets/a is there twice");
        assert!(check(&[ServiceFile { mode: Some(0o4755), ..file("a", "") }]).is_err());
        assert!(check(&[file("", "x")]).is_err());
    }

    #[test]
    fn names_are_those_of_files() {
        for name in ["", ".a", "a/b", "a b", &"a".repeat(65)] {
            assert!(check_name(name).is_err(), "{name:?}");
        }
        assert_eq!(check_name("db.password_2"), Ok(()));
    }
}
