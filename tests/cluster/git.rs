//! Previews, and stacks that follow a real Gitea.

mod bad_input;
mod ci;
mod follow;
mod preview;
mod pull_requests;
mod recovery;
mod variables;

use itest::cluster::Cluster;
use itest::programs::Daemon;

use crate::shell::Shell;

/// A web server with the file `shop/page`.
const WEB: &str = "services:
  web: {build: ., init: true, command: httpd -f -h /www, x-route: 'shop.test=80,tls=off'}
";

/// Writes the project `shop`.
fn write_shop(shell: &Shell<'_>, compose: &str) {
    shell.run(r#"mkdir -p shop; printf 'FROM %s\nCOPY page /www/index.html\n' $UP/busybox:1 >shop/Dockerfile; echo first >shop/page"#);
    shell.write("shop/compose.yaml", compose);
}

/// Starts Gitea with the empty repository `shop`, and creates the user `ci` and the secret `forge-token`.
fn forge(shell: &Shell<'_>) -> Daemon {
    shell.write("forge", shell.host.address());
    shell.write("functions.sh", include_str!("git/gitea.sh"));
    shell.run("install_gitea");
    let gitea =
        Daemon(shell.command(r#"exec "${GITEA[@]}" web >gitea.log 2>&1"#).spawn().expect("Gitea starts"));
    shell.until("api user", "dora@");
    shell.run("repository shop; ctl secret create forge-token forge-token");
    shell.run("ctl user create ci --role operator --stack shop --stack 'shop-pr-*' --no-bundle");
    gitea
}

/// Has a controller serve the dashboard, and with it the webhooks.
fn serve_webhooks(shell: &Shell<'_>, cluster: &mut Cluster<'_>, controller: usize) {
    cluster.controllers.kill(controller, "TERM");
    cluster.controllers.restart_with(controller, &["--dashboard", "ops.test"]);
    shell.run(&format!("echo {} ops.test >>hosts", shell.nodes[controller].address()));
    shell.until("curl -ksS -d '' https://ops.test:7480/hooks/none", "No stack has this webhook");
}

/// Waits until neither the State nor any node has anything with this in its name.
#[track_caller]
fn leaves_nothing(shell: &Shell<'_>, name: &str) {
    let all = "for kind in stack service network secret config volume; do ctl $kind ls -o json; done; ctl volume trash; ctl status || true
        for node in n?; do on $node ps -a; on $node volume ls; on $node images --digests; find $node/data -maxdepth 2
        cat $node/data/task-logs/*/task.json 2>/dev/null || true; done";
    shell.until(&format!("({all}) >listed; grep {name} listed || echo nothing left"), "nothing left");
}
