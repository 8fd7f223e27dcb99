//! `ctl deploy --preview` beside the stack that it previews.

use itest::cluster::Cluster;
use itest::host::Lan;

use super::{WEB, leaves_nothing, write_shop};
use crate::shell::{Shell, hosts, with_cluster};

const PRODUCTION: &str = "services:
  web: {build: ., image: shop, init: true, command: httpd -f -h /www, ports: ['8080:80'], x-route: 'shop.test,tls=off', secrets: [keys]}
  db:
    image: $UP/busybox:1
    deploy: {placement: {constraints: [node.hostname==n1]}}
    volumes: ['data:/data', 'sized:/sized', '/anonymous', '$HOME/uploads:/uploads', './files:/files']
  mail: {image: $UP/busybox:1, command: 'true', x-schedule: '0 3 * * *', deploy: {mode: replicated-job}}
volumes:
  data: {name: shopdata, x-backup: {to: $HOME/backups, secret: keys}}
  sized: {driver: cluster, driver_opts: {size: 256m}}
secrets: {keys: {file: keys, name: keys}}
networks: {default: {name: back, ipam: {config: [{subnet: 10.77.0.0/24}]}}}
";
const FILES: &str = "/data/a /sized/a /anonymous/a /files/a /uploads/a";

#[test]
fn a_preview_starts_on_a_clone_sleeps_and_expires_also_on_a_node_that_was_away() {
    let lan = Lan::new();
    let dir = crate::scratch();
    let (nodes, client) = hosts(&lan, 2);
    let mut cluster = Cluster::builder(&nodes, dir.path()).registry().lost_after("20s").start();
    let shell = &Shell::new(&client, &nodes, dir.path());
    write_shop(shell, PRODUCTION);
    shell.write("shop/compose.preview.yaml", "services: {web: {x-autoscale: 'min=0,scale-down-delay=5s'}}");
    shell.run("mkdir uploads; cd shop; echo RESTIC_PASSWORD=open-sesame >keys; ctl deploy -y");
    shell.run(&format!("ctl exec shop_db.1 sh -c 'echo real | tee {FILES}'"));
    let images = "for node in n0 n1; do on $node images -aq | sort; done";
    let before = shell.run(images);

    let deploy = "cd shop; ctl deploy -y --preview pr-12 --data-from shop";
    shell.run("echo changed >shop/page");
    assert_eq!(
        shell.run(&format!("{deploy} -o json | jq -c '[.addresses, .services, .preview_of]'")),
        r#"[["http://pr-12.shop.test"],2,"shop"]"#
    );
    let read = |stack: &str| shell.run(&format!("ctl exec {stack}_db.1 sh -c 'echo $(cat {FILES})'"));
    assert_eq!(read("shop-pr-12"), "real real real real");
    shell.run(&format!("ctl exec shop-pr-12_db.1 sh -c 'echo own | tee {FILES}'"));
    shell.says(deploy, "no changes");
    assert_eq!([read("shop"), read("shop-pr-12")], ["real real real real real", "own own own own own"]);
    shell.says("cd shop; ctl deploy -y --no-build", "no changes");
    shell.until("ctl service ls | grep pr-12_web", "0/0");
    assert_eq!(shell.run("page pr-12.shop.test; page shop.test"), "changed\nfirst");

    let addresses = shell.run(r"ctl exec shop_web.1 busybox ip -4 -o address | grep -oP 'inet \K10[.0-9]+'");
    for address in addresses.lines().chain(["shop_web"]) {
        shell.fails(&format!("ctl exec shop-pr-12_db.1 busybox nc -w 1 {address} 80 -e true"), "nc: ");
    }
    for change in [
        "--publish-add 81:80",
        "--mount-add source=shopdata,target=/x",
        "--network-add back",
        "--secret-add keys",
        "--route-add shop.test/x=80,tls=off",
    ] {
        shell.fails(&format!("ctl service update {change} shop-pr-12_db"), "is part of a preview");
    }
    shell.run("ctl backup enable $HOME/all --secret-file shop/keys; ctl backup create");
    assert_eq!(shell.run("find all backups -name '*pr-12*'"), "");

    shell.run(&format!("{deploy} --ttl 15s"));
    cluster.nodes[1].kill_agent();
    shell.until("ctl stack ps shop-pr-12", "no stack");
    cluster.nodes[1].start_agent();
    leaves_nothing(shell, "pr-12");
    assert_eq!(shell.run(images), before);
    shell.until(&format!("ctl exec shop_db.1 sh -c 'echo $(cat {FILES})'"), "real real real real real");
}

