//! An agent, `ctl dev` and their clients, all run by an ordinary user who has no cgroups. `tests/host` has one with systemd.

use std::io::{Read, Write};
use std::net::UdpSocket;
use std::process::Output;

use itest::host::{Host, Lan};
use itest::{Scratch, processes, programs, user, wait};

use crate::SOON;

/// Its second layer empties a directory and deletes a file of the first.
const IMAGE: &str = r#"mkdir box && cp /bin/busybox box && cat > box/Dockerfile <<'END'
FROM scratch
COPY busybox /bin/
RUN ["/bin/busybox", "sh", "-c", "busybox --install -s /bin; mkdir /www /data; touch /www/old /gone; chown 999 /data"]
RUN rm -r /www /gone && mkdir /www && echo ahoy > /www/index.html
STOPSIGNAL KILL
CMD ["httpd", "-f", "-h", "/www"]
END"#;

const PROJECT: &str = r#"cat > compose.yaml <<'END'
version: "3.8"
services:
  web: {build: box, ports: ["8080:80"]}
  db: {build: box, user: "999", volumes: ["orders:/data"], healthcheck: {test: "true", interval: 1s}}
volumes: {orders: {}}
END"#;

struct Dora {
    host: Host,
    home: Scratch,
}

impl Dora {
    fn on(host: Host) -> Self {
        let dora = Self { host, home: crate::scratch() };
        dora.run(IMAGE);
        dora
    }

    fn with_agent(host: Host) -> Self {
        let dora = Self::on(host);
        dora.start_agent();
        dora.run("ctl build --tag box box");
        dora
    }

    fn start(&self, program: &str) {
        self.run(&format!("setsid {program} >>log 2>&1 </dev/null & echo $! > pid"));
    }

    fn start_agent(&self) {
        self.start("agent");
        self.until("test -e runtime/roadstead/agent.lock && ctl ps");
    }

    fn stop(&self, signal: &str) {
        self.run(&format!("kill -{signal} $(cat pid)"));
        self.until("! grep -qs . /proc/$(cat pid)/task/*/cmdline");
        self.run("rm pid");
    }

    fn try_run(&self, line: &str) -> Output {
        let line = format!("export DOCKER_HOST=unix://$XDG_RUNTIME_DIR/docker.sock\n{line}");
        programs::output(user::command(&self.host, self.home.path(), "sh").args(["-c", &line]))
    }

    #[track_caller]
    fn run(&self, line: &str) -> String {
        let output = self.try_run(line);
        assert!(output.status.success(), "{line}: {}", programs::said(&output));
        String::from_utf8_lossy(&output.stdout).split_whitespace().collect::<Vec<_>>().join(" ")
    }

    #[track_caller]
    fn until(&self, line: &str) {
        wait::until(line, SOON, || {
            let output = self.try_run(line);
            if output.status.success() { Ok(()) } else { Err(programs::said(&output)) }
        });
    }

    #[track_caller]
    fn refused(&self, line: &str, words: &str) {
        let output = self.try_run(line);
        let said = programs::said(&output);
        assert!(!output.status.success() && said.contains(words), "{line}: {said}");
    }

    /// Those that name her home and this word.
    fn processes(&self, word: &str) -> Vec<u32> {
        let home = self.home.path().display().to_string();
        let is_meant = |line: String| line.contains(&home) && line.contains(word);
        processes::processes().filter(|(_, line)| is_meant(line.join(" "))).map(|(pid, _)| pid).collect()
    }
}

impl Drop for Dora {
    fn drop(&mut self) {
        let log = self.try_run("agent shutdown; tail -n 15 log .local/share/roadstead/dev/logs/*");
        if std::thread::panicking() {
            eprintln!("{}", programs::said(&log));
            self.try_run("kill $(cat pid)");
        } else {
            wait::until("nothing of hers runs", SOON, || match &self.processes("")[..] {
                [] => Ok(()),
                left => Err(format!("{left:?}")),
            });
        }
    }
}

