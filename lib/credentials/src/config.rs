//! Docker's `config.json`: finding, storing and erasing logins. Everything else in the file is kept as it is.

use std::fmt;
use std::fs::{self, DirBuilder, File};
use std::io::{self, ErrorKind, Read as _, Write as _};
use std::path::{Path, PathBuf};

use serde_json::{Map, Value, json};

use crate::keychain::{Helper, Interaction};
use crate::{Error, Login, auths, registry_host};

const MAX_FILE_BYTES: u64 = 16 << 20;

/// Docker's configuration file, as it was when it was loaded.
pub struct DockerConfig {
    path: PathBuf,
    members: Map<String, Value>,
    interaction: Interaction,
}

/// Where a login was stored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Storage {
    /// In this file, unencrypted.
    File(PathBuf),
    /// With the credential helper of this name.
    Helper(String),
}

/// `config.json` in `$DOCKER_CONFIG` or `~/.docker`; `None` for a user without a home directory.
pub fn default_path() -> Option<PathBuf> {
    let in_home = || Some(std::env::home_dir().filter(|home| home.is_absolute())?.join(".docker"));
    Some(std::env::var_os("DOCKER_CONFIG").map(PathBuf::from).or_else(in_home)?.join("config.json"))
}

impl DockerConfig {
    /// Reads the file, blocking. A missing file counts as empty.
    pub fn load(path: &Path, interaction: Interaction) -> Result<Self, Error> {
        // If the path is a symbolic link, saving must replace its target and not the link.
        let path = fs::canonicalize(path).unwrap_or_else(|_| path.to_path_buf());
        let members = match read(&path) {
            Ok(bytes) => serde_json::from_slice(&bytes)
                .map_err(|error| Error::Syntax { path: path.clone(), line: error.line() })?,
            Err(cause) if matches!(cause.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {
                Map::new()
            }
            Err(cause) => return Err(Error::Read { path, cause }),
        };
        Ok(Self { path, members, interaction })
    }

    /// The login for a registry: its credential helper's, or else the file's.
    pub async fn find(&self, registry: &str) -> Result<Option<Login>, Error> {
        if let Some(helper) = self.helper(registry)?
            && let Some(login) = helper.get(auths::key(registry)).await?
        {
            return Ok(Some(login));
        }
        Ok(auths::find(&self.members, registry))
    }

    /// Stores a login with the registry's credential helper, or in the file if it has none.
    pub async fn store(mut self, registry: &str, login: &Login) -> Result<Storage, Error> {
        let key = auths::key(registry);
        let (entry, storage) = match self.helper(registry)? {
            Some(helper) => {
                helper.store(key, login).await?;
                (json!({}), Storage::Helper(helper.name))
            }
            None => (auths::entry(login), Storage::File(self.path.clone())),
        };
        self.remove_entries(registry);
        match self.members.get_mut("auths") {
            Some(Value::Object(entries)) => entries.insert(key.to_owned(), entry),
            _ => self.members.insert("auths".to_owned(), json!({ key: entry })),
        };
        self.save()?;
        Ok(storage)
    }

    /// Erases the login for a registry, and returns whether there was one.
    pub async fn erase(mut self, registry: &str) -> Result<bool, Error> {
        let key = auths::key(registry);
        let mut existed = false;
        if let Some(helper) = self.helper(registry)?
            && helper.get(key).await?.is_some()
        {
            helper.erase(key).await?;
            existed = true;
        }
        if self.remove_entries(registry) {
            self.save()?;
            existed = true;
        }
        Ok(existed)
    }

    /// The registry's own credential helper, or else the default one. An empty name means none.
    fn helper(&self, registry: &str) -> Result<Option<Helper>, Error> {
        let own = auths::lookup(self.members.get("credHelpers"), registry);
        let name = own.or_else(|| self.members.get("credsStore")).and_then(Value::as_str);
        name.filter(|name| !name.is_empty()).map(|name| Helper::new(name, self.interaction)).transpose()
    }

    /// Removes a registry from `auths` under all its spellings, and returns whether it was there.
    fn remove_entries(&mut self, registry: &str) -> bool {
        let Some(Value::Object(entries)) = self.members.get_mut("auths") else { return false };
        let before = entries.len();
        entries.retain(|key, _| registry_host(key) != registry);
        entries.len() != before
    }

    fn save(&self) -> Result<(), Error> {
        replace(&self.path, &self.members).map_err(|cause| Error::Write { path: self.path.clone(), cause })
    }
}

impl fmt::Debug for DockerConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DockerConfig").field("path", &self.path).finish_non_exhaustive()
    }
}

