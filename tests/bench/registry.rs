//! The cluster's registry beside Debian's `docker-registry`: one copy each, on the same disk, over TLS with the same
//! certificate. Only ours checks a password.

use std::fmt::Write as _;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use itest::dev::Dev;
use itest::host::Host;
use itest::{image, programs, wait};
use serde_json::json;

use crate::measure::{self, Row};

const NAME: &str = "registry.test";
const MANIFEST: &str = "application/vnd.oci.image.manifest.v1+json";
const TURNS: usize = 5;
/// Pushed in each turn, so that the list has 10,000 tags.
const TAGS: usize = 2000;
const PULLS: usize = 10_000;
const CLIENTS: &str = "16";

struct Side<'a> {
    host: &'a Host,
    dir: &'a Path,
    authorization: &'a str,
    processes: Vec<u32>,
}

struct Peer(Child);

impl Drop for Peer {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Measures and prints.
pub(crate) fn print(dir: &Path) {
    std::fs::create_dir_all(dir).expect("the directory is writable");
    let pair = rcgen::generate_simple_self_signed([NAME.to_owned()]).expect("a certificate");
    let pem = dir.join("pair.pem");
    std::fs::write(&pem, pair.cert.pem() + &pair.signing_key.serialize_pem())
        .expect("the directory is writable");
    let hosts = [Host::new("ours"), Host::new("peer")];
    let dev = Dev::start(&hosts[0], dir, &[]);
    dev.ctl(&["secret", "create", "pair", &pem.to_string_lossy()]);
    dev.ctl(&["registry", "enable", NAME, "--copies", "1", "--tls", "secret:pair"]);
    let token = dev.ctl(&["registry", "token", "create", "bench", "--access", "push", "--repository", "*"]);
    let authorization = &format!("authorization: Bearer {}", token.trim());
    let peer = start_peer(&hosts[1], dir);
    let mut sides =
        hosts.each_ref().map(|host| Side { host, dir, authorization, processes: vec![peer.0.id()] });
    for side in &sides {
        wait::until("the registry answers", wait::SOON, || {
            let output = programs::output(side.curl().arg(format!("https://{NAME}/v2/")));
            output.status.success().then_some(()).ok_or_else(|| programs::said(&output))
        });
    }
    sides[0].processes = vec![dev.pid_of("agent", "--data-dir"), dev.pid_of("agent", "router")];

    println!("\nthe registry; ratios above 1 are in our favour");
    measure::head();
    let row = |what: &str, work: &dyn Fn(&Side<'_>, usize) -> Duration| {
        let (ours, theirs) = (0..TURNS).map(|turn| (work(&sides[0], turn), work(&sides[1], turn))).unzip();
        measure::print(&Row { what: what.to_owned(), ours, peer: "docker-registry", theirs });
    };
    let small = blob(dir, "100M");
    for side in &sides {
        side.push(&small);
        side.get(&format!("blobs/{small}"));
    }
    let before = sides.each_ref().map(Side::peak_mib);
    let large = [(); TURNS].map(|()| blob(dir, "1G"));
    row("push 1 GiB", &|side, turn| side.push(&large[turn]));
    row("pull 1 GiB", &|side, _| side.get(&format!("blobs/{}", large[TURNS - 1])));
    let after = sides.each_ref().map(Side::peak_mib);
    row("push 2,000 manifests, 16 at a time", &|side, turn| side.push_manifests(turn, &small));
    row("pull 10,000 manifests, 16 at a time", &|side, _| side.pull_manifests());
    row("list 10,000 tags", &|side, _| side.get("tags/list"));
    for (number, name) in ["agent and router", "docker-registry"].into_iter().enumerate() {
        println!(
            "peak memory of {name}: {} MiB after 100 MiB, {} MiB after 1 GiB",
            before[number], after[number]
        );
    }
}

fn start_peer(host: &Host, dir: &Path) -> Peer {
    let config = json!({
        "version": "0.1",
        "log": { "level": "error", "accesslog": { "disabled": true } },
        "storage": { "filesystem": { "rootdirectory": dir.join("peer") }, "cache": { "blobdescriptor": "inmemory" } },
        "http": { "addr": ":443", "tls": { "certificate": "pair.pem", "key": "pair.pem" } },
    });
    std::fs::write(dir.join("peer.yml"), config.to_string()).expect("the directory is writable");
    let mut command = host.command("docker-registry");
    Peer(
        command
            .args(["serve", "peer.yml"])
            .current_dir(dir)
            .stderr(Stdio::null())
            .spawn()
            .expect("nsenter starts"),
    )
}

/// Writes a file of random bytes, named by its digest.
fn blob(dir: &Path, size: &str) -> String {
    let script = format!(
        "head -c {size} /dev/urandom >new; name=sha256:$(openssl sha256 -r new | cut -c -64); mv new $name; sync; printf $name"
    );
    programs::succeed(Command::new("sh").args(["-ec", &script]).current_dir(dir))
}

fn url(path: &str) -> String {
    format!("https://{NAME}/v2/bench/{path}")
}

impl Side<'_> {
    /// In HTTP/1.1, as Docker speaks it.
    fn curl(&self) -> Command {
        let mut curl = self.host.command("curl");
        curl.args([
            "-fsSk",
            "--http1.1",
            "--noproxy",
            "*",
            "--connect-to",
            "::127.0.0.1:",
            "-H",
            "Expect:",
            "-H",
            self.authorization,
        ]);
        curl.current_dir(self.dir);
        curl
    }

