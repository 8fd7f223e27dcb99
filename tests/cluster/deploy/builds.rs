//! The keys of `build` that reach outside the context: another service's image, a secret, an ssh key and a cache.

use std::process::Command;

use itest::dev::Dev;
use itest::host::Host;
use itest::{programs, stand_ins};

use super::Project;

const BUILDS: &str = "
services:
  app:
    build:
      additional_contexts: {base: 'service:base'}
      secrets: [token]
      ssh: [default=KEY]
      cache_to: ['type=local,dest=CACHE,mode=max']
      cache_from: ['type=local,src=CACHE']
      dockerfile_inline: |
        FROM base
        RUN --mount=type=secret,id=token --mount=type=ssh \\
            test -S $$SSH_AUTH_SOCK && cat /word /run/secrets/token /proc/sys/kernel/random/uuid > /made
    command: [cat, /made]
    deploy: {mode: replicated-job}
  base:
    build:
      args: {WORD: hello}
      cache_to: ['type=local,dest=CACHE-base,mode=max']
      cache_from: ['type=local,src=CACHE-base']
      dockerfile_inline: |
        FROM busybox
        ARG WORD
        RUN printf '%s ' $$WORD > /word
    scale: 0
secrets:
  token: {file: token}
";

#[test]
fn a_build_uses_another_service_a_secret_a_key_and_a_cache() {
    let host = Host::new("deploy");
    let dir = crate::scratch();
    let dev = Dev::start(&host, dir.path(), &[]);
    stand_ins::provide(&dev, &[], "busybox");
    let app = Project::new(&dev, &host, "app");
    let [key, cache] = ["key", "cache"].map(|name| dev.root().join(name).display().to_string());
    programs::succeed(Command::new("ssh-keygen").args(["-q", "-t", "ed25519", "-N", "", "-f", &key]));
    app.write("compose.yaml", &BUILDS.replace("KEY", &key).replace("CACHE", &cache));
    app.write("token", "world ");
    app.ctl("deploy -y");
    let made = app.ctl("service logs --raw app_app");
    assert!(made.starts_with("hello world "), "{made}");

    app.ctl("builder prune --all --force");
    app.ctl("deploy -y");
    assert_eq!(app.ctl("run --rm app-app cat /made"), made, "the step came from the cache's directory");
}

const ON_A_BASE: &str = "
services:
  app: {build: {context: ., dockerfile: app.txt}, depends_on: [base], scale: 0}
  base: {build: {context: ., dockerfile: base.txt}, image: localhost/base, scale: 0}
";

#[test]
fn a_base_is_built_first_and_the_same_sources_deploy_as_unchanged() {
    let host = Host::new("deploy");
    let dir = crate::scratch();
    let dev = Dev::start(&host, dir.path(), &[]);
    stand_ins::provide(&dev, &[], "busybox");
    let shop = Project::new(&dev, &host, "shop");
    shop.write("compose.yaml", ON_A_BASE);
    shop.write("app.txt", "FROM localhost/base\nRUN cp /version /seen\n");
    shop.write(
        "base.txt",
        "FROM busybox\nRUN cat /proc/sys/kernel/random/uuid > /made; echo one > /version\n",
    );
    shop.ctl("deploy -y");
    assert_eq!(shop.ctl("run --rm shop-app cat /seen"), "one\n");

    let named = "app.txt, pull: true, additional_contexts: {localhost/base: 'service:base'}";
    shop.edit("compose.yaml", "app.txt", named);
    shop.edit("base.txt", "one", "two");
    shop.ctl("deploy -y");
    assert_eq!(shop.ctl("run --rm shop-app cat /seen"), "two\n");

    shop.write("compose.yaml", &ON_A_BASE.replace("  app:", "  # app:"));
    shop.ctl("deploy -y");
    // Without its cache, this machine builds as another one would.
    let made = shop.ctl("run --rm localhost/base cat /made");
    shop.ctl("builder prune --all --force");
    shop.ctl("stack diff");
    assert_ne!(shop.ctl("run --rm localhost/base cat /made"), made);

    shop.ctl("build --no-cache --file base.txt .");
    shop.refused("stack diff", 10, "1 service changes");
}

#[test]
fn an_operator_without_an_engine_deploys_and_changes_nothing_else_on_the_node() {
    let host = Host::new("deploy");
    let dir = crate::scratch();
    let dev = Dev::start(&host, dir.path(), &[]);
    stand_ins::provide(&dev, &[], "busybox");
    let mut shop = Project::new(&dev, &host, "shop");
    let bundle = shop.attempt("user create dora --role operator --out -").stdout;
    shop.contexts = dev.root().join("laptop");
    let made =
        programs::output_of(&mut shop.command("context create shop --bundle - --agent /none"), &bundle);
    assert!(made.status.success(), "{}", programs::said(&made));

    let job = "command: [cat, /seen], deploy: {mode: replicated-job}}";
    shop.write("compose.yaml", &ON_A_BASE.replacen("scale: 0}", job, 1));
    shop.write("app.txt", "FROM localhost/base\nRUN cp /version /seen\n");
    let base = "FROM busybox\nRUN --mount=type=cache,target=/cache echo run >> /cache/runs && cp /cache/runs /version\n";
    shop.write("base.txt", base);
    shop.ctl("deploy -y");
    assert_eq!(shop.ctl("service logs --raw shop_app"), "run\n");
    shop.ctl("stack diff");
    assert!(!dev.ctl(&["image", "ls"]).contains("localhost/base "), "no image on the node has a new name");

    // The same step is neither cached for an administrator, nor has it the same cache mount.
    let context = shop.folder.display().to_string();
    let file = format!("{context}/base.txt");
    let built = programs::said(&programs::output(&mut itest::ctl::ctl(
        &host,
        dev.root(),
        &["build", "-t", "own", "-f", &file, &context],
    )));
    assert!(!built.contains("CACHED"), "{built}");
    assert_eq!(dev.ctl(&["run", "--rm", "own", "cat", "/version"]), "run\n");

    shop.refused(
        "build --cluster --tag busybox --file base.txt .",
        8,
        "tagging an image on a node needs the role admin",
    );
    shop.refused("build --cluster --allow security.insecure --file base.txt .", 8, "needs the role admin");
    shop.write("base.txt", "FROM busybox\nADD http://127.0.0.1:9/file /version\n");
    shop.refused("deploy -y", 8, "ctl user allow NAME --add network=host");
}
