//! `ctl container move`.

use std::process::Stdio;

use itest::{programs, wait};

use super::{App, TIMEOUT, on_nodes};

#[test]
fn a_container_arrives_with_all_that_it_has_or_stays_where_it_is() {
    on_nodes(2, |app| {
        app.ctl("image rm --node n1 busybox");
        let run = "run -d --node n0 --name web --init --restart always -e COLOUR=red -p 8080:80 -v data:/data -v /anonymous busybox sh -c";
        programs::succeed(app.command(run).arg("echo started; sleep 9999"));
        app.sh(
            "--node n0 web",
            "echo a >/layer; chown 70 /layer; rm /bin/yes; echo b >/data/file; echo c >/anonymous/file",
        );
        let hostname = app.sh("--node n0 web", "hostname");
        app.ctl("container move --node n0 web --to n1");
        let script = "cat /layer /data/file /anonymous/file; stat -c %u /layer; test ! -e /bin/yes; echo $COLOUR; hostname";
        let expected = format!("a\nb\nc\n70\nred\n{hostname}");
        assert_eq!(app.sh("--node n1 web", script), expected);
        wait::until("it has its old log and its new one", TIMEOUT, || {
            let log = app.ctl("logs --node n1 web");
            (log == "started\nstarted\n").then_some(()).ok_or(log)
        });
        assert_eq!(app.ctl("ps -aq --node n0") + &app.ctl("volume ls -q --node n0"), "");

        // It cannot start there, which shows only after it was stopped here.
        app.ctl("run -d --node n0 --name other --init -p 8080:80 busybox sleep 9999");
        app.refused("container move --node n1 web --to n0", "stays on node n1");
        assert_eq!(app.sh("--node n1 web", script), expected);
        assert!(app.ctl("inspect --node n1 web").contains("always"));
        assert_eq!(app.ctl("volume ls -q --node n0"), "");

        app.ctl(&format!("create --node n0 --name bound -v {}:/data busybox true", app.root().display()));
        app.refused("container move --node n0 bound --to n1", "stays on its host");
    });
}

#[test]
fn a_container_runs_on_one_node_with_its_data_whoever_is_killed() {
    on_nodes(2, |app| {
        let script = "trap 'echo stopping; sleep 2; echo stopped >>/data/log; exit' TERM; echo started >>/data/log; sleep 9999 & wait";
        programs::succeed(app.command("run -d --node n0 --name web -v data:/data busybox sh -c").arg(script));
        app.sh("--node n0 web", "head -c 4194304 /dev/urandom >/data/big; md5sum /data/big >/sum");
        let said = |app: &App<'_>, line: &str| {
            String::from_utf8(programs::output(&mut app.command(line)).stdout).expect("text")
        };
        let mut from = 0;
        for (is_stopping, is_source) in [(false, true), (false, false), (true, true), (true, false)] {
            eprintln!("it is being stopped: {is_stopping}; killing the source: {is_source}");
            let log = format!("logs --node n{from} web");
            let stops = said(app, &log).lines().count();
            let written = app.sh(&format!("--node n{from} web"), "cat /data/log");
            let mut command =
                app.command(&format!("container move --node n{from} web --to n{} --rate 2m", 1 - from));
            let mut moving = command.stdout(Stdio::null()).spawn().expect("ctl starts");
            let arriving = app.cluster.nodes[1 - from].data().join("volumes/all/data");
            wait::closely("the step has begun", TIMEOUT, || {
                let has_begun =
                    if is_stopping { said(app, &log).lines().count() != stops } else { arriving.exists() };
                has_begun.then_some(()).ok_or_else(String::new)
            });
            let node = &mut app.cluster.nodes[if is_source { from } else { 1 - from }];
            node.kill_agent();
            node.start_agent();
            moving.wait().expect("it is our child");
            from = wait::until("one node has it, and runs it", TIMEOUT, || {
                let has = |node: usize| {
                    ["ps -q", "ps -aq", "volume ls -q"].map(|line| {
                        let listed = programs::output(&mut app.command(&format!("{line} --node n{node}")));
                        listed.status.success().then_some(!listed.stdout.is_empty())
                    })
                };
                let all = [has(0), has(1)];
                let is_alone =
                    |node: &usize| all[*node] == [Some(true); 3] && all[1 - node] == [Some(false); 3];
                let node = (0..2).find(is_alone).ok_or_else(|| format!("{all:?}"))?;
                let log = said(app, &format!("exec --node n{node} web cat /data/log"));
                let is_running = log.ends_with("started\n") && (!is_stopping || log != written);
                is_running.then_some(node).ok_or(log)
            });
            let log = app.sh(&format!("--node n{from} web"), "md5sum -c /sum >&2; cat /data/log");
            assert!(!log.contains("started\nstarted"), "{log}");
        }
    });
}

#[test]
fn what_takes_a_name_on_the_target_during_a_move_is_not_mistaken_for_what_moves() {
    on_nodes(2, |app| {
        app.ctl("run -d --node n0 --name web --init -v first:/first -v second:/second busybox sleep 9999");
        app.sh("--node n0 web", "head -c 8388608 /dev/urandom >/first/big; echo kept >/second/file");
        let move_while = |line: &str| {
            let mut command = app.command("container move --node n0 web --to n1 --rate 1m");
            let moving = command.stderr(Stdio::piped()).spawn().expect("ctl starts");
            wait::closely("the copy has begun", TIMEOUT, || {
                app.cluster.nodes[1]
                    .data()
                    .join("volumes/all/first")
                    .exists()
                    .then_some(())
                    .ok_or_else(String::new)
            });
            app.ctl(line);
            let (_, said) = crate::failure(&moving.wait_with_output().expect("it is our child"));
            assert_eq!(app.sh("--node n0 web", "cat /second/file"), "kept\n", "{said}");
        };
        move_while("volume create --node n1 second");
        assert_eq!(app.ctl("volume ls -q --node n1"), "second\n");
        app.ctl("volume rm --node n1 second");
        move_while("run -d --node n1 --name web --init busybox sleep 9999");
        app.sh("--node n1 web", "test ! -e /first");
    });
}
