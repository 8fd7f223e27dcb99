//! What a deploy does to a stack that exists: drift, removals, failures, cancellation, a controller that is killed.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;
use std::process::Stdio;

use itest::cluster::Cluster;
use itest::dev::Dev;
use itest::host::{Host, Lan};
use itest::{processes, programs, stand_ins, wait};

use super::Project;
use crate::SOON;

const APP: &str = "\
x-quick: &quick
  image: busybox
  init: true
  command: sleep 1000
  deploy:
    update_config: { monitor: 1s }
    rollback_config: { monitor: 1s }
services:
  api:
    <<: *quick
    environment: [MODE=one]
    ports: ['8080:80']
  side:
    <<: *quick
    depends_on: [api]
";

fn with_app(steps: impl FnOnce(&Project<'_>)) {
    let host = Host::new("deploy");
    let dir = crate::scratch();
    let dev = Dev::start(&host, dir.path(), &[]);
    stand_ins::provide(&dev, &[], "busybox");
    let app = Project::new(&dev, &host, "app");
    // As an editor on Windows saves it.
    app.write("compose.yaml", &format!("\u{feff}{}", APP.replace('\n', "\r\n")));
    assert!(app.ctl("deploy -y").contains("app: api 1/1  side 1/1     *:8080"));
    app.write("compose.yaml", APP);
    steps(&app);
    app.ctl("stack rm app");
    assert_eq!((app.names("service"), app.names("stack")), (vec![], vec![]));
    assert!(!app.ctl("network ls --cluster").contains("app_"));
    wait::until("the node forgets the stack's network", SOON, || match app.names("network") {
        names if names.iter().any(|name| name.starts_with("app_")) => Err(names.join(" ")),
        _ => Ok(()),
    });
}

#[test]
fn the_file_is_the_truth_but_for_replicas_that_it_does_not_state() {
    with_app(|app| {
        app.ctl("stack diff");
        app.ctl("service scale app_side=2");
        app.ctl("service update --force app_api");
        app.ctl("stack diff");
        app.ctl("service update --env-add BY_HAND=hidden app_api");
        let said = app.refused("stack diff", 10, "environment -BY_HAND");
        assert!(!said.contains("hidden"), "{said}");

        // Renamed: the old service has to give up its port first.
        app.write("compose.yaml", &APP.replace("api", "front"));
        let said = app.ctl("deploy -y");
        assert!(said.contains("app: 1 service is new, 1 is removed"), "{said}");
        assert!(said.contains("app: front 1/1  side 2/2"), "{said}");
        app.ctl("stack rollback -y app");
        assert_eq!(app.names("service"), ["app_api", "app_side"]);
    });
}

#[test]
fn a_failed_deploy_takes_back_what_it_added_and_removes_nothing() {
    with_app(|app| {
        let side = app.tasks("app_side");
        let networks = app.names("network");
        let broken = "  late:\n    image: busybox\n    command: sh -c 'echo out of tea; exit 3'\n    depends_on: [api]\n    \
                      networks: [extra]\n    secrets: [key]\nnetworks:\n  extra:\nsecrets:\n  key:\n    file: key\n";
        let kept = APP.split("  side:").next().unwrap_or_default();
        app.write("compose.yaml", &format!("{}{broken}", kept.replace("MODE=one", "MODE=two")));
        app.write("key", "k");
        let said = app.refused("deploy -y", 7, "the deploy of app failed: service app_late:");
        assert!(said.contains("exited with code 3") && said.contains("app_late.1 | out of tea"), "{said}");
        assert_eq!(
            app.ctl("exec app_api.1 sh -c env").lines().find(|line| line.starts_with("MODE")),
            Some("MODE=one")
        );
        assert_eq!(app.names("service"), ["app_api", "app_side"]);
        assert_eq!(
            (app.tasks("app_side"), app.names("network"), app.names("secret")),
            (side, networks, vec![])
        );
        app.refused("stack rollback -y app", 3, "has no earlier revision");
    });
}

/// A service that waits for a node with a label.
fn waiting(image: &str) -> String {
    let placement = "deploy: { placement: { constraints: [node.labels.gpu==yes] } }";
    format!("  gpu:\n    image: {image}\n    init: true\n    command: sleep 1000\n    {placement}\n")
}

#[test]
fn a_second_deploy_is_refused_until_the_first_is_cancelled() {
    with_app(|app| {
        app.write("compose.yaml", &format!("{APP}{}", waiting("busybox")));
        app.ctl("deploy -y --detach");
        app.refused("deploy -y", 4, "stack app is being changed by admin");
        assert!(app.ctl("stack cancel app").contains("app: api 1/1  side 1/1"));
        assert!(app.ctl("stack revisions app").contains("cancelled by admin"));
        // A removal does not wait for its turn.
        app.ctl("deploy -y --detach");
    });
}

#[test]
fn a_service_update_conflicts_only_with_a_change_of_the_spec() {
    with_app(|app| {
        // ctl asks the credential helper after it has read the service, and before it writes it.
        let helper = "docker-credential-meanwhile";
        let script = "/proc/$PPID/exe service update --detach $MEANWHILE app_api >/dev/null\n\
                      echo 'credentials not found in native keychain'; exit 1\n";
        app.write(helper, &format!("#!/bin/sh\n{script}"));
        std::fs::set_permissions(app.folder.join(helper), Permissions::from_mode(0o755)).unwrap();
        app.write("config.json", r#"{"credsStore": "meanwhile"}"#);
        let path = format!("{}:{}", app.folder.display(), std::env::var("PATH").unwrap());
        let update = |label: &str, meanwhile: &str| {
            let line = format!("service update --detach --with-registry-auth --label-add {label} app_api");
            let mut command = app.command(&line);
            command.env("PATH", &path).env("DOCKER_CONFIG", &app.folder).env("MEANWHILE", meanwhile);
            programs::output(&mut command)
        };

        let after_new_version = update("first=mine", "");
        let after_new_spec = update("second=mine", "--label-add third=theirs");

        assert!(after_new_version.status.success(), "{after_new_version:?}");
        assert_eq!(after_new_spec.status.code(), Some(4), "{after_new_spec:?}");
        let service = app.ctl("service inspect app_api");
        assert!(service.contains("first") && service.contains("third"), "{service}");
        assert!(!service.contains("second=mine") && !service.contains("\"second\""), "{service}");
    });
}

#[test]
fn a_deploy_outlives_its_client_and_the_controller() {
    let lan = Lan::new();
    let dir = crate::scratch();
    let hosts = [lan.host("n0")];
    let mut cluster = Cluster::start(&hosts, dir.path());
    let image = cluster.image();
    let file = dir.path().join("compose.yaml");
    let after = format!("  after:\n    image: {image}\n    init: true\n    depends_on: [gpu]\n");
    std::fs::write(&file, format!("services:\n{}{after}", waiting(&image))).expect("/tmp is writable");
    cluster.ctl(&["deploy", "-y", "--detach", "-c", &file.display().to_string(), "app"]);
    cluster.controllers.kill(0, "KILL");
    cluster.controllers.restart_and_wait(0);
    cluster.wait_for_nodes(1);
    assert!(!cluster.ctl(&["service", "ls"]).contains("app_after"), "it waits for gpu");
    cluster.ctl(&["node", "update", "--label-add", "gpu=yes", "n0"]);
    wait::until("the deploy completes", SOON, || match cluster.json(&["stack", "ls"])[0].clone() {
        stack if stack["status"] == "deployed" && stack["running"] == 2 => Ok(()),
        stack => Err(stack.to_string()),
    });
    cluster.ctl(&["stack", "rm", "app"]);
}

#[test]
fn a_watch_copies_changed_files_into_tasks_and_rebuilds() {
    with_app(|app| {
        let rules = "[{ action: sync, path: src, target: /src }, { action: rebuild, path: Dockerfile }]";
        let built = format!(
            "  built:\n    <<: *quick\n    image: built\n    build: {{ context: ., secrets: [token] }}\n    \
             develop: {{ watch: {rules} }}\nsecrets:\n  token:\n    environment: TOKEN\n"
        );
        app.write("compose.yaml", &format!("{APP}{built}"));
        app.write(".env", "TOKEN=one\n");
        app.write(
            "Dockerfile",
            "FROM busybox\nCOPY src /src\nRUN --mount=type=secret,id=token cp /run/secrets/token /made\n",
        );
        std::fs::create_dir(app.folder.join("src")).expect("/tmp is writable");
        app.write("src/page", "old");
        let said = std::fs::File::create(app.dev.root().join("watch.log")).expect("/tmp is writable");
        let mut command = app.command("deploy --yes --watch");
        let mut watch = command.stdout(Stdio::null()).stderr(said).spawn().expect("ctl starts");
        let has = |file: &str, text: &str| {
            wait::until(&format!("{file} is {text}"), SOON, || {
                let found = programs::said(&app.attempt(&format!("exec app_built.1 cat {file}")));
                let log = std::fs::read_to_string(app.dev.root().join("watch.log")).unwrap_or_default();
                if found.trim() == text && log.contains("watching") { Ok(()) } else { Err(found + &log) }
            });
        };
        has("/made", "one");
        let first = app.tasks("app_built");
        app.write("src/page", "new");
        has("/src/page", "new");
        assert_eq!(app.tasks("app_built"), first);
        app.edit("Dockerfile", "/made\n", "/made && echo two > /made\n");
        has("/made", "two");
        processes::kill(watch.id(), "INT");
        let ended = wait::until("Ctrl-C ends the watch", SOON, || {
            watch.try_wait().expect("it is our child").ok_or_else(|| "it runs".to_owned())
        });
        assert!(ended.success(), "{ended}");
    });
}
