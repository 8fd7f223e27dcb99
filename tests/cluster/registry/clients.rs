//! Other people's clients, each through another node than the one before.

use super::{Shell, with_cluster};

#[test]
fn docker_buildx_skopeo_crane_oras_and_helm_push_and_pull() {
    with_cluster(3, |shell, _| {
        shell.enable("");
        for (turn, client) in [crane, skopeo, oras, helm, docker, buildx].into_iter().enumerate() {
            shell.resolve_to(turn % 3);
            client(shell);
        }
        shell.says("ctl audit ls", "(token all)");
        assert_eq!(shell.run("ctl registry ls -o json | jq -c 'map(.copies) | unique'"), "[2]");
    });
}

fn crane(shell: &Shell<'_>) {
    shell.run("image 1 $R/shop/web:1; crane tag $R/shop/web:1 stable; crane index append -m $R/shop/web:1 -t $R/shop/web:all");
    shell.says("crane copy $R/shop/web:all $R/shop/copy:all", "mounted blob");
    assert_eq!(shell.run("crane export $R/shop/copy:all - | tar -xO version"), "1");
    assert_eq!(shell.run("crane delete $R/shop/web:stable; crane ls $R/shop/web"), "1\nall");
    assert_eq!(shell.run("crane catalog $R"), "shop/copy\nshop/web");
}

fn skopeo(shell: &Shell<'_>) {
    shell.run("skopeo copy -q docker://$R/shop/web:1 oci:layout:1; skopeo copy -q oci:layout:1 docker://$R/skopeo:1");
    shell.says("skopeo inspect docker://$R/skopeo:1", "\"Layers\"");
    shell.run("skopeo delete docker://$R/skopeo:1");
    shell.fails("skopeo inspect docker://$R/skopeo:1", "manifest unknown");
}

fn oras(shell: &Shell<'_>) {
    shell.run("echo notes >notes; oras push $R/files:1 notes; oras pull $R/files:1 -o pulled; cmp notes pulled/notes");
    shell.run(
        "for kind in sbom scan; do oras attach --artifact-type application/$kind+json $R/files:1 notes; done",
    );
    let discover = "oras discover --distribution-spec v1.1-referrers-api --format json";
    let count = "| jq '(.referrers // .manifests) | length'";
    assert_eq!(
        shell.run(&format!("{discover} --artifact-type application/sbom+json $R/files:1 {count}")),
        "1"
    );
    assert_eq!(shell.run(&format!("oras cp -r $R/files:1 $R/more:1 >&2; {discover} $R/more:1 {count}")), "2");
    shell.run("oras manifest delete --force $R/more:1");
    shell.fails("ctl registry tags --all more", "no repository");
}

fn helm(shell: &Shell<'_>) {
    shell.run("helm create app; helm package app; helm registry login $R -u any --password-stdin <token");
    shell.run("helm push app-0.1.0.tgz oci://$R/charts; mkdir got; helm pull oci://$R/charts/app -d got; cmp {.,got}/app-0.1.0.tgz");
}

/// The nodes can neither resolve the registry's name, nor do they trust its CA.
fn docker(shell: &Shell<'_>) {
    shell.fails("on n1 logout $R; on n1 pull $R/shop/web:1", "denied");
    shell.fails("on n1 login $R -u any -p wrong", "incorrect username or password");
    shell.run("on n1 login $R -u any --password-stdin <token; on n1 pull $R/shop/web:1");
    shell.run("on n1 tag $R/shop/web:1 $R/docker:1; on n1 push $R/docker:1; for n in n0 n1 n2; do on $n image prune -af; done");
    assert_eq!(shell.run("on n2 run --rm $R/docker:1 cat /version"), "1");
}

fn buildx(shell: &Shell<'_>) {
    shell.run("ln -s $TOOLS/registry/buildx/usr/libexec/docker/cli-plugins .docker/; mkdir context");
    shell.write(
        "context/Dockerfile",
        "FROM registry.test/shop/web:1\nRUN cat /proc/sys/kernel/random/uuid >/built\n",
    );
    shell.run("on n0 buildx build --push -t $R/built:1 --cache-to type=registry,ref=$R/built:cache,mode=max context");
    shell.run("on n1 buildx build -t again --cache-from $R/built:cache context");
    assert_eq!(
        shell.run("on n1 run --rm again cat /built"),
        shell.run("on n2 run --rm $R/built:1 cat /built")
    );
    shell.says(
        "on n0 buildx imagetools create -t $R/built:2 $R/built:1; on n0 buildx imagetools inspect $R/built:2",
        "linux/",
    );
}
