//! A task that a route leads to gets requests once its port accepts them, and one whose port stays closed fails its deploy.

use std::sync::atomic::{AtomicBool, Ordering};

use itest::dev::Dev;
use itest::host::Host;
use itest::{programs, stand_ins};

use super::Project;

/// One replica, no health check, and a second until it listens.
const PLAIN: &str = "
services:
  web:
    image: busybox
    init: true
    command: [sh, -c, 'echo one > /tmp/index.html; sleep 1; exec httpd -f -h /tmp -p 0.0.0.0:8080']
    x-route: localhost=8080,tls=off,hold-timeout=5m
    deploy: {update_config: {monitor: 1s}, rollback_config: {monitor: 1s}}
";

#[test]
fn the_plainest_file_loses_no_request_and_a_release_that_does_not_listen_is_taken_back() {
    let host = Host::new("deploy");
    let dir = crate::scratch();
    let dev = Dev::start(&host, dir.path(), &[]);
    stand_ins::provide(&dev, &[], "busybox");
    let app = Project::new(&dev, &host, "app");
    let get = || {
        programs::said(&programs::output(host.command("curl").args(["-sS", "--noproxy", "*", "localhost"])))
    };
    app.write("compose.yaml", PLAIN);
    app.ctl("deploy -y");
    itest::wait::until("the router runs", crate::SOON, || dev.curl("http://localhost"));

    app.edit("compose.yaml", "echo one", "echo two");
    let done = AtomicBool::new(false);
    let (deployed, mut answers) = std::thread::scope(|scope| {
        let client = scope.spawn(|| {
            std::iter::repeat_with(get).take_while(|_| !done.load(Ordering::Relaxed)).collect::<Vec<_>>()
        });
        let deployed = app.attempt("deploy -y");
        done.store(true, Ordering::Relaxed);
        (deployed, client.join().expect("the client ends"))
    });
    assert!(deployed.status.success(), "{}", programs::said(&deployed));
    answers.push(get());
    answers.dedup();
    assert_eq!(
        answers.iter().map(|answer| answer.trim()).skip_while(|one| *one == "one").collect::<Vec<_>>(),
        ["two"]
    );

    app.refused(
        "service update --update-deadline 3s --route-add other.test=81,tls=off app_web",
        7,
        "refused on port 81",
    );
    let routes = app.ctl("service routes");
    assert!(routes.contains(":81 (0 ready)") && routes.contains(":8080 (1 ready)"), "{routes}");
    assert!(routes.contains("connection refused on port 81; the task listens on port 8080"), "{routes}");

    // An update of the image or command fails the same way, and is rolled back.
    app.ctl("service update --route-rm other.test app_web");
    let hidden = "service update --update-order start-first --args=httpd\t-fp127.0.0.1:8080 app_web";
    app.refused(hidden, 7, "rolled back");
    assert_eq!(get().trim(), "two");
}