    fn push(&self, digest: &str) -> Duration {
        measure::time(|| {
            let location = programs::succeed(self.curl().args([
                "-X",
                "POST",
                "-w",
                "%header{location}",
                &url("blobs/uploads/"),
            ]));
            let (_, upload) = location.split_once("/v2/bench/").expect("the place of an upload");
            let separator = if upload.contains('?') { '&' } else { '?' };
            programs::succeed(self.curl().args([
                "-T",
                digest,
                &url(&format!("{upload}{separator}digest={digest}")),
            ]));
        })
    }

    fn get(&self, path: &str) -> Duration {
        measure::time(|| drop(programs::succeed(self.curl().args(["-o", "/dev/null", &url(path)]))))
    }

    fn push_manifests(&self, turn: usize, layer: &str) -> Duration {
        let config = image::digest(b"{}");
        std::fs::write(self.dir.join(&config), "{}").expect("the directory is writable");
        self.push(&config);
        let mut requests = String::new();
        for tag in turn * TAGS..(turn + 1) * TAGS {
            let manifest = json!({
                "schemaVersion": 2,
                "mediaType": MANIFEST,
                "config": { "mediaType": "application/vnd.oci.image.config.v1+json", "digest": config, "size": 2 },
                "layers": [{ "mediaType": "application/vnd.oci.image.layer.v1.tar", "digest": layer, "size": 100 << 20 }],
                "annotations": { "build": tag.to_string() },
            });
            std::fs::write(self.dir.join(format!("m{tag}")), manifest.to_string())
                .expect("the directory is writable");
            let _ = writeln!(requests, "upload-file = m{tag}\nurl = {}", url(&format!("manifests/{tag}")));
        }
        std::fs::write(self.dir.join("requests"), requests).expect("the directory is writable");
        let mut curl = self.curl();
        curl.args([
            "--fail-early",
            "--parallel",
            "--parallel-max",
            CLIENTS,
            "-H",
            &format!("content-type: {MANIFEST}"),
            "-K",
            "requests",
        ]);
        measure::time(|| drop(programs::succeed(&mut curl)))
    }

    fn pull_manifests(&self) -> Duration {
        let mut load = self.host.command("h2load");
        load.args(["--h1", "--connect-to", "127.0.0.1:443", "-c", CLIENTS, "-n", &PULLS.to_string()]);
        load.args(["-H", self.authorization, "-H", &format!("accept: {MANIFEST}"), &url("manifests/1")]);
        measure::time(|| {
            let report = programs::succeed(&mut load);
            assert!(report.contains(&format!("{PULLS} 2xx")), "{report}");
        })
    }

    fn peak_mib(&self) -> u64 {
        let peak = |pid: &u32| -> Option<u64> {
            let status = std::fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
            status.split_once("VmHWM:")?.1.split_whitespace().next()?.parse().ok()
        };
        self.processes.iter().map(|pid| peak(pid).expect("it runs")).sum::<u64>() >> 10
    }
}
