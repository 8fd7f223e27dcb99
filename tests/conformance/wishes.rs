//! What builds are asked for beside an image, by Docker's own client: the result as files, keys of `ssh`, repositories, and the same
//! image when nothing has changed.

use std::path::Path;
use std::process::{Command, Stdio};

use itest::host::Host;
use itest::programs;
use itest::solo::Solo;

use crate::build::{Docker, busybox};
use crate::scratch;

struct Bench<'h> {
    host: &'h Host,
    solo: Solo<'h>,
    docker: Docker,
    dir: itest::Scratch,
}

impl<'h> Bench<'h> {
    fn new(host: &'h Host) -> Self {
        let dir = scratch();
        let solo = Solo::start(host, dir.path());
        let docker =
            Docker { socket: solo.root().join("data/run/docker.sock"), config: dir.path().join("config") };
        let base = dir.path().join("base.tar.gz");
        std::fs::write(&base, busybox().image(&[]).layer).expect("the folder is writable");
        docker.base(&base);
        Self { host, solo, docker, dir }
    }

    fn context(&self, name: &str, files: &[(&str, &str)]) -> String {
        let path = self.dir.path().join(name);
        for (file, text) in files {
            let file = path.join(file);
            std::fs::create_dir_all(file.parent().expect("a folder")).expect("it is writable");
            std::fs::write(file, text).expect("it is writable");
        }
        path.display().to_string()
    }

    fn build(&self, words: &[&str]) -> Command {
        let mut command = self.docker.command(&[&["build", "--progress", "plain"], words].concat());
        command.env("DOCKER_BUILDKIT", "1");
        command
    }

    /// What a build said, on either way.
    fn said(&self, words: &[&str]) -> String {
        let output = programs::output(&mut self.build(words));
        assert!(output.status.success(), "{}", programs::said(&output));
        programs::said(&output)
    }
}

#[test]
fn results_arrive_as_files() {
    let host = Host::new("wisf");
    let bench = Bench::new(&host);
    let text = "FROM busybox:1 AS a\nRUN mkdir -p /out/deep && echo one > /out/deep/file && chmod 751 /out/deep/file && ln -s deep/file /out/link\n\
                FROM scratch\nCOPY --from=a /out /\n";
    let context = bench.context("files", &[("Dockerfile", text)]);
    let target = bench.dir.path().join("results");
    let images = bench.solo.ctl(&["image", "ls", "--quiet"]);
    bench.said(&["--output", &target.display().to_string(), &context]);
    assert_eq!(std::fs::read_to_string(target.join("link")).expect("a link to a file"), "one\n");
    let mode = std::os::unix::fs::PermissionsExt::mode(
        &std::fs::metadata(target.join("deep/file")).expect("it is there").permissions(),
    );
    assert_eq!(mode & 0o777, 0o751);
    let archive =
        bench.build(&["--output", "-", &context]).stderr(Stdio::null()).output().expect("docker starts");
    let mut archive = tar::Archive::new(archive.stdout.as_slice());
    let names: Vec<String> = archive
        .entries()
        .expect("an archive")
        .map(|entry| entry.expect("it is whole").path().expect("a path").display().to_string())
        .collect();
    assert_eq!(names, ["deep/", "deep/file", "link"]);
    assert_eq!(bench.solo.ctl(&["image", "ls", "--quiet"]), images, "what was sent is no image here");
}

#[test]
fn an_unchanged_build_is_the_same_image() {
    let host = Host::new("wiss");
    let bench = Bench::new(&host);
    let text = "FROM busybox:1\nENV A=1\nRUN echo 1 > /one\nCOPY file /\nCMD [\"sh\"]\n";
    let context = bench.context("same", &[("Dockerfile", text), ("file", "1")]);
    let build =
        || programs::succeed(bench.build(&["--quiet", &context]).stderr(Stdio::null())).trim().to_owned();
    let first = build();
    std::thread::sleep(std::time::Duration::from_millis(1100));
    // A fresh clone has files of another time.
    std::fs::write(Path::new(&context).join("file"), "1").expect("it is writable");
    assert_eq!(build(), first);
    std::fs::write(Path::new(&context).join("file"), "2").expect("it is writable");
    assert_ne!(build(), first);
}

