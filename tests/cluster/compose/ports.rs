//! Ports without a number, deploys at the same time, and a stack's own server on the routers' ports.

use itest::{programs, wait};

use crate::app::{App, TIMEOUT, on_nodes};

/// Waits until curl on the laptop gets this from each node.
#[track_caller]
fn answers(app: &App<'_>, url: &str, expected: &str) {
    for node in &app.cluster.nodes {
        wait::until(&format!("{url} says {expected}"), TIMEOUT, || {
            let to = format!("::{}:", node.host.address());
            let said = programs::said(&programs::output(app.laptop.host.command("curl").args([
                "-sSk",
                "-m",
                "5",
                "--connect-to",
                &to,
                url,
            ])));
            if said.trim() == expected { Ok(()) } else { Err(said) }
        });
    }
}

#[test]
fn deploys_at_the_same_time_get_their_own_subnets_and_ports_and_a_redeploy_opens_no_other() {
    on_nodes(1, |app| {
        let file = |ports: &str| {
            format!("services: {{web: {{<<: *web, hostname: $COMPOSE_PROJECT_NAME, ports: [{ports}]}}}}")
        };
        app.write("compose.yaml", format!("{}{}", super::WEB, file("80")));
        let deploys = (0..12).map(|number| app.command(&format!("deploy --yes -p s{number}")));
        let deploys: Vec<_> =
            deploys.map(|mut command| std::thread::spawn(move || programs::succeed(&mut command))).collect();
        for deploy in deploys {
            deploy.join().unwrap();
        }
        for stack in ["s0", "s11"] {
            let said = app.deploy_as(stack, &file("80, 81"));
            assert!(said.contains("not published, because the service was deployed without"), "{said}");
            let ports = app.ctl(&format!("service ls --filter name={stack}_web --format {{{{.Ports}}}}"));
            let numbers: Vec<&str> =
                ports.split(|letter: char| !letter.is_ascii_digit()).filter(|word| word.len() == 5).collect();
            assert_eq!(numbers.len(), 1, "{ports}");
            answers(app, &format!("http://any.test:{}/hostname", numbers[0]), stack);
        }
    });
}

#[test]
fn a_server_on_80_and_443_and_the_routes_of_another_stack_come_and_go_in_any_order() {
    on_nodes(2, |app| {
        let own = "services:
  web: {<<: *web, hostname: blog, ports: ['80:80']}
  tls: {<<: *web, command: [nc, -ll, -p, '443', -e, sh, -c, 'dd bs=4096 count=1 >>/tmp/hello'], ports: ['443:443']}";
        let both_answer = || {
            answers(app, "https://shop.test/hostname", "shop");
            answers(app, "http://blog.test/hostname", "blog");
        };
        app.deploy_as("blog", own);
        app.deploy_as(
            "shop",
            "services: {web: {<<: *web, hostname: shop, x-route: 'shop.test=80,tls=internal'}}",
        );
        both_answer();
        app.ctl("stack rm --yes blog");
        app.deploy_as("blog", own);
        both_answer();
        wait::until("the client's hello arrives untouched", TIMEOUT, || {
            let to = format!("::{}:", app.hosts[0].address());
            programs::output(app.laptop.host.command("curl").args([
                "-m",
                "5",
                "--connect-to",
                &to,
                "https://blog.test",
            ]));
            let hello = app.sh("blog_tls.1", "strings /tmp/hello || true");
            if hello.contains("blog.test") { Ok(()) } else { Err(hello) }
        });
        app.ctl("stack rm --yes shop");
        answers(app, "http://shop.test/hostname", "blog");
    });
}
