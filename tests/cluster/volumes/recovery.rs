//! Backups of a stack and of the cluster, and the guide's recovery after every disk is lost.

use std::time::Instant;

use itest::{programs, wait};

use super::backups::{KEYS, serve_s3};
use super::{App, TIMEOUT, on_nodes, writer};

const GUIDE: &str = include_str!("../../../docs/how-to/recovery.md");

/// The guide's commands, for this store and these folders.
fn guide(app: &App<'_>, to: &str) -> [String; 5] {
    let blocks = GUIDE.split("```sh\n").skip(1).filter_map(|rest| rest.split("```").next());
    let here = |line: &str| {
        line.replace("s3:https://s3.example/prod", to)
            .replace("s3.env", &app.project.join("s3.env").to_string_lossy())
            .replace("/var/lib/roadstead/controller", &app.cluster.controllers.data(0).to_string_lossy())
    };
    blocks.flat_map(str::lines).map(here).collect::<Vec<_>>().try_into().expect("the guide has five commands")
}

fn run(app: &App<'_>, line: &str) -> Result<String, String> {
    let output = match line.split_once(' ') {
        Some(("ctl", rest)) => programs::output(&mut app.command(rest)),
        _ => programs::output(
            app.cluster.host.command(programs::ours("controller")).args(line.split(' ').skip(1)),
        ),
    };
    if output.status.success() { Ok(programs::said(&output)) } else { Err(programs::said(&output)) }
}

/// A stack with a built image, a secret and a certificate; the same image is also pushed.
fn deploy_site(app: &App<'_>) {
    app.write("busybox.tar.gz", itest::stand_ins::busybox());
    app.write("Dockerfile", "FROM scratch\nADD busybox.tar.gz /\nRUN echo built >/index.html");
    app.write("token", "sesame");
    app.write("site.yaml", "
services:
  web: {build: ., init: true, command: httpd -f -h /, secrets: [token], volumes: [/uploads, 'cache:/cache'], x-route: 'site.test=80,tls=internal'}
volumes: {cache: {x-backup: false}}
secrets: {token: {file: token}}");
    app.ctl("deploy --yes -p site -f site.yaml");
    app.sh("site_web.1", "echo photo | tee /uploads/file >/cache/file");
    app.ctl("registry enable registry.test --tls internal");
    let token = app.ctl("registry token create ci --access push --repository *");
    app.ctl("image tag --node n0 busybox registry.test/tools:1");
    app.laptop.wait_for_success(&format!(
        "login --node n0 registry.test --username any --password {}",
        token.trim()
    ));
    app.laptop.wait_for_success("image push --node n0 registry.test/tools:1");
}

fn certificate(app: &App<'_>) -> String {
    let resolve = format!("site.test:443:{}", app.hosts[0].address());
    wait::until("the site answers", TIMEOUT, || {
        programs::outcome(app.laptop.host.command("curl").args([
            "-fsSk",
            "-w",
            "%{certs}",
            "--resolve",
            &resolve,
            "https://site.test",
        ]))
    })
}

/// Deletes every disk, and recovers. `databases` adds PostgreSQL and Redis, with clients that write all the time.
fn recover(nodes: usize, databases: bool) {
    on_nodes(nodes, |app| {
        app.ctl("cluster update --lost-after 300s");
        let (_server, to) = serve_s3(app);
        app.write("s3.env", format!("RESTIC_PASSWORD=open-sesame\n{KEYS}"));
        let [enable, create, dry_run, restore, status] = guide(app, &to);
        let writers = databases
            .then(|| writer::deploy_distributed(app, "{driver: cluster, driver_opts: {size: 256m}}", ""));
        deploy_site(app);
        let served = certificate(app);
        run(app, &enable).expect("backups are enabled");
        let backed_up = Instant::now();
        wait::until("a backup is complete", TIMEOUT, || run(app, &create));
        app.write("password", "another-one");
        app.ctl("backup password password");
        assert!(run(app, &dry_run).is_err_and(|said| said.contains("wrong password")));
        app.write("s3.env", format!("RESTIC_PASSWORD=another-one\n{KEYS}"));
        assert!(
            run(app, &dry_run)
                .expect("the backup is complete")
                .contains("ok       volume site_web.1.uploads")
        );

        app.cluster.controllers.kill(0, "KILL");
        std::fs::remove_dir_all(app.cluster.controllers.data(0)).expect("the controller had data");
        for node in &mut app.cluster.nodes {
            node.power_off(app.lan);
            std::fs::remove_dir_all(node.data()).expect("the node had data");
        }
        run(app, &restore).expect("the state is restored");
        app.cluster.controllers.restart_and_wait(0);
        assert!(run(app, &status).is_err_and(|said| said.contains("waits for hosts to join as n0")));
        app.cluster.nodes.iter_mut().for_each(|node| node.power_on(app.lan));
        wait::until("the cluster is healthy", 2 * TIMEOUT, || run(app, &status));

        assert_eq!(app.sh("site_web.1", "cat /uploads/file /run/secrets/token; ls /cache"), "photo\nsesame");
        assert_eq!(certificate(app), served);
        app.ctl("image pull --node n0 registry.test/tools:1");
        for writer in writers.iter().flatten() {
            writer.verify(app.laptop.host, Some(backed_up));
        }

        std::fs::remove_dir_all(app.root().join("store/shop/site_web.1.uploads/index"))
            .expect("it has backups");
        assert!(run(app, &dry_run).is_err_and(|said| said.contains("FAILED   volume site_web.1.uploads")));
    });
}

#[test]
fn a_cluster_comes_back_from_its_destination_as_the_guide_says() {
    recover(1, false);
}

#[test]
fn databases_on_three_nodes_come_back_with_every_row_of_the_last_backup() {
    recover(3, true);
}

#[test]
fn a_lost_image_of_an_earlier_revision_fails_no_backup() {
    on_nodes(1, |app| {
        app.write("busybox.tar.gz", itest::stand_ins::busybox());
        let deploy = |app: &App<'_>, version: u8| {
            app.write("Dockerfile", format!("FROM scratch\nADD busybox.tar.gz /\nENV VERSION={version}"));
            app.deploy("services: {web: {build: ., init: true, command: sleep 9999}}");
        };
        deploy(app, 1);
        app.reinstall(0);
        app.write("keys", "RESTIC_PASSWORD=open-sesame");
        app.ctl(&format!("backup enable {}/store --secret-file keys", app.root().display()));
        app.refused("backup create", "service app_web; deploy it again");
        deploy(app, 2);
        app.ctl("backup create");
    });
}

