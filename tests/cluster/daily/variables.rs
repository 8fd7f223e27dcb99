//! A stack's variables: one at a time, over the project's env files, and apart from those of other environments.

use itest::programs;
use serde_json::Value;

use super::assert_has;
use crate::app::on_nodes;

const SHOP: &str = "services:
  web: {<<: *task, env_file: .env}
  db:
    <<: *task
    env_file: db.env
    environment: {PASSWORD: '${DB_PASSWORD:?}'}
  cache: {<<: *task, image: '${CACHE_IMAGE:-busybox}'}
";

#[test]
fn one_variable_changes_and_the_others_stay() {
    on_nodes(1, |app| {
        app.compose(SHOP);
        app.write(".env", "SITE=from the repository\nMODE=plain\n");
        app.write("secret.env", "TUNING=fast\n");
        assert_has(&app.fails("up -d", 6), "DB_PASSWORD");

        app.ctl("env set --generate DB_PASSWORD");
        assert_has(&app.fails("up -d", 6), "ctl env import -p app --env-file db.env FILE");
        app.ctl("env import --env-file db.env secret.env");
        app.ctl("up -d");
        let password = app.ctl("env get DB_PASSWORD").trim().to_owned();
        assert_eq!([app.variable("db", "PASSWORD"), app.variable("db", "TUNING")], [&password, "fast"]);
        assert_has(&app.fails("env set --generate DB_PASSWORD", 4), "unset it first");

        // Without a terminal it is saved, shown as a plan, and not deployed.
        let others = ["app_db", "app_cache"].map(|service| app.task_ids(service));
        let said = app.said("env set SITE=$new='x'");
        assert!(said.contains("1 service changes") && said.contains("ctl env deploy -p app"), "{said}");
        assert_eq!(app.variable("web", "SITE"), "from the repository");
        assert_has(&app.said("status"), "does not run with version 3 of its variables yet");

        // It needs no files.
        programs::succeed(app.command("env deploy -p app --yes").current_dir("/"));
        assert_eq!([app.variable("web", "SITE"), app.variable("web", "MODE")], ["$new='x'", "plain"]);
        assert_eq!(["app_db", "app_cache"].map(|service| app.task_ids(service)), others);
        assert_has(&app.said("up -d"), "no changes");

        assert_eq!(app.typed("env set MODE=typed", &[("Deploy now? [Y/n]", b"\n")]).0, 0);
        assert_eq!(app.variable("web", "MODE"), "typed");
        assert!(app.piped("two\nlines\n", "env set --yes NOTE").status.success());
        assert_eq!(app.variable("web", "NOTE"), "two\nlines");

        app.ctl("env undo --no-deploy");
        app.ctl("env undo --yes");
        assert_eq!([app.variable("web", "NOTE"), app.variable("web", "MODE")], ["unset", "plain"]);
        app.ctl("env unset --yes SITE");
        assert_eq!(app.variable("web", "SITE"), "from the repository");
        assert_has(&app.fails("env unset --yes DB_PASSWORD", 6), "ctl env undo -p app");
        app.ctl("env undo");

        assert_has(&app.said("env set --yes CACHE_IMAGE=other"), "wait for a deploy of its Compose files");
        let listed: Value = serde_json::from_str(&app.ctl("env ls -o json")).unwrap();
        assert_eq!((&listed[0]["value"], &listed[0]["deployed"]), (&"other".into(), &false.into()));
        assert_eq!((&listed[1]["name"], &listed[1]["value"]), (&"DB_PASSWORD".into(), &Value::Null));

        for line in [
            "env ls",
            "env history",
            "audit ls",
            "stack revisions -o json",
            "events --cluster --since 1h --until 0s",
        ] {
            assert!(!app.said(line).contains(&password), "{line}");
        }
        assert_has(&app.said("env history"), "added DB_PASSWORD");
    });
}

#[test]
fn values_that_no_service_has_are_not_on_the_disks_of_controllers_and_outlive_their_restart() {
    on_nodes(1, |app| {
        app.ctl("env set -p shop TOKEN=a-marker-that-is-secret");
        app.cluster.controllers.kill(0, "KILL");
        app.cluster.controllers.restart(0);

        assert_eq!(app.laptop.wait_for_success("env get -p shop TOKEN"), "a-marker-that-is-secret\n");
        let found = programs::output(
            std::process::Command::new("grep")
                .args(["-rlD", "skip", "a-marker-that-is-secret"])
                .arg(app.cluster.root()),
        );
        assert_eq!(String::from_utf8_lossy(&found.stdout), "");
    });
}

