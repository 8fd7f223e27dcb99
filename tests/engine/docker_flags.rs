//! Command lines from scripts for Docker, run by `ctl` against a real agent.

use itest::host::Host;
use itest::solo::Solo;

use crate::images::load;
use crate::scratch;

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

#[test]
fn scripts_for_docker_inspect_and_clean_up_a_host() {
    let host = Host::new("dflag");
    let dir = scratch();
    let solo = Solo::start(&host, dir.path());
    let ctl = |line: &str| solo.ctl(&words(line));
    let code = |line: &str| solo.refused(&words(line)).0;
    load(&solo, "box:1", &["true"]);

    assert_eq!(
        ctl("system info -f {{.Swarm.LocalNodeState}},{{.Containers}},{{.OSType}}"),
        "inactive,0,linux\n"
    );
    assert!(ctl("system events --since 1h --until 0s").contains(" image "));
    assert_eq!(ctl("images -aq"), ctl("images -q"));
    assert!(ctl("history --human=false --format {{.Size}} box:1").trim().parse::<u64>().is_ok());
    assert_eq!(code("create --pull never missing:1"), 125);
    ctl("create --name user --disable-content-trust --init=false -v used:/data box:1");

    for line in ["--label a=1 one", "--label a=1 --label keep two", "--label a=2 three", "plain"] {
        ctl(&format!("volume create {line}"));
    }
    assert_eq!(code("volume prune -af --filter until=1h"), 2);
    assert_eq!(ctl("volume prune -f --filter label=a"), "", "named volumes need --all");
    assert_eq!(ctl("volume prune -af --filter label=a=1 --filter label!=keep"), "one\n");
    assert_eq!(ctl("volume prune -f --filter all=true --filter label!=a"), "plain\n");
    let anonymous = ctl("volume create --label b");
    assert!(
        ctl("system prune -f --volumes --filter label=b").contains(&format!("Deleted volume: {anonymous}"))
    );
    assert_eq!(ctl("volume ls -q"), "three\ntwo\nused\n");

    let tree = dir.path().join("tree.tar").display().to_string();
    ctl(&format!("export -o {tree} user"));
    ctl(&format!("import {tree} --platform linux/arm64 swarm"));
    assert_ne!(code("rmi --platform linux/s390x swarm"), 0);
    assert!(ctl("rmi --no-prune --platform linux/arm64 swarm").contains("Untagged: "));
}
