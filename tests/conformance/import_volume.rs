//! `ctl volume import --from-docker` against a real Docker Engine.

use itest::ctl::words;
use itest::host::Host;
use itest::solo::Solo;
use itest::stand_ins;

use crate::beside::Dockerd;
use crate::{Docker, clients, scratch};

const FILL: &str =
    "cd /data; mkdir -m 700 base; seq 99999 >base/rows; ln base/rows link; ln -s /etc out; mkfifo pipe
    chown -hR 999:998 .; chmod 2750 .";
const SHOW: &str = "cd /data; md5sum link; find . | sort | xargs stat -c '%N %u:%g %a %F'; stat -c %h link";

#[test]
fn a_volume_that_is_in_use_arrives_with_its_owners_and_docker_is_left_as_it_was() {
    let dir = scratch();
    let ours = Host::new("ours");
    let theirs = Host::new("theirs");
    let solo = Solo::start(&ours, dir.path());
    let (_dockerd, engine) = Dockerd::start(&theirs, dir.path());
    let docker = Docker {
        program: clients().pop().expect("a client is installed"),
        host: format!("unix://{}", engine.socket.display()),
        config: dir.path().join("config"),
    };
    let archive = dir.path().join("busybox.tar.gz").display().to_string();
    std::fs::write(&archive, stand_ins::busybox()).expect("the test's directory is writable");
    solo.ctl(&["image", "import", &archive, "busybox"]);
    docker.run(&["import", &archive, "busybox"]);
    docker.run(&words(
        "run --detach --name db --network none --stop-timeout 0 --volume old:/data busybox sleep 9999",
    ));
    let expected = docker.run(&["exec", "db", "sh", "-ec", &format!("{FILL}; {SHOW}")]);

    solo.ctl(&["volume", "import", "new", "old", "--pause", "--from-docker", &docker.host]);
    let arrived = solo.ctl(&["run", "--rm", "--volume", "new:/data", "busybox", "sh", "-ec", SHOW]);
    assert_eq!(arrived.trim(), expected.trim());
    assert_eq!(docker.run(&words("ps --all --format {{.Names}}={{.State}}")).trim(), "db=running");
}
