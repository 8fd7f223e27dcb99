//! Hosted registries: they count and limit pulls, refuse expired logins, and list referrers in pages.

use itest::programs::Daemon;

use super::trust::{BUNDLE, KEYS};
use super::{Shell, with_cluster};

/// nginx in front of `$UP`. Its images are public, every login has expired, and the files `limit` and `busy` make it refuse.
const HUB: &str = r#"
daemon off; master_process off; pid hub.pid; error_log stderr; events {}
http { server {
    listen 127.0.0.1:5001; root .; access_log hub.log;
    add_header WWW-Authenticate 'Bearer realm="http://localhost:5001/token"' always;
    set $asked "$uri $http_authorization";
    if ($asked ~ '^/token .') { return 403; }
    if ($uri = /token) { return 200 '{"token": "public"}'; }
    if ($http_authorization != 'Bearer public') { return 401; }
    set $limited '';
    if (-f $document_root/limit) { set $limited $request; }
    if ($limited ~ '^GET .*/manifests/') { return 429; }

    location ~ /manifests/sha256- { return 404; }
    location ~ /referrers/sha256:(?<hex>.*) {
        if (-f $document_root/busy) { return 429; }
        add_header Link '</v2/app/second-page/$hex>; rel="next"';
        return 200 '{"manifests": []}';
    }
    location ~ /second-page/(?<hex>.*) {
        proxy_pass http://UPSTREAM/v2/app/manifests/sha256-$hex;
    }
    location / { proxy_pass http://UPSTREAM; }
} }
"#;

/// Serves `localhost:5001` on the first node.
fn start_hub(shell: &Shell<'_>) -> Daemon {
    shell.write("hub.conf", HUB.replace("UPSTREAM", &shell.run("echo $UP")));
    let mut nginx = shell.nodes[0].command("nginx");
    let hub = Daemon(nginx.arg("-p").arg(shell.root).args(["-c", "hub.conf"]).spawn().expect("nginx starts"));
    shell.until("test -s hub.pid && echo listening", "listening");
    hub
}

#[test]
fn a_followed_tag_costs_no_pulls_while_it_waits_and_outlasts_its_login() {
    with_cluster(1, |shell, _| {
        let _hub = start_hub(shell);
        let pulls_in_three_looks = || {
            shell.write("hub.log", "");
            shell.until(
                "[ $(grep -c 'HEAD /v2/app/manifests/main.* 200 ' hub.log) -ge 3 ] && echo enough",
                "enough",
            );
            shell.run("grep 'GET /v2/app/manifests/' hub.log || true")
        };
        shell.run("image v1 $UP/app:main; crane auth login localhost:5001 -u ci -p expired");
        shell.run("ctl service create --name app --with-registry-auth --follow-tag 1s --stop-signal KILL localhost:5001/app:main");
        assert_eq!(pulls_in_three_looks(), "");

        shell.run(KEYS);
        shell.run("ctl trust require localhost:5001 --key ours.pub; image v2 $UP/app:main");
        shell.until("ctl status", "cannot follow");
        assert_eq!(pulls_in_three_looks(), "");
        shell.run(&format!("cosign sign {BUNDLE} --key ours.key $UP/app:main"));
        shell.until("ctl exec app.1 cat /version", "v2");
        shell.fails(
            "touch busy; image v3 $UP/app:main; ctl image verify localhost:5001/app:main",
            "rate limit",
        );
    });
}

#[test]
fn the_cache_serves_its_last_image_at_the_pull_limit() {
    with_cluster(1, |shell, _| {
        let _hub = start_hub(shell);
        shell.enable("--cache localhost:5001");
        let pull = "crane export $R/localhost_5001/app:main - | tar -xO version";
        assert_eq!(shell.run(&format!("image v1 $UP/app:main >&2; {pull}")), "v1");
        assert_eq!(shell.run(&format!("touch limit; image v2 $UP/app:main >&2; {pull}")), "v1");
        shell.until(&format!("rm -f limit; {pull}"), "v2");
    });
}

#[test]
fn a_signature_is_found_at_a_mirror_while_the_registry_is_out_of_reach() {
    with_cluster(1, |shell, cluster| {
        let _hub = start_hub(shell);
        shell.run(&format!("{KEYS}; image v1 $UP/app:1; cosign sign {BUNDLE} --key ours.key $UP/app:1"));
        shell.write("mirrors.toml", "[registry.'localhost:5002']\nmirrors = ['localhost:5001']");
        cluster.nodes[0].stop();
        cluster.nodes[0]
            .start_agent_with(&["--registries", &shell.root.join("mirrors.toml").to_string_lossy()]);
        shell.run("ctl trust require '*' --key ours.pub");
        shell.until("ctl image verify localhost:5002/app:1", "Verdict:  allowed");
    });
}
