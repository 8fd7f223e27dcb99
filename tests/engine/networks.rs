//! Networks as people have them, through `ctl`: containers that find each other by name, on one network and on several.

use itest::host::Host;
use itest::names::Asking;
use itest::registry::{ADDRESS, Registry};
use itest::solo::Solo;
use itest::{image, inventory, wait};

use crate::{SOON, scratch};

/// Runs until it is told to end, and answers with its name on port 80.
fn server(solo: &Solo<'_>, name: &str, options: &[&str]) {
    let image = format!("{ADDRESS}/busybox:1");
    let line = format!("trap exit TERM; busybox nc -ll -p 80 -e echo {name} & wait");
    solo.ctl(&[&["run", "-d", "--name", name], options, &[&image, "sh", "-c", &line]].concat());
    wait::until("it listens", SOON, || match asked(solo, name, "127.0.0.1") {
        answer if answer == name => Ok(()),
        answer => Err(answer),
    });
}

/// What answers when `from` asks for `name`; nothing when there is none.
fn asked(solo: &Solo<'_>, from: &str, name: &str) -> String {
    let output = solo.try_ctl(&["exec", from, "sh", "-c", &format!("nc -w 60 {name} 80 </dev/null")]);
    String::from_utf8_lossy(&output.stdout).trim().to_owned()
}

#[test]
fn containers_find_each_other_by_name_on_their_networks_only() {
    let host = Host::new("networks");
    let dir = scratch();
    let _registry = Registry::with_busybox(&host, dir.path());
    let solo = Solo::start(&host, dir.path());
    let before = inventory::of(&host, dir.path());

    let id = solo.ctl(&["network", "create", "--subnet", "10.5.0.0/16", "--label", "tier=web", "front"]);
    solo.ctl(&["network", "create", "--internal", "back"]);
    server(&solo, "web", &["--network", "name=front,alias=shop,ip=10.5.0.7"]);
    server(&solo, "db", &["--network", "back", "--network-alias", "store"]);
    server(&solo, "app", &["--network", "front", "--network", "back"]);
    for (from, name, answer) in [
        ("app", "web", "web"),
        ("app", "shop", "web"),
        ("app", "db", "db"),
        ("app", "store", "db"),
        ("web", "app", "app"),
        ("db", "app", "app"),
        ("web", "db", ""),
        ("db", "web", ""),
    ] {
        assert_eq!(asked(&solo, from, name), answer, "{from} asks for {name}");
    }

    let shown = solo.json(&["network", "inspect", "front"]);
    assert_eq!((&shown[0]["id"], &shown[0]["labels"]["tier"]), (&id.trim().into(), &"web".into()));
    let template = "{{range .IPAM.Config}}{{.Subnet}}{{end}} {{range .Containers}}{{.Name}} {{end}}";
    let said = solo.ctl(&["network", "inspect", "-f", template, "front"]);
    let mut words: Vec<&str> = said.split_whitespace().collect();
    words.sort_unstable();
    assert_eq!(words, ["10.5.0.0/16", "app", "web"]);
    let web = solo.json(&["inspect", "web"]);
    assert_eq!(web[0]["networks"]["front"]["ip_address"], "10.5.0.7", "{web}");
    assert_eq!(solo.ctl(&["ps", "--filter", "network=back", "--format", "{{.Names}}"]), "app\ndb\n");

    // A container that runs joins and leaves.
    solo.ctl(&["network", "connect", "--alias", "www", "back", "web"]);
    assert_eq!((asked(&solo, "db", "www").as_str(), asked(&solo, "web", "db").as_str()), ("web", "db"));
    solo.ctl(&["network", "disconnect", "back", "web"]);
    assert_eq!((asked(&solo, "db", "www").as_str(), asked(&solo, "web", "db").as_str()), ("", ""));

    let (code, said) = solo.refused(&["network", "rm", "back"]);
    assert!(code == 6 && said.contains("in use"), "{code}: {said}");
    solo.ctl(&["rm", "-f", "web", "db", "app"]);
    assert_eq!(solo.ctl(&["network", "rm", "front"]), "front\n");
    assert_eq!(solo.ctl(&["network", "prune", "--force"]), "back\n");
    assert_eq!(solo.ctl(&["network", "ls", "--format", "{{.Name}}"]), "bridge\nhost\nnone\n");
    wait::until("nothing is left", SOON, || {
        let left = inventory::added(&before, &inventory::of(&host, dir.path()));
        if left.is_empty() { Ok(()) } else { Err(left) }
    });
}

