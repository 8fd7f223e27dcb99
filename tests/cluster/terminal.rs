//! One container on this host, with a terminal: what a person types and sees.

use std::io::Write;
use std::process::Stdio;

use itest::dev::Dev;
use itest::host::Host;
use itest::image;
use itest::registry::{ADDRESS, Registry};

use crate::scratch;

#[test]
fn bash_runs_in_a_container_with_a_terminal() {
    let host = Host::new("tty");
    let dir = scratch();
    let registry = Registry::start(&host, dir.path());
    registry.push("debian", "12", &image::debian_bash());
    let dev = Dev::start(&host, dir.path(), &[]);

    // script(1) gives ctl a terminal of its own.
    let line = format!(
        "stty rows 33 cols 101; {} container run --rm -it {ADDRESS}/debian:12 bash",
        itest::programs::ours("ctl").display()
    );
    let mut command = host.command("script");
    command
        .args(["-qec", &line, "/dev/null"])
        .env("ROADSTEAD_CONFIG", dir.path().join("config.json"))
        .env("TERM", "dumb");
    let steps: [(&str, &[u8]); 4] = [
        ("# ", b"tty; stty size; cat /etc/debian_version; id -u\n"),
        ("# ", b"bash -c 'echo asleep $((6*7)); exec sleep 3600'\n"),
        // Ctrl-C reaches the program in the container, not ctl.
        ("asleep 42", b"\x03"),
        ("# ", b"echo still $((40+2)) here; exit 5\n"),
    ];
    let (code, text) = itest::screen::converse(&mut command, &steps);
    for expected in ["/dev/pts/0", "33 101", "still 42 here"] {
        assert!(text.contains(expected), "{expected:?} is missing in: {text}");
    }
    assert_eq!(code, 5, "{text}");
    assert_eq!(dev.json(&["container", "ls", "--all"]).as_array().map(Vec::len), Some(0));
}

#[test]
fn input_output_and_exit_codes_pass_through_pipes() {
    let host = Host::new("pipe");
    let dir = scratch();
    let _registry = Registry::with_busybox(&host, dir.path());
    let dev = Dev::start(&host, dir.path(), &[]);
    let name = format!("{ADDRESS}/busybox:1");
    let run = ["container", "run", "--rm", "-i", &name, "sh", "-c", "wc -c; echo oops >&2; exit 9"];
    let mut command = itest::ctl::ctl(&host, dev.root(), &run);
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().expect("ctl starts");
    let mut stdin = child.stdin.take().expect("stdin is piped");
    stdin.write_all(&vec![b'x'; 3_000_000]).expect("ctl reads");
    drop(stdin);
    let output = child.wait_with_output().expect("ctl ends");
    assert_eq!(String::from_utf8_lossy(&output.stdout).trim(), "3000000");
    assert!(String::from_utf8_lossy(&output.stderr).contains("oops"));
    assert_eq!(output.status.code(), Some(9));

    let many = ["container", "run", "--rm", &name, "seq", "1", "200000"];
    let text = dev.ctl(&many);
    assert_eq!(text.lines().count(), 200_000);
    assert_eq!(text.lines().last(), Some("200000"));
}
