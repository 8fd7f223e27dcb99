//! Whatever is wrong with a repository or its forge, a finding names it and the stack stays as it was.

use super::{WEB, forge, serve_webhooks, write_shop};
use crate::shell::{Shell, with_cluster};

const OUTSIDE: &str = "leads out of the repository";

/// A change of the repository, and what its finding says. `$HOME/host` is a folder of the node.
const BROKEN: [(&str, &str); 12] = [
    ("echo '  - [' >>compose.yaml", "compose.yaml:"),
    ("rm compose.yaml", "there is no compose.yaml"),
    ("echo \"include: [$HOME/host/compose.yaml]\" >>compose.yaml", OUTSIDE),
    ("ln -sf $HOME/host/compose.yaml compose.yaml", OUTSIDE),
    (
        "ln -s $HOME/host/key key; key 'secrets: [a]'; echo 'secrets: {a: {file: key}}' >>compose.yaml",
        OUTSIDE,
    ),
    ("key 'env_file: /proc/self/environ'", OUTSIDE),
    ("key 'volumes: [\"../../etc:/www:ro\"]'", OUTSIDE),
    ("ln -sf /etc/hosts Dockerfile", OUTSIDE),
    ("key 'privileged: true'", "user ci may not use privileged"),
    ("head -c 30M /dev/zero >large", "more than 20 MiB"),
    ("echo 'page filter=lfs' >.gitattributes", "page is stored in Git LFS"),
    (
        "git -c protocol.file.allow=always submodule -q add file://$HOME/host sub",
        "transport 'file' not allowed",
    ),
];

#[test]
fn a_finding_names_the_cause_and_the_stack_stays() {
    with_cluster(1, |shell, cluster| {
        serve_webhooks(shell, cluster, 0);
        let gitea = forge(shell);
        write_shop(shell, WEB);
        shell.run("git init -q host; echo 'services: {leak: {image: roadstead/hello}}' | tee host/key >host/compose.yaml; commit host host; push first");
        refusals(shell);
        shell.run("follow --interval 1h --max-size 20m; git -C shop tag good");
        let before = shell.run("ctl stack revisions shop -o json");
        for (change, cause) in BROKEN {
            shell.run(&format!(
                r#"key() {{ sed -i "s|init:|$1, &|" compose.yaml; }}; (cd shop; {change}); push bad"#
            ));
            assert_eq!(shell.fails("ctl stack sync shop", cause), 7);
            shell.fails("ctl status", cause);
            shell.run("git -C shop reset -q --hard good; git -C shop clean -qffd");
        }

        shell.run("git -C shop commit -q --amend -m rewritten; echo forced >shop/page; push forced");
        shell.fails("ctl stack sync shop", "force-pushed");
        shell.fails("ctl status", "ctl stack sync --force shop");
        shell.run("ctl user create blog --role operator --stack blog --out blog");
        for command in ["sync --force shop", "unfollow shop", "runs shop 1"] {
            shell.fails(&format!("as blog stack {command}"), "user blog may not");
        }
        assert_eq!(shell.run("as blog stack runs -o json"), "[]");
        shell.run("ctl user create vera --role viewer --stack shop --out vera");
        shell.says("as vera stack runs shop 1", "COPY page");
        shell.fails("as vera stack sync --force shop", "viewer");
        shell.says("send_webhook wrong", "401");
        shell.fails("ctl status", "wrong signature");
        assert_eq!(shell.run("ctl stack revisions shop -o json"), before);
        assert_eq!(shell.run("page shop.test"), "first");
        shell.run("ctl stack sync --force shop");
        assert_eq!(shell.run("page shop.test"), "forced");

        texts_stay_text(shell);
        shell.run(
            "git -C shop push -q origin --delete \"$(git -C shop branch --show-current)\"; send_webhook",
        );
        shell.until("ctl status", "has no branch");
        drop(gitea);
        shell.run("send_webhook");
        shell.until("ctl status", "Failed to connect");
        shell.run("ctl user rm ci; send_webhook");
        shell.until("ctl status", "the user of its deploys was removed");
        shell.run("ctl stack unfollow shop");
        assert_eq!(shell.run("page shop.test"), "odd");
    });
}

fn refusals(shell: &Shell<'_>) {
    shell.run("ctl user create dora --role operator --stack shop --out dora");
    for (command, cause) in [
        (
            "ctl user create boss --role admin --no-bundle; ctl stack follow shop $URL/shop.git --as boss",
            "--as must name an operator",
        ),
        ("ctl stack follow blog $URL/shop.git --as ci", "--stack blog"),
        ("ctl stack follow shop $HOME/host --as ci", "expected a repository's URL"),
        ("ctl stack follow shop http://$FORGE:3000/dora/shop --as ci", "--allow-http"),
        ("ctl stack follow shop $URL/shop.git --as ci", "certificate"),
        ("ctl stack follow shop $URL/shop.git --as ci --ca forge.pem", "needs --credential"),
        ("follow --branch other", "has no branch other"),
        ("follow -f ../compose.yaml", "--file"),
        ("as dora stack follow shop $URL/shop.git --as ci", "rights that you lack"),
        ("as dora stack follow shop $URL/shop.git --credential forge-token", "may not use secret"),
    ] {
        shell.fails(command, cause);
    }
    assert_eq!(shell.run("ctl stack runs -o json"), "[]");
}

fn texts_stay_text(shell: &Shell<'_>) {
    let branch = "$(id)<b>;`id`";
    let printed = shell.run(&format!(
        r"exec 2>&1; git -C shop switch -qc '{branch}'; echo odd >shop/page; push $'<script>\e[2J$(id)'; follow --branch '{branch}' --interval 1h
        ctl stack runs; ctl stack runs shop; ctl stack revisions shop; ctl events --cluster --since 1h --until 0s"
    ));
    assert!(
        printed.contains(branch) && printed.contains("<script>") && !printed.contains('\x1b'),
        "{printed}"
    );
    shell.run(r#"link=$(as dora dashboard --link); curl -kfsS -c jar -H 'Origin: https://ops.test:7480' -d "${link#*#}" https://ops.test:7480/login"#);
    for (path, text) in [
        ("stacks/shop", "Revision 3"),
        ("runs/shop?run=$(ctl stack runs shop -o json | jq .[0].run)", "COPY page"),
    ] {
        let page = shell.run(&format!("curl -kfsS -b jar \"https://ops.test:7480/{path}\""));
        assert!(
            page.contains(text) && page.contains("&lt;script&gt;") && page.contains("$(id)&lt;b&gt;"),
            "{page}"
        );
    }
}
