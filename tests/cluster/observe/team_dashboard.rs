//! The dashboard that controllers serve: its certificate, its one-use links, and the user's role behind them.

use std::path::Path;

use itest::controllers::Controllers;
use itest::ctl::words;
use itest::host::{Host, Lan};
use itest::programs;
use itest::wait::{self, SOON};

use crate::{failure, scratch};

const ORIGIN: &str = "https://ops.example.test:7480";

/// curl with a cookie jar, which trusts the cluster's CA for routes.
struct Browser<'a> {
    host: &'a Host,
    root: &'a Path,
}

impl Browser<'_> {
    /// The head and the body of the response.
    fn request(&self, server: &Host, arguments: &str) -> String {
        let flags = "-sSi -m 60 --noproxy * --cacert ca.pem -b jar -c jar";
        let line = format!("{flags} --connect-to ::{}: -H Origin:{ORIGIN} {arguments}", server.address());
        programs::said(&programs::output(self.host.command("curl").current_dir(self.root).args(words(&line))))
    }

    #[track_caller]
    fn wait_for(&self, server: &Host, arguments: &str, text: &str) {
        wait::until(text, SOON, || {
            let response = self.request(server, arguments);
            if response.contains(text) { Ok(()) } else { Err(response) }
        });
    }
}

#[test]
fn a_link_logs_one_user_in_once_and_any_controller_accepts_the_login() {
    let lan = Lan::new();
    let dir = scratch();
    let hosts = lan.hosts(3);
    let laptop = lan.host("laptop");
    let browser = Browser { host: &laptop, root: dir.path() };
    let mut group = Controllers::start(&hosts, dir.path());
    assert!(failure(&group.try_ctl(&words("dashboard --link"))).1.contains("--dashboard https://HOST"));
    for place in 0..3 {
        group.kill(place, "TERM");
        group.restart_with(place, &["--dashboard", "ops.example.test"]);
        group.wait_for_voters(3);
    }
    assert!(failure(&group.try_ctl(&words("dashboard --link"))).1.contains("admin cannot log in"));
    let _node = group.node(0);
    group.wait_for_nodes(1);

    // No service gets the requests for its host name, which carry the cookie.
    group.run("service create --name web --route *.example.test=80 roadstead/hello");
    let taken =
        group.try_ctl(&words("service create --name other --route ops.example.test/x=80 roadstead/hello"));
    assert!(failure(&taken).1.contains("host name of the dashboard"));
    std::fs::write(dir.path().join("ca.pem"), group.run("cluster routing --root-certificate")).unwrap();
    browser.wait_for(&hosts[0], "https://ops.example.test/nodes", &format!("{ORIGIN}/nodes"));

    let bundle = dir.path().join("viewer");
    group.run(&format!("user create viewer --role viewer --allow env --out {}", bundle.display()));
    let as_viewer = |line: &str| {
        let mut command = itest::ctl::ctl(&laptop, dir.path(), &words(line));
        programs::output(command.env("ROADSTEAD_CONFIG", bundle.join("config.json")))
    };
    assert_eq!(failure(&as_viewer("dashboard --link --user other")).0, 8);
    let leader = group.leader();
    let [first, second] = [1, 2].map(|step| &hosts[(leader + step) % 3]);
    let services = format!("{ORIGIN}/services");
    browser.wait_for(first, &services, "401 Unauthorized");
    let link = String::from_utf8(as_viewer("dashboard --link").stdout).unwrap();
    let login = link.replace('#', " --data ");
    let response = browser.request(first, &login);
    assert!(response.contains("HttpOnly; SameSite=Strict; Secure"), "{response}");
    assert!(browser.request(second, &login).contains("has been used"));

    group.kill(leader, "KILL");
    browser.wait_for(second, &services, "roadstead/hello");
    let apply = wait::until("the plan is shown", SOON, || {
        let plan = browser.request(second, &format!("{ORIGIN}/plan/scale?name=web&value=2"));
        let path = plan.split('"').find(|part| part.starts_with("/apply/")).ok_or(plan.clone())?;
        Ok(format!("-X POST {ORIGIN}{}", path.replace("&amp;", "&")))
    });
    browser.wait_for(second, &apply, "role operator");
    group.run("user role viewer operator");
    browser.wait_for(second, &apply, "200 OK");
    assert_eq!(group.try_json(&words("audit ls")).unwrap()[0]["user"], "viewer");
    group.run("user rm viewer");
    browser.wait_for(second, &services, "401 Unauthorized");
}
