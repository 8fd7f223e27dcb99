//! Nodes at several providers and at home, 40 ms apart, which all join with the same command.

use std::process::Command;

use itest::host::{
    Access::{Cloud, Home, Public},
    Internet,
};
use itest::{programs, wait};

use super::fleet::{Fleet, MARKER, all_paths_carry, path, recovers, serve};
use crate::{SOON, scratch};

#[test]
fn five_sites_reach_each_other_unread_while_relays_die_and_addresses_change() {
    let internet = Internet::default();
    let dir = scratch();
    let sites: Vec<_> = (1..)
        .zip([Public, Cloud, Public, Home, Home])
        .map(|(number, access)| internet.site(number, access))
        .collect();
    let fleet = Fleet::start(sites.iter().map(|site| &site.host), dir.path());
    serve(&fleet, 3, "--publish 8080:80 --route web.test=80,tls=off");

    let captured = internet.capture(|| {
        all_paths_carry(&fleet, &[0, 1, 2, 3, 4]);
        for port in [80, 8080] {
            let mut missing = vec!["n0", "n1", "n2", "n3", "n4"];
            wait::closely(&format!("all tasks answer on port {port} of a home"), SOON, || {
                let url = format!("127.0.0.1:{port}/?{MARKER}");
                let node = programs::outcome(sites[4].host.command("curl").args([
                    "-sSf",
                    "-m",
                    "30",
                    "-H",
                    "Host: web.test",
                    &url,
                ]))?;
                missing.retain(|name| *name != node.trim());
                if missing.is_empty() { Ok(()) } else { Err(format!("not {missing:?}")) }
            });
        }
    });
    assert!(captured.len() > 20_000_000, "{} bytes were captured", captured.len());
    let search =
        programs::output_of(Command::new("grep").env("LC_ALL", "C").args(["-a", "-c", MARKER]), &captured);
    assert_eq!(programs::said(&search).trim(), "0");
    assert_eq!(fleet.run("service logs web").lines().count(), 5);
    fleet.run("volume ls --node n4");
    fleet.wait_for_success("status");
    assert!(path(&fleet, 3, 1, |path| path["relay"].is_null())["round_trip_ms"].as_f64() >= Some(40.0));

    recovers(&fleet, 4, 3, "a home gets another address", || internet.renumber(&sites[3], 14));
    recovers(&fleet, 4, 2, "a server gets another address", || internet.renumber(&sites[2], 13));
    fleet.wait_for_output("node ls", "203.0.113.13");
    fleet.wait_for_success("status");
    path(&fleet, 3, 4, |path| path["relay"] == "n0");
    recovers(&fleet, 3, 4, "the relay dies, with the only controller", || internet.disconnect(&sites[0]));
}

#[test]
fn a_database_moves_from_one_home_to_another_and_keeps_a_copy() {
    let internet = Internet::default();
    let dir = scratch();
    // The manager does not know its public address either.
    let sites = [internet.site(1, Cloud), internet.site(2, Home), internet.site(3, Home)];
    let fleet = Fleet::start(sites.iter().map(|site| &site.host), dir.path());
    fleet.run("node pause n0");
    let archive =
        programs::succeed(Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/zoo/build")).arg("redis"));
    fleet.nodes[1..].iter().for_each(|node| drop(node.run(&format!("image load -q -i {archive}"))));
    fleet.run("volume create --driver cluster --opt size=256m --opt copies=1 data");
    fleet.run("service create --name db --no-resolve-image --mount source=data,target=/data localhost/zoo/redis:1 redis-server --appendonly yes");
    fleet.wait_for_output("exec db.1 redis-cli set note kept", "OK");
    fleet.wait_for_success("status");

    let other = if fleet.spread("db").contains_key("n1") { "n2" } else { "n1" };
    fleet.run(&format!("volume move data --to {other}"));
    assert_eq!(fleet.wait_for_tasks("db", 1)[0]["node"], other);
    fleet.wait_for_output("exec db.1 redis-cli get note", "kept");
}

#[test]
fn a_small_mtu_is_found_although_fragments_and_icmp_are_dropped() {
    let internet = Internet::default();
    let dir = scratch();
    let sites = [internet.site(1, Public), internet.site(2, Cloud)];
    let fleet = Fleet::found(sites.iter().map(|site| &site.host), dir.path());
    let token = fleet.run("cluster token");
    fleet.nodes[1].run(&format!("cluster join --advertise 203.0.113.2 --token {token} 203.0.113.1"));
    // It shrinks under running tasks.
    serve(&fleet, 0, "");
    sites.iter().for_each(|site| {
        site.edge().block(&["ip length > 1400", "ip frag-off & 0x3fff != 0", "ip protocol icmp"]);
    });
    for (encrypt, mtu) in [(true, 1278), (false, 1338)] {
        fleet.run(&format!("cluster update --encrypt={encrypt}"));
        for (from, to) in [(0, 1), (1, 0)] {
            path(&fleet, from, to, |path| path["encrypted"] == encrypt && path["mtu"] == mtu);
        }
        all_paths_carry(&fleet, &[0, 1]);
    }
    fleet.wait_for_success("status");
}