#[test]
fn steps_reach_the_keys_of_whoever_builds() {
    let host = Host::new("wisk");
    let bench = Bench::new(&host);
    programs::need("ssh-agent", "openssh-client");
    let socket = bench.dir.path().join("agent");
    let key = bench.dir.path().join("key");
    let mut agent = Command::new("ssh-agent");
    let mut agent =
        agent.args(["-D", "-a"]).arg(&socket).stdout(Stdio::null()).spawn().expect("it is installed");
    itest::wait::until("the agent of ssh answers", crate::SOON, || {
        if socket.exists() { Ok(()) } else { Err("no socket".to_owned()) }
    });
    programs::succeed(
        Command::new("ssh-keygen").args(["-q", "-t", "ed25519", "-N", "", "-C", "my-key", "-f"]).arg(&key),
    );
    programs::succeed(Command::new("ssh-add").arg("-q").arg(&key).env("SSH_AUTH_SOCK", &socket));

    // Debian's own program for it, with the libraries that it needs.
    let text = "FROM busybox:1\nCOPY root /\nRUN --mount=type=ssh LD_LIBRARY_PATH=/libs /loader /ssh-add -l\nRUN ls /run\n";
    let context = bench.context("keys", &[("Dockerfile", text), ("root/libs/empty", "")]);
    let root = Path::new(&context).join("root");
    let program = programs::succeed(Command::new("sh").args(["-c", "command -v ssh-add"]));
    std::fs::copy(program.trim(), root.join("ssh-add")).expect("it is readable");
    for word in programs::succeed(Command::new("ldd").arg(program.trim())).split_whitespace() {
        let path = Path::new(word);
        if path.is_absolute() {
            let name = path.file_name().and_then(|name| name.to_str()).expect("a name");
            let name =
                if name.starts_with("ld-linux") { "loader".to_owned() } else { format!("libs/{name}") };
            std::fs::copy(path, root.join(name)).expect("it is readable");
        }
    }
    let mut build = bench.build(&["--ssh", "default", &context]);
    let output = programs::output(build.env("SSH_AUTH_SOCK", &socket));
    let said = programs::said(&output);
    assert!(output.status.success() && said.contains("my-key (ED25519)"), "{said}");
    let by_ctl = ["build", "--no-cache", "--ssh", &format!("default={}", socket.display()), &context];
    let said = programs::said(&bench.solo.try_ctl(&by_ctl));
    assert!(said.contains("my-key (ED25519)"), "{said}");
    agent.kill().expect("it is our child");
    agent.wait().expect("it is our child");
}

#[test]
fn contexts_and_sources_may_be_repositories() {
    let host = Host::new("wisr");
    let bench = Bench::new(&host);
    let text = "FROM busybox:1\nCOPY . /all\nRUN ls -A /all | tr '\\n' ' '\n";
    let folder = bench
        .context("repositories/work", &[("Dockerfile", text), ("part/Dockerfile", text), ("part/file", "")]);
    let line = "git init -q -b main && git add -A && git -c user.name=a -c user.email=a@example.com commit -qm first && \
                git tag v1 && git clone -q --bare . ../app.git";
    programs::succeed(Command::new("sh").args(["-c", line]).current_dir(&folder));
    let base = bench.dir.path().join("repositories");
    let mut server = bench.host.command("/usr/lib/git-core/git-daemon");
    server
        .args(["--export-all", "--listen=127.0.0.1", "--reuseaddr"])
        .arg(format!("--base-path={}", base.display()));
    let mut server = server.arg(&base).stderr(Stdio::null()).spawn().expect("nsenter starts");
    itest::wait::until("the repository is served", crate::SOON, || {
        let mut look = bench.host.command("git");
        let output = programs::output(look.args(["ls-remote", "git://127.0.0.1/app.git"]));
        if output.status.success() { Ok(()) } else { Err(programs::said(&output)) }
    });
    let said = bench.said(&["git://127.0.0.1/app.git#v1:part"]);
    assert!(said.contains("Dockerfile file"), "{said}");
    let text = "FROM busybox:1\nADD git://127.0.0.1/app.git#main /added\nRUN ls -A /added | tr '\\n' ' '\n";
    let context = bench.context("adds", &[("Dockerfile", text)]);
    let said = bench.said(&[&context]);
    assert!(said.contains("Dockerfile part"), "{said}");
    let refused = programs::output(&mut bench.build(&["git://127.0.0.1/none.git"]));
    assert!(!refused.status.success() && programs::said(&refused).contains("none.git"));
    server.kill().expect("it is our child");
    server.wait().expect("it is our child");
}

