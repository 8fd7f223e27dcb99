//! What people expect a program in a container to be allowed to do, because it is so with Docker: each without an
//! option, or with the one that Docker has for it.

use itest::host::Host;
use itest::image;
use itest::registry::{ADDRESS, Registry};
use itest::solo::Solo;

use super::on_a_host;
use crate::scratch;

#[test]
fn a_network_serves_those_who_ask_for_rights_over_it() {
    on_a_host("flags-w", |bench| {
        let gateway = "$(busybox ip route | grep default | cut -d' ' -f3)";
        let ping = format!("busybox ping -c 1 -w 60 {gateway} | grep -c ' 0% packet'");
        assert_eq!(bench.sh(&["--cap-add", "NET_RAW"], &ping), "1\n", "this one makes its packets itself");
        let raw = format!("busybox arping -c 1 -w 60 -I eth0 {gateway} 2>&1 | grep -c -i reply");
        assert_eq!(bench.sh(&[], &format!("{raw} || true")), "0\n", "its network is the host's");
        assert_eq!(bench.sh(&["--cap-add", "NET_RAW"], &raw), "1\n");

        // As clients of private networks do it.
        let tunnel = "busybox tunctl -t vpn0 >/dev/null && busybox ip addr add 192.0.2.1/24 dev vpn0 && \
                      busybox ip link set vpn0 up && busybox ip route add 198.51.100.0/24 dev vpn0 && ls /sys/class/net";
        let out = bench.sh(&["--cap-add", "NET_ADMIN", "--device", "/dev/net/tun"], tunnel);
        assert_eq!(out, "eth0\nlo\nvpn0\n");

        // Such a container is confined like all others, comes back like them, and takes what is sent into it.
        let id = bench.start(&["--cap-add", "NET_ADMIN", "--name", "vpn"]);
        assert_eq!((bench.status(&id, "NoNewPrivs"), bench.status(&id, "Seccomp")), ("1".into(), "2".into()));
        assert!(!bench.proc(&id, "uid_map").starts_with("         0          0"), "its users are its own");
        bench.solo.ctl(&["restart", "-t", "0", "vpn"]);
        bench.solo.ctl(&["exec", "vpn", "busybox", "ip", "link", "set", "eth0", "mtu", "1300"]);
        let (_, said) = bench.solo.refused(&["exec", "vpn", "busybox", "mount", "-t", "tmpfs", "x", "/mnt"]);
        assert!(said.contains("not permitted") || said.contains("denied"), "{said}");
        // Rights over its own network are none over that of others: it sends in nobody else's name.
        let spoof = "busybox ip addr add 10.0.0.77/8 dev eth0; busybox ping -c 1 -w 2 -I 10.0.0.77 $(busybox ip route | \
                     grep default | cut -d' ' -f3) | grep -c ' 0% packet' || true";
        assert_eq!(bench.solo.ctl(&["exec", "vpn", "sh", "-c", spoof]), "0\n");
        bench.solo.ctl(&["rm", "-f", "vpn"]);
    });
}

#[test]
fn who_serves_on_the_hosts_network_may_take_its_low_ports() {
    on_a_host("flags-x", |bench| {
        let serve = "busybox httpd -p 127.0.0.1:81 2>&1 && echo serves";
        assert_eq!(bench.sh(&["--network", "host"], serve), "serves\n");
        let private =
            ["run", "--rm", "--network", "host", "--userns", "private", &bench.image, "sh", "-c", serve];
        let said = itest::programs::said(&bench.solo.try_ctl(&private));
        assert!(said.contains("ermission denied") && said.contains("--userns private"), "{said}");
    });
}

#[test]
fn users_count_as_those_of_another_container_where_that_is_wished() {
    on_a_host("flags-y", |bench| {
        let db = bench.start(&["--name", "db", "-v", "run:/run"]);
        let client = bench.start(&["--userns", "container:db", "-v", "run:/run"]);
        assert_eq!(bench.proc(&client, "uid_map"), bench.proc(&db, "uid_map"));
        let other = bench.start(&["-v", "run:/run"]);
        assert_ne!(bench.proc(&other, "uid_map"), bench.proc(&db, "uid_map"));
        bench.start(&["--name", "rootful", "--userns", "host"]);
        assert!(bench.refused(&["--userns", "container:rootful"]).contains("--userns host"));
        assert!(bench.refused(&["--userns", "container:db", "--pid", "container:db"]).contains("userns"));
    });
}

/// Programs that are root's whoever starts them, as `sudo` is.
#[test]
fn setuid_programs_work_by_an_option_and_by_a_setting_of_the_host() {
    let host = Host::new("flags-z");
    let dir = scratch();
    let registry = Registry::start(&host, dir.path());
    let mut tree = image::busybox_tree(&["etc/passwd", "bin/su"]);
    tree.file("etc/passwd", 0o644, b"root::0:0::/root:/bin/sh\nana:x:1000:1000::/:/bin/sh\n");
    tree.file("bin/su", 0o4755, &std::fs::read("/bin/busybox").expect("busybox-static is installed"));
    registry.push("su", "1", &tree.image(&["sh"]));
    let image = format!("{ADDRESS}/su:1");
    let become_root = |solo: &Solo<'_>, options: &[&str]| {
        let line = [&["run", "--rm", "-u", "ana"], options, &[&image, "su", "-c", "id -u"]].concat();
        itest::programs::said(&solo.try_ctl(&line))
    };
    let solo = Solo::start(&host, dir.path());
    assert!(!become_root(&solo, &[]).contains("0\n"), "{}", become_root(&solo, &[]));
    assert_eq!(become_root(&solo, &["--security-opt", "no-new-privileges=false"]), "0\n");
    drop(solo);
    let solo = Solo::start_with(&host, dir.path(), &["--no-new-privileges=false"]);
    assert_eq!(become_root(&solo, &[]), "0\n");
    assert_ne!(become_root(&solo, &["--security-opt", "no-new-privileges"]), "0\n");
    assert!(solo.ctl(&["info"]).contains("may gain privileges"));
}