#[test]
fn images_files_and_the_verbs_of_containers_work() {
    let dora = Dora::with_agent(Host::new("rootless"));
    let look = "sh -c 'ls /www; stat -c %u /data; test ! -e /gone'";
    assert_eq!(dora.run(&format!("ctl run --rm box {look}")), "index.html 999");
    dora.run("ctl save -o box.tar box && ctl system prune --all --force && ctl load -i box.tar");
    assert_eq!(dora.run(&format!("docker run --rm box {look}")), "index.html 999");
    dora.run("tar -cf devices.tar -C / dev/null bin/busybox && ctl image import devices.tar devices");
    dora.run("ctl run --rm devices /bin/busybox head -c 1 /dev/zero");
    for options in
        ["--privileged", "--device /dev/net/tun", "-t --init", "--ipc host", "--network none --read-only"]
    {
        assert_eq!(dora.run(&format!("ctl run --rm {options} box echo ok")), "ok");
    }

    dora.run(
        "ctl run --rm -v $PWD/box:/out box sh -c 'touch /out/mine; mkdir -p /out/a/b; chown -R 7 /out/a'",
    );
    assert_eq!(dora.run("stat -c %u box/mine box/a"), "4242 500006");
    dora.run("! rm -rf box/a && agent unshare rm -r box/a");

    dora.run("ctl run -d --name web --uts host box sh -c 'httpd -h /www; sleep 999' && ctl cp box/Dockerfile web:/data");
    dora.run("ctl exec web sh -c 'rm -r /www; mkdir /www; touch /www/new' && ctl commit web changed");
    assert_eq!(dora.run("ctl run --rm changed ls /data /www"), "/data: Dockerfile /www: new");
    dora.run("docker top web | grep httpd && ctl run --rm --pid container:web box pidof httpd");
    assert!(dora.run("docker stats --no-stream --format '{{.PIDs}}' web").parse::<u32>().unwrap() >= 2);
    let state = "cut -d ' ' -f 3 /proc/$(docker inspect -f '{{.State.Pid}}' web)/stat";
    assert_eq!(dora.run(&format!("ctl pause web && {state}")), "web T");
    assert_ne!(dora.run(&format!("ctl unpause web && {state}")), "web T");
}

#[test]
fn a_disk_that_the_host_unmounts_is_not_kept_busy() {
    let dora = Dora::on(Host::new("rootless"));
    dora.run("mkdir stick");
    let stick = dora.home.path().join("stick");
    programs::succeed(dora.host.command("mount").args(["-t", "tmpfs", "stick"]).arg(&stick));
    dora.start_agent();
    dora.run("ctl run -d roadstead/hello");
    let keeping = || {
        let tables = dora
            .processes("")
            .into_iter()
            .flat_map(|pid| std::fs::read_to_string(format!("/proc/{pid}/mountinfo")));
        tables.filter(|table| table.contains(stick.to_str().unwrap())).count()
    };
    let before = keeping();
    programs::succeed(dora.host.command("umount").arg(&stick));
    assert!(before > 0);
    assert_eq!(keeping(), 0);
}

#[test]
fn what_needs_root_is_listed_and_refused() {
    let dora = Dora::with_agent(Host::new("rootless"));
    let info = dora.run("ctl info");
    assert!(["rootless", "below 1024", "--memory and"].iter().all(|words| info.contains(words)), "{info}");
    dora.run("docker info | grep rootless");
    assert_eq!(dora.run("stat -c %a runtime/docker.sock runtime/roadstead/agent.sock"), "600 600");
    for (line, words) in [
        ("ctl run -d -p 80:80 box", "ip_unprivileged_port_start"),
        ("ctl run -d -p 2000-3000:2000-3000 box", "256 ports"),
        ("ctl run -d --memory 64m box", "no cgroup controller memory"),
        ("ctl run -d --pid host box", "without root"),
        ("ctl run -d --userns private box", "without root"),
        ("tar --owner=200000 -cf far.tar box && ctl image import far.tar far", "/etc/subuid"),
        ("docker swarm init", "ctl dev"),
        ("agent --join 192.0.2.1:7443", "ctl dev"),
        ("agent", "another agent uses"),
        ("PATH=$HOME/bin agent", "install pasta"),
        ("mkdir moved && echo 1:1 > moved/rootless && agent --data-dir moved", "restore /etc/subuid"),
    ] {
        dora.refused(line, words);
    }
    let mut as_root = dora.host.command(programs::ours("agent"));
    as_root.current_dir(dora.home.path()).args([
        "--data-dir",
        ".local/share/roadstead/agent",
        "--run-dir",
        "other",
    ]);
    assert_eq!(programs::output(&mut as_root).status.code(), Some(13));
}

