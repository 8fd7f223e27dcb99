//! From a push to the new page, also while hosts fail.

use std::time::{Duration, Instant};

use itest::cluster::Cluster;
use itest::host::Lan;
use itest::programs::Daemon;
use itest::suite;

use super::{WEB, forge, serve_webhooks, write_shop};
use crate::shell::{Shell, hosts, with_cluster};

const LAST_RUN: &str = "ctl stack runs shop -o json | jq -r '.[0] | .status + \" \" + .commit.subject'";
const LAST_OUTPUT: &str = "ctl stack runs shop $(ctl stack runs shop -o json | jq .[0].run)";

#[test]
fn pushes_reach_the_page_through_broken_commits_and_the_loss_of_the_leader_and_the_builder() {
    let lan = Lan::new();
    let dir = crate::scratch();
    let (nodes, client) = hosts(&lan, 3);
    let mut cluster =
        Cluster::builder(&nodes, dir.path()).controllers(&nodes).registry().lost_after("20s").start();
    let shell = &Shell::new(&client, &nodes, dir.path());
    // It is not the leader, so it passes webhooks on.
    serve_webhooks(shell, &mut cluster, 2);
    let _gitea = forge(shell);
    write_shop(shell, WEB);
    shell.says("push first; follow --branch main --interval 1h; add_webhook", "COPY page");
    shell.until("page shop.test", "first");

    let requests = "exec curl -sN --rate 10/s -w '%{http_code}\\n' -H 'Host: shop.test' \"http://$R/?[1-100000]\" >answers";
    let load = Daemon(shell.command(requests).spawn().unwrap());
    shell.run("echo second >shop/page; push 'The second page'");
    shell.until("statuses", "roadstead/shop success http://shop.test");
    assert_eq!(shell.run("page shop.test"), "second");
    let commit = shell.run("git -C shop rev-parse --short=7 HEAD");
    shell.says("ctl stack revisions shop", &format!("{commit} The second page"));
    shell.until("ctl events --cluster --since 1h --until 0s", &format!("runs revision 2 (commit {commit})"));

    shell.run("echo 'RUN echo no such thing; false' >>shop/Dockerfile; echo broken >shop/page; push broken");
    shell.until("statuses", "failure https://ops.test:7480/runs/shop?run=3");
    shell.says(LAST_OUTPUT, "no such thing");
    shell.fails("ctl status", "stack shop does not run commit");
    shell.run("sed -i '$d' shop/Dockerfile; sed -i 's/httpd/false/' shop/compose.yaml; push crashes");
    shell.until("statuses", "failure");
    shell.says(LAST_OUTPUT, "rolled back");
    assert_eq!(shell.run("page shop.test"), "second");

    shell.run("sed -i 's/false/httpd/' shop/compose.yaml; for n in $(seq 10); do echo quick-$n >shop/page; push quick-$n; done");
    shell.until(LAST_RUN, "deployed quick-10");
    assert_eq!(shell.run("page shop.test"), "quick-10");
    drop(load);
    assert_eq!(shell.run("grep -Ev '^(first|second|quick-.*)$' answers | sort -u"), "200");

    shell.run("ctl stack rollback --yes --to 2 shop; ctl stack sync shop");
    assert_eq!(shell.run("page shop.test"), "second", "a rollback lasts until the next push");

    begin_slow_run(shell, "leader");
    cluster.controllers.kill(cluster.controllers.leader(), "KILL");
    ends_deployed(shell, "leader");
    begin_slow_run(shell, "builder");
    let builder: usize = shell.run("ctl stack runs shop -o json | jq -r '.[0].node[1:]'").parse().unwrap();
    let root =
        shell.run(&format!("cd /proc/$(pgrep -xP {} ctl)/root; echo * */*", cluster.nodes[builder].pid()));
    assert_eq!(root, "git tmp git/shop", "the run sees nothing of its host");
    cluster.nodes[builder].kill_agent();
    shell.resolve_to((builder + 1) % 3);
    ends_deployed(shell, "builder");
    cluster.nodes[builder].start_agent();
}

