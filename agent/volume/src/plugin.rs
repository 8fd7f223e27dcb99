//! Docker's volume plugins: programs that listen on a socket in a known directory, and answer JSON over HTTP.

use std::collections::BTreeSet;
use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use serde_json::{Value, json};

use crate::{Driver, Error, Spec};

/// Where Docker looks for plugins.
pub const DIRECTORIES: [&str; 3] = ["/run/docker/plugins", "/etc/docker/plugins", "/usr/lib/docker/plugins"];
const CONTENT_TYPE: &str = "application/vnd.docker.plugins.v1.2+json";
/// As in Docker: attaching a cloud disk takes long.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(120);
const QUERY_TIMEOUT: Duration = Duration::from_secs(10);
/// As in Docker.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(60);
const MAX_ANSWER_BYTES: usize = 16 << 20;

/// A plugin that has a socket or an address on this host.
#[derive(Debug, Clone)]
pub struct Plugin {
    /// The driver's name.
    pub name: String,
    /// `unix://PATH`, `tcp://HOST:PORT` or `http://HOST:PORT`.
    address: String,
}

/// The plugin of this name.
pub fn find(directories: &[PathBuf], name: &str) -> Result<Plugin, Error> {
    let address = |dir: &PathBuf| {
        let sockets = [dir.join(format!("{name}.sock")), dir.join(name).join(format!("{name}.sock"))];
        let socket =
            sockets.into_iter().find(|path| path.exists()).map(|path| format!("unix://{}", path.display()));
        let read = |extension: &str| fs::read_to_string(dir.join(format!("{name}.{extension}"))).ok();
        let of_json =
            || Some(serde_json::from_str::<Value>(&read("json")?).ok()?["Addr"].as_str()?.to_owned());
        socket.or_else(|| Some(read("spec")?.trim().to_owned())).or_else(of_json)
    };
    let is_file_name = !name.contains('/') && !name.starts_with('.');
    let address = directories.iter().filter(|_| is_file_name).find_map(address);
    Ok(Plugin { name: name.to_owned(), address: address.ok_or_else(|| Error::NoPlugin(name.to_owned()))? })
}

/// The plugins that answer, and say that they are volume drivers.
pub async fn running(directories: &[PathBuf]) -> Vec<Plugin> {
    let entries = directories.iter().filter_map(|dir| fs::read_dir(dir).ok()).flatten().flatten();
    let stem = |path: &Path| Some(path.file_stem()?.to_str()?.to_owned());
    let names: BTreeSet<String> = entries.filter_map(|entry| stem(&entry.path())).collect();
    let plugins = names.iter().filter_map(|name| find(directories, name).ok());
    let active = plugins.map(async |plugin| plugin.activate().await.is_ok().then_some(plugin));
    futures::future::join_all(active).await.into_iter().flatten().collect()
}

impl Plugin {
    async fn post(&self, method: &str, body: Value, timeout: Duration) -> Result<Value, String> {
        // The client needs one even for plain HTTP.
        tls_provider::install();
        let builder = reqwest::Client::builder().no_proxy().tls_certs_only([]).timeout(timeout);
        let (builder, host) = match self.address.split_once("://") {
            Some(("unix", path)) => (builder.unix_socket(PathBuf::from(path)), "plugin"),
            Some(("tcp" | "http", host)) => (builder, host.trim_end_matches('/')),
            _ => return Err(format!("its address {:?} is not unix://, tcp:// or http://", self.address)),
        };
        let describe = |error: reqwest::Error| {
            let causes =
                std::iter::successors(Some(&error as &dyn std::error::Error), |cause| cause.source());
            causes.last().map(ToString::to_string).unwrap_or_default()
        };
        let request = builder.build().map_err(describe)?.post(format!("http://{host}/{method}"));
        let request = request.header("accept", CONTENT_TYPE).header("content-type", CONTENT_TYPE);
        let mut response = request.body(body.to_string()).send().await.map_err(describe)?;
        let mut bytes = Vec::new();
        while let Some(chunk) = response.chunk().await.map_err(describe)? {
            bytes.extend_from_slice(&chunk);
            if bytes.len() > MAX_ANSWER_BYTES {
                return Err(format!("its answer is larger than {MAX_ANSWER_BYTES} bytes"));
            }
        }
        let mut answer: Value = serde_json::from_slice(&bytes).unwrap_or_default();
        if !response.status().is_success() && answer["Err"].as_str().is_none_or(str::is_empty) {
            answer = json!({ "Err": response.status().to_string() });
        }
        Ok(answer)
    }