#[test]
fn ports_are_open_where_they_were_published() {
    let lan = Lan::new();
    let dora = Dora::with_agent(lan.host("laptop"));
    let other = lan.host("other");
    dora.run("ctl run -d --name web -p 8080:80 -p 127.0.0.1:8081:80 -p 5300:53/udp box");
    dora.until("curl -fs 127.0.0.1:8081 && curl -fs '[::1]:8080'");
    let reaches =
        |url| programs::output(other.command("curl").args(["-fs", "--noproxy", "*", url])).status.success();
    assert!(reaches("192.0.2.1:8080") && !reaches("192.0.2.1:8081"));
    let _taken = dora.host.listen("127.0.0.1:8082");
    dora.refused("ctl run -d -p 8082:80 box", "8082");

    // The image has no server for UDP.
    let pid = dora.run("docker inspect -f '{{.State.Pid}}' web");
    let inside = std::thread::spawn(move || {
        let namespace = std::fs::File::open(format!("/proc/{pid}/ns/net")).unwrap();
        nix::sched::setns(namespace, nix::sched::CloneFlags::CLONE_NEWNET).unwrap();
        UdpSocket::bind("0.0.0.0:53").unwrap()
    });
    let [inside, client] = [inside, other.spawn(|| UdpSocket::bind("0.0.0.0:0").unwrap())].map(|thread| {
        let socket = thread.join().unwrap();
        socket.set_read_timeout(Some(SOON)).unwrap();
        socket
    });
    let mut datagram = [0; 4];
    client.connect("192.0.2.1:5300").and_then(|()| client.send(b"ping")).unwrap();
    inside.send_to(b"pong", inside.recv_from(&mut datagram).unwrap().1).unwrap();
    client.recv(&mut datagram).unwrap();
    assert_eq!(&datagram, b"pong");
    dora.run("ctl restart web && ctl rm --force web");
    assert!(!reaches("192.0.2.1:8080"));
}

fn containers_reach_other_hosts_but_not_the_loopback(through: &str, path: &str) {
    let lan = Lan::new();
    let dora = Dora::on(lan.host("laptop"));
    let other = lan.host("other");
    let _private = dora.host.listen("127.0.0.1:7000");
    let server = other.listen("0.0.0.0:7000");
    // It answers after the client has closed its half.
    std::thread::spawn(move || {
        for mut client in server.incoming().flatten() {
            let _ = client.read_to_end(&mut Vec::new()).and_then(|_| client.write_all(b"outside "));
        }
    });
    dora.run("mkdir without && ln -s /bin/false without/pasta");
    dora.start(&format!("env PATH={path} agent"));
    dora.until("test -e runtime/docker.sock && ctl build --tag box box && ctl run -d --name web box");
    let answers = dora.run("ctl exec web sh -c 'for _ in $(seq 20); do echo | nc 192.0.2.2 7000; done'");
    assert_eq!(answers, ["outside"; 20].join(" "));
    for gateway in ["169.254.2.2", "10.213.0.1"] {
        dora.refused(&format!("ctl exec web nc -w 2 {gateway} 7000"), "nc: ");
    }

    let [uplink] = dora.processes(through)[..] else { panic!("not one process with {through}") };
    processes::kill(uplink, "KILL");
    dora.until("ctl exec web nc -w 5 192.0.2.2 7000 | grep outside");
}

