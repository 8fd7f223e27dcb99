//! Services that take their images from the cluster's registry, from its cache, or from each other's nodes.

use itest::image;
use itest::registry::{PASSWORD, Registry, USER};

use super::with_cluster;

const STACK: &str = r#"
name: shop
services:
  web:
    image: registry.test/shop/web:main
    x-follow: true
    command: sh -c 'grep -v broken /version && sleep 1000'
    stop_signal: KILL
    restart: always
    deploy: {update_config: {monitor: 2s}}
"#;

#[test]
fn a_stack_follows_its_tag_and_a_rollback_lasts_until_the_next_push() {
    with_cluster(2, |shell, _| {
        shell.enable("--keep-untagged 0s");
        shell.write("compose.yaml", STACK);
        assert_eq!(shell.fails("ctl deploy --yes", "push it first"), 3);
        let first = shell.run("image v1 $R/shop/web:main");
        shell.run("ctl deploy --yes");
        let version = "ctl exec shop_web.1 cat /version";
        let revisions = "ctl stack revisions shop -o json | jq -c 'sort_by(.revision) | map(.status)'";
        shell.run("image v2 $R/shop/web:main");
        shell.until(revisions, r#"["deployed","deployed"]"#);
        shell.says(version, "v2");
        shell.says("ctl audit ls", "(follow)");
        shell.run("ctl stack diff");

        shell.run("image broken $R/shop/web:main");
        shell.until(revisions, r#"["deployed","deployed","rolled"#);
        shell.fails(&format!("ctl registry rm {first}"), "can roll back to it");
        shell.fails("ctl registry disable", "service shop_web");
        shell.run("for n in n0 n1; do on $n image prune -af; done; ctl stack rollback --yes shop; image other $R/shop/web:other; sleep 3");
        shell.says(version, "v1");
        assert_eq!(shell.run("ctl stack revisions shop -o json | jq length"), "4");
        shell.run("image v3 $R/shop/web:main");
        shell.until(version, "v3");

        shell.run("image u1 $UP/up:1; ctl service create --name up --follow-tag 1s --stop-signal KILL $UP/up:1; image u2 $UP/up:1");
        shell.until("ctl exec up.1 cat /version", "u2");

        // Pushes to the cluster's registry are seen at once, so no regular look comes between the two moves.
        shell.run("image good $R/app:good; crane tag $R/app:good main; ctl service create --name app --follow-tag on --stop-signal KILL $R/app:main");
        shell.run("image bad $R/app:main");
        shell.until("ctl exec app.1 cat /version", "bad");
        shell.run("crane tag $R/app:good main");
        shell.until("ctl exec app.1 cat /version", "good");
    });
}

#[test]
fn the_cluster_and_its_ci_cost_upstream_one_pull_and_outlast_it() {
    with_cluster(3, |shell, cluster| {
        shell.run("image v1 $UP/public:1");
        shell.enable("--cache $UP");
        shell.run("ctl service create --name all --mode global --stop-signal KILL $UP/public:1");
        let from_cache = "crane export $R/${UP/:/_}/public:1 - | tar -xO version";
        assert_eq!(shell.run(from_cache), "v1");
        let requests = |kind: &str| shell.run(&format!("grep -c '\"GET /v2/public/{kind}/' registry.log"));
        assert_eq!([requests("manifests"), requests("blobs")], ["1", "3"]);
        shell.says("curl -sS -u any:$(cat token) https://$R/v2/public/manifests/1?ns=$UP", "layers");
        shell.fails("crane tag $R/${UP/:/_}/public:1 2", "read-only cache");
        assert_eq!(
            shell.run(&format!("image v2 $UP/public:1 >&2; {from_cache}")),
            "v2",
            "a tag is never stale"
        );

        shell.run("on n0 pull $UP/public:1");
        cluster.registry = None;
        assert_eq!(shell.run(from_cache), "v2");
        assert_eq!(shell.run("on n1 run --rm --pull always $UP/public:1 cat /version"), "v2");
    });
}

#[test]
fn a_task_starts_without_its_registry_but_a_digest_opens_no_private_image() {
    with_cluster(3, |shell, cluster| {
        let create = |name: &str, node: &str, image: &str| {
            format!(
                "ctl service create --name {name} --stop-signal KILL --constraint node.hostname=={node} {image}"
            )
        };
        shell.run(&create("public", "n0", "$UP/busybox:1"));
        cluster.registry = None;
        shell.says(&create("twin", "n1", "$UP/busybox:1"), "cannot resolve");

        let private = Registry::start_guarded(&shell.nodes[0], shell.root, &shell.run("echo $UP"));
        private.push("private", "1", &image::busybox(&["sleep", "9999"]));
        shell.run(&format!("crane auth login $UP -u {USER} -p {PASSWORD}"));
        // As Docker's client names it.
        let pinned = shell.run("crane digest --insecure --full-ref $UP/private:1");
        shell.run(&create("private", "n0", &format!("--with-registry-auth {pinned}")));
        shell.fails(&create("thief", "n2", &pinned), "denies access");
        shell.run("ctl user create dora --role operator --service 'dora*' --out dora");
        shell.fails(
            &format!("ROADSTEAD_CONFIG=dora/config.json {}", create("dora", "n0", &pinned)),
            "is private",
        );
        shell.enable("--cache $UP");
        shell.fails(&format!("crane manifest $R/{}", pinned.replacen(':', "_", 1)), "not public");
        shell.run("ctl registry disable");

        drop(private);
        shell.fails(&create("other", "n2", &pinned), "cannot reach registry");
        shell.run(
            "ctl service update --constraint-rm node.hostname==n0 --constraint-add node.hostname==n1 private",
        );
        assert_eq!(cluster.running("private")[0]["node"], "n1");
    });
}