    /// [`Error::Interrupted`]: it does not answer. [`Error::Refused`]: it answers with an error.
    async fn call(&self, method: &str, body: Value, timeout: Duration) -> Result<Value, Error> {
        let name = &self.name;
        let answer = self.post(method, body, timeout).await;
        let answer = answer
            .map_err(|why| Error::Interrupted(format!("volume plugin {name} does not answer: {why}")))?;
        match answer["Err"].as_str().filter(|said| !said.is_empty()) {
            Some(said) => Err(Error::Refused(format!("volume plugin {name}: {method}: {said:.600}"))),
            None => Ok(answer),
        }
    }

    async fn activate(&self) -> Result<(), Error> {
        let answer = self.call("Plugin.Activate", json!({}), QUERY_TIMEOUT).await?;
        match answer["Implements"]
            .as_array()
            .is_some_and(|kinds| kinds.iter().any(|kind| kind == "VolumeDriver"))
        {
            true => Ok(()),
            false => Err(Error::Refused(format!("plugin {} is no volume driver", self.name))),
        }
    }

    /// Whether its volumes are the same on every host.
    pub async fn is_global(&self) -> bool {
        let answer = self.call("VolumeDriver.Capabilities", json!({}), QUERY_TIMEOUT).await;
        answer.is_ok_and(|answer| answer["Capabilities"]["Scope"] == "global")
    }

    /// The names of its volumes.
    ///
    /// # Errors
    /// The plugin's.
    pub async fn list(&self) -> Result<Vec<String>, Error> {
        let answer = self.call("VolumeDriver.List", json!({}), LOOKUP_TIMEOUT).await?;
        let volumes = answer["Volumes"].as_array().into_iter().flatten();
        Ok(volumes.filter_map(|volume| Some(volume["Name"].as_str()?.to_owned())).collect())
    }