#[test]
fn changes_at_the_same_time_are_all_kept() {
    on_nodes(1, |app| {
        let setters = Vec::from_iter(
            (0..8).map(|number| app.command(&format!("env set -p shop V{number}=1")).spawn().unwrap()),
        );
        for mut setter in setters {
            assert!(setter.wait().unwrap().success());
        }

        assert_eq!(app.ctl("env ls -p shop").lines().count(), 9);
    });
}

#[test]
fn production_s_env_file_reaches_staging_neither_in_a_mount_nor_in_an_image() {
    on_nodes(1, |app| {
        let file = |keys: &str| {
            app.compose(&format!(
                "services:\n  web: {{<<: *task, environment: ['DB=${{DB_PASSWORD}}'], {keys}}}"
            ));
        };
        app.write(".env", "DB_PASSWORD=of-production\n");
        app.write("Dockerfile", "FROM busybox\nCOPY . /app\n");
        file("");
        app.ctl("up -d");
        app.ctl("env set -p staging DB_PASSWORD=of-staging");

        file("volumes: ['.:/app:ro']");
        assert_has(&app.fails("up -d -p staging --yes", 6), "a service mounts that file");
        file("build: ., image: built");
        assert_has(&app.fails("up -d -p staging --yes", 6), "add .env to .dockerignore");

        app.write(".dockerignore", ".env\n");
        app.ctl("up -d -p staging");
        assert_eq!(app.sh("staging_web", "ls /app/.env 2>/dev/null || echo $DB"), "of-staging\n");
    });
}

#[test]
fn advice_names_the_right_variables_and_a_forgotten_file_or_an_edit_without_effect_is_noticed() {
    on_nodes(1, |app| {
        app.compose("services:\n  web: {<<: *task, env_file: .env}");
        assert_has(&app.fails("up -d --preview try", 6), "ctl env import -p app --previews FILE");

        app.ctl("env set SITE=of-the-stack");
        assert_has(&app.said("status --all"), "stack app has variables, but is not deployed");
        std::fs::copy(app.project.join("compose.yaml"), app.project.join("production.yaml")).unwrap();
        app.ctl("up -d -f production.yaml");

        app.write(".env", "SITE=edited\nMORE=1\n");
        let said = app.fails("up -d", 2);
        assert_has(&said, "was deployed with  -f production.yaml");
        assert_has(&said, "the stack's own value of SITE is used, not that in .env");
    });
}

#[test]
fn staging_and_previews_do_not_get_the_secrets_of_production() {
    on_nodes(1, |app| {
        app.compose("services:\n  web: {<<: *task, env_file: .env, environment: ['DB=${DB_PASSWORD}']}");
        app.write(".env", "DB_PASSWORD=of-production\nSIGNING_KEY=signs-for-production\n");
        app.write("staging.env", "DB_PASSWORD=of-staging\n");
        app.ctl("up -d");
        app.ctl("env set --yes API_TOKEN=only-for-production");

        let said = app.fails("up -d -p staging --env-file staging.env", 2);
        assert_has(&said, "staging would get the same DB_PASSWORD, SIGNING_KEY as stack app, from .env");

        // Once it has variables, not even --yes lets a forgotten one through.
        app.ctl("env import -p staging staging.env");
        assert_has(&app.fails("up -d -p staging --yes", 6), "ctl env set -p staging SIGNING_KEY=VALUE");
        app.ctl("-p staging env set --generate SIGNING_KEY");
        app.ctl("up -d -p staging");
        assert_eq!(
            [app.variable("staging_web", "DB"), app.variable("staging_web", "API_TOKEN")],
            ["of-staging", "unset"]
        );

        app.ctl("env set --previews DB_PASSWORD=of-previews SIGNING_KEY=of-previews-too");
        app.ctl("up -d --preview try");
        assert_eq!(
            [app.variable("app-try_web", "DB"), app.variable("app-try_web", "API_TOKEN")],
            ["of-previews", "unset"]
        );
        assert_eq!(app.variable("web", "DB"), "of-production");
    });
}
