//! Folders of the project and of hosts: edits beside a service's own writes, large ones, missing ones, and `~`.

use std::io::{BufRead, BufReader, Read};
use std::process::Stdio;

use itest::{programs, suite};

use super::WEB;
use crate::app::on_nodes;

#[test]
fn edits_arrive_beside_what_the_service_has_written_also_after_a_move_and_by_watch() {
    on_nodes(2, |app| {
        for folder in ["config", "src"] {
            std::fs::create_dir(app.project.join(folder)).unwrap();
        }
        app.write("config/app.conf", "1");
        app.write("src/old", "");
        app.deploy(
            "services: {web: {<<: *task, volumes: ['./config:/config', './inbox:/inbox', './src:/src:ro']}}",
        );
        app.sh("app_web.1", "echo log | tee /config/log /inbox/done");
        app.ctl(&format!("node drain --yes {}", app.runs_on("app_web")));
        app.sees("app_web.1", "cat /config/log", "log");

        std::fs::create_dir(app.project.join("inbox")).unwrap();
        app.write("inbox/first", "a");
        app.write("config/app.conf", "2");
        let mut watch =
            app.command("deploy --yes --watch").stdout(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap();
        let mut lines = BufReader::new(watch.stderr.take().unwrap()).lines();
        assert!(lines.any(|line| line.unwrap().to_lowercase().contains("watching")));
        assert_eq!(
            app.sh("app_web.1", "cat /config/* /inbox/first; rm /inbox/first; touch /tmp/same-task").trim(),
            "2log\na"
        );
        app.write("inbox/second", "b");
        app.write("config/app.conf", "3");
        std::fs::rename(app.project.join("src/old"), app.project.join("src/new")).unwrap();
        app.sees(
            "app_web.1",
            "echo $(cat /config/app.conf) /inbox/* /src/* /tmp/same*",
            "3 /inbox/done /inbox/second /src/new /tmp/same-task",
        );
        watch.kill().unwrap();
        watch.wait().unwrap();

        app.write("config/app.conf", "4");
        app.ctl("deploy --yes");
        assert_eq!(app.sh("app_web.1", "cat /config/app.conf; echo own >/config/app.conf").trim(), "4");
        app.write("config/app.conf", "5");
        app.refused("deploy --yes", "./config: both you and a service have changed app.conf");
        app.ctl("cp config/app.conf app_web.1:/config/");
        app.ctl("deploy --yes");
        assert_eq!(app.sh("app_web.1", "cat /config/*").trim(), "5log");
    });
}

#[test]
fn a_large_folder_reaches_every_node_and_comes_back_in_a_rollback_after_a_prune() {
    on_nodes(3, |app| {
        let bytes: u64 = suite::setting("ROADSTEAD_FOLDER_BYTES", 10_000_000);
        std::fs::create_dir(app.project.join("web")).unwrap();
        let mut noise = std::fs::File::open("/dev/urandom").unwrap().take(bytes);
        std::io::copy(&mut noise, &mut std::fs::File::create(app.project.join("web/pictures")).unwrap())
            .unwrap();
        let sum = programs::succeed(
            std::process::Command::new("md5sum").arg("web/pictures").current_dir(&app.project),
        );
        app.deploy("services: {web: {<<: *task, volumes: ['./web:/web:ro'], deploy: {mode: global}}}");
        app.ctl("stack diff");
        app.write("web/pictures", "small");
        app.ctl("deploy --yes");
        for node in ["n0", "n1", "n2"] {
            app.ctl(&format!("image prune --all --force --node {node}"));
        }
        app.ctl("stack rollback --yes app");
        for slot in 1..=3 {
            assert_eq!(app.sh(&format!("app_web.{slot}"), "cd /; md5sum web/pictures"), sum);
        }
    });
}

#[test]
fn missing_paths_are_created_once_and_a_home_folder_becomes_a_volume() {
    on_nodes(2, |app| {
        let data = app.root().join("srv/wiki/data");
        let mounts = format!(
            "'{}:/data', '~/notes:/notes', './absent.ini:/a.ini:ro', './absent.db:/a.db'",
            data.display()
        );
        app.write("compose.yaml", format!("{WEB}services: {{web: {{<<: *web, volumes: [{mounts}]}}}}"));
        for _ in 0..2 {
            programs::succeed(app.command("deploy --yes").env("HOME", app.root()));
        }
        app.sh("app_web.1", "touch /data/row /notes/row /a.db/row; test -d /a.ini");
        assert!(data.join("row").exists() && !app.root().join("notes").exists());
        programs::succeed(app.command("deploy --yes").env("HOME", "/home/other"));
        app.sh("app_web.1", "test -e /notes/row");

        std::fs::remove_dir_all(&data).unwrap();
        app.refused("service update --force app_web", "wiki/data");
        assert!(!data.exists());
    });
}
