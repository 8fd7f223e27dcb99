//! `--secret` and `--config` of services, in Docker's notation, with a version as an addition.

use proto::v1::{FileKind, ServiceFile};

/// Secrets and configs of a new service.
#[derive(Debug, Default, Clone, clap::Args)]
pub(super) struct Files {
    /// Mount a secret at /run/secrets/NAME: NAME[:VERSION] or
    /// source=NAME[,version=N][,target=PATH][,uid=U][,gid=G][,mode=0400]. Without a version, tasks always get
    /// the latest one. With source=NAME,env=VARIABLE it is an environment variable that inspect does not show
    #[arg(long, value_name = "SECRET", value_parser = secret)]
    secret: Vec<ServiceFile>,
    /// Mount a config at /NAME: NAME[:VERSION] or
    /// source=NAME[,version=N][,target=PATH][,uid=U][,gid=G][,mode=0400]
    #[arg(long, value_name = "CONFIG", value_parser = config)]
    config: Vec<ServiceFile>,
}

impl Files {
    /// All of them.
    pub(super) fn asked(self) -> Vec<ServiceFile> {
        [self.secret, self.config].concat()
    }
}

/// Changes of the secrets and configs of a service.
#[derive(Debug, Default, Clone, clap::Args)]
pub(super) struct FileChanges {
    /// Add a secret, or change how it is mounted; same format as `service create --secret`
    #[arg(long, value_name = "SECRET", value_parser = secret)]
    secret_add: Vec<ServiceFile>,
    /// Remove a secret from the service
    #[arg(long, value_name = "NAME")]
    secret_rm: Vec<String>,
    /// Add a config, or change how it is mounted; same format as `service create --config`
    #[arg(long, value_name = "CONFIG", value_parser = config)]
    config_add: Vec<ServiceFile>,
    /// Remove a config from the service
    #[arg(long, value_name = "NAME")]
    config_rm: Vec<String>,
}

impl FileChanges {
    /// Makes them.
    pub(super) fn change(&self, files: &mut Vec<ServiceFile>) {
        let added = || self.secret_add.iter().chain(&self.config_add);
        files.retain(|file| {
            let removed = if file.kind() == FileKind::Secret { &self.secret_rm } else { &self.config_rm };
            let is_same = |other: &ServiceFile| other.kind == file.kind && other.source == file.source;
            !removed.contains(&file.source) && !added().any(is_same)
        });
        files.extend(added().cloned());
    }
}

fn secret(text: &str) -> Result<ServiceFile, String> {
    read(FileKind::Secret, text)
}

fn config(text: &str) -> Result<ServiceFile, String> {
    read(FileKind::Config, text)
}

fn read(kind: FileKind, text: &str) -> Result<ServiceFile, String> {
    let mut file = ServiceFile { kind: kind.into(), ..ServiceFile::default() };
    if !text.contains('=') {
        let (name, version) = text.split_once(':').unwrap_or((text, "0"));
        name.clone_into(&mut file.source);
        file.version = number("version", version)?;
        return Ok(file);
    }
    for field in text.split(',') {
        let (key, value) = field.split_once('=').unwrap_or((field, ""));
        match key {
            "source" | "src" => value.clone_into(&mut file.source),
            "target" | "dst" | "destination" => value.clone_into(&mut file.target),
            "env" if kind == FileKind::Secret && value.is_empty() => {
                return Err(format!("{field:?} names no variable; expected for example env=DB_PASSWORD"));
            }
            "env" if kind == FileKind::Secret => value.clone_into(&mut file.variable),
            "version" => file.version = number(key, value)?,
            "uid" => file.uid = number(key, value)?,
            "gid" => file.gid = number(key, value)?,
            "mode" => {
                let mode = u32::from_str_radix(value, 8);
                file.mode = Some(
                    mode.map_err(|_| format!("{field:?} is not a file mode; expected for example 0400"))?,
                );
            }
            _ => {
                return Err(format!(
                    "unknown field {field:?}; expected source, version, target, uid, gid, mode, or env for a secret"
                ));
            }
        }
    }
    let describes_file = !file.target.is_empty() || file.uid != 0 || file.gid != 0 || file.mode.is_some();
    if !file.variable.is_empty() && describes_file {
        return Err(format!("{text:?} has env and fields of a file; give the secret twice to get both"));
    }
    if file.source.is_empty() { Err(format!("{text:?} has no source=NAME")) } else { Ok(file) }
}

fn number<T: std::str::FromStr>(key: &str, value: &str) -> Result<T, String> {
    value.parse().map_err(|_| format!("{key} {value:?} is not a number"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_is_named_alone_with_a_version_or_in_detail() {
        let plain = secret("key:3").expect("short");
        assert_eq!((plain.source.as_str(), plain.version), ("key", 3));
        let long = config("source=a,target=/etc/a,uid=1,gid=2,mode=0440").expect("long");
        assert_eq!((long.kind(), long.target.as_str()), (FileKind::Config, "/etc/a"));
        assert_eq!((long.uid, long.gid, long.mode, long.version), (1, 2, Some(0o440), 0));
        for text in ["key:x", "target=/a", "source=a,mode=9", "source=a,color=red", "source=a,uid=root"] {
            assert!(secret(text).is_err(), "{text}");
        }
    }

    #[test]
    fn a_secret_may_be_a_variable_instead_of_a_file() {
        assert_eq!(secret("source=a,env=KEY").expect("a variable").variable, "KEY");
        assert!(secret("source=a,env=").is_err() && secret("source=a,env=KEY,mode=0400").is_err());
        assert!(config("source=a,env=KEY").is_err());
    }

    #[test]
    fn what_is_added_takes_the_place_of_the_same_secret() {
        let mut files = ["a", "b", "c"].map(|name| secret(name).expect("a name")).to_vec();
        let secret_add = vec![secret("b:2").expect("a version")];
        FileChanges { secret_add, secret_rm: vec!["a".into()], ..FileChanges::default() }.change(&mut files);
        let shown: Vec<_> = files.iter().map(|file| (file.source.as_str(), file.version)).collect();
        assert_eq!(shown, [("c", 0), ("b", 2)]);
    }
}
