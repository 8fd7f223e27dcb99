//! The same requests to the agent and to a real `dockerd`: each must have the same status and, once what is of one run only
//! is taken out, the same body.
//!
//! `beside/requests.txt` has the requests; a table of the guide (`docker-api.md`) says what may differ, and why.
//! `ROADSTEAD_BESIDE=all` prints every difference, those that are allowed too.

pub(crate) mod allowance;
pub(crate) mod http;
pub(crate) mod requests;
pub(crate) mod shape;

use std::collections::BTreeMap;
use std::path::Path;

use itest::host::Host;
use itest::registry::{ADDRESS, Registry};
use itest::solo::Solo;
use itest::{processes, programs, wait};

use self::allowance::Allowance;
use self::http::Answer;
use self::requests::{Request, Step};
use crate::scratch;

/// An engine, and what it called the things that the requests have names for.
pub(crate) struct Engine {
    pub(crate) socket: std::path::PathBuf,
    known: BTreeMap<String, String>,
}

impl Engine {
    fn new(socket: std::path::PathBuf) -> Self {
        let known = [("IMAGE".to_owned(), format!("{ADDRESS}/busybox:1"))].into();
        Self { socket, known }
    }

    fn ask(&mut self, request: &Request) -> Answer {
        let filled = |text: &str| {
            // Longer names first: one may be the beginning of another.
            let mut known: Vec<_> = self.known.iter().collect();
            known.sort_by_key(|(name, _)| std::cmp::Reverse(name.len()));
            known
                .into_iter()
                .fold(text.to_owned(), |text, (name, value)| text.replace(&format!("${name}"), value))
        };
        let answer = http::ask(&self.socket, &request.method, &filled(&request.path), &filled(&request.body));
        if let Some((name, field)) = &request.keep {
            let value = answer.json[field.as_str()].as_str().unwrap_or("nothing").to_owned();
            self.known.insert(name.clone(), value);
        }
        answer
    }
}

/// Debian's engine, which ends with the test.
pub(crate) struct Dockerd(std::process::Child);

impl Dockerd {
    pub(crate) fn start(host: &Host, root: &Path) -> (Self, Engine) {
        programs::need("dockerd", "docker.io");
        let path = |part: &str| root.join(part).display().to_string();
        let socket = root.join("dockerd.sock");
        let log = std::fs::File::create(root.join("dockerd.log")).expect("the test's directory is writable");
        let mut command = host.command("dockerd");
        command.args([
            "--data-root",
            &path("docker"),
            "--exec-root",
            &path("exec"),
            "--pidfile",
            &path("pid"),
        ]);
        command.args(["--host", &format!("unix://{}", socket.display())]);
        let child = command.stdout(std::process::Stdio::null()).stderr(log).spawn().expect("nsenter starts");
        let docker = Self(child);
        wait::until("dockerd answers", wait::SOON, || {
            std::os::unix::net::UnixStream::connect(&socket).map_err(|error| error.to_string()).map(drop)
        });
        (docker, Engine::new(socket))
    }
}

impl Drop for Dockerd {
    fn drop(&mut self) {
        processes::kill(self.0.id(), "TERM");
        let _ = self.0.wait();
    }
}

#[test]
fn the_same_requests_have_the_same_answers() {
    let dir = scratch();
    let ours = Host::new("ours");
    let theirs = Host::new("theirs");
    let registries = [("r1", &ours), ("r2", &theirs)].map(|(name, host)| {
        let root = dir.path().join(name);
        std::fs::create_dir_all(&root).expect("the test's directory is writable");
        Registry::with_busybox(host, &root)
    });
    let solo = Solo::start(&ours, dir.path());
    let mut roadstead = Engine::new(solo.root().join("data/run/docker.sock"));
    let (docker, mut dockerd) = Dockerd::start(&theirs, dir.path());
    // Every agent brings this along.
    http::ask(&roadstead.socket, "DELETE", "/images/roadstead/hello", "");
    let mut count = 0;
    let mut allowance = Allowance::read("docker-api.md");
    for step in requests::all() {
        let request = match step {
            Step::Until { request, text } => {
                for engine in [&mut roadstead, &mut dockerd] {
                    wait::until(&format!("{} has {text}", request.path), wait::SOON, || {
                        let json = engine.ask(&request).json.to_string();
                        if json.contains(&text) { Ok(()) } else { Err(json) }
                    });
                }
                continue;
            }
            Step::Ask(request) => request,
        };
        count += 1;
        let one = roadstead.ask(&request);
        let other = dockerd.ask(&request);
        allowance.judge(&format!("{} {}", request.method, request.path), &shape::differences(&one, &other));
    }
    drop((docker, registries));
    allowance.settle();
    assert!(count >= 500, "{count} requests");
}
