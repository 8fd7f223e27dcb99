//! Alerts reach a real SMTP server, and a stack's receiver gets only that stack's.

use itest::ctl::words;
use itest::programs::{self, Daemon};
use itest::wait::{self, SOON};

use crate::app::on_nodes;

const CERTIFICATE: &str = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout key.pem -out cert.pem -subj /CN=mail \
                           -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE";

#[test]
fn mail_needs_tls_for_its_login_and_is_routed_by_stack() {
    on_nodes(1, |app| {
        let host = &app.hosts[1];
        programs::succeed(host.command("openssl").args(words(CERTIFICATE)).current_dir(&app.project));
        let mut server = host.command("/usr/bin/python3");
        let _server =
            Daemon(server.args(["-c", include_str!("smtp.py")]).current_dir(&app.project).spawn().unwrap());
        let inbox = || std::fs::read_to_string(app.project.join("inbox")).unwrap_or_default();
        let count = |to: &str, text: &str| {
            inbox().lines().filter(|mail| mail.starts_with(to) && mail.contains(text)).count()
        };
        let add = |name: &str, rest: &str| {
            app.ctl(&format!("alert receiver add {name} --type mail --from a@example.test --to {name}@example.test --url {rest}"))
        };
        app.write("password", "open/sesame\r\n");
        let login = "ops@example.test@127.0.0.1 --password-file password --ca-file cert.pem";
        add("shop", &format!("smtp://{login} --stack shop --stack shop-pr-* --cluster-name production"));
        add("all", &format!("smtps://{login}"));
        add("other", "smtp://127.0.0.1?tls=none");
        app.cluster.wait_for_success("alert test other");
        app.ctl("alert test shop all");
        assert_eq!(
            [count("shop", "login=True"), count("all", "login=True"), count("other", "login=False")],
            [1; 3]
        );
        for (url, error) in [
            ("smtp://ops:wrong@127.0.0.1 --ca-file cert.pem", "check the user and the password"),
            ("smtp://ops:wrong@127.0.0.1", "certificate"),
            ("smtp://ops:wrong@127.0.0.1:25", "STARTTLS"),
        ] {
            add("other", url);
            app.refused("alert test other", error);
        }
        app.ctl("alert receiver rm other");
        assert!(!app.ctl("alert ls --output json").contains("sesame"));
        let mut grep = host.command("grep");
        assert_eq!(
            programs::output(grep.args(["-r", "sesame"]).arg(app.cluster.controllers.data(0))).status.code(),
            Some(1)
        );

        app.ctl("alert delay 1s");
        app.refused("alert silence --stack shop* --for 1h", "one stack");
        app.ctl("alert silence --stack shop --for 1h");
        for stack in ["shop", "blog", "shop-pr-1"] {
            let flags = format!("--name {stack}_web --label com.docker.stack.namespace={stack}");
            app.ctl(&format!("service create --detach {flags} --constraint node.hostname==none busybox"));
        }
        wait::until("the mails arrive", SOON, || {
            let own = count("shop", "Subject: [production] CRITICAL: service shop-pr-1_web");
            if own == 1 && count("all", "blog_web") == 1 { Ok(()) } else { Err(inbox()) }
        });
        assert_eq!([count("shop", "blog_web"), count("", "shop_web")], [0; 2]);
    });
}