#[test]
fn the_volumes_of_a_stack_return_to_one_instant_across_nodes() {
    on_nodes(2, |app| {
        app.ctl("cluster update --lost-after 300s");
        app.write("keys", "RESTIC_PASSWORD=sesame");
        // Each round adds a row to the database and then a file to the site, so the two never differ by more than one.
        app.deploy(&format!("
services:
  db:
    <<: *task
    command: [sh, -c, 'cp /data/rows /at-start; exec nc -ll -p 80 -e sh -c \"echo >>/data/rows; wc -l </data/rows\"']
    volumes: ['db:/data']
    deploy: {{placement: {{constraints: [node.hostname==n0]}}}}
  web:
    <<: *task
    command: [sh, -c, 'cp /data/files /at-start; while sleep 0.05; do nc db 80 >>/data/files; done']
    volumes: ['web:/data']
    deploy: {{placement: {{constraints: [node.hostname==n1]}}}}
volumes:
  db: {{driver: cluster, driver_opts: {{size: 256m}}, x-backup: &backup {{to: {}/store, secret: keys}}}}
  web: {{x-backup: *backup}}
secrets: {{keys: {{file: keys}}}}", app.root().display()));
        app.laptop.wait_for_success("exec app_web.1 test -s /data/files");
        let at = itest::ctl::text(&app.laptop.json(&["stack", "backup", "app"])[0], "created_at");
        app.refused("stack restore --at 24h app", "has no backup until");
        assert!(app.said(&format!("stack restore --at {at} app")).contains("of one instant"));
        let [rows, files] = [("app_db.1", "wc -l"), ("app_web.1", "tail -n 1")].map(|(task, count)| {
            app.sh(task, &format!("{count} </at-start")).trim().parse::<u32>().expect("a number")
        });
        assert!(rows == files || rows == files + 1, "{rows} rows for {files} files");
    });
}

#[test]
fn a_backup_does_not_count_for_a_destination_that_was_set_while_it_ran() {
    on_nodes(1, |app| {
        let root = app.root().display();
        app.write("keys", "RESTIC_PASSWORD=open-sesame");
        // The hook of one volume holds up the backup of the whole stack.
        app.deploy(&format!("
services: {{db: {{<<: *task, volumes: ['data:/data', 'slow:/slow']}}}}
volumes:
  data:
  slow: {{x-backup: {{to: {root}/own, secret: keys, before: 'touch /begun; until test -e /go; do sleep 0.1; done'}}}}
secrets: {{keys: {{file: keys}}}}"));
        app.add_row("monday");
        let enable = |folder| app.ctl(&format!("backup enable {root}/{folder} --secret-file keys"));
        enable("old");
        let mut create = app.command("backup create");
        let running = std::thread::spawn(move || programs::output(&mut create));
        app.laptop.wait_for_success("exec app_db.1 test -e /begun");
        enable("new");
        app.sh("app_db.1", "touch /go");
        let output = running.join().expect("ctl ends");
        assert!(programs::said(&output).contains("the destination was changed"), "{output:?}");
        let backup_at = |name| app.volume(name)["cluster"]["backup_at"].clone();
        assert!(backup_at("app_slow").is_string());
        assert!(backup_at("app_data").is_null());
        assert!(app.laptop.json(&["backup", "status"])["last_backup_at"].is_null());

        app.ctl("backup create");
        assert!(backup_at("app_data").is_string());
        app.add_row("tuesday");
        app.ctl("volume restore app_data");
        assert_eq!(app.rows(), "monday");
    });
}
