//! Keys that rely on one host: the Docker socket, namespaces of other services, volumes in memory, and hooks.

use itest::programs;

use super::WEB;
use crate::app::on_nodes;

#[test]
fn a_stack_with_the_socket_is_on_one_node_under_the_names_and_labels_of_compose() {
    on_nodes(2, |app| {
        let socket = app.root().join("docker.sock");
        std::fs::write(&socket, "").unwrap();
        let said = app.deploy_as(
            "app",
            &format!(
                "services:
  proxy: {{<<: *web, container_name: front, volumes: ['{}:/var/run/docker.sock']}}
  web: *web
  db: {{<<: *web, hostname: base, volumes: ['db:/d']}}
volumes: {{db: {{}}}}",
                socket.display()
            ),
        );
        assert!(said.contains("app_db, app_proxy, app_web run together on one node"), "{said}");
        let other = 1 - app.holder("app_db");
        app.ctl(&format!("volume move app_db --to n{other}"));
        for service in ["db", "proxy", "web"] {
            app.sees(&format!("app_{service}.1"), "echo $ROADSTEAD_NODE", &format!("n{other}"));
        }

        let host = format!("unix://{}", app.root().join(format!("../n{other}/run/docker.sock")).display());
        let docker = |line: &str| {
            programs::succeed(
                app.hosts[other].command("docker").args(["--host", &host]).args(line.split(' ')),
            )
        };
        assert_eq!(docker("ps --quiet --filter label=com.docker.compose.project=app").lines().count(), 3);
        for filter in ["label=com.docker.compose.service=proxy", "name=^front$", "name=app_proxy"] {
            assert_eq!(docker(&format!("ps --format {{{{.Names}}}} --filter {filter}")).trim(), "front");
        }
        assert_eq!(docker("inspect --format {{.Name}} front").trim(), "/front");
        assert_eq!(docker("exec app-db-1 hostname").trim(), "base");
        assert_eq!(app.ctl("exec front hostname"), docker("exec front hostname"));
    });
}

#[test]
fn shared_namespaces_and_memory_last_through_a_crash_an_update_and_a_drain() {
    on_nodes(2, |app| {
        let file = |name: &str| {
            format!("services:
  vpn: {{<<: *web, hostname: {name}, container_name: tunnel, ipc: shareable, restart: always, volumes: ['run:/sockets']}}
  net: {{<<: *web, command: httpd -f -p 81 -h /etc, network_mode: 'container:tunnel'}}
  debug: {{image: busybox, command: sleep 999, pid: 'service:vpn', ipc: 'service:vpn'}}
  reader: {{<<: *web, volumes: ['run:/sockets']}}
volumes: {{run: {{driver_opts: {{type: tmpfs, device: tmpfs}}}}}}")
        };
        let check = |name: &str, mark: &str| {
            app.sees("app_net.1", "wget -qO- 127.0.0.1/hostname", name);
            app.sees("app_net.1", "wget -qO- reader/passwd | grep -c ^root", "1");
            app.sees("app_reader.1", "wget -qO- vpn:81/passwd | grep -c ^root", "1");
            app.sees("app_vpn.1", &format!("echo {mark} | tee /sockets/mark /dev/shm/mark"), mark);
            app.sees("app_reader.1", "cat /sockets/mark", mark);
            app.sees("app_debug.1", "pidof httpd >/dev/null; cat /dev/shm/mark", mark);
        };
        app.deploy_as("app", &file("one"));
        check("one", "deployed");
        let listed = app.ctl("service ls");
        assert!(listed.contains("container:app_vpn") && !listed.contains("ingress"), "{listed}");
        programs::output(&mut app.command("exec app_vpn.1 killall httpd"));
        check("one", "crashed");
        app.deploy_as("app", &file("two"));
        check("two", "updated");
        app.ctl(&format!("node drain --yes {}", app.runs_on("app_vpn")));
        check("two", "drained");
        assert!(app.ctl("service run app_net -- wget -qO- 127.0.0.1/hostname").contains("two"));
    });
}

#[test]
fn hooks_run_after_the_start_and_before_the_stop_and_one_that_fails_fails_the_deploy() {
    on_nodes(1, |app| {
        let file = |more: &str| {
            format!("services:
  web:
    <<: *web
    user: '1000'
    volumes: ['log:/log']
    post_start: [{{command: [sh, -c, 'echo $$WORD >>hooks'], user: root, working_dir: /log, environment: [WORD=up]}}, {more}]
    pre_stop: [{{command: [sh, -c, 'pidof httpd && echo down >>/log/hooks'], user: root}}]
volumes: {{log: {{}}}}")
        };
        app.deploy_as("app", &file(""));
        app.ctl("service update --force app_web");
        assert_eq!(app.sh("app_web.1", "xargs </log/hooks").trim(), "up down up");
        app.write("compose.yaml", format!("{WEB}{}", file("{command: 'false'}")));
        app.refused("deploy --yes", "post_start failed: false exited with code 1");
    });
}
