//! Networks from the pool, for Docker's clients too: as confined as others, never used before, and given up when memory is low.

use std::path::Path;
use std::process::{Command, Output};

use itest::host::Host;
use itest::solo::Solo;
use itest::{programs, stand_ins, wait};

use crate::scratch;

/// What a container can see of others before it, without what differs for each: its address and its range of IDs.
const LOOK: &str = "ls /tmp /dev/shm /sys/class/net; ip -o -4 address | wc -l; ip route | wc -l; ip neigh
    cd /sys/class/net; cat eth0/mtu eth0/statistics/tx_packets lo/statistics/tx_packets
    cd /proc; cat net/tcp net/tcp6 net/udp net/raw net/unix sys/net/ipv4/ip_default_ttl; grep Icmp: net/snmp
    grep -E 'Cap|Uid' self/status; awk '{print $1, $3}' self/uid_map self/gid_map";
const PLANT: &str = "touch /tmp/planted /dev/shm/planted; ping -c1 $GATEWAY || ! nc $GATEWAY 9
    httpd -p 81 -h /tmp; wget -qO- 127.0.0.1:81/planted";
const ADMINISTER: &str = "ip address add 10.99.0.1/24 dev eth0; ip link set eth0 mtu 1300";

fn start<'h>(host: &'h Host, root: &Path) -> Solo<'h> {
    let solo = Solo::start_with(host, root, &["--network-pool", "1"]);
    let archive = root.join("busybox.tar.gz");
    std::fs::write(&archive, stand_ins::busybox()).expect("/tmp is writable");
    solo.run(&format!("image import {} busybox", archive.display()));
    solo
}

fn docker(solo: &Solo<'_>, line: &str) -> Command {
    let mut command = solo.host.command("docker");
    command.arg(format!("--host=unix://{}/data/run/docker.sock", solo.root().display()));
    command.args(line.split_whitespace());
    command
}

/// Runs a script that knows `$GATEWAY`, and whose first line of output is the container's short ID.
fn run(solo: &Solo<'_>, flags: &str, script: &str) -> Output {
    let script = format!("hostname; GATEWAY=$(ip route | awk '/default/ {{print $3}}'); {script}");
    programs::output(docker(solo, &format!("run --rm {flags} busybox sh -ec")).arg(script))
}

fn namespaces(solo: &Solo<'_>) -> Vec<String> {
    let files = std::fs::read_dir(solo.root().join("data/run/netns")).expect("the agent has made it");
    files.flatten().map(|file| file.file_name().to_string_lossy().into_owned()).collect()
}

/// As [`run`], again and again until a container has had a network that was there before it. Returns the script's output.
fn run_pooled(solo: &Solo<'_>, flags: &str, script: &str) -> String {
    wait::until("a container gets a network from the pool", wait::SOON, || {
        let pooled = namespaces(solo);
        let output = run(solo, flags, script);
        assert!(output.status.success(), "{}", programs::said(&output));
        let said = String::from_utf8_lossy(&output.stdout);
        let (id, said) = said.split_once('\n').expect("it prints its name");
        pooled.iter().find(|name| name.starts_with(id)).map(|_| said.to_owned()).ok_or(id.to_owned())
    })
}

#[test]
fn a_container_finds_no_socket_address_setting_or_file_of_the_one_before_it() {
    for (flags, more) in [("", ""), ("--cap-drop NET_RAW", ""), ("--cap-add NET_ADMIN", ADMINISTER)] {
        let dir = scratch();
        let host = Host::new("planted");
        let solo = start(&host, dir.path());
        let first = programs::said(&run(&solo, flags, LOOK));
        let (_, made_on_demand) = first.split_once('\n').unwrap();
        let setting = format!("{flags} --sysctl net.ipv4.ip_default_ttl=33");
        let planted = run_pooled(&solo, &setting, &format!("{PLANT}\n{more}\n{LOOK}"));
        assert!(["planted\n", "\n33\n", ":0051 "].iter().all(|trace| planted.contains(trace)), "{planted}");
        assert_eq!(run_pooled(&solo, flags, LOOK).trim(), made_on_demand.trim(), "{flags}");
    }
}

#[test]
fn a_pooled_network_gives_raw_sockets_that_cannot_send_as_another() {
    let dir = scratch();
    let host = Host::new("raw");
    let solo = start(&host, dir.path());
    run_pooled(&solo, "", "arping -f -w 30 $GATEWAY");
    let forge = "OTHER=${GATEWAY%.*}.222; ip address add $OTHER/32 dev eth0; arping -q -f -w 1 -s $OTHER $GATEWAY || echo dropped";
    assert_eq!(run_pooled(&solo, "--cap-add NET_ADMIN", forge), "dropped\n");

    // The network that it was lent does not fit any more.
    let must = |line| programs::succeed(&mut docker(&solo, line));
    must("network create --subnet 10.77.0.0/24 second");
    must("create --name both busybox arping -f -w 30 -I eth1 10.77.0.1");
    must("network connect second both");
    must("start --attach both");
    must("start --attach both");
}

#[test]
fn when_docker_run_returns_its_container_is_gone_and_name_and_port_are_free() {
    let dir = scratch();
    let host = Host::new("gone");
    let solo = start(&host, dir.path());
    for flags in ["--name one -p 8080:80", "--name one -p 8080:80", "--name one -v /data"] {
        // So many files take longer to delete than the next command takes to start.
        let output = run(&solo, flags, "seq 10000 | xargs touch; exit 7");
        assert_eq!(output.status.code(), Some(7), "{}", programs::said(&output));
        let id = String::from_utf8_lossy(&output.stdout);
        let inspected = programs::output(&mut docker(&solo, &format!("container inspect {id}")));
        assert!(programs::said(&inspected).contains("No such container"), "{inspected:?}");
        for list in ["ps --all --quiet", "volume ls --quiet"] {
            assert_eq!(programs::succeed(&mut docker(&solo, list)), "");
        }
    }
}

#[test]
fn the_pool_is_given_up_while_memory_is_low_and_leaves_no_rules() {
    let dir = scratch();
    let host = Host::new("low");
    let mut solo = start(&host, dir.path());
    let has_rules = || host.sh("nft list tables").contains("table bridge");
    run_pooled(&solo, "", "true");
    solo.kill_agent();
    solo.start_again();
    wait::until_true("the rules of the killed agent are gone", || !has_rules());
    run_pooled(&solo, "", "true");
    let low = dir.path().join("meminfo");
    std::fs::write(&low, "MemTotal: 8000000 kB\nMemAvailable: 700000 kB\n").unwrap();
    host.sh(&format!("mount --bind {} /proc/meminfo", low.display()));
    assert!(run(&solo, "", "true").status.success());
    wait::until_true("the pool is empty", || namespaces(&solo).is_empty());
    host.sh("umount --lazy /proc/meminfo");
    run_pooled(&solo, "", "true");
    solo.stop();
    assert!(!has_rules());
}
