//! The variables of a stack that follows git, and a deploy by hand of such a stack.

use super::{forge, write_shop};
use crate::shell::with_cluster;

const FILE: &str = "services:
  web: {build: ., init: true, command: sleep 9999, env_file: .env, labels: {tier: '${TIER:-free}'}}
  db: {build: ., init: true, command: sleep 9999, volumes: ['data:/data']}
volumes: {data: {}}
";

#[test]
fn variables_lie_over_the_committed_env_file_in_runs_and_by_hand() {
    with_cluster(1, |shell, _| {
        let _gitea = forge(shell);
        write_shop(shell, "services: {web: {build: ., command: sleep 9999}}");
        shell.write("shop/production.yaml", FILE);
        shell.write("shop/.env", "SITE=committed\nMODE=committed\nMAIL=committed\n");
        let values = || shell.run("ctl exec shop_web sh -c 'echo $SITE $MODE $MAIL'");

        // It finds the stack from the folder, makes its user, and names the option that is missing.
        shell.run("push first; echo MAIL=secret | ctl secret create shop-env -");
        let follow = "cd shop; ctl stack follow $URL/shop.git -f production.yaml --credential forge-token --env-secret shop-env";
        shell.fails(follow, "--ca FILE");
        assert!(!shell.run("ctl user ls").contains("git-shop"));
        shell.says(
            &format!("ctl env set -p shop MODE=variable; {follow} --ca ../forge.pem"),
            "created the user git-shop",
        );
        assert_eq!(values(), "committed variable secret");
        shell.says("ctl secret ls", "stack shop");

        shell.run("ctl stack follow shop --interval 1h");
        shell.says(
            "ctl stack runs -o json | jq -c '.[0] | [.files, .secrets[\"env-secret\"]]'",
            r#"[["production.yaml"],"shop-env"]"#,
        );

        shell.run("ctl env set -p shop --yes SITE=changed");
        assert_eq!(values(), "changed variable secret");
        // A label needs the files, so the commit runs again.
        shell.says("ctl env set -p shop --yes TIER=paid", "newest commit has to be deployed again");
        shell.says("ctl service inspect shop_web", "paid");

        shell.says("echo OTHER=1 | ctl secret update shop-env -", "reads it as its whole .env");
        shell.run(
            "ctl secret rollback shop-env; echo second >shop/page; push second; cd shop; ctl stack sync",
        );
        assert_eq!(values(), "changed variable secret");

        shell.says("cd shop; ctl stack plan", "follows branch main");
        shell.says("cd shop; ctl stack plan", "uses its files (production.yaml)");
        assert!(!shell.run("cd shop; ctl stack plan").contains("removed"));
        shell.fails("cd shop; ctl up -d", "a deploy by hand cannot");

        // The advice brings back what `down` has ended.
        shell.run("cd shop; ctl down 2>../said; cd ..; $(sed -n 's/.*to bring it back so: *//; s/FILE/forge.pem/p' said)");
        assert_eq!(values(), "changed variable secret");
    });
}

#[test]
fn the_revert_of_a_bad_commit_is_live_and_ends_its_finding() {
    with_cluster(1, |shell, _| {
        let _gitea = forge(shell);
        write_shop(shell, "services: {web: {image: '${UP}/busybox:1', init: true, command: sleep 9999}}");
        shell.run("echo UP=$UP >shop/.env; push first; follow --interval 1h");

        shell.fails(
            "sed -i 's/sleep 9999/sh -c false/' shop/compose.yaml; push bad; ctl stack sync shop",
            "rolled back",
        );
        assert!(shell.run("cd shop; ctl stack runs 2").lines().count() > 3);
        shell.run("sed -i 's/sh -c false/sleep 9999/' shop/compose.yaml; push reverted; ctl stack sync shop");

        shell.says(
            "ctl stack ls -o json | jq -r '.[0] | .status + \" \" + .commit.subject'",
            "deployed reverted",
        );
        assert!(!shell.run("ctl status || true").contains("shop"));
    });
}
