//! Runs the commands of `examples/ci/` and of their guide. `tests/browser/providers.js` signs the jobs' tokens.

use itest::programs::Daemon;

use super::{WEB, write_shop};
use crate::shell::with_cluster;

const GUIDE: &str = include_str!("../../../docs/how-to/deploy-from-ci.md");
const GITHUB: &str = include_str!("../../../examples/ci/github.yml");
const GITLAB: &str = include_str!("../../../examples/ci/gitlab.yml");

/// The commands below the line that ends with `heading`.
fn commands(file: &str, heading: &str) -> String {
    let indent = |line: &str| line.len() - line.trim_start().len();
    let mut lines = file.lines().skip_while(|line| !line.ends_with(heading));
    let depth = indent(lines.next().expect("the example has this step"));
    let values = lines
        .take_while(|line| indent(line) > depth)
        .map(|line| line.trim().trim_start_matches("- ").trim_start_matches("run: "));
    Vec::from_iter(values.filter(|line| line.contains("~/bin/ctl") || line.starts_with("jq "))).join("\n")
}

#[test]
fn the_examples_deploy_and_preview_without_a_stored_key() {
    with_cluster(1, |shell, cluster| {
        let address = shell.host.address();
        let providers = format!(
            "exec node {}/browser/providers.js {address} >providers.log 2>&1",
            std::env::var("CARGO_MANIFEST_DIR").unwrap()
        );
        let _providers = Daemon(shell.command(&providers).spawn().unwrap());
        shell.until("cat providers.log", "ready");
        shell.run(&format!("cp provider-ca.pem ca.pem; for kind in github gitlab; do ctl issuer add $kind https://{address}:9001/$kind --ca ca.pem; done"));
        GUIDE.lines().filter(|line| line.starts_with("ctl user")).for_each(|line| drop(shell.run(line)));
        write_shop(shell, WEB);
        let variables = format!(
            "STACK=shop NUMBER=7 CI_MERGE_REQUEST_IID=7 GITHUB_STEP_SUMMARY=preview.env CLUSTER={} CTL_URL=file://$(which ctl)
            CLUSTER_ROOT=$(ctl issuer ls -o json | jq -r .[0].root) CLUSTER_AUDIENCE=$(ctl issuer ls -o json | jq -r .[0].audience)
            rm -rf job; export HOME=$PWD/job; unset ROADSTEAD_CONFIG; cd shop",
            cluster.controllers.address(0)
        );
        let github = |claims: &str, step: &str| {
            let token = format!(
                "export ACTIONS_ID_TOKEN_REQUEST_TOKEN=job ACTIONS_ID_TOKEN_REQUEST_URL='https://{address}:9001/github/token?repository_id=4711&{claims}'"
            );
            [variables.clone(), token, commands(GITHUB, "Log in"), commands(GITHUB, step)].join("\n")
        };
        let gitlab = |claims: &str, job: &str| {
            let url = format!(
                "https://{address}:9001/gitlab/token?audience=$CLUSTER_AUDIENCE&project_id=4711&ref_type=branch&{claims}"
            );
            let token = format!(
                "export ROADSTEAD_ID_TOKEN=$(curl -sS -H 'Authorization: Bearer job' \"{url}\" | jq -r .value)"
            );
            [variables.clone(), token, commands(GITLAB, "before_script:"), commands(GITLAB, job)].join("\n")
        };
        let play = |job: &dyn Fn(&str, &str) -> String,
                    [push, pull]: [&str; 2],
                    [deploy, preview, remove]: [&str; 3]| {
            shell.write("shop/page", push);
            shell.run(&job(push, deploy));
            shell.write("shop/page", pull);
            shell.fails(&job(pull, deploy), "user previews may not");
            shell.run(&job(pull, preview));
            shell.says("cat shop/preview.env; rm shop/preview.env", "http://pr-7.shop.test");
            shell.until("page shop.test; page pr-7.shop.test", &format!("{push}{pull}"));
            shell.run(&job(pull, remove));
            shell.says(&job(pull, remove), "no stack");
        };
        play(
            &github,
            ["ref=refs/heads/main&event_name=push", "ref=refs/pull/7/merge&event_name=pull_request"],
            [": Deploy", ": Preview", "Remove the preview"],
        );
        play(
            &gitlab,
            [
                "ref=main&ref_protected=true&pipeline_source=push",
                "ref=try&pipeline_source=merge_request_event",
            ],
            ["deploy:", "preview:", "remove-preview:"],
        );
    });
}