/// BuildKit's newest clients begin with HTTP/2.
#[test]
fn the_socket_speaks_http_2_at_once() {
    let host = Host::new("wish");
    let bench = Bench::new(&host);
    let socket = bench.docker.socket.display().to_string();
    let curl = |words: &[&str]| {
        let mut command = Command::new("curl");
        command.args(["--silent", "--http2-prior-knowledge", "--unix-socket", &socket]).args(words);
        programs::succeed(&mut command)
    };
    assert_eq!(curl(&["http://docker/_ping"]), "OK");
    // An empty message, and what says of a call how it ended.
    let empty = bench.dir.path().join("empty");
    std::fs::write(&empty, [0; 5]).expect("the folder is writable");
    let body = format!("@{}", empty.display());
    let call =
        ["--header", "Content-Type: application/grpc", "--header", "TE: trailers", "--data-binary", &body];
    let address = "http://docker/moby.buildkit.v1.Control/Info";
    let answer = curl(&[&call[..], &["--output", "-", "--dump-header", "-", address]].concat());
    assert!(answer.contains("grpc-status: 0") && answer.contains("moby/buildkit"), "{answer}");
}

#[test]
fn a_secret_in_a_variable_is_neither_shown_nor_stored() {
    let host = Host::new("wisv");
    let bench = Bench::new(&host);
    let text = "FROM busybox:1\nRUN --mount=type=secret,id=key,env=KEY test ${#KEY} = 12 && until [ -e /go ]; do sleep 0.1; done\n";
    let context = bench.context("secret", &[("Dockerfile", text)]);
    let mut build = bench.solo.command(&["build", "--secret", "id=key,env=KEY", &context]);
    build.env("KEY", "ssh-its-mine");
    let building = std::thread::spawn(move || programs::succeed(&mut build));
    let step = itest::wait::closely("the step runs", crate::SOON, || {
        bench.solo.ctl(&["ps", "--quiet"]).lines().next().map(str::to_owned).ok_or_else(String::new)
    });
    assert!(!programs::succeed(&mut bench.docker.command(&["inspect", &step])).contains("ssh-its-mine"));
    let found = programs::output(Command::new("grep").args(["-rls", "ssh-its-mine"]).arg(bench.dir.path()));
    assert_eq!(programs::said(&found), "");
    // The step ends at once, and may take this process with it.
    bench.solo.try_ctl(&["exec", &step, "sh", "-c", "> /go"]);
    building.join().expect("the build succeeds");
}

#[test]
fn steps_take_turns_at_a_locked_cache_and_run_once_for_two_builds() {
    let host = Host::new("wisl");
    let bench = Bench::new(&host);
    let run = "RUN --mount=type=cache,target=/c,sharing=locked mkdir /c/busy && sleep 1 && rm -r /c/busy && echo >> /c/runs";
    let text = format!(
        "FROM busybox:1 AS a\n{run} a\nFROM busybox:1\n{run} b\nFROM busybox:1\nCOPY --from=a /etc /a\nCOPY --from=1 /etc /b\n\
         RUN --mount=type=cache,target=/c cat /c/runs > /runs\n"
    );
    let context = bench.context("locked", &[("Dockerfile", &text)]);
    std::thread::scope(|scope| {
        for _ in 0..2 {
            scope.spawn(|| bench.solo.ctl(&["build", "--tag", "locked", &context]));
        }
    });
    assert_eq!(bench.solo.ctl(&["run", "--rm", "locked", "busybox", "sort", "/runs"]), "a\nb\n");
}

#[test]
fn a_classic_build_runs_on_a_named_network_and_ends_with_its_client() {
    let host = Host::new("wisc");
    let bench = Bench::new(&host);
    bench.solo.ctl(&["network", "create", "yard"]);
    let context = bench.context("silent", &[("Dockerfile", "FROM busybox:1\nRUN sleep 1000\n")]);
    let mut build = bench.docker.command(&["build", "--quiet", "--network", "yard", &context]);
    let mut client = build.env("DOCKER_BUILDKIT", "0").stderr(Stdio::null()).spawn().expect("docker starts");
    let containers_are_on = |networks: &str| {
        itest::wait::closely(&format!("containers are on {networks:?}"), crate::SOON, || {
            let shown = programs::succeed(&mut bench.docker.command(&["ps", "--format", "{{.Networks}}"]));
            if shown.trim() == networks { Ok(()) } else { Err(shown) }
        });
    };
    containers_are_on("yard");
    client.kill().expect("it is our child");
    client.wait().expect("it is our child");
    containers_are_on("");
}

