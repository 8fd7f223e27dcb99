//! Failed builds, as `ctl` and Docker's classic client report them.

use itest::host::Host;
use itest::programs;
use itest::solo::Solo;

use crate::build::{Docker, busybox};
use crate::scratch;

#[test]
fn a_failed_build_has_the_exit_code_and_the_message_of_its_cause() {
    let host = Host::new("berr");
    let dir = scratch();
    let solo = Solo::start(&host, dir.path());
    let docker =
        Docker { socket: solo.root().join("data/run/docker.sock"), config: dir.path().join("config") };
    let base = dir.path().join("base.tar.gz");
    std::fs::write(&base, busybox().image(&[]).layer).expect("the directory is writable");
    docker.base(&base);
    let context = scratch();
    let write = |text: &str| std::fs::write(context.path().join("Dockerfile"), text).expect("it is writable");
    let context = context.path().to_string_lossy();

    for (dockerfile, expected, message) in [
        ("FROM busybox:1\nRUNN true", 6, "(did you mean RUN?)\nDockerfile:2:1"),
        ("FROM busybox:1\nRUN exit 7", 6, "exit code: 7\nDockerfile:2:1"),
        ("FROM busybox:1\nCOPY absent /", 6, "\"/absent\": not found in the build context"),
        ("FROM busybox:1\nRUN --network=host true", 6, "build with --allow network.host"),
        // Nothing listens on this port in the network namespace of the test.
        ("FROM localhost:5000/app", 5, "cannot reach registry localhost:5000"),
    ] {
        write(dockerfile);
        let (code, said) = solo.refused(&["build", &context]);
        assert_eq!((code, said.contains(message)), (expected, true), "{dockerfile}: {said}");
    }
    write("FROM busybox:1\nRUN exit 7");
    assert_eq!(solo.refused(&["build", "--network", "absent", &context]).0, 3);

    // Docker's classic client exits with the code of the failed command.
    let mut classic = docker.command(&["build", &context]);
    let output = programs::output(classic.env("DOCKER_BUILDKIT", "0"));
    let said = programs::said(&output);
    assert!(said.contains("The command '/bin/sh -c exit 7' returned a non-zero code: 7"), "{said}");
    assert_eq!(output.status.code(), Some(7));

    write("");
    let said = programs::said(&programs::output(&mut classic));
    assert!(
        said.contains("Error response from daemon: the Dockerfile (Dockerfile) cannot be empty"),
        "{said}"
    );
}
