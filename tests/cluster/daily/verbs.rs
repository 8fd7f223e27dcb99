//! Compose's verbs with Compose's names, and what they mean on a host that has containers too.

use std::process::Stdio;

use itest::dev::Dev;
use itest::host::Host;
use itest::programs::{self, Daemon};
use itest::registry::{ADDRESS, Registry};
use itest::wait;

use super::assert_has;
use crate::app::{TIMEOUT, on_nodes};

const SHOP: &str = "services:
  web:
    <<: *task
    command: sh -c 'echo web has started; exec httpd -f -h /etc'
    deploy: {replicas: 2}
    depends_on: [db]
  db: {<<: *task, command: sh -c 'echo db has started >&2; exec sleep 9999', volumes: ['data:/data']}
volumes: {data: {}}
";

#[test]
fn the_verbs_take_the_names_of_the_file_from_a_laptop() {
    on_nodes(2, |app| {
        app.compose(SHOP);
        assert_has(&app.fails("ps", 3), "stack app is not deployed");
        assert_has(&app.said("up -d --build"), "web 2/2");

        let listed = app.ctl("ps");
        assert_eq!(listed.matches("running   running").count(), 3, "{listed}");
        assert_eq!(app.ctl("ps --services"), "db\nweb\n");
        assert_eq!(app.ctl("ps -q db").lines().count(), 1);

        for line in ["logs web", "logs app_web", "logs --tail 5 web", "stack logs web", "compose logs web"] {
            let log = app.said(line);
            assert!(log.matches("web has started").count() == 2 && !log.contains("db has"), "{line}: {log}");
        }
        for line in ["logs", "logs web db", "stack logs"] {
            assert_eq!(app.said(line).matches("has started").count(), 3, "{line}");
        }
        assert_has(&app.ctl("logs db"), "db has started");
        assert_has(&app.fails("logs wbe", 3), "its services: db, web");
        let outside_the_folder = programs::said(&app.laptop.try_ctl(&["logs", "app_wbe"]));
        assert_has(&outside_the_folder, "the cluster has no service \"app_wbe\"");

        // A pipe arrives without -i, as in Compose.
        assert!(app.piped("a dump", "exec -T db tee /data/dump").status.success());
        assert_eq!(app.ctl("run --rm --no-deps db cat /data/dump"), "a dump");
        assert_eq!(app.piped("", "run --rm db false").status.code(), Some(1));
        assert_has(&app.typed("exec db tty", &[]).1, "/dev/pts/");
        assert_ne!(app.ctl("exec --index 1 web hostname"), app.ctl("exec web.2 hostname"));

        app.ctl("cp db:/data/dump copy");
        app.ctl("cp copy app_web:/tmp/copy");
        assert_eq!(app.ctl("exec web cat /tmp/copy"), "a dump");

        let _forward = Daemon(app.command("port-forward web 8000:80").stdout(Stdio::null()).spawn().unwrap());
        wait::until("the port is forwarded", TIMEOUT, || app.laptop.curl("http://127.0.0.1:8000/passwd"));

        let web = app.task_ids("app_web");
        let db = app.task_ids("app_db");
        assert_eq!(app.ctl("restart web"), "app_web\n");
        assert!(
            app.task_ids("app_web").iter().all(|task| !web.contains(task)) && app.task_ids("app_db") == db
        );
        app.ctl("stack restart");
        assert_ne!(app.task_ids("app_db"), db);
        assert_has(&app.said("up -d"), "no changes");

        assert_has(&app.said("stack ps"), "app_db.1");
        assert_has(&app.said("stack revisions"), "current");
        assert_has(&app.fails("stop web", 9), "ctl service scale app_web=0");
        app.ctl("service scale app_db=0");
        assert_has(&app.said("up -d"), "db 1/1");

        app.ctl("down");
        assert_has(&app.said("down"), "is not deployed");
        app.ctl("up -d");
        assert_eq!(app.ctl("exec db cat /data/dump"), "a dump");
        assert_has(&app.fails("down -v", 2), "--yes");
    });
}