#[test]
fn a_classic_build_says_which_steps_were_cached_and_cache_from_limits_them() {
    let host = Host::new("wisu");
    let bench = Bench::new(&host);
    let context = bench.context("cached", &[("Dockerfile", "FROM busybox:1\nENV A=1\nRUN date > /made\n")]);
    let cached_steps = |flags: &[&str]| {
        let mut build = bench.docker.command(&[&["build", &context], flags].concat());
        programs::succeed(build.env("DOCKER_BUILDKIT", "0")).matches("Using cache").count()
    };
    assert_eq!(cached_steps(&["--tag", "first"]), 0);
    assert_eq!(cached_steps(&[]), 2);
    assert_eq!(cached_steps(&["--cache-from", "first"]), 2);
    assert_eq!(cached_steps(&["--cache-from", "absent"]), 0);
}

#[test]
fn one_build_makes_a_variant_for_each_platform() {
    let host = Host::new("wisp");
    let bench = Bench::new(&host);
    let _registry = itest::registry::Registry::start(&host, bench.dir.path());
    let text = "FROM --platform=$BUILDPLATFORM busybox:1 AS cross\nARG BUILDARCH TARGETARCH\n\
                RUN echo $BUILDARCH $TARGETARCH > /made\nFROM scratch\nCOPY --from=cross / /\n";
    let context = bench.context("cross", &[("Dockerfile", text)]);
    let image = "localhost:5000/cross:1";
    bench.solo.ctl(&["build", "--platform", "linux/amd64,linux/386", "--tag", image, &context]);
    bench.solo.ctl(&["image", "push", image]);
    bench.solo.ctl(&["image", "rm", image]);
    for architecture in ["386", "amd64", "386"] {
        // The layers of a variant that no container uses are collected, and unpacked again.
        bench.solo.ctl(&["builder", "prune"]);
        let made = bench.solo.ctl(&["run", "--rm", "--platform", architecture, image, "cat", "/made"]);
        assert_eq!(made, format!("amd64 {architecture}\n"));
    }
}

/// Runs a script of `tests/clients/build` with `ctl build`.
fn script(name: &str) {
    let host = Host::new(&format!("wi{name:.2}x"));
    let bench = Bench::new(&host);
    let programs = programs::ours("ctl").with_file_name("");
    let mut command = host.command(format!("{}/clients/build/{name}.sh", env!("CARGO_MANIFEST_DIR")));
    command
        .envs([("BUILD", "ctl build"), ("IMAGE", "busybox:1")])
        .envs([("HOME", bench.dir.path()), ("SCRATCH", bench.dir.path())])
        .env("PATH", format!("{}:/usr/bin:/bin", programs.display()))
        .env("ROADSTEAD_AGENT", bench.docker.socket.with_file_name("agent.sock"))
        .env("DOCKER_HOST", format!("unix://{}", bench.docker.socket.display()));
    let output = command.stdin(Stdio::null()).output().expect("the script starts");
    assert!(output.status.success(), "{}", programs::said(&output));
}

#[test]
fn caches_travel_inline_by_registry_and_by_directory() {
    script("cache");
}

#[test]
fn results_go_to_registries_archives_and_directories() {
    script("outputs");
}

#[test]
fn sources_are_directories_archives_downloads_and_repositories() {
    script("sources");
}

#[test]
fn steps_are_confined_and_failures_are_explained() {
    script("steps");
}

#[test]
fn a_killed_agent_loses_no_finished_step() {
    let host = Host::new("wisd");
    let mut bench = Bench::new(&host);
    let text = "FROM busybox:1\nRUN echo ran $((1+1)) | tee /one\nARG WAIT=0\nRUN sleep $WAIT\n";
    let context = bench.context("killed", &[("Dockerfile", text)]);
    let mut build = bench.solo.command(&["build", "--build-arg", "WAIT=1000", &context]);
    let mut client = build.stderr(Stdio::piped()).spawn().expect("ctl starts");
    let mut lines = std::io::BufRead::lines(std::io::BufReader::new(client.stderr.take().expect("a pipe")));
    assert!(lines.any(|line| line.expect("text").contains("RUN sleep")));
    bench.solo.kill_agent();
    assert!(!client.wait().expect("it is our child").success());
    bench.solo.start_again();
    let said = bench.said(&[&context]);
    assert!(said.contains("CACHED") && !said.contains("ran 2"), "{said}");
}