    /// The protocol has no code for a missing volume.
    async fn has(&self, name: &str) -> Result<bool, Error> {
        match self.call("VolumeDriver.Get", json!({ "Name": name }), LOOKUP_TIMEOUT).await {
            Ok(answer) => Ok(answer["Volume"].is_object()),
            Err(Error::Refused(_)) => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Each mount has an ID, which the plugin counts. It is written down first, for whoever unmounts after a crash.
    async fn mount_volume(&self, volume: &Spec) -> Result<PathBuf, Error> {
        self.activate().await?;
        let ids = mount_ids(volume);
        let id = agent_base::new_id().map_err(Error::host("name a mount of", &volume.dir))?;
        let opened = fs::create_dir_all(&volume.dir)
            .and_then(|()| fs::File::options().create(true).append(true).open(&ids));
        opened.and_then(|mut file| writeln!(file, "{id}")).map_err(Error::host("write", &ids))?;
        let answer =
            self.call("VolumeDriver.Mount", json!({ "Name": volume.name, "ID": id }), CHANGE_TIMEOUT).await;
        if matches!(answer, Err(Error::Refused(_))) {
            forget_mount(&ids, &id)?;
        }
        let answer = answer?;
        let path = answer["Mountpoint"].as_str().filter(|path| path.starts_with('/'));
        path.map(PathBuf::from)
            .ok_or_else(|| Error::Refused(format!("volume plugin {} named no mount point", self.name)))
    }

    async fn unmount_volume(&self, volume: &Spec) -> Result<(), Error> {
        let path = mount_ids(volume);
        let Ok(ids) = fs::read_to_string(&path) else { return Ok(()) };
        let mut outcome = Ok(());
        for id in ids.lines() {
            let request = json!({ "Name": volume.name, "ID": id });
            match self.call("VolumeDriver.Unmount", request, CHANGE_TIMEOUT).await {
                Ok(_) => forget_mount(&path, id)?,
                // The plugin was restarted since.
                Err(Error::Refused(said)) if says_missing(&said) => forget_mount(&path, id)?,
                Err(error @ Error::Refused(_)) => outcome = Err(error),
                Err(error) => return Err(error),
            }
        }
        outcome
    }

    async fn remove_volume(&self, volume: &Spec) -> Result<(), Error> {
        match self.unmount_volume(volume).await {
            // If it is still mounted, the plugin refuses the removal too.
            Ok(()) | Err(Error::Refused(_)) => {}
            Err(error) => return Err(error),
        }
        match self.call("VolumeDriver.Remove", json!({ "Name": volume.name }), CHANGE_TIMEOUT).await {
            Err(Error::Refused(_)) if self.list().await.is_ok_and(|names| !names.contains(&volume.name)) => {
                Ok(())
            }
            removed => removed.map(drop),
        }
    }
}

/// The protocol has no codes for errors, only each plugin's words.
fn says_missing(said: &str) -> bool {
    let said = said.to_ascii_lowercase();
    ["not mounted", "not found", "no such", "not exist", "unknown mount"]
        .iter()
        .any(|words| said.contains(words))
}

fn forget_mount(path: &Path, id: &str) -> Result<(), Error> {
    let others = fs::read_to_string(path).map_err(Error::host("read", path))?.replace(&format!("{id}\n"), "");
    let written = if others.is_empty() { fs::remove_file(path) } else { fs::write(path, others) };
    written.map_err(Error::host("write", path))
}

fn mount_ids(volume: &Spec) -> PathBuf {
    volume.dir.join("mount-ids")
}

impl Driver for Plugin {
    type Error = Error;

    fn create<'a>(&'a self, volume: &'a Spec) -> BoxFuture<'a, Result<(), Error>> {
        async move {
            self.activate().await?;
            if !self.has(&volume.name).await? {
                let request = json!({ "Name": volume.name, "Opts": volume.options });
                self.call("VolumeDriver.Create", request, CHANGE_TIMEOUT).await?;
            }
            Ok(())
        }
        .boxed()
    }

    fn mount<'a>(&'a self, volume: &'a Spec) -> BoxFuture<'a, Result<PathBuf, Error>> {
        self.mount_volume(volume).boxed()
    }

    fn unmount<'a>(&'a self, volume: &'a Spec) -> BoxFuture<'a, Result<(), Error>> {
        self.unmount_volume(volume).boxed()
    }

    fn remove<'a>(&'a self, volume: &'a Spec) -> BoxFuture<'a, Result<(), Error>> {
        self.remove_volume(volume).boxed()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A plugin whose storage is away: it answers every call with an error.
    fn failing_plugin(dir: &Path) -> Plugin {
        let listener = std::os::unix::net::UnixListener::bind(dir.join("cloud.sock")).unwrap();
        std::thread::spawn(move || {
            for mut stream in listener.incoming().flatten() {
                std::io::BufRead::skip_until(&mut std::io::BufReader::new(&stream), b'}').unwrap();
                stream.write_all(b"HTTP/1.0 500 Error\r\n\r\n{\"Err\": \"rate limit exceeded\"}").unwrap();
            }
        });
        find(&[dir.to_owned()], "cloud").unwrap()
    }

    #[tokio::test]
    #[expect(clippy::disallowed_methods, reason = "it tests the removal")]
    async fn an_error_of_the_plugin_is_not_taken_for_a_missing_volume_or_mount() {
        let dir = tempfile::tempdir().unwrap();
        let plugin = failing_plugin(dir.path());
        let volume = Spec { name: "data".to_owned(), dir: dir.path().to_owned(), options: [].into() };
        fs::write(mount_ids(&volume), "first\n").unwrap();
        for outcome in [plugin.unmount(&volume).await, plugin.remove(&volume).await] {
            assert!(outcome.unwrap_err().to_string().contains("rate limit exceeded"));
        }
        assert_eq!(fs::read_to_string(mount_ids(&volume)).unwrap(), "first\n", "the unmount is tried again");
    }

    #[tokio::test]
    async fn rclone_passes_the_suite() {
        let dir = tempfile::tempdir().unwrap();
        let remote = dir.path().join("remote");
        fs::create_dir(&remote).unwrap();
        let rclone = std::env::home_dir().unwrap().join(".cache/roadstead/rclone/bin/rclone");
        let mut serve = tokio::process::Command::new(rclone);
        serve.args(["serve", "docker", "--no-spec", "--socket-addr"]).arg(dir.path().join("rclone.sock"));
        serve
            .arg("--base-dir")
            .arg(dir.path().join("mounts"))
            .arg("--cache-dir")
            .arg(dir.path().join("cache"));
        let mut server = serve.kill_on_drop(true).spawn().expect("tests/install has installed rclone");
        let plugin = loop {
            assert!(server.try_wait().unwrap().is_none(), "rclone has ended");
            match running(&[dir.path().to_owned()]).await.pop() {
                Some(plugin) => break plugin,
                None => tokio::time::sleep(Duration::from_millis(50)).await,
            }
        };
        let options = [("remote".to_owned(), remote.display().to_string())].into();
        crate::suite::run(&plugin, &Spec { name: "data".to_owned(), dir: dir.path().join("data"), options })
            .await;
    }
}
