//! A read-only socket of a real agent: it shows what is there, and gives out no files and no builder.

use std::path::Path;
use std::process::Command;

use itest::host::Host;
use itest::programs;
use itest::solo::Solo;

use crate::scratch;

/// The status and the content type of the response.
fn curl(socket: &Path, options: &[&str], path: &str) -> String {
    let mut command = Command::new("curl");
    command.args(["--silent", "--output", "/dev/null", "--write-out", "%{http_code} %{content_type}"]);
    command.arg("--unix-socket").arg(socket).args(options).arg(format!("http://localhost{path}"));
    programs::succeed(&mut command).trim().to_owned()
}

#[test]
fn a_read_only_socket_only_reads() {
    programs::need("curl", "curl");
    let host = Host::new("readonly");
    let dir = scratch();
    let all = dir.path().join("all.sock");
    let read = dir.path().join("read.sock");
    let flags = format!("--docker-socket {} --docker-socket {},scope=read", all.display(), read.display());
    let solo = Solo::start_with(&host, dir.path(), &flags.split(' ').collect::<Vec<_>>());
    solo.ctl(&["container", "create", "--name", "web", "roadstead/hello"]);
    solo.ctl(&["volume", "create", "archive"]);

    let json = "200 application/json";
    let tar = "200 application/x-tar";
    let refused = "403 application/json";
    let workers = "/moby.buildkit.v1.Control/ListWorkers";
    let grpc = |method| vec!["--http2-prior-knowledge", "-H", "content-type: application/grpc", "-X", method];
    let mut wrong = Vec::new();
    for (socket, options, path, expected) in [
        (&read, vec![], "/info", json),
        (&read, vec![], "/v1.41/containers/json?all=1", json),
        (&read, vec![], "/containers/web/json", json),
        (&read, vec![], "/containers/web/stats?stream=0", json),
        (&read, vec![], "/images/roadstead/hello/json", json),
        (&read, vec![], "/images/roadstead/hello/history", json),
        (&read, vec![], "/volumes/archive", json),
        (&read, vec![], "/containers/web/top?ps_args=aux", "409 application/json"),
        (&read, vec![], "/containers/web/top?ps_args=auxe", refused),
        (&read, vec!["-X", "POST"], "/containers/web/start", refused),
        (&all, vec![], "/containers/web/archive?path=/", tar),
        (&read, vec![], "/containers/web/archive?path=/", refused),
        (&all, vec![], "/images/roadstead/hello/get", tar),
        (&read, vec![], "/images/roadstead/hello/get", refused),
        (&all, vec![], "/images/roadstead/hello%2Fget", tar),
        (&read, vec![], "/images/roadstead/hello%2Fget", refused),
        (&all, grpc("POST"), workers, "200 application/grpc"),
        (&read, grpc("POST"), workers, refused),
        // The gRPC server does not look at the method.
        (&read, grpc("GET"), workers, "404 application/json"),
    ] {
        let found = curl(socket, &options, path);
        if found != expected {
            wrong.push(format!("{} {options:?} {path}: {found}, not {expected}", socket.display()));
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}
