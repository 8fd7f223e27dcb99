//! Changes of a user's rights: what they print, what they leave alone, and what they end.

use itest::cluster::Cluster;
use itest::host::Lan;

use super::denied;
use crate::shell::{Shell, with_cluster};

#[test]
fn a_lost_right_ends_shells_streams_and_tokens_also_through_a_follower() {
    let lan = Lan::new();
    let dir = crate::scratch();
    let hosts = lan.hosts(3);
    let cluster = Cluster::builder(&hosts[..1], dir.path()).controllers(&hosts[..2]).registry().start();
    let follower = 1 - cluster.controllers.leader();
    cluster.controllers.ask_only(Some(follower));
    let shell = Shell::new(&hosts[2], &hosts[..1], dir.path());
    shell.enable("");
    shell.run("ctl service create --name shop_db --label com.docker.stack.namespace=shop --stop-signal KILL $UP/busybox:1 sh -c 'echo early; sleep 999'");
    let in_background = |name: &str, script: &str, text: &str| {
        shell.run(&format!("(set +e; {script}; echo ended $?) >{name}.out 2>&1 &"));
        shell.until(&format!("cat {name}.out"), text);
    };
    for (user, flags) in
        [("removed", ""), ("demoted", ""), ("moved", "--stack shop"), ("kept", "--stack shop")]
    {
        shell.run(&format!("ctl user create {user} --role operator {flags} --out {user}"));
        shell.until(&format!("as {user} service ls"), "shop_db");
        let script = format!(
            "as {user} exec shop_db.1 sh -c 'trap \"\" HUP; echo open; until [ -e /go ]; do sleep 1; done; echo {user}'"
        );
        in_background(user, &script, "open");
    }
    in_background("log", "as removed logs --follow shop_db.1", "early");
    in_background("events", "as removed events --node n0 --since 1h", "start");
    shell.run("ctl registry token create push --user demoted --access push --repository '*' | crane auth login $R -u x --password-stdin; image 1 $R/app:1");

    shell.run("ctl user stacks kept --add blog; ctl user stacks moved --remove shop; ctl user rm removed");
    shell.says("ctl user role demoted viewer", "revoked the registry token push");
    for name in ["removed", "demoted", "moved", "log", "events"] {
        shell.until(&format!("cat {name}.out"), "ended");
        shell.run(&format!(
            "grep -E 'was removed|permissions have changed' {name}.out; ! grep 'ended 0' {name}.out"
        ));
    }
    shell.fails("crane manifest $R/app:1", "revoked");
    shell.until("echo shells=$(ctl exec shop_db.1 ps -o args | grep -c trap).", "shells=1.");
    shell.run("ctl exec shop_db.1 mkdir /go");
    shell.until("xargs <kept.out", "open kept ended 0");
    assert_eq!(shell.run("as moved service ls -q"), "", "the last stack leaves none, not all");

    shell.fails("as demoted exec shop_db.1 true", "running a command in a container needs the role operator");
    shell.says("ctl audit ls --user demoted", "needs the role operator");
    shell.run("ctl audit ls --user kept | grep 'container shop_db.1.*: sh -c trap'");
}

#[test]
fn no_change_of_a_user_and_no_advice_lifts_a_restriction_unasked() {
    with_cluster(1, |shell, _| {
        shell.run("ctl user create dmz --role operator --service 'vpn*' --allow node-label=zone=dmz --out dmz; ctl user role dmz viewer");
        shell.says(
            "ctl user role dmz operator",
            "before: viewer of services vpn*; rules: node-label=zone=dmz\nafter:  operator of services vpn*;",
        );
        let create = "as dmz service create --detach --name vpn --constraint node.labels.zone==dmz --cap-add NET_ADMIN \
            --mount 'type=bind,source=/srv/a privileged $(id),target=/a' roadstead/hello";
        let advice = shell.run(&format!("({create} 2>&1 || true) | grep -o 'ctl user allow .*'"));
        shell.run(&format!("{advice}; {create}"));
        let rules = "ctl user ls -o json | jq -c '.[0].allowed'";
        assert_eq!(
            shell.run(rules),
            r#"["node-label=zone=dmz","capability=NET_ADMIN","mount=/srv/a privileged $(id)"]"#
        );
        assert_eq!(shell.run("ctl audit ls --user dmz | grep -c 'may not use capability=NET_ADMIN'"), "1");
        shell.says(
            "ctl user allow dmz --remove capability=NET_ADMIN; ctl user ls",
            "node-label=zone=dmz mount=",
        );
        for (line, text) in [
            ("allow dmz --add node_label=zone=dmz", "write it as node-label"),
            ("allow dmz --remove privileged", "has no rule privileged"),
            ("role dmz operator --service 'a*,b*'", "each one separately"),
            ("stacks dmz --add shop,blog", "each one separately"),
            ("quota dmz --tasks 3", "with --stack"),
            ("create boss --role admin --stack shop --no-bundle", "for the whole cluster"),
        ] {
            shell.fails(&format!("ctl user {line}"), text);
        }
        shell.says("ctl user role dmz operator --whole-cluster", "after:  operator of the whole cluster");
    });
}

const READER: &str = r#"
name: save
services:
  reader: {image: "${UP}/busybox:1", stop_signal: KILL, volumes: ["state:/state:ro"], deploy: {update_config: {monitor: 1s}}}
volumes:
  state: {name: state, x-backup: {to: "${HOME}/backups", secret: keys, before: touch /host/written}}
secrets: {keys: {file: keys}}
"#;

#[test]
fn neither_a_volumes_name_nor_a_hook_leads_to_a_folder_of_the_host() {
    with_cluster(1, |shell, _| {
        shell.run("mkdir media private; echo RESTIC_PASSWORD=x >keys; ctl user create op --role operator --allow mount=$HOME/backups --out op");
        shell.run("ctl volume create --node n0 --opt type=none --opt o=bind --opt device=$HOME/media media1");
        let create = |name: &str, source: &str| {
            format!(
                "service create --stop-signal KILL --name {name} --mount {source},target=/host $UP/busybox:1"
            )
        };
        for source in ["source=media1", "source={{.Service.Name}}", "source=media{{.Task.Slot}}"] {
            denied(shell, &format!("as op {}", create("media1", source)), "/media in service");
        }
        shell.run(&format!("ctl {}", create("player", "source=media1")));
        denied(shell, "as op service update --env-add A=1 player", "/media in service");
        shell.fails("as op exec player.1 true", "only administrators");
        shell.run("as op service scale player=0");

        let state = "source=state,target=/state,volume-driver=cluster --mount type=bind,source=$HOME/private";
        shell.run(&format!("ctl {}", create("monitor", state)));
        shell.write("compose.yaml", READER);
        denied(shell, "as op deploy --yes", "/private in service monitor");
        // Whoever deploys it, a hook runs only in its own stack.
        shell.run("ctl deploy --yes");
        shell.until("ctl volume backup state", "for the backup's hook");
        assert_eq!(shell.run("ls private"), "");
    });
}