#[test]
fn up_deploys_only_the_named_services_and_removes_none_unasked() {
    on_nodes(1, |app| {
        let file = |version: u32, more: &str| {
            format!(
                "services:\n  web: {{<<: *task, environment: [V={version}]}}\n  db: {{<<: *task, environment: [V={version}], volumes: ['data:/d']}}\n{more}\nvolumes: {{data: {{}}}}"
            )
        };
        app.compose(&file(1, "  worker: {<<: *task}"));
        app.ctl("up -d");

        app.compose(&file(2, ""));
        app.ctl("up -d --scale web=2 web");
        assert_eq!([app.variable("web", "V"), app.variable("db", "V")], ["2", "1"]);
        assert_eq!((app.task_ids("app_web").len(), app.task_ids("app_worker").len()), (2, 1));

        assert_has(&app.fails("up -d", 2), "--remove-orphans");
        app.ctl("up -d --remove-orphans");
        assert_eq!(app.ctl("ps --services"), "db\nweb\n");

        // Enter agrees to a usual plan, and not to the loss of a database.
        app.compose("services:\n  web: {<<: *task}");
        for line in ["deploy", "up -d --remove-orphans"] {
            let (code, screen) = app.typed(line, &[("[y/N]", b"\n")]);
            assert!(code == 1 && screen.contains("removes a service with data: db"), "{screen}");
        }
        assert_has(&app.fails("up -d --remove-orphans", 2), "--yes");
        assert_eq!(app.typed("down", &[("[y/N]", b"\n")]).0, 1);
        assert_has(&app.fails("stack rm", 2), "--force");
        assert_eq!(app.ctl("ps --services"), "db\nweb\n");

        app.ctl("-p other up -d");
        assert_eq!(app.ctl("-p other ps --services"), "web\n");
    });
}

#[test]
fn a_folder_with_only_a_dockerfile_is_offered_its_compose_file_and_gets_an_address() {
    on_nodes(1, |app| {
        app.write(
            "Dockerfile",
            "FROM busybox\nEXPOSE 3000\nCMD [\"httpd\", \"-f\", \"-p\", \"3000\", \"-h\", \"/etc\"]\n",
        );
        assert_has(&app.fails("up -d", 6), "ports: [\"3000:3000\"]");

        app.ctl("route update --default-domain apps.test");
        let (code, screen) = app.typed("up -d", &[("Save it as compose.yaml?", b"\n")]);
        assert!(
            code == 0 && screen.contains("x-route: 3000") && screen.contains("https://app.apps.test"),
            "{screen}"
        );

        let address = format!("app.apps.test:443:{}", app.hosts[0].address());
        wait::until("the address answers", TIMEOUT, || {
            programs::outcome(app.laptop.host.command("curl").args([
                "-fsSk",
                "--resolve",
                &address,
                "https://app.apps.test/passwd",
            ]))
        });
    });
}

#[test]
fn on_a_host_its_containers_come_first_and_the_output_points_to_the_stack() {
    let host = Host::new("verbs");
    let dir = crate::scratch();
    let _registry = Registry::with_busybox(&host, dir.path());
    let dev = Dev::start(&host, dir.path(), &[]);
    let folder = dir.path().join("shop");
    std::fs::create_dir(&folder).unwrap();

    let image = format!("{ADDRESS}/busybox:1");
    let service =
        format!("{{image: '{image}', init: true, command: sleep 9999, environment: [WHO=service]}}");
    std::fs::write(
        folder.join("compose.yaml"),
        format!("services: {{web: {service}, db: {service}, worker: {service}}}"),
    )
    .unwrap();
    let run = |line: &str| programs::output(dev.command(&itest::ctl::words(line)).current_dir(&folder));
    let out = |line: &str| String::from_utf8(run(line).stdout).unwrap();
    assert!(run("up -d").status.success());
    assert!(run(&format!("run -d --init --name web -e WHO=container {image} sleep 9999")).status.success());

    assert_has(&out("exec web env"), "WHO=container");
    assert_has(&programs::said(&run("exec web true")), "for the service, write shop_web");
    for line in
        ["exec shop_web env", "compose exec web env", "exec db env", "run --rm db env", "run --rm worker env"]
    {
        assert_has(&out(line), "WHO=service");
    }

    assert!(out("ps").starts_with("CONTAINER"), "{}", out("ps"));
    assert_has(&programs::said(&run("ps")), "ctl compose ps");
    assert!(run("ps -q").stderr.is_empty());
    // Scripts ask so whether a container exists. As in Docker, `db` could be the beginning of an ID.
    assert_eq!(run("container inspect worker").status.code(), Some(3));

    let tasks = dev.running("shop_web");
    assert_eq!(out("restart web"), "web\n");
    assert_eq!(dev.running("shop_web")[0]["id"], tasks[0]["id"]);
}
