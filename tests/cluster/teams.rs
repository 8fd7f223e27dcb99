//! Several teams on one cluster. The stack `marked` is the other team's: all its names begin with that word, and all its
//! values contain `sesame`.

mod every_call;
mod jobs;
mod rights;
mod work;

use crate::shell::Shell;

const MARKED: &str = r#"
name: marked
services:
  db:
    image: registry.test/marked/db:1
    command: [sh, -c, 'echo marked-log; cp /run/secrets/keys /data; exec httpd -f -p 5432']
    stop_signal: KILL
    environment: {PASSWORD: sesame}
    networks: [back, default]
    ports: ["8099:5432"]
    volumes: ["data:/data"]
    secrets: [keys]
    configs: [app]
    x-route: "marked.test=5432,request-header=Authorization:sesame"
    deploy: {update_config: {monitor: 1s}, placement: {constraints: [node.hostname==n0]}}
networks: {back: {internal: true}}
volumes: {data: {driver: cluster, x-backup: {to: "${HOME}/backups", secret: keys}}}
secrets: {keys: {file: keys}}
configs: {app: {content: key=sesame}}
"#;

/// Enables the registry, deploys the other team's stack, and creates the user `team` for the stack `shop`.
fn beside_another_team(shell: &Shell<'_>) {
    shell.enable("");
    shell.write("marked.yaml", MARKED);
    shell.write("keys", "RESTIC_PASSWORD=sesame\n");
    shell.run("ctl env set -p marked TOKEN=sesame; ctl env set -p marked --previews TOKEN=sesame");
    shell.run("image sesame $R/marked/db:1; ctl deploy --yes -f marked.yaml");
    shell.run("ctl user create team --role operator --stack shop --stack 'shop-pr-*' --out team");
}

/// The script is refused for lack of rights, and says `text`.
#[track_caller]
fn denied(shell: &Shell<'_>, script: &str, text: &str) {
    assert_eq!(shell.fails(script, text), 8, "{script}");
}
