//! Building images: what is cached, a small step, many files and stages side by side, beside Docker's BuildKit and podman's
//! buildah. The clients are those that people type, so their own time counts. Docker's is Debian's, which needs no plugin.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use itest::host::Host;
use itest::programs;
use itest::registry::ADDRESS;
use itest::solo::Solo;

use crate::docker::Docker;
use crate::measure::{self, Row};
use crate::podman::Podman;

/// Turns of each side.
const TURNS: usize = 7;
/// Files of the large contexts.
const MANY: usize = 20_000;

/// Ten steps of the usual kinds.
const TEN: &str = "FROM bench:1\nENV A=1\nWORKDIR /app\nCOPY first first\nRUN echo 1 > one\nRUN echo 2 > two\n\
                   COPY second second\nRUN cat first second > third\nRUN mkdir -p data\nRUN chmod 700 data\nLABEL b=2\n";
const SMALL: &str = "FROM bench:1\nRUN true\n";
const COPY: &str = "FROM bench:1\nCOPY . /files\n";
/// Each of four stages keeps a processor busy for as long as the others.
const STAGES: &str = "FROM bench:1 AS a\nRUN i=0; while [ $i -lt 300000 ]; do i=$((i+1)); done; echo a > /a\n\
                      FROM bench:1 AS b\nRUN i=0; while [ $i -lt 300001 ]; do i=$((i+1)); done; echo b > /b\n\
                      FROM bench:1 AS c\nRUN i=0; while [ $i -lt 300002 ]; do i=$((i+1)); done; echo c > /c\n\
                      FROM bench:1 AS d\nRUN i=0; while [ $i -lt 300003 ]; do i=$((i+1)); done; echo d > /d\n\
                      FROM scratch\nCOPY --from=a /a /\nCOPY --from=b /b /\nCOPY --from=c /c /\nCOPY --from=d /d /\n";

/// Who builds, as the beginning of a command line.
struct Side<'a> {
    name: &'static str,
    host: &'a Host,
    line: String,
}

impl Side<'_> {
    fn build(&self, options: &str, context: &Path) -> Duration {
        let line = format!("{} {options} {}", self.line, context.display());
        let mut command = self.host.command("sh");
        command.args(["-c", &line]).env("DOCKER_BUILDKIT", "1");
        measure::time(|| drop(programs::succeed(&mut command)))
    }
}

/// Measures and prints.
pub(crate) fn print(dir: &Path, ours: &Host, theirs: &Host, docker: &Docker<'_>, podman: &Podman<'_>) {
    let solo = Solo::start(ours, &dir.join("builder"));
    solo.ctl(&["image", "pull", "--quiet", &format!("{ADDRESS}/{}", crate::IMAGE)]);
    solo.ctl(&["image", "tag", &format!("{ADDRESS}/{}", crate::IMAGE), crate::IMAGE]);
    let socket = crate::socket(&solo);
    let own = format!("{} build --quiet --agent-socket {}", crate::ctl().display(), socket.display());
    let own = Side { name: "ctl build", host: ours, line: own };
    let peers = [
        Side { name: "docker build", host: theirs, line: docker.line("build --quiet") },
        Side {
            name: "podman build",
            host: theirs,
            line: format!("{} build --quiet --layers", podman.program()),
        },
    ];
    let context = |name: &str, dockerfile: &str, files: usize| {
        let path = dir.join("build").join(name);
        write(&path, dockerfile, files);
        path
    };
    println!("\nfrom the command to the image's id");
    measure::head();
    let ten = context("ten", TEN, 0);
    let small = context("small", SMALL, 0);
    let copy = context("copy", COPY, MANY);
    let stages = context("stages", STAGES, 0);
    compare("ten steps, all done before", &own, &peers, |side| side.build("", &ten));
    compare("one step that runs `true`", &own, &peers, |side| side.build("--no-cache", &small));
    compare("four stages that compute", &own, &peers, |side| side.build("--no-cache", &stages));
    compare("COPY of 20,000 files", &own, &peers, |side| side.build("--no-cache", &copy));
    compare("the same, one of them changed", &own, &peers, |side| {
        std::fs::write(copy.join("d7/f7"), format!("{:?}", std::time::SystemTime::now()))
            .expect("it is ours");
        side.build("", &copy)
    });
    let target: PathBuf = dir.join("build/copied");
    let (built, copied) = measure::turns(
        TURNS,
        || own.build("--no-cache", &copy),
        || {
            let taken = measure::time(|| {
                drop(programs::succeed(Command::new("cp").arg("-a").arg(&copy).arg(&target)));
            });
            std::fs::remove_dir_all(&target).expect("it was just made");
            taken
        },
    );
    measure::print(&Row { what: "COPY of 20,000 files".into(), ours: built, peer: "cp -a", theirs: copied });
}

/// Every side once without being counted, then in turns.
fn compare(what: &str, own: &Side<'_>, peers: &[Side<'_>], job: impl Fn(&Side<'_>) -> Duration) {
    for peer in peers {
        job(own);
        job(peer);
        let (ours, theirs) = measure::turns(TURNS, || job(own), || job(peer));
        measure::print(&Row { what: what.to_owned(), ours, peer: peer.name, theirs });
    }
}

/// Writes a context: two small files, and directories with a hundred files each.
fn write(path: &Path, dockerfile: &str, files: usize) {
    std::fs::create_dir_all(path).expect("/tmp is writable");
    for (name, text) in [("Dockerfile", dockerfile), ("first", "1\n"), ("second", "2\n")] {
        std::fs::write(path.join(name), text).expect("/tmp is writable");
    }
    for number in 0..files {
        let directory = path.join(format!("d{}", number / 100));
        std::fs::create_dir_all(&directory).expect("/tmp is writable");
        let text = format!("{number}\n").repeat(100);
        std::fs::write(directory.join(format!("f{}", number % 100)), text).expect("/tmp is writable");
    }
}
