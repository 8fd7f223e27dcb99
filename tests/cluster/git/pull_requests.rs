//! Each open pull request has a preview on a clone of staging's PostgreSQL, until it is closed.

use std::process::Command;

use itest::programs;

use super::{forge, leaves_nothing, serve_webhooks};
use crate::shell::with_cluster;

const COMPOSE: &str = "services:
  web:
    image: $IMAGE
    init: true
    entrypoint: [/www/busybox, httpd, -f, -h, /www]
    stop_signal: KILL
    volumes: ['./www:/www:ro']
    x-route: ${HOST:-shop.test}=80,tls=off
    depends_on: {db: {condition: service_healthy}}
  db:
    image: $IMAGE
    environment: {POSTGRES_PASSWORD: sesame}
    volumes: ['data:/var/lib/postgresql/data']
    healthcheck: {test: pg_isready -h 127.0.0.1, interval: 1s, retries: 120}
volumes: {data: {}}
";
/// Adds the query as a row, and shows all rows.
const ROWS: &str = r#"#!/bin/sh
printf 'Content-Type: text/plain\r\n\r\n'
PGPASSWORD=sesame psql -qAt -h db -U postgres -c 'create table if not exists rows (name text)' \
    -c "insert into rows values (nullif('$QUERY_STRING', ''))" -c "select string_agg(name, ' ') from rows"
"#;

#[test]
fn a_pull_request_shows_the_rows_of_staging_writes_only_its_own_and_leaves_nothing() {
    with_cluster(3, |shell, cluster| {
        serve_webhooks(shell, cluster, 0);
        let _gitea = forge(shell);
        let archive = programs::succeed(
            Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/zoo/build")).arg("postgres"),
        );
        shell.run(&format!("on n0 load -i {}; on n0 tag localhost/zoo/postgres:1 $UP/postgres:15; on n0 push $UP/postgres:15", archive.trim()));
        shell.run("mkdir -p shop/www/cgi-bin; cp $(which busybox) shop/www");
        shell.write("shop/compose.yaml", COMPOSE.replace("$IMAGE", &shell.run("echo $UP/postgres:15")));
        shell.write("shop/www/cgi-bin/rows", ROWS);
        shell.run("chmod +x shop/www/cgi-bin/rows; push first; HOST=staging.test ctl deploy -y -p staging -f shop/compose.yaml");
        shell.until("page staging.test 'cgi-bin/rows?old'", "old");
        shell.run(
            "ctl user allow ci --add 'volume=staging_*'; echo KEY=of-production | ctl secret create env -",
        );
        shell.run("follow --env-secret env --previews --data-from staging --preview-domain preview.test --max-previews 1; add_webhook");
        let inventory = "for kind in service secret volume network; do ctl $kind ls -q | sort; done; for node in n?; do on $node ps -aq; on $node volume ls -q; done";
        let before = shell.run(inventory);

        let open = |head: &str| {
            shell.run(&format!(
                r#"api repos/dora/shop/pulls '{{"base": "main", "head": "{head}", "title": "a"}}'"#
            ))
        };
        let close = |number: u32| {
            shell.run(&format!(r#"api repos/dora/shop/pulls/{number} '{{"state": "closed"}}' PATCH"#))
        };
        shell.run("git -C shop switch -qc one; sed -i 's/^    init.*/&\\n    environment: [\"SEEN=one-$KEY-\"]/' shop/compose.yaml; push one");
        open("one");
        shell.until("statuses", "roadstead/shop/preview success http://shop-pr-1.preview.test");
        assert_eq!(
            shell.run("page shop-pr-1.preview.test 'cgi-bin/rows?new'; page staging.test cgi-bin/rows"),
            "old new\nold"
        );
        shell.says("ctl exec shop-pr-1_web.1 env", "SEEN=one--");

        // With these two, the first is on the list's second page.
        shell.run(r#"api orgs '{"username": "strangers"}'; api repos/dora/shop/forks '{"organization": "strangers"}'"#);
        open("strangers:one");
        shell.run(
            "git -C shop switch -qc broken; rm shop/compose.yaml; push broken; git -C shop switch -q one",
        );
        open("broken");
        shell.until("ctl status", "pull requests without a preview: 1;");
        shell.run("git -C shop reset -q HEAD~; echo rebased >shop/www/index.html; push rebased");
        shell.until("statuses", "success");
        assert_eq!(
            shell.run("page shop-pr-1.preview.test; page shop-pr-1.preview.test cgi-bin/rows"),
            "rebased\nold new"
        );

        close(1);
        shell.until("ctl status", "stack shop-pr-3 does not run commit");
        close(3);
        leaves_nothing(shell, "shop-pr");
        assert_eq!(shell.run(inventory), before);
        assert_eq!(shell.run("page staging.test cgi-bin/rows"), "old");
    });
}
