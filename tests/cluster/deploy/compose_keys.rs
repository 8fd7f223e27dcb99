//! Keys of Compose files that need the cluster's help, and Roadstead's own keys.

use itest::wait;

use super::project_files::{sleeper, with_busybox};
use crate::SOON;

#[test]
fn network_modes_loopback_ports_devices_and_shared_volumes_work() {
    with_busybox(|app| {
        let server = |name: &str, port: u16, keys: &str| {
            sleeper(name, keys).replace("sleep 999", &format!("httpd -f -p {port} -h /etc"))
        };
        let services = [
            server("web", 80, "ports: ['127.0.0.1:8080:80'], volumes: [/uploads]"),
            server("probe", 8081, "network_mode: host"),
            sleeper("alone", "network_mode: none, volumes_from: ['web:ro']"),
            sleeper("old", "network_mode: bridge, volumes: ['/dev/zero:/dev/random:ro']").replace(
                "update_config",
                "placement: { constraints: [node.role == manager] }, update_config",
            ),
        ];
        app.write("compose.yaml", &format!("services:\n{}", services.concat()));
        assert!(app.ctl("deploy -y").contains("127.0.0.1:8080"));
        for port in [8080, 8081] {
            wait::until("the port answers", SOON, || {
                app.dev.curl(&format!("http://127.0.0.1:{port}/hostname"))
            });
        }
        assert!(app.dev.curl("http://127.0.0.2:8080/hostname").is_err());
        assert_eq!(app.shell("alone", "ip -o -4 address | wc -l"), "1");
        app.shell("web", "echo photo > /uploads/1");
        assert_eq!(app.shell("alone", "rm /uploads/1 2>/dev/null; cat /uploads/1"), "photo");
        assert_eq!(app.shell("old", "head -c 4 /dev/random | tr '\\0' z"), "zzzz");
        app.ctl("stack diff");
    });
}

#[test]
fn a_job_waits_for_its_schedule_a_secret_is_a_variable_and_a_setup_step_completes() {
    with_busybox(|app| {
        let web = sleeper("web", "secrets: [{ source: token, x-env: TOKEN }]");
        let others = "  yearly: { image: busybox, command: echo sent, x-schedule: { cron: '0 3 29 2 *', time_zone: Europe/Berlin } }
  setup: { image: busybox, command: echo done }
secrets: { token: { file: token } }";
        app.write("compose.yaml", &format!("services:\n{web}{others}"));
        app.write("token", "hunter2");
        assert!(app.ctl("deploy -y").contains("yearly scheduled"));
        assert_eq!(
            app.shell("web", "tr '\\0' '\\n' < /proc/$(pidof sleep)/environ | grep TOKEN"),
            "TOKEN=hunter2"
        );
        for line in ["service inspect app_web", "inspect app_web.1"] {
            assert!(!app.ctl(line).contains("hunter2"), "{line}");
        }
        assert!(app.ctl("service inspect app_yearly").contains("Europe/Berlin"));
        assert_eq!(app.ctl("service logs --raw app_setup").trim(), "done");
        app.ctl("stack diff");
    });
}
