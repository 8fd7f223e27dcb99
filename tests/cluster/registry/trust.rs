//! Trust rules, with signatures by the real cosign.

use itest::host::Lan;
use itest::registry::Registry;
use itest::solo::Solo;

use super::{Shell, with_cluster};

pub(super) const KEYS: &str =
    "for key in ours other; do cosign generate-key-pair --output-key-prefix $key; done
                    cosign signing-config create >signing.json; cosign trusted-root create >root.json";
pub(super) const BUNDLE: &str = "--yes --allow-http-registry --allow-insecure-registry --signing-config signing.json --trusted-root root.json";
const OLDER_FORM: &str = "--yes --allow-http-registry --allow-insecure-registry --use-signing-config=false --new-bundle-format=false --tlog-upload=false";

/// `$R` lists referrers by its API, and `$UP` under a tag.
#[test]
fn only_a_signature_of_this_image_by_this_key_counts() {
    with_cluster(1, |shell, _| {
        shell.enable("");
        shell.run(KEYS);
        shell.fails("ctl trust require $R --key ours.key", "private key");
        shell.fails("ctl trust root ours.pub", "invalid trusted root");
        shell.run("ctl trust require '*' --key ours.pub");
        for (name, form) in [("$R/bundle", BUNDLE), ("$UP/bundle", BUNDLE), ("$R/older", OLDER_FORM)] {
            let verify = format!("ctl image verify {name}:1");
            let signed = shell.run(&format!(
                "image 1 {name}:plain >&2; crane index append --insecure -m {name}:plain -t {name}:1"
            ));
            assert_eq!(shell.fails(&verify, "it has no signature"), 8);
            shell.fails(&format!("cosign sign {form} --key other.key {signed}; {verify}"), "another key");
            shell.says(&format!("cosign sign {form} --key ours.key {signed}; {verify}"), "Verdict:  allowed");
            shell.says(&format!("on n0 run --rm {name}:1 cat /version"), "1");

            let moved = shell.run(&format!("image 2 {name}:1"));
            shell.fails(&verify, "it has no signature");
            let [from, to] = [&signed, &moved].map(|image| image.replace("@sha256:", ":sha256-"));
            shell.run(&match form {
                OLDER_FORM => format!("crane copy {from}.sig {to}.sig"),
                _ if name.starts_with("$UP") => format!("crane copy --insecure {from} {to}"),
                _ => format!("cosign download signature {signed} | tail -1 >copied; kind=application/vnd.dev.sigstore.bundle.v0.3+json
                              oras attach --artifact-type $kind {moved} copied:$kind"),
            });
            shell.fails(&verify, "it signs another image");
        }
        shell.run(&format!(
            "echo {{}} >claim; cosign attest {BUNDLE} --key ours.key --predicate claim $R/bundle:1"
        ));
        shell.fails("ctl image verify $R/bundle:1", "attestation");
        let require = |kind: &str| {
            format!("ctl trust require $R --key ours.pub --attestation {kind}; ctl image verify $R/bundle:1")
        };
        shell.says(&require("https://cosign.sigstore.dev/attestation/v1"), "Verdict:  allowed");
        assert_eq!(shell.fails(&require("https://slsa.dev/provenance/v1"), "slsa.dev"), 8);

        for algorithm in ["ed25519", "rsa", "ec -pkeyopt ec_paramgen_curve:P-384"] {
            shell.run(&format!("openssl genpkey -algorithm {algorithm} -out own.pem; cosign import-key-pair -y --key own.pem -o own"));
            shell.run(&format!(
                "cosign sign {OLDER_FORM} --key own.key $R/older:1; ctl trust require $R --key own.pub"
            ));
            shell.run("ctl image verify $R/older:1");
        }
    });
}

#[test]
fn a_rule_fails_the_plan_stops_nothing_and_needs_no_registry_for_a_rollback() {
    with_cluster(2, |shell, cluster| {
        shell.run(KEYS);
        shell.run("ctl service create --name old --stop-signal KILL $UP/busybox:1; for v in 1 2 3; do image v$v $UP/web:$v; done");
        shell.run(&format!("for v in 1 2; do cosign sign {BUNDLE} --key ours.key $UP/web:$v; done"));
        shell.says("ctl trust require $UP/web --key ours.pub; ctl trust deny '*'", "service old: image");
        shell.run("ctl service scale old=2");

        shell.write("compose.yaml", "name: shop\nservices: {web: {image: '$UP/web:$V', stop_signal: KILL, deploy: {update_config: {monitor: 1s}}}}");
        assert_eq!(shell.fails("V=3 ctl deploy --yes", "violates the trust rule for"), 8);
        assert_eq!(shell.run("ctl stack ls -o json"), "[]");
        shell.fails("ctl service create --name raw --no-resolve-image $UP/web:1", "no digest");
        shell.run("V=1 ctl deploy --yes; V=2 ctl deploy --yes");
        shell.says(
            "ctl trust require $UP/web --key ours.pub --warn; V=3 ctl stack diff || true",
            "warning: service shop_web",
        );
        shell.until("on n0 run --rm $UP/web:3 cat /version", "v3");
        shell.until("cat n0/agent.log", "although it violates a trust rule");
        shell.run("ctl trust require $UP/web --key ours.pub");

        cluster.registry = None;
        shell.run("ctl stack rollback --yes shop; ctl service update --force shop_web");
        shell.says("ctl exec shop_web.1 cat /version", "v1");

        // A node has its rules also when it starts without a controller.
        cluster.controllers.kill(0, "TERM");
        cluster.nodes[1].kill_agent();
        cluster.nodes[1].start_agent();
        shell.until("on n1 create roadstead/hello", "violates the trust rule for * (deny)");
    });
}

#[test]
fn an_allowed_image_is_mounted_by_its_tag() {
    with_cluster(1, |shell, _| {
        shell.run("image v1 $UP/data:1; image v2 $UP/other:1; ctl trust deny '*'");
        shell.run("ctl trust allow $UP/busybox; ctl trust allow $UP/data");
        let create = |image: &str| {
            format!(
                "ctl service create --name web --stop-signal KILL --mount type=image,source={image},target=/m $UP/busybox:1"
            )
        };
        shell.fails(&create("$UP/other:1"), "violates the trust rule for *");
        shell.run(&create("$UP/data:1"));
        shell.says("ctl exec web.1 cat /m/version", "v1");
        shell.says("ctl service inspect web", "data:1@sha256:");
    });
}

#[test]
fn on_a_lone_agent_load_and_tag_are_no_way_around_its_rules() {
    let lan = Lan::new();
    let dir = crate::scratch();
    let hosts = [lan.host("lone")];
    let address = format!("{}:5000", hosts[0].address());
    let registry = Registry::start_at(&hosts[0], dir.path(), &address);
    registry.push("busybox", "1", &itest::image::busybox(&["true"]));
    let shell = Shell::new(&hosts[0], &hosts, dir.path());
    shell.run(&format!("{KEYS}; image good $UP/web:good; image bad $UP/web:bad; cosign sign {BUNDLE} --key ours.key $UP/web:good"));
    let root = dir.path().display();
    let rules = format!(
        "[trust]\n'*'.action = 'deny'\n'{address}/busybox'.action = 'allow'\n\
         '{address}/web' = {{ action = 'require', keys = ['{root}/ours.pub'] }}"
    );
    shell.write("rules.toml", rules);
    let _agent = Solo::start_with(
        &hosts[0],
        dir.path(),
        &["--insecure-registry", &address, "--registries", &format!("{root}/rules.toml")],
    );

    shell.run("on data run --rm $UP/busybox:1; on data run --rm $UP/web:good");
    shell.fails("on data pull $UP/web:bad", "it has no signature");
    shell.run("crane pull --insecure $UP/web:bad bad.tar; on data load -i bad.tar");
    for name in ["$UP/web:bad", "$UP/web:2", "$UP/busybox:2", "mine"] {
        shell
            .fails(&format!("on data tag $UP/web:bad {name}; on data run {name}"), "violates the trust rule");
    }
    let ctl = "ctl --agent-socket data/run/agent.sock";
    shell.fails("on data run $(on data images -q mine)", "violates the trust rule");
    shell.fails(
        &format!("{ctl} run --mount type=image,src=mine,dst=/m $UP/busybox:1"),
        "violates the trust rule",
    );
    shell.fails(
        &format!("mkdir c; printf 'FROM mine\nRUN true' >c/Dockerfile; {ctl} build c"),
        "violates the trust rule",
    );
    shell.fails(&format!("{ctl} image verify mine"), "built or loaded here");
    assert_eq!(
        shell.fails(&format!("DOCKER_CONTENT_TRUST=1 {ctl} pull $UP/busybox:1"), "ctl trust require"),
        2
    );
    shell.fails(&format!("DOCKER_CONTENT_TRUST=1 {ctl} run $UP/busybox:1"), "ctl trust require");
    shell.run(&format!("DOCKER_CONTENT_TRUST=1 {ctl} run --disable-content-trust $UP/busybox:1"));

    drop(registry);
    assert_eq!(shell.run("on data tag $UP/web:good alias; on data run --rm alias cat /version"), "good");
}