fn read(path: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    File::open(path)?.take(MAX_FILE_BYTES + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > MAX_FILE_BYTES {
        return Err(io::Error::other(format!("it is larger than {} MiB", MAX_FILE_BYTES >> 20)));
    }
    Ok(bytes)
}

/// Replaces the file atomically. On Unix only its owner may read it, like every file that `tempfile` creates.
fn replace(path: &Path, members: &Map<String, Value>) -> io::Result<()> {
    let directory = path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
    let mut builder = DirBuilder::new();
    #[cfg(unix)]
    std::os::unix::fs::DirBuilderExt::mode(&mut builder, 0o700);
    builder.recursive(true).create(directory)?;
    let mut file = tempfile::NamedTempFile::with_prefix_in(".config.json.", directory)?;
    file.write_all(&serde_json::to_vec_pretty(members)?)?;
    file.write_all(b"\n")?;
    file.as_file().sync_all()?;
    file.persist(path)?;
    #[cfg(unix)]
    File::open(directory)?.sync_all()?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Scratch {
        directory: tempfile::TempDir,
    }

    impl Scratch {
        fn with(text: &str) -> Self {
            let scratch = Self { directory: tempfile::tempdir().unwrap() };
            fs::write(scratch.path(), text).unwrap();
            scratch
        }

        fn path(&self) -> PathBuf {
            self.directory.path().canonicalize().unwrap().join("config.json")
        }

        fn load(&self) -> DockerConfig {
            DockerConfig::load(&self.path(), Interaction::Unattended).unwrap()
        }
    }

    #[tokio::test]
    async fn a_stored_login_is_found_and_the_rest_of_the_file_stays() {
        let file = Scratch::with(r#"{"psFormat":"x","auths":{"https://other.example/v1/":{"auth":"YTpi"}}}"#);
        let login = Login::password("user", "a:b c");
        for registry in ["docker.io", "localhost:5000"] {
            assert_eq!(file.load().store(registry, &login).await.unwrap(), Storage::File(file.path()));
            assert_eq!(file.load().find(registry).await.unwrap(), Some(login.clone()));
        }
        let text = fs::read_to_string(file.path()).unwrap();
        assert!(text.contains("psFormat") && text.contains("https://index.docker.io/v1/"), "{text}");
        assert_eq!(file.load().find("other.example").await.unwrap(), Some(Login::password("a", "b")));
        assert!(file.load().erase("localhost:5000").await.unwrap());
        assert!(!file.load().erase("localhost:5000").await.unwrap());
        assert_eq!(file.load().find("localhost:5000").await.unwrap(), None);
        assert_eq!(fs::read_dir(&file.directory).unwrap().count(), 1, "a temporary file was left");
    }

    #[tokio::test]
    async fn null_members_count_as_absent() {
        let file = Scratch::with(r#"{"auths":null,"credHelpers":null,"credsStore":null}"#);
        let login = Login { identity_token: "t".into(), ..Login::password("u", "") };
        file.load().store("r.example", &login).await.unwrap();
        assert_eq!(file.load().find("r.example").await.unwrap(), Some(login));
    }

    #[cfg(unix)]
    #[tokio::test]
    async fn a_missing_file_is_empty_and_is_created_for_its_owner_only() {
        use std::os::unix::fs::PermissionsExt as _;

        let home = tempfile::tempdir().unwrap();
        let path = home.path().join(".docker/config.json");
        let config = DockerConfig::load(&path, Interaction::Unattended).unwrap();
        assert_eq!(config.find("r.example").await.unwrap(), None);
        config.store("r.example", &Login::password("u", "p")).await.unwrap();
        let mode = |path: &Path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
        assert_eq!(mode(&path), 0o600);
        assert_eq!(mode(path.parent().unwrap()), 0o700);
    }

    #[test]
    fn a_malformed_file_is_named_and_not_quoted() {
        let file = Scratch::with(r#"{"auths":{"x":{"auth":"c2VjcmV0" oops}}}"#);
        let message = DockerConfig::load(&file.path(), Interaction::Unattended).unwrap_err().to_string();
        assert!(message.contains("config.json") && !message.contains("c2VjcmV0"), "{message}");
    }

    #[tokio::test]
    async fn a_missing_or_misnamed_helper_fails_only_its_own_registry() {
        for (helper, expected) in [
            ("no-such-helper-here", "docker-credential-no-such-helper-here"),
            ("../x", "not a valid credential helper name"),
        ] {
            let config =
                json!({"credHelpers": {"x.example": helper}, "auths": {"y.example": {"auth": "dTpw"}}});
            let config = Scratch::with(&config.to_string()).load();
            let message = config.find("x.example").await.unwrap_err().to_string();
            assert!(message.contains(expected), "{message}");
            assert!(config.find("y.example").await.unwrap().is_some());
        }
    }
}
