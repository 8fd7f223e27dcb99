//! Everything that the earlier programs stored is there, and works, when these have taken their place.

use std::path::Path;

use itest::controllers::Controllers;
use itest::ctl::words;
use itest::host::{Host, Lan};
use itest::registry::{ADDRESS, Registry};
use itest::solo::Solo;
use itest::{image, programs, wait};
use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, unshare};

use crate::{SOON, before, generation_before, ids, replace_agent};

pub(crate) fn take_all(folder: Option<&Path>) {
    for name in ["controller", "agent", "ctl"] {
        programs::take(name, folder);
    }
}

#[test]
fn an_agent_has_its_images_volumes_networks_containers_and_logs() {
    let host = Host::new("data");
    let dir = itest::scratch();
    let registry = Registry::start(&host, dir.path());
    registry.push("busybox", "1", &image::busybox(&["sleep", "100000"]));
    // The first agents cannot unpack an image where mounts are shared.
    std::thread::scope(|scope| {
        scope.spawn(|| {
            unshare(CloneFlags::CLONE_NEWNS).expect("we are root");
            let private = MsFlags::MS_REC | MsFlags::MS_PRIVATE;
            mount(None::<&str>, "/", None::<&str>, private, None::<&str>).expect("we are root");
            upgrade_an_agent(&host, dir.path());
        });
    });
}

fn upgrade_an_agent(host: &Host, root: &Path) {
    take_all(Some(&before()));
    let mut solo = Solo::start(host, root);
    let busybox = format!("{ADDRESS}/busybox:1");
    solo.ctl(&words("network create back"));
    let options = "--network back --volume data:/data --publish 8080:80 --stop-timeout 0";
    solo.ctl(&words(&format!("run -d --name web {options} {busybox} httpd -f -h /data")));
    solo.ctl(&["exec", "web", "sh", "-c", "echo volume > /data/index.html; echo layer > /mark"]);
    solo.ctl(&words("container commit web mine:1"));
    let drivers =
        [("local", "--log-opt max-size=16k --log-opt compress=true"), ("json-file", "--log-opt max-file=1")];
    for (driver, options) in drivers {
        solo.ctl(&words(&format!("run --name {driver} --log-driver {driver} {options} {busybox} seq 2000")));
    }
    let lists = ["image ls --quiet mine", "volume ls --quiet", "network ls --quiet", "ps --all --quiet"];
    let lines = lists.into_iter().chain(["logs --timestamps local", "logs --timestamps json-file"]);
    let stored = |solo: &Solo<'_>| lines.clone().map(|line| solo.ctl(&words(line))).collect::<Vec<_>>();
    let expected = stored(&solo);
    let keeper = solo.keeper_pid();
    assert!(expected.iter().all(|listed| !listed.is_empty()), "{expected:?}");

    take_all(None);
    solo.kill_agent();
    solo.start_again();
    assert_eq!((stored(&solo), solo.keeper_pid()), (expected.clone(), keeper));
    let is_whole = |solo: &Solo<'_>| {
        assert_eq!(solo.ctl(&words("exec web cat /mark /data/index.html")), "layer\nvolume\n");
        assert_eq!(solo.ctl(&words("run --rm mine:1 cat /mark")), "layer\n");
        let by_name = format!("run --rm --network back {busybox} busybox wget -qO- http://web/");
        let mut by_port = host.command("curl");
        by_port.arg("http://127.0.0.1:8080/");
        for mut get in [solo.command(&words(&by_name)), by_port] {
            wait::until("the server answers", SOON, || {
                let output = programs::output(&mut get);
                if output.stdout == b"volume\n" { Ok(()) } else { Err(programs::said(&output)) }
            });
        }
    };
    is_whole(&solo);

    // With the agent the earlier keeper ends, too.
    solo.stop();
    solo.start_again();
    assert_eq!(stored(&solo), expected);
    solo.ctl(&words("container start web"));
    is_whole(&solo);
}