#[test]
fn a_full_host_name_is_known_inside_and_outside() {
    let host = Host::new("hostnames");
    let dir = scratch();
    let _registry = Registry::with_busybox(&host, dir.path());
    let solo = Solo::start(&host, dir.path());
    solo.ctl(&["network", "create", "front"]);
    server(&solo, "one", &["--network", "front", "--hostname", "box.corp.example"]);
    server(&solo, "two", &["--network", "front", "--hostname", "two", "--domainname", "corp.example"]);
    for (container, full, short) in [("one", "box.corp.example", "box"), ("two", "two.corp.example", "two")] {
        let hosts = solo.ctl(&["exec", container, "cat", "/etc/hosts"]);
        assert!(hosts.lines().any(|line| line.ends_with(&format!("\t{full} {short}"))), "{hosts}");
        assert_eq!(solo.ctl(&["exec", container, "hostname", "-f"]).trim(), full);
        for from in ["one", "two"] {
            assert_eq!(asked(&solo, from, full), container, "{from} asks for {full}");
        }
    }
    solo.ctl(&["rm", "-f", "one", "two"]);
}

#[test]
fn a_question_that_comes_while_the_agent_is_restarted_is_answered_late() {
    let host = Host::new("late");
    let dir = scratch();
    let registry = Registry::start(&host, dir.path());
    registry.push("busybox", "1", &image::busybox(&["sleep", "100000"]));
    let mut solo = Solo::start(&host, dir.path());
    let image = format!("{ADDRESS}/busybox:1");
    solo.ctl(&["run", "-d", "--name", "web", &image]);
    let asking = Asking::from(&solo.json(&["inspect", "web"])[0]["state"]["pid"]);
    let known = asking.find("web").expect("an answer");
    assert!(known.is_some());
    for _ in 0..2 {
        solo.kill_agent();
        asking.ask("web").expect("somebody holds the port");
        solo.start_after_death();
        assert_eq!(asking.answer().expect("the next agent answers"), known);
    }
    solo.ctl(&["rm", "-f", "web"]);
}

#[test]
fn what_makes_no_network_is_refused_with_the_reason() {
    let host = Host::new("nonets");
    let dir = scratch();
    let solo = Solo::start(&host, dir.path());
    solo.ctl(&["network", "create", "--subnet", "10.5.0.0/16", "taken"]);
    for (line, words) in [
        (&["create", "taken"][..], "already"),
        (&["create", "--subnet", "10.5.7.0/24", "other"], "10.5."),
        (&["create", "--gateway", "10.6.0.1", "other"], "--subnet"),
        (&["create", "--driver", "ipvlan", "other"], "ipvlan"),
        (&["create", "--config-only", "other"], "not taken"),
        (&["rm", "bridge"], "predefined"),
        (&["inspect", "nobody"], "nobody"),
        (&["connect", "taken", "nobody"], "nobody"),
        (&["ls", "--filter", "colour=red"], "colour"),
    ] {
        let (_, said) = solo.refused(&[&["network"], line].concat());
        assert!(said.contains(words), "{line:?}: {said}");
    }
    for options in
        [&["--network", "nobody"][..], &["--network", "host", "--network", "taken"], &["--ip", "x"]]
    {
        solo.refused(&[&["create"], options, &["roadstead/hello"]].concat());
    }
    assert_eq!(solo.ctl(&["ps", "-aq"]), "");
}
