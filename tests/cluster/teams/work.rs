//! A team does its whole work in its own stacks, and gets nothing of others that was not granted.

use super::{beside_another_team, denied};
use crate::shell::with_cluster;

const SHOP: &str = r#"
name: shop
services:
  web:
    build: {context: site, dockerfile_inline: "FROM ${UP}/busybox:1\nRUN echo built >/built"}
    command: [sh, -c, 'echo serving; exec httpd -f -p 80']
    stop_signal: KILL
    volumes: ["data:/data", "./site:/site:ro"]
    secrets: [token]
    x-route: "${COMPOSE_PROJECT_NAME}.test=80"
    deploy: {update_config: {monitor: 1s}, resources: {limits: {memory: 64m}}}
volumes: {data: {x-backup: {to: "${HOME}/backups", secret: keys}}}
secrets: {keys: {file: keys}, token: {name: shop_token, external: true}}
"#;

#[test]
fn a_team_builds_deploys_enters_restores_and_removes_its_stack() {
    with_cluster(2, |shell, _| {
        shell.write("compose.yaml", SHOP);
        shell.run("mkdir site; echo page >site/index.html; echo RESTIC_PASSWORD=x >keys");
        shell.run("ctl user create team --role operator --stack shop --stack 'shop-pr-*' --allow mount=$HOME/backups --out team");
        shell.run("ctl user quota team --memory 150m; echo one | as team secret create shop_token -; as team deploy --yes");
        assert_eq!(
            shell.run("as team exec shop_web.1 cat /built /site/index.html /run/secrets/token | xargs"),
            "built page one"
        );
        shell.says("as team stack logs shop", "serving");
        shell.says("as team logs shop_web.1", "serving");
        shell.says("as team service run shop_web cat /built", "built");
        shell.says("as team events --cluster --since 1h", "shop_web");
        shell.says("as team alert silence --for 1h --object 'shop*'; as team alert ls", "shop");
        shell.run("as team status || true; as team stack ps shop; as team volume ls; as team volume inspect shop_data; as team service explain shop_web");
        shell.run("echo two | as team secret update shop_token -");
        shell.until("as team exec shop_web.1 cat /run/secrets/token", "two");

        shell.run("echo precious >orders; as team cp orders shop_web.1:/data/; as team stack backup shop");
        shell.run("as team exec shop_web.1 busybox rm /data/orders; as team stack restore shop");
        shell.until("as team exec shop_web.1 cat /data/orders", "precious");
        shell.run("as team backup create --stack shop; as team exec shop_web.1 busybox rm /data/orders");
        shell.says("as team backup ls", "shop_data@");
        shell.run("as team backup verify --stack shop; as team backup restore --yes --stack shop");
        shell.until("as team exec shop_web.1 cat /data/orders", "precious");
        shell.run("as team stack rm --volumes --force shop; as team volume undelete --stack shop; as team deploy --yes");
        shell.says("as team exec shop_web.1 cat /data/orders", "precious");
        assert_eq!(
            shell.run("ctl audit ls -o json | jq -r '.[].refused'"),
            "",
            "nothing of that was refused"
        );

        shell.run("as team deploy --yes -p shop-pr-1");
        denied(shell, "as team stack plan -p shop-pr-2", "their quota is 150 MiB");
        denied(shell, "as team service scale shop_web=2", "their quota is 150 MiB");
        denied(shell, "as team deploy --yes -p shop-eu", "stack shop-eu");
        shell.run("ctl user stacks team --add shop=viewer");
        shell.fails("as team exec shop_web.1 true", "needs the role operator in stack shop");
        shell.run("as team stack logs shop; as team exec shop-pr-1_web.1 true");
    });
}