/// Its build waits until a port of the forge's host is open.
fn begin_slow_run(shell: &Shell<'_>, page: &str) {
    let step = "RUN echo waiting; until nc $FORGE 9000 -e true; do sleep 0.2; done";
    shell.run(&format!("sed -i /^RUN/d shop/Dockerfile; echo \"{step}\" >>shop/Dockerfile; echo {page} >shop/page; push {page}; ctl stack sync -d shop"));
    shell.until(LAST_RUN, "running");
    shell.until(LAST_OUTPUT, "waiting");
}

fn ends_deployed(shell: &Shell<'_>, page: &str) {
    let _gate = shell.host.listen("0.0.0.0:9000");
    shell.until(LAST_RUN, &format!("deployed {page}"));
    assert_eq!(shell.run("ctl stack runs shop -o json | jq -r .[1].status"), "interrupted");
    shell.until("page shop.test", page);
    shell.until("statuses", "success");
}

#[test]
fn a_subfolder_submodules_an_env_file_ssh_and_private_images_work() {
    with_cluster(1, |shell, _| {
        let _gitea = forge(shell);
        shell.run("repository theme; echo blue >theme/index.html; push theme theme; git -C shop submodule -q add ../theme.git app/theme");
        shell.write(
            "shop/app/compose.yaml",
            "services: {web: {image: $IMAGE, init: true, command: httpd -f -h /www, env_file: .env, volumes: ['./theme:/www:ro'], x-route: 'shop.test=80,tls=off'}}",
        );
        shell.run(r"printf 'IMAGE=%s\nKEY=hush-hush\n' $UP/busybox:1 | ctl secret create env -; ln -s /etc/passwd shop/app/.env; push first");
        // Nothing announces the second commit.
        shell.run("follow -f app/compose.yaml --env-secret env --interval 5s");
        shell.until("page shop.test", "blue");
        shell.says("ctl exec shop_web.1 env", "KEY=hush-hush");
        shell.run("! grep -r -e hush-hush -e $(cat forge-token) n0/data/git");
        shell
            .run("echo red >shop/app/theme/index.html; push red shop/app/theme; commit between; push second");
        shell.until("page shop.test", "red");
        shell.until(LAST_RUN, "deployed second");
        shell.fails("ctl secret rm env", "the git source of stack shop");

        shell.run(r#"ssh-keygen -q -t ed25519 -N '' -f key; ctl secret create key key; api user/keys "{\"title\": \"a\", \"key\": \"$(cat key.pub)\"}""#);
        let by_ssh = "ctl stack follow shop ssh://git@$FORGE:2222/dora/shop.git --as ci -f app/compose.yaml --env-secret env --ssh-key key --known-hosts known";
        shell.fails(
            &format!(r#"echo "[$FORGE]:2222 $(cat key.pub)" >known; {by_ssh}"#),
            "Host key verification failed",
        );
        shell.says(&format!("ssh-keyscan -T 60 -p 2222 $FORGE >known; {by_ssh}"), "shop: no changes");

        shell.enable("");
        write_shop(shell, WEB);
        shell.run(r#"image 1 $R/base/web:1; sed -i "1cFROM $R/base/web:1" shop/Dockerfile; push private; ctl secret create logins .docker/config.json"#);
        shell.fails("follow", "base/web");
        shell.run("follow --registry-secret logins");
        assert_eq!(shell.run("page shop.test"), "first");

        shell.run("ctl stack rm shop");
        shell.fails("ctl stack sync shop", "does not follow git");
        shell.until("ls n0/data/git/shop", "No such file");
    });
}

#[test]
fn idle_stacks_write_nothing_to_raft() {
    with_cluster(1, |shell, cluster| {
        cluster.controllers.kill(0, "TERM");
        cluster.controllers.restart_with(0, &["--metrics", "0.0.0.0:9100"]);
        let _gitea = forge(shell);
        let count: usize = suite::sized(3, 100);
        shell.write("shop/compose.yaml", "services: {web: {image: roadstead/hello, deploy: {replicas: 0}}}");
        shell.run("push first; ctl user create all --role operator --no-bundle");
        for number in 0..count {
            shell.run(&format!("ctl stack follow s{number} $URL/shop.git --as all --credential forge-token --ca forge.pem --no-status --previews --interval {}s", 5 + count / 4));
        }
        let polls = || shell.run("grep -c 'completed GET.*/pulls?' gitea.log").parse::<usize>().unwrap();
        let poll_all = || {
            shell.until(
                &format!(
                    "[ $(grep -c 'completed GET.*/pulls?' gitea.log) -gt {} ] && echo polled",
                    polls() + count
                ),
                "polled",
            );
        };
        let index = "curl -sS http://$R:9100/metrics | grep ^roadstead_raft_applied_index";
        let is_quiet_for_two_rounds = || {
            let before = shell.run(index);
            poll_all();
            poll_all();
            shell.run(index) == before
        };
        poll_all();
        // A busy machine causes single writes: the alert on its CPU, or a fetch that timed out. Polls would write in every round.
        assert!((0..3).any(|_| is_quiet_for_two_rounds()), "polls write to the log");
    });
}

/// Run it alone, with `--no-capture`, for the figures of the guide.
#[test]
fn a_webhook_is_timed_beside_a_deploy_by_hand() {
    with_cluster(3, |shell, cluster| {
        serve_webhooks(shell, cluster, 0);
        let _gitea = forge(shell);
        write_shop(shell, WEB);
        shell.run(
            "push first; follow --interval 1h; ctl user create dora --role operator --stack shop --out dora",
        );
        let time = |page: &str, start: &str| -> Duration {
            let began = Instant::now();
            shell.run(&format!("{start} >started 2>&1 & until page shop.test | grep -qx {page}; do ((SECONDS < 120)); sleep 0.02; done"));
            let took = began.elapsed();
            shell.until("ctl stack revisions shop -o json | jq -r .[0].status", "deployed");
            took
        };
        for round in 0..5 {
            shell.run(&format!("echo hand-{round} >shop/page"));
            let by_hand = time(&format!("hand-{round}"), "as dora deploy -y -f shop/compose.yaml");
            shell.run(&format!("echo hook-{round} >shop/page; push hook-{round}"));
            let by_webhook = time(&format!("hook-{round}"), "send_webhook");
            shell.until(LAST_RUN, &format!("deployed hook-{round}"));
            println!("until the new page answers: {by_hand:.2?} by hand, {by_webhook:.2?} from the webhook");
        }
    });
}

#[test]
fn a_push_that_would_leave_data_waits_for_a_person() {
    with_cluster(1, |shell, _| {
        let _gitea = forge(shell);
        let push = |volume: &str| {
            shell.run(&format!(
                r#"echo "{{services: {{db: {{image: $UP/busybox:1, volumes: ['{volume}:/data']}}}}, volumes: {{{volume}: {{}}}}}}" >shop/compose.yaml; push {volume}"#
            ));
        };
        push("first");
        shell.run("follow --branch main --interval 1h; ctl exec shop_db.1 busybox touch /data/rows");

        push("second");
        assert_eq!(shell.fails("ctl stack sync shop", "name: shop_first"), 7);
        shell.says(LAST_RUN, "waiting second");
        shell.fails("ctl status", "ctl stack sync shop --leave-data");
        assert_eq!(shell.run("ctl exec shop_db.1 busybox ls /data"), "rows");

        shell.run("ctl stack sync shop --leave-data");
        assert_eq!(shell.run("ctl exec shop_db.1 busybox ls /data"), "");
        shell.says("ctl status --all || true", "no longer mounts volume shop_first");
        shell.run("ctl volume rename shop_first shop_kept");
        shell.until("ctl status --all | grep -c 'no longer mounts' || true", "0");

        push("third");
        shell.fails("ctl stack sync shop --leave-data", "does not wait to leave data");
        shell.fails("ctl stack sync shop", "the data of volume shop_second");
    });
}