/// All agents first, then the controller.
#[test]
fn a_controller_has_its_services_secrets_users_and_backups() {
    let lan = Lan::new();
    let dir = itest::scratch();
    let hosts = [lan.host("d0"), lan.host("d1")];
    take_all(Some(&before()));
    let mut group = Controllers::start(&hosts, dir.path());
    let mut agents: Vec<_> = (0..2).map(|place| group.node(place)).collect();
    group.wait_for_nodes(2);
    let root = dir.path().display();
    std::fs::write(dir.path().join("value"), "correct horse").expect("the test's directory is writable");
    let shell = "--mount type=bind,source=/bin/busybox,target=/bin/cat,readonly";
    for line in [
        format!("secret create password {root}/value"),
        format!("config create settings {root}/value"),
        format!("user create dora --role viewer --out {root}/dora"),
        "network create --driver overlay back".to_owned(),
        "node update --label-add disk=ssd n0".to_owned(),
        format!(
            "service create --name web --secret password --config settings --network back {shell} roadstead/hello"
        ),
        "service update --env-add A=1 web".to_owned(),
        "service create --detach --name nightly --mode replicated-job --schedule @yearly roadstead/hello"
            .to_owned(),
        format!("cluster backup {root}/backup --passphrase-file {root}/value"),
    ] {
        group.ctl(&words(&line));
    }
    // The same `ctl` asks before and after, so that only what is stored can differ.
    programs::take("ctl", None);
    let lists = ["secret ls", "config ls", "user ls", "service revisions web", "service ls --quiet"];
    let stored =
        |group: &Controllers<'_>| lists.map(|line| group.ctl(&words(&format!("--output json {line}"))));
    let expected = stored(&group);
    let tasks = ids(&group, "web");
    let audit = group.try_json(&["audit", "ls"]);

    take_all(None);
    (0..2).for_each(|place| replace_agent(&group, &mut agents, place));
    crate::works(&group, "all agents before the controllers");
    for place in 0..2 {
        group.kill(place, "TERM");
        group.restart(place);
        group.wait_for_voters(2);
    }
    assert_eq!((stored(&group), ids(&group, "web")), (expected.clone(), tasks));
    let entries =
        |audit: Result<serde_json::Value, String>| audit.ok().and_then(|all| all.as_array().cloned());
    let then = entries(audit);
    let now = entries(group.try_json(&["audit", "ls"]));
    assert!(then.zip(now).is_some_and(|(then, now)| !then.is_empty() && now.ends_with(&then)));
    let mut dora = itest::ctl::ctl(&hosts[0], dir.path(), &words("node inspect n0"));
    assert!(
        programs::succeed(dora.env("ROADSTEAD_CONFIG", dir.path().join("dora/config.json"))).contains("ssd")
    );
    group.ctl(&words("service rollback web"));
    assert_eq!(
        group.ctl(&words("exec web.1 /bin/cat /run/secrets/password /settings")),
        "correct horse".repeat(2)
    );

    (0..2).for_each(|place| group.kill(place, "KILL"));
    std::fs::remove_dir_all(group.data(0)).expect("nothing uses it");
    let restore = format!("restore {root}/backup --passphrase-file {root}/value --data-dir {root}/c0");
    programs::succeed(hosts[0].command(programs::ours("controller")).args(words(&restore)));
    group.restart(0);
    group.wait_for_voters(1);
    assert_eq!(stored(&group), expected);
}

#[test]
fn operators_keep_their_rights_and_their_limits() {
    let lan = Lan::new();
    let dir = itest::scratch();
    let hosts = [lan.host("u0")];
    take_all(Some(&before()));
    let mut group = Controllers::start(&hosts, dir.path());
    let mut node = group.node(0);
    group.wait_for_nodes(1);
    let root = dir.path().display();
    // Rules for access to the host came with generation 5.
    let has_rules = generation_before() >= 5;
    let shell =
        if has_rules { "--mount type=bind,source=/bin/busybox,target=/bin/true,readonly" } else { "" };
    for line in [
        format!("user create ops --role operator --out {root}/ops"),
        format!("user create blog --role operator --service blog* --out {root}/blog"),
        "network create --driver overlay back".to_owned(),
        "service create --name blog --network back roadstead/hello".to_owned(),
        format!("service create --name shop --network back {shell} roadstead/hello"),
    ] {
        group.ctl(&words(&line));
    }
    if has_rules {
        group.ctl(&words("user allow ops mount=/bin exec"));
    }
    let check = |when: &str| {
        let mut commands = vec![
            ("ops", format!("service create --detach --name ops-{when} {shell} roadstead/hello"), 0),
            ("blog", format!("service create --detach --name blog-{when} roadstead/hello"), 0),
            ("blog", format!("service update --detach --env-add A={when} blog"), 0),
            ("blog", "service ps shop".to_owned(), 0),
            ("blog", "service scale --detach shop=2".to_owned(), 8),
        ];
        if has_rules {
            commands.push(("ops", "exec shop.1 /bin/true".to_owned(), 0));
            commands.push(("ops", "service update --detach --cap-add SYS_ADMIN shop".to_owned(), 8));
        }
        for (user, line, code) in commands {
            let mut ctl = itest::ctl::ctl(&hosts[0], dir.path(), &words(&line));
            ctl.env("ROADSTEAD_CONFIG", dir.path().join(user).join("config.json"));
            let output = ctl.output().expect("ctl starts");
            assert_eq!(output.status.code(), Some(code), "{when} the upgrade, as {user}: {line}: {output:?}");
        }
    };
    check("before");

    take_all(None);
    group.kill(0, "TERM");
    group.restart(0);
    group.wait_for_voters(1);
    node.kill_agent();
    node.start_agent();
    group.wait_for_nodes(1);
    check("after");
}
