//! CI jobs log in with their ID tokens. `tests/browser/providers.js` stands in for GitHub and GitLab, which cannot run here.

use super::denied;
use crate::shell::with_cluster;

const MAIN: &str = "repository=acme/shop&repository_id=4711&ref=refs/heads/main&sha=c0ffee&run_id=99";

#[test]
fn a_job_deploys_and_pushes_without_a_stored_key_and_a_wrong_token_is_told_why() {
    with_cluster(1, |shell, cluster| {
        shell.enable("");
        let server = format!("https://{}:9001", shell.host.address());
        let scripts = std::env::var("CARGO_MANIFEST_DIR").unwrap() + "/browser";
        shell.run(&format!(
            "node {scripts}/providers.js {} >providers.log 2>&1 & echo $! >providers.pid",
            shell.host.address()
        ));
        shell.until("cat providers.log", "ready");
        shell.says(&format!("ctl issuer add github {server}/github"), "cannot reach the login provider");
        shell.run(&format!("cat provider-ca.pem >>ca.pem; for kind in github gitlab; do ctl issuer add $kind {server}/$kind --ca provider-ca.pem; done"));
        shell.run("ctl user create ci --role operator --stack shop --no-bundle; ctl user trust ci --issuer gitlab project_id=7 ref=main");
        shell.fails("ctl user trust ci --issuer github repository=acme/shop", "anybody can get a token");
        shell.run("ctl user trust ci --issuer github repository_id=4711 ref=refs/heads/main");

        let [root, audience] = ["root", "audience"]
            .map(|field| shell.run(&format!("ctl issuer ls -o json | jq -r '.[0].{field}'")));
        let login = format!("as job context login {} --root {root}", cluster.controllers.address(0));
        let token = |kind: &str, claims: &str| {
            shell.run(&format!("curl -sS -H 'Authorization: Bearer job' '{server}/{kind}/token?audience={audience}&{claims}' | jq -r .value"))
        };
        let of_main = |changes: &str| token("github", &format!("{MAIN}&{changes}"));
        let altered = format!(
            "{}.{}",
            of_main("").rsplit_once('.').unwrap().0,
            of_main("repository_id=1").rsplit('.').next().unwrap()
        );
        for (token, reason) in [
            (of_main("exp=1"), "has expired"),
            (altered, "it was altered"),
            (of_main("audience=other"), "another audience"),
            (of_main("repository_id=1"), "repository_id=1;"),
            (of_main("ref=refs/heads/try"), "ref=refs/heads/try"),
            (of_main("event_name=pull_request_target"), "event_name=pull_request_target"),
            (token("other", MAIN), "no issuer for CI"),
            (token("gitlab", "project_id=7&ref=main&ref_type=tag"), "ref_type=tag"),
            ("nonsense".to_owned(), "not a JWT"),
        ] {
            denied(shell, &format!("ROADSTEAD_ID_TOKEN={token} {login}"), reason);
            shell.says("ctl audit ls", reason);
        }
        shell.fails(&format!("GITLAB_CI=true {login}"), &audience);
        shell.fails(&login.replace(&root, &"0".repeat(64)), "--root");
        assert_eq!(shell.run("find job -type f"), "", "a refused login leaves nothing");

        shell.run(&format!("ACTIONS_ID_TOKEN_REQUEST_URL='{server}/github/token?{MAIN}' ACTIONS_ID_TOKEN_REQUEST_TOKEN=job {login}"));
        shell.says("ctl audit ls --user ci", "repository=acme/shop ref=refs/heads/main sha=c0ffee run_id=99");
        shell.write(
            "compose.yaml",
            "{name: shop, services: {web: {image: 'registry.test/shop/web:1', stop_signal: KILL}}}",
        );
        shell.run("image 1 $R/shop/web:1; as job deploy --yes");
        shell.fails("image 1 $R/blog/web:1", "403 Forbidden");
        denied(shell, "as job user renew", "cannot be renewed");
        shell.run("cp -r .docker copied; as job context logout");
        denied(shell, "as job stack ls", "ctl context login");
        shell.fails("DOCKER_CONFIG=copied crane manifest $R/shop/web:1", "revoked");
        assert_eq!(shell.run("ctl registry token ls -o json | jq -r '.[].name'"), "all");

        let again = format!(
            "ROADSTEAD_ID_TOKEN={} as job context login",
            token("gitlab", "project_id=7&ref=main&ref_type=branch")
        );
        shell.run(&format!("{again}; kill $(cat providers.pid)"));
        cluster.controllers.kill(0, "KILL");
        cluster.controllers.restart_and_wait(0);
        shell.fails(&again, "cannot reach the login provider");
        shell.says("as job stack ls", "shop");
        shell.run("ctl user trust ci --issuer gitlab --remove project_id=7 ref=main");
        denied(shell, "as job stack ls", "this login has ended");
    });
}