#[test]
fn what_is_another_teams_takes_a_rule_however_it_is_named() {
    with_cluster(1, |shell, _| {
        beside_another_team(shell);
        shell.run("on n0 pull $UP/busybox:1; on n0 tag $UP/busybox:1 localhost/private:1");
        let create = "as team service create --detach --stop-signal KILL --name shop_x";
        for (flags, rule) in [
            ("--network name=marked_back,alias=db", "network=marked_back"),
            ("--network $(ctl network ls --no-trunc -q -f name=marked_back)", "network="),
            ("--network name=ingress,alias=db", "network=ingress"),
            ("--mount source=marked_data,target=/d", "volume=marked_data"),
            ("--mount source=marked_later,target=/d", "volume=marked_later"),
            ("--mount source=pgdata,target=/d", "volume=pgdata"),
            ("--mount type=image,source=$R/marked/db:1,target=/d", "image=registry.test/marked/db"),
            ("--mount source=shop_d,target=/d,volume-label=roadstead.slot=marked_db.1:/x", "another stack"),
            ("--secret marked_keys", "secret=marked_keys"),
            ("--config marked_app", "config=marked_app"),
            ("--route marked.test/admin=80", "route=marked.test"),
            ("--route '*.shop.test=80'", "'route=*.shop.test'"),
            ("--publish 22:22", "port=22"),
            ("--publish 8099:80", "port=8099"),
            ("--label com.docker.stack.namespace=marked", "not in the user's stacks"),
            ("--container-label com.docker.stack.namespace=marked", "another stack"),
        ] {
            denied(shell, &format!("{create} {flags} $UP/busybox:1"), rule);
        }
        denied(shell, &format!("{create} $R/marked/db:1"), "image=registry.test/marked/db");
        denied(shell, &format!("{create} localhost/private:1"), "image=localhost/private");
        denied(shell, "as team secret create marked_later keys", "STACK_NAME");
        denied(
            shell,
            "as team network create --driver overlay --subnet 192.0.2.0/24 shop_net",
            "subnet=192.0.2.0/24",
        );
        shell.fails("as team volume clone marked_data shop_copy", "marked_data");
        shell.write("compose.yaml", "{name: shop, services: {a: {image: roadstead/hello, networks: [n]}}, networks: {n: {name: marked_back, internal: true}}}");
        denied(shell, "as team deploy --yes", "--add network=marked_back");
        assert!(
            !shell.run("as team service inspect mark 2>&1 || true").contains("marked"),
            "no name is suggested"
        );

        shell.run("mkdir app; echo 'FROM localhost/private:1' >app/Dockerfile");
        shell.fails("as team build --cluster app", "localhost");
        shell.run("ctl user allow team --add image=localhost/private network=marked_back; as team build --cluster app");
        shell.run(&format!("{create} --network marked_back localhost/private:1"));
        shell.says("ctl user can team use network marked_back", "the rule network=marked_back");
        denied(
            shell,
            "ctl user can team change network marked_back",
            "not in the user's stacks (shop, shop-pr-*)",
        );

        shell.run("ctl user docker-socket team n0");
        assert_eq!(shell.run("on n0 service ls --format {{.Name}}"), "shop_x");
        shell.fails("on n0 service rm marked_db", "marked_db");
        shell.run("ctl registry token create team --user team --access push --repository '*' | crane auth login $R -u team --password-stdin");
        assert_eq!(shell.run("image 1 $R/shop/web:1 >&2; crane catalog $R"), "shop/web");
        shell.fails("crane manifest $R/marked/db:1", "no pull access");
        shell.until("ctl audit ls", "no pull access to marked/db");
    });
}

#[test]
fn a_list_of_services_also_closes_the_networks_and_values_of_others() {
    with_cluster(1, |shell, _| {
        beside_another_team(shell);
        shell.run("ctl user create blog --role operator --service 'blog*' --out blog");
        let create = "service create --detach --stop-signal KILL --name blog";
        denied(
            shell,
            &format!("as blog {create} --network name=marked_back,alias=db $UP/busybox:1"),
            "network=marked_back",
        );
        denied(
            shell,
            &format!("as blog {create} --label com.docker.stack.namespace=marked $UP/busybox:1"),
            "another stack",
        );
        // What an administrator has connected stays the user's to change.
        shell.run(&format!("ctl {create} --network marked_back $UP/busybox:1; as blog service update --detach --env-add A=own blog"));
        shell.says("as blog service inspect blog", "A=own");

        shell.run("ctl service create --detach --stop-signal KILL --name sick -e A=sesame --health-cmd 'echo $A; false' --health-interval 200ms $UP/busybox:1");
        shell.until("ctl service ps sick -o json", "unhealthy: sesame");
        for line in [
            "service inspect marked_db",
            "config inspect marked_app",
            "inspect marked_db.1",
            "service ps sick -o json",
            "service explain sick",
            "status || true",
            "events --cluster --since 1h",
        ] {
            let said = shell.run(&format!("as blog {line}"));
            assert!(!said.is_empty() && !said.contains("sesame"), "{line}: {said}");
        }
    });
}
