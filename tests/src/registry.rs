//! Debian's `docker-registry` on a host, and pushing images to it over HTTP.

use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Stdio};

use crate::host::Host;
use crate::image::{self, Image};
use crate::{programs, wait};

/// A running registry.
#[derive(Debug)]
pub struct Registry<'h> {
    host: &'h Host,
    child: Child,
    /// Where it listens.
    address: String,
    /// Whether it wants a password.
    guarded: bool,
    /// What it says of each request.
    log: PathBuf,
}

/// Where it listens on its host.
pub const ADDRESS: &str = "localhost:5000";
/// The image in a registry that was started [`Registry::with_busybox`].
pub const BUSYBOX: &str = "localhost:5000/busybox:1";
/// Who may use a guarded one.
pub const USER: &str = "dora";
/// That user's password.
pub const PASSWORD: &str = "open-sesame";
/// The password as `htpasswd -B` writes it.
const HASHED: &str = "$2y$05$abcdefghijklmnopqrstuutXu9KzOt.1yBoZUeFWoT/914/JfszCO";

impl<'h> Registry<'h> {
    /// Starts a registry on `host`, with its data below `root`.
    ///
    /// # Panics
    /// Without the package docker-registry, or when it does not answer.
    pub fn start(host: &'h Host, root: &Path) -> Self {
        Self::start_at(host, root, ADDRESS)
    }

    /// As [`Registry::start`], with [`BUSYBOX`], whose command is `sh`.
    pub fn with_busybox(host: &'h Host, root: &Path) -> Self {
        let registry = Self::start(host, root);
        registry.push("busybox", "1", &image::busybox(&["sh"]));
        registry
    }

    /// As [`Registry::start`], where other hosts reach it.
    ///
    /// # Panics
    /// As [`Registry::start`].
    pub fn start_at(host: &'h Host, root: &Path, address: &str) -> Self {
        Self::launch(host, root, address, "")
    }

    /// As [`Registry::start_at`], for [`USER`] only.
    ///
    /// # Panics
    /// As [`Registry::start`].
    pub fn start_guarded(host: &'h Host, root: &Path, address: &str) -> Self {
        let users = root.join("htpasswd");
        std::fs::write(&users, format!("{USER}:{HASHED}\n")).expect("the test's directory is writable");
        let auth = format!("auth:\n  htpasswd:\n    realm: test\n    path: {}\n", users.display());
        Self::launch(host, root, address, &auth)
    }

    fn launch(host: &'h Host, root: &Path, address: &str, auth: &str) -> Self {
        programs::need("docker-registry", "docker-registry");
        programs::need("curl", "curl");
        let data = root.join("registry");
        std::fs::create_dir_all(&data).expect("the test's directory is writable");
        let config = root.join("registry.yml");
        let text = format!(
            "version: 0.1\nlog:\n  level: error\nstorage:\n  filesystem:\n    rootdirectory: {}\nhttp:\n  addr: {address}\n{auth}",
            data.display()
        );
        std::fs::write(&config, text).expect("the test's directory is writable");
        let mut command = host.command("docker-registry");
        let log = root.join("registry.log");
        let requests = std::fs::File::create(&log).expect("the test's directory is writable");
        command.arg("serve").arg(&config).stdout(requests).stderr(Stdio::null());
        let child = command.spawn().expect("nsenter starts");
        let registry = Self { host, child, address: address.to_owned(), guarded: !auth.is_empty(), log };
        // Connecting is far cheaper than starting curl.
        let address = address.to_owned();
        let connect = move || TcpStream::connect(&address).map(drop).map_err(|error| error.to_string());
        host.spawn(|| wait::closely("the registry listens", wait::SOON, connect)).join().expect("it starts");
        registry
    }

    /// Pushes an image as `name:tag`.
    ///
    /// # Panics
    /// When the registry refuses it.
    pub fn push(&self, name: &str, tag: &str, image: &Image) {
        self.push_layers(name, tag, &[&image.layer], &image.config);
    }

    /// Pushes an image of several layers, base first.
    ///
    /// # Panics
    /// When the registry refuses it.
    pub fn push_layers(&self, name: &str, tag: &str, layers: &[&[u8]], config: &[u8]) {
        layers.iter().chain([&config]).for_each(|blob| self.push_blob(name, blob));
        let layer = |bytes: &&[u8]| {
            serde_json::json!({
                "mediaType": "application/vnd.oci.image.layer.v1.tar+gzip",
                "digest": image::digest(bytes),
                "size": bytes.len(),
            })
        };
        let manifest = serde_json::json!({
            "schemaVersion": 2,
            "mediaType": "application/vnd.oci.image.manifest.v1+json",
            "config": {
                "mediaType": "application/vnd.oci.image.config.v1+json",
                "digest": image::digest(config),
                "size": config.len(),
            },
            "layers": layers.iter().map(layer).collect::<Vec<_>>(),
        });
        let kind = "Content-Type: application/vnd.oci.image.manifest.v1+json";
        let target = self.url(&format!("{name}/manifests/{tag}"));
        self.must(&["-X", "PUT", "-H", kind, "--data-binary", &manifest.to_string(), &target]);
    }

    /// Bytes of blobs that it has sent so far, by its own log.
    ///
    /// # Panics
    /// When it wrote none.
    pub fn sent(&self) -> u64 {
        let log = std::fs::read_to_string(&self.log).expect("the registry writes a log");
        // address - - [time] "GET /v2/name/blobs/digest HTTP/1.1" 200 bytes "" "client"
        let of_blob = |line: &&str| line.contains("\"GET /v2/") && line.contains("/blobs/");
        let bytes = |line: &str| line.split('"').nth(2)?.split_whitespace().nth(1)?.parse::<u64>().ok();
        log.lines().filter(of_blob).filter_map(bytes).sum()
    }

    fn push_blob(&self, name: &str, bytes: &[u8]) {
        let mut file = tempfile::NamedTempFile::new().expect("a temporary file");
        std::io::Write::write_all(&mut file, bytes).expect("a temporary file");
        let headers = self.must(&["-X", "POST", "-D", "-", &self.url(&format!("{name}/blobs/uploads/"))]);
        let location = headers
            .lines()
            .find_map(|line| line.strip_prefix("Location: "))
            .expect("an upload has a location");
        let separator = if location.contains('?') { '&' } else { '?' };
        let target = format!("{}{separator}digest={}", location.trim(), image::digest(bytes));
        let data = format!("@{}", file.path().display());
        self.must(&[
            "-X",
            "PUT",
            "-H",
            "Content-Type: application/octet-stream",
            "--data-binary",
            &data,
            &target,
        ]);
    }

    fn url(&self, path: &str) -> String {
        format!("http://{}/v2/{path}", self.address)
    }

    fn must(&self, arguments: &[&str]) -> String {
        self.request(arguments).unwrap_or_else(|error| panic!("registry: {arguments:?}: {error}"))
    }

    fn request(&self, arguments: &[&str]) -> Result<String, String> {
        let mut command = self.host.command("curl");
        if self.guarded {
            command.arg("--user").arg(format!("{USER}:{PASSWORD}"));
        }
        let output = programs::output(command.args(["-sS", "--fail-with-body"]).args(arguments));
        if output.status.success() { Ok(programs::said(&output)) } else { Err(programs::said(&output)) }
    }
}

impl Drop for Registry<'_> {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