#[test]
fn traffic_leaves_through_pasta() {
    containers_reach_other_hosts_but_not_the_loopback("bin/pasta", "$PATH");
}

#[test]
fn traffic_leaves_through_slirp4netns() {
    containers_reach_other_hosts_but_not_the_loopback("slirp4netns", "$HOME/without:$PATH");
}

#[test]
fn the_resolver_and_a_registry_on_the_hosts_loopback_are_used() {
    let dora = Dora::on(Host::new("rootless"));
    std::fs::write(dora.home.path().join("etc/resolv.conf"), "nameserver 127.0.0.53\n").unwrap();
    dora.start_agent();
    let servers = "dnsmasq -k -C /dev/null --pid-file= -R -z -a 127.0.0.53 --host-record=far.example,192.0.2.9 & first=$!
        printf 'version: 0.1\nstorage: {inmemory: {}}\nhttp: {addr: \"127.0.0.1:5000\"}' > registry.yaml
        docker-registry serve registry.yaml >/dev/null 2>&1 & read -r _; kill $first $!";
    let mut command = dora.host.command("sh");
    command.args(["-c", servers]).current_dir(dora.home.path()).stdin(std::process::Stdio::piped());
    let mut servers = command.spawn().unwrap();
    dora.run("ctl build --tag localhost:5000/box box");
    dora.until("ctl push localhost:5000/box");
    dora.run("ctl system prune --all --force");
    dora.until("ctl run --rm localhost:5000/box nslookup -type=a far.example | grep 192.0.2.9");
    servers.wait().unwrap();
}

#[test]
fn a_compose_project_outlives_its_agent_and_never_runs_twice() {
    let dora = Dora::with_agent(Host::new("rootless"));
    dora.run(PROJECT);
    dora.run("docker-compose -p shop up -d && docker update --restart always $(docker ps -q)");
    dora.until("docker-compose -p shop exec -T db wget -O /data/order http://web");
    let pid = "docker inspect -f '{{.State.Pid}}' $(docker-compose -p shop ps -q db)";
    let mut before = dora.run(pid);
    dora.stop("KILL");
    dora.start_agent();
    assert_eq!(dora.run(pid), before);
    assert_eq!(dora.run("curl -fs localhost:8080"), "ahoy");

    for killed in [&[" keeper "][..], &[" holder "], &[" keeper ", " holder "]] {
        dora.stop("KILL");
        killed
            .iter()
            .rev()
            .flat_map(|word| dora.processes(word))
            .for_each(|pid| processes::kill(pid, "KILL"));
        dora.start_agent();
        dora.until("docker-compose -p shop exec -T db grep ahoy /data/order && curl -fs localhost:8080");
        dora.run(&format!("! grep -qs httpd /proc/{before}/cmdline"));
        before = dora.run(pid);
    }
}

#[test]
fn ctl_dev_deploys_a_project_and_keeps_its_data_until_a_reset() {
    let dora = Dora::on(Host::new("rootless"));
    dora.run(&PROJECT.replace("ports:", "x-route: shop.test=80, ports:"));
    dora.start("ctl dev --demo --demo-port 8090");
    dora.until("curl -fs localhost:8090");
    dora.run(
        "ctl stack deploy --yes shop && ctl service scale shop_web=3 && docker service ls | grep shop_db",
    );
    dora.until("ctl exec shop_db.1 wget -O /data/order http://web");
    dora.until(
        "curl -fs localhost:8080 && curl -fsk --resolve shop.test:9443:127.0.0.1 https://shop.test:9443",
    );
    dora.stop("TERM");
    dora.start("ctl dev");
    dora.until("ctl exec shop_db.1 grep ahoy /data/order");
    dora.stop("TERM");
    dora.start("ctl dev --reset");
    dora.until("test $(grep -c 'is ready' log) = 3");
    assert_eq!(dora.run("docker volume ls -q"), "");
    dora.stop("TERM");
}