#[test]
fn a_preview_takes_over_nothing_and_its_limit_stops_only_new_ones() {
    with_cluster(1, |shell, _| {
        shell.write("compose.yaml", "{name: shop, services: {db: {image: $UP/busybox:1, volumes: ['data:/data']}}, volumes: {data: {}}}");
        shell.run("git init -q -b trunk; git add compose.yaml; git -c user.name=dora -c user.email=dora@example.test commit -qm 'By hand'");
        shell.run(
            "ctl deploy -y -p shop-staging; ctl user create ci --role operator --stack 'shop-pr-*' --out ci",
        );
        assert_eq!(
            shell.run(
                "ctl stack revisions shop-staging -o json | jq -c '.[0].commit | [.subject, .branch, .dirty]'"
            ),
            r#"["By hand","trunk",false]"#
        );
        shell.fails("ctl deploy -y --preview staging", "is no preview of shop");
        shell.fails("ctl deploy -y --preview Pr/1", "invalid preview name");
        shell.fails("ctl deploy -y --preview a --data-from none", "there is no stack none");
        shell
            .fails("on n0 volume create shop-a_data; ctl deploy -y --preview a", "volume shop-a_data exists");
        shell.fails("as ci deploy -y --preview pr-1 --data-from staging", "may not use volume=");
        shell.run("ctl user allow ci --add 'volume=shop-staging_*'; as ci deploy -y --preview pr-1 --data-from staging --max-previews 1");
        shell.fails("ctl deploy -y -p shop-pr-1", "is a preview");
        shell.fails("as ci deploy -y --preview pr-2 --max-previews 1", "may have 1 previews");
        shell.run("sed -i 's/image:/environment: [A=1], &/' compose.yaml; as ci deploy -y --preview pr-1 --max-previews 1");
        shell.says("ctl stack revisions shop-pr-1", "-dirty By hand");
        shell.run("as ci stack rollback -y shop-pr-1");
        for keys in [
            "privileged: true",
            "network_mode: host",
            "volumes: ['/var/run/docker.sock:/var/run/docker.sock']",
        ] {
            shell.write("compose.preview.yaml", format!("services: {{db: {{{keys}}}}}"));
            shell.fails("ctl deploy -y --preview pr-2", "is part of a preview");
        }
        shell.run("rm compose.preview.yaml; as ci stack rm shop-pr-1; as ci deploy -y --preview pr-1; as ci stack rm shop-pr-1");
        leaves_nothing(shell, "shop-pr");
        shell.fails("ctl stack rm shop-staging; ctl deploy -y --preview staging", "has left volumes");
    });
}

#[test]
fn a_preview_keeps_its_data_through_a_prune_and_ends_whatever_the_controllers_are_restored_to() {
    with_cluster(1, |shell, cluster| {
        write_shop(
            shell,
            "services:
  web: {build: ., init: true, command: httpd -f -h /www, volumes: ['data:/www'], x-route: 'shop.test=80,tls=off'}
volumes: {data: {}}",
        );
        shell.write(
            "shop/compose.preview.yaml",
            "services: {web: {x-autoscale: 'min=0,scale-down-delay=5s'}}",
        );
        let home = shell.run("echo $HOME");
        let mut restore = |file: &str| {
            cluster.controllers.restore(&[
                &format!("{home}/{file}"),
                "--passphrase-file",
                &format!("{home}/keys"),
            ]);
            shell.until("ctl exec shop_web.1 cat /www/index.html", "first");
        };
        let deploy = "cd shop; ctl deploy -y --preview pr-1 --data-from shop";
        shell.run("(cd shop; ctl deploy -y); echo open-sesame >keys; ctl cluster backup without --passphrase-file keys");
        shell.run(deploy);
        shell.run("ctl service run shop-pr-1_web sh -c 'echo own >/www/index.html'");
        shell.until("ctl service ls | grep pr-1_web", "0/0");
        shell.run(
            "ctl system prune --all --volumes --force --node n0; ctl volume prune --all --force --node n0",
        );
        assert_eq!(shell.run("page pr-1.shop.test"), "own");

        // The controllers remember a preview whose data is gone.
        shell.run(&format!("({deploy} --ttl 20s); ctl cluster backup with --passphrase-file keys"));
        leaves_nothing(shell, "pr-1");
        restore("with");
        leaves_nothing(shell, "pr-1");

        // The node has a preview that the controllers never knew.
        shell.run(deploy);
        restore("without");
        shell.until("ctl volume ls", "shop-pr-1_data");
        shell.until("ctl stack rm --volumes --now --force shop-pr-1 && echo done", "done");
        shell.run(deploy);
        assert_eq!(shell.run("page pr-1.shop.test"), "first");
        shell.run("ctl stack rm shop-pr-1");
        leaves_nothing(shell, "pr-1");
        assert_eq!(shell.run("page shop.test"), "first");
    });
}

#[test]
fn the_build_of_a_preview_leaves_nothing_in_the_cache_mounts_of_its_stack() {
    with_cluster(1, |shell, _| {
        write_shop(shell, WEB);
        shell.run("echo 'RUN --mount=type=cache,target=/cache cat /www/index.html >>/cache/pages; cp /cache/pages /www/index.html' >>shop/Dockerfile");
        shell.run("cd shop; for page in rejected merged; do echo $page >page; ctl deploy -y --preview pr-1; done; ctl deploy -y");
        shell.until("page pr-1.shop.test", "rejected\nmerged");
        assert_eq!(shell.run("page shop.test"), "merged");
    });
}
