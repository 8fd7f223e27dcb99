//! Options of routes that name secrets, configs and services of a stack, and Traefik's labels, from the file to the router.

use itest::dev::Dev;
use itest::host::Host;
use itest::{programs, stand_ins, wait};

use super::Project;
use crate::SOON;

/// The user `ann` with the password `secret`.
const USERS: &str = "ann:{SHA}5en6G6MezRroT3XKqkdPOmY/BfQ=";

const FILE: &str = r#"
services:
  web:
    image: nginx
    configs: [{source: site, target: /etc/nginx/conf.d/site.conf}]
    secrets: [crt, key]
    x-route:
      - basic.test=81,tls=off,basic-auth=users,basic-auth-header=X-User
      - forward.test=81,tls=off,forward-auth=http://auth:82/check,forward-auth-header=X-User
      - list.test=81,tls=off,allow-ip=127.0.0.0/8,deny-ip=127.0.0.2
      - tls.test=443,tls=off,protocol=https,task-ca=crt,task-server-name=task.test
      - closed.test=81,tls=off,maintenance,maintenance-page=page
  auth:
    image: nginx
    networks: [back]
    configs: [{source: site, target: /etc/nginx/conf.d/site.conf}]
    secrets: [crt, key]
  old:
    image: roadstead/hello
    labels:
      traefik.http.routers.old.rule: Host(`old.test`)
      traefik.http.routers.old.entrypoints: web
      traefik.http.routers.old.middlewares: staff
      traefik.http.middlewares.staff.basicauth.users: "USERS"
      traefik.http.services.old.loadbalancer.server.port: 80
networks: {back: {}}
secrets: {users: {file: users}, crt: {file: task.crt}, key: {file: task.key}}
configs:
  page: {content: back soon}
  site:
    content: |
      server {
        listen 81;
        listen 443 ssl;
        ssl_certificate /run/secrets/crt;
        ssl_certificate_key /run/secrets/key;
        return 200 "$$scheme as $$http_x_user.";
      }
      server {
        listen 82;
        add_header X-User bob;
        if ($$http_cookie != "pass") { return 401; }
        return 204;
      }
"#;

#[test]
fn routes_let_in_whom_their_options_and_labels_name() {
    let host = Host::new("deploy");
    let dir = crate::scratch();
    let dev = Dev::start(&host, dir.path(), &[]);
    stand_ins::provide(&dev, &[], "nginx");
    let app = Project::new(&dev, &host, "app");
    crate::routes::self_signed(&app.folder, "task", "DNS:task.test");
    app.write("compose.yaml", &FILE.replace("USERS", USERS));
    app.write("users", "ann:secret");
    let (_, said) = crate::failure(&app.attempt("deploy -y"));
    assert!(said.contains("cannot use secret app_users: line 1"), "{said}");
    app.write("users", USERS);
    app.ctl("deploy -y");
    let answers = |line: &str, expected: &str| {
        wait::until(&format!("curl {line} says {expected}"), SOON, || {
            let mut curl = host.command("curl");
            curl.args(["-sSi", "--noproxy", "*", "--connect-to", "::127.0.0.1:"]).args(line.split(' '));
            let said = programs::said(&programs::output(&mut curl));
            if said.contains(expected) { Ok(()) } else { Err(said) }
        });
    };
    for (line, expected) in [
        ("basic.test", "HTTP/1.1 401"),
        ("basic.test -u ann:secret", "http as ann."),
        ("forward.test", "HTTP/1.1 401"),
        ("forward.test -H Cookie:pass", "http as bob."),
        ("list.test", "HTTP/1.1 200"),
        ("list.test --interface 127.0.0.2", "HTTP/1.1 403"),
        ("tls.test", "https as ."),
        ("closed.test", "back soon"),
        ("old.test", "HTTP/1.1 401"),
        ("old.test -u ann:secret", "hello from"),
        ("127.0.0.1/ping", "HTTP/1.1 200"),
        ("-k https://127.0.0.1/ping", " 200"),
    ] {
        answers(line, expected);
    }

    // Routes get the newest version of a secret, so a deploy has to undo a change by hand.
    app.write("others", &USERS.replace("ann", "eve"));
    app.ctl("secret update app_users others");
    answers("basic.test -u eve:secret", "http as eve.");
    app.ctl("deploy -y");
    answers("basic.test -u eve:secret", "HTTP/1.1 401");
}
