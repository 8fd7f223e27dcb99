//! A second machine is added to a cluster, used, upgraded and uninstalled over ssh, with Debian's `sshd` and `sudo`.

use itest::{programs, suite};

use crate::machine::Machine;

const CONTROLLER: &str = r#"apt-get install -y ./roadstead-controller*.deb ./roadstead-ctl*.deb &&
echo 'CONTROLLER_OPTIONS="--listen 0.0.0.0:7443 --advertise 192.0.2.1:7443"' > /etc/roadstead/controller.conf &&
systemctl enable --now roadstead-controller &&
ctl context create here --bundle /var/lib/roadstead/controller/admin --controller 192.0.2.1:7443 &&
mkdir -p .ssh && ssh-keygen -q -t ed25519 -N '' -f .ssh/id_ed25519 && cp .ssh/id_ed25519.pub .ssh/authorized_keys &&
printf 'StrictHostKeyChecking accept-new\nLogLevel error\nHost second\n HostName 192.0.2.2\n' > .ssh/config"#;

/// The packages in /root as a source of apt, and the only one.
const MIRROR: &str = r#"mkdir /srv/mirror && cp roadstead-agent*.deb roadstead-ctl*.deb /srv/mirror && cd /srv/mirror &&
for file in *.deb; do
    dpkg-deb --field $file | grep .; echo "Filename: ./$file"; echo "Size: $(stat -c %s $file)"
    echo "SHA256: $(sha256sum < $file | cut -c -64)"; echo
done > Packages && echo 'deb [trusted=yes] file:/srv/mirror ./' > /etc/apt/sources.list"#;

/// What is on a host of ours.
const TRACES: &str = "dpkg-query -W | grep roadstead; ip -o link | cut -d : -f 2; nft list tables; pgrep -x agent; \
                      find /etc /run /var/tmp /var/lib/roadstead/ /usr/bin /usr/local -maxdepth 4 -path '*roadstead?*' | sort";

struct Pair {
    /// Has the controller, and is where `ctl` runs.
    first: Machine,
    /// Has nothing of ours; root and `deploy` may log in.
    second: Machine,
}

impl Pair {
    fn new() -> Self {
        let machine = || {
            let machine = Machine::new();
            machine.install_ssh();
            machine
        };
        let (first, second) = std::thread::scope(|scope| {
            let other = scope.spawn(machine);
            (machine(), other.join().expect("it boots"))
        });
        Machine::connect([(&first, "192.0.2.1"), (&second, "192.0.2.2")]);
        first.run(CONTROLLER);
        let key = first.run("cat .ssh/id_ed25519.pub");
        second.run(&format!(
            "useradd -m deploy && for home in /root /home/deploy; do mkdir -p $home/.ssh; echo '{key}' > $home/.ssh/authorized_keys; done \
             && echo '127.0.1.1' $(hostname) >> /etc/hosts && : > /etc/apt/sources.list"
        ));
        Self { first, second }
    }

    /// A line on the first machine must fail with this code, and say all of that.
    #[track_caller]
    fn refused(&self, line: &str, code: i32, words: &[&str]) {
        let output = self.first.try_run(line);
        let said = programs::said(&output);
        assert_eq!(output.status.code(), Some(code), "{line}: {said}");
        assert!(words.iter().all(|word| said.contains(word)), "{line}: {said}");
    }

    #[track_caller]
    fn assert_unchanged(&self, traces: &str) {
        assert_eq!(self.second.run(TRACES), traces);
        assert_eq!(self.first.run("ctl node ls --quiet"), "");
    }

    fn a_host_that_does_not_fit_is_left_as_it_was(&self, traces: &str) {
        let lacks = ["nothing was changed", "sudo", "apt sources have no", "cannot connect to a controller"];
        self.refused("ctl node add deploy@second --controller 192.0.2.1:9", 9, &lacks);
        self.refused("ctl node add ssh://second:9", 5, &["Connection refused"]);
        let other = "mkdir arm && touch arm/roadstead-agent_0.1.0-1_riscv64.deb && ctl node add second --packages arm";
        self.refused(other, 9, &["the packages are for riscv64"]);
        let planned = self.first.run("ctl node add second --packages . --name n2 --dry-run");
        assert!(planned.starts_with("would install roadstead-agent_"), "{planned}");
        assert!(planned.ends_with("would join the cluster at 192.0.2.1:7443 as node n2"), "{planned}");
        self.assert_unchanged(traces);
    }

    fn a_failed_installation_is_undone(&self, traces: &str) {
        // Something answers there, so this is noticed only after the installation.
        let wrong = "ctl node add second --packages . --controller 192.0.2.1:22 --timeout 5";
        self.refused(wrong, 9, &["cannot set up the agent on second", "the agent did not"]);
        self.assert_unchanged(traces);
    }

    fn a_host_is_added_through_sudo(&self) {
        self.second.run("echo 'deploy ALL=(ALL) NOPASSWD: ALL' > /etc/sudoers.d/deploy");
        let add = "ctl node add ssh://deploy@192.0.2.2:22 --packages . --name n2 --label disk=ssd";
        assert_eq!(self.first.run(add), "n2");
        let shown = self.first.run("ctl node inspect n2");
        for part in
            [r#""status": "ready""#, r#""disk": "ssd""#, r#""roadstead.ssh": "ssh://deploy@192.0.2.2:22""#]
        {
            assert!(shown.contains(part), "{part}: {shown}");
        }
        let token = "(journalctl; cat /proc/[0-9]*/cmdline /etc/roadstead/*; grep -rs -D skip -h JOIN_TOKEN /run/roadstead* /run/systemd/system) \
                     | grep -ac 'RDST1-[0-9a-zA-Z]' || true";
        assert_eq!(self.second.run(token), "0");

        let state = || {
            (
                self.first.run("ctl node ls --quiet"),
                self.second.run("systemctl show -p MainPID roadstead-agent"),
            )
        };
        let before = state();
        assert_eq!(self.first.run(add), "n2");
        assert_eq!(state(), before);
        self.second.run("systemctl stop roadstead-agent");
        assert_eq!(self.first.run(add), "n2");
        assert_eq!(state().0, before.0);
        self.refused("ctl node add second --name n3", 9, &["already the node n2"]);
    }

    fn contexts_go_through_ssh(&self) {
        self.first
            .run("ctl context create boss ssh://root@192.0.2.1 && ctl context create n2 ssh://deploy@second");
        self.first.run("ctl --context boss service create --name web roadstead/hello");
        assert!(self.first.run("ctl --context boss container ls --node n2").contains("web.1"));
        self.first.run("ctl --context n2 run -d --name mine.1 -v orders:/data roadstead/hello");
        assert!(self.second.run("ctl ps").contains("mine.1"));
        // Streams in both directions, and commands that would also ask a cluster if the host knew one.
        let copied = "head -c 5000000 /dev/urandom > a && export ROADSTEAD_CONTEXT=n2 && \
                      ctl cp a mine.1:/data/a && ctl cp mine.1:/data/a b && cmp a b && ctl logs mine.1 && ctl network ls";
        self.first.run(copied);
        self.refused("ctl --context n2 service ls", 9, &["no current context"]);
        self.refused("ctl --context boss ps", 5, &["cannot reach the agent on 192.0.2.1", "agent.sock"]);
        self.first.run("ctl service rm web");
        self.refused("ctl import swarm --host ssh://second", 9, &["docker: command not found"]);
        self.second.run("ln -s /usr/bin/ctl /usr/local/bin/docker");
        self.refused("ctl import swarm --host ssh://second", 5, &["cannot read the Swarm", "manager"]);
    }

    /// The second machine is the laptop here.
    fn one_command_gets_access_also_where_only_ssh_gets_through(&self) {
        let key = self.second.run("su deploy -c \"mkdir -p /tmp/laptop && ssh-keygen -q -t ed25519 -N '' -f /tmp/laptop/key\" && cat /tmp/laptop/key.pub");
        self.first.run(&format!("echo '{key}' >> .ssh/authorized_keys"));
        self.second.run("printf 'StrictHostKeyChecking accept-new\\nIdentityFile /tmp/laptop/key\\n' > /home/deploy/.ssh/config");
        let as_laptop = |line: &str| self.second.run(&format!("su - deploy -c '{line}' 2>&1"));

        assert!(as_laptop("ctl context connect root@192.0.2.1").contains("as the new administrator deploy"));
        assert!(as_laptop("ctl context connect root@192.0.2.1").contains("exists already"));
        assert!(as_laptop("ctl context ls").contains("192.0.2.1:7443"));
        assert!(as_laptop("ctl node ls").contains("n2"));

        self.second.run(
            "nft 'add table inet laptop; add chain inet laptop out { type filter hook output priority 0; }; \
                         add rule inet laptop out meta skuid deploy tcp dport 7443 drop'",
        );
        assert!(
            as_laptop("ctl context connect --name walled root@192.0.2.1")
                .contains("through ssh://root@192.0.2.1")
        );
        assert!(as_laptop("ctl node ls").contains("n2"));
        // A bundle must not name the ssh login of whoever made it.
        assert!(
            as_laptop("ctl user create guest --out guest && cat guest/config.json")
                .contains("192.0.2.1:7443")
        );
        self.second.run("nft delete table inet laptop");
    }

    fn an_upgrade_stops_when_the_status_gets_worse_and_is_continued(&self) {
        let versions = || {
            [&self.first, &self.second]
                .map(|machine| machine.run("dpkg-query -W roadstead-ctl").ends_with(crate::NEXT))
        };
        let upgrade = "roadstead cluster upgrade --packages new --monitor 1s";
        self.refused(upgrade, 2, &["--backup-dir", "--no-backup"]);
        self.refused(&format!("{upgrade} --ssh n2=192.0.2.1"), 9, &["n2: ssh://192.0.2.1 does not run it"]);
        let planned = self.first.run(&format!("{upgrade} --no-backup --dry-run"));
        assert!(planned.contains("\ndebian "), "a controller is named after its host: {planned}");
        assert!(planned.contains("this host") && planned.contains("ssh://deploy@192.0.2.2:22"), "{planned}");
        let upgrade = format!("{upgrade} --backup-dir saved --passphrase-file passphrase");
        self.refused(&upgrade, 9, &["the backup failed"]);
        assert_eq!(versions(), [false, false]);

        // The node goes down while the controller is upgraded.
        let fault = r#"DPkg::Post-Invoke {"ssh second systemctl stop roadstead-agent; until ctl status | grep node-down; do sleep 1; done";};"#;
        self.first
            .run(&format!("echo open-sesame > passphrase && echo '{fault}' > /etc/apt/apt.conf.d/fault"));
        self.refused(
            &format!("{upgrade} --timeout 2s"),
            7,
            &["less healthy", "[node-down]", "were not changed"],
        );
        assert_eq!(versions(), [true, false]);
        self.refused(&upgrade, 4, &["critical", "--force"]);

        self.first.run(&format!("rm /etc/apt/apt.conf.d/fault && {upgrade} --force"));
        assert_eq!(versions(), [true, true]);
        assert!(self.second.run("ctl ps").contains("mine.1"));
        assert_eq!(self.first.run("ls saved | wc -l"), "2");
        assert!(self.first.run(&format!("{upgrade} 2>&1")).contains("nothing to do"));
        self.refused("ctl cluster upgrade --packages .", 9, &["which is newer"]);
    }

    /// An agent whose program has been replaced counts as half upgraded, and gets the release in /srv/dist once more.
    fn an_interrupted_upgrade_is_finished(&self, program: &str) {
        self.second.run(&format!("cp {program} copy && mv copy {program} && rm {program}-oci"));
        self.first
            .run("ctl cluster upgrade --packages /srv/dist --no-backup --monitor 1s --skip $(hostname)");
        self.second.run(&format!(
            "test {program}-oci -ef /proc/$(systemctl show --value -p MainPID roadstead-agent)/exe"
        ));
    }

    fn ctrl_c_restores_an_agent_that_was_there(&self) {
        // The rollback goes on after ctl has ended, and removes its directory last: nothing is read before that.
        let state = "test ! -e /run/roadstead-node-add && systemctl is-active roadstead-agent && systemctl cat roadstead-agent && \
                     sha256sum /var/lib/roadstead/agent/identity/node.pem /etc/roadstead/agent.conf";
        let before = self.second.run(state);
        // The agent remembers the controller's real address, and would join before the signal.
        self.second.run("ip rule add dport 7443 prohibit");
        let start = "set -m; ctl node add second --controller 192.0.2.1:22 & set +m; \
                     until ssh second pgrep -f 'join.192.0.2.1:2[2]'; do sleep 0.2; done";
        // Both hosts have one name, so the node joins as the last manager.
        let join = "kill -STOP $!; ssh second ip rule del dport 7443 prohibit; \
                    until ctl node ls | grep -w ready; do sleep 0.2; done";
        // As a terminal does, to ssh as well.
        let interrupt = "kill -INT -- -$!; kill -CONT $!; wait $!";
        for line in [format!("{start}; {interrupt}"), format!("{start}; {join}; {interrupt}")] {
            self.refused(&line, 1, &["interrupted"]);
            assert_eq!(self.second.until(state), before);
            assert_eq!(self.first.run("ctl node ls --quiet"), "");
        }
    }

    fn a_node_is_uninstalled(&self) {
        self.refused("ctl node rm --uninstall n2", 2, &["these volumes: orders", "--keep-data"]);
        self.refused("ctl node rm --uninstall --yes --ssh 192.0.2.1 n2", 4, &["is not the host of node n2"]);
        assert_eq!(self.first.run("ctl node rm --uninstall --keep-data n2"), "n2");
        self.second.run("test ! -e /usr/bin/agent -a ! -e /usr/bin/ctl");
    }

    /// From a mirror and by way of an ssh context; then once more after a plain removal.
    fn an_uninstalled_node_comes_back(&self, traces: &str) {
        self.second.run(MIRROR);
        assert_eq!(self.first.run("ctl --context boss node add second --name n2"), "n2");
        assert_eq!(self.second.run("ctl volume ls --quiet"), "orders");
        self.first.run("ctl node rm --force n2");
        self.ctrl_c_restores_an_agent_that_was_there();
        assert_eq!(self.first.run("ctl node add second --name n3"), "n3");

        self.first.run("ctl service create --name all --mode global roadstead/hello");
        assert_eq!(self.first.run("ctl node rm --uninstall --yes n3"), "n3");
        self.assert_unchanged(traces);
    }

    fn an_agent_from_an_rpm_package_is_used_and_uninstalled(&self, traces: &str) {
        self.second.install(&["rpm", "busybox"]);
        self.second.bring_release("rpm");
        self.second.run("rpm --install --nodeps /srv/dist/roadstead-agent-*.$(uname -m).rpm");
        self.first.bring_release("archive rpm");
        self.first.run("ctl node add second --name n5");
        // Debian's packages are in no database of rpm.
        self.second.run("echo 'rpm alias --upgrade -U --nodeps' > /etc/popt");
        self.an_interrupted_upgrade_is_finished("/usr/bin/agent");
        self.first.run("ctl node rm --uninstall --yes n5");
        self.assert_unchanged(traces);
    }

    fn a_host_without_dpkg_gets_the_archive(&self, traces: &str) {
        self.second.run("rm /usr/bin/dpkg /usr/bin/apt* && echo 'Defaults secure_path=/usr/sbin:/usr/bin' > /etc/sudoers.d/path");
        self.refused("ctl node add second", 9, &["it has no apt", "make dist"]);
        self.refused("ctl node add second --packages .", 9, &["cannot install Debian packages"]);
        let add = "ctl node add deploy@second --packages /srv/dist --name n4";
        self.refused(&format!("{add} --controller 192.0.2.1:22 --timeout 5"), 9, &["the agent did not"]);
        self.assert_unchanged(traces);

        assert_eq!(self.first.run(add), "n4");
        self.an_interrupted_upgrade_is_finished("/usr/local/bin/agent");
        self.first.run("ctl --context n2 run -d -v orders:/data roadstead/hello && ctl node rm --uninstall --keep-data n4");
        self.second.run("test ! -e /usr/local/bin/agent && ! pgrep -x hello");
        assert_eq!(self.first.run(add), "n4");
        assert_eq!(self.second.run("ctl volume ls --quiet"), "orders");
        self.first.run("ctl node rm --uninstall --yes n4");
        self.assert_unchanged(traces);
    }
}

/// One story, because booting the machines takes longer than any of its parts.
#[test]
fn a_host_is_added_used_and_uninstalled_over_ssh() {
    let pair = Pair::new();
    let traces = pair.second.run(TRACES);
    pair.a_host_that_does_not_fit_is_left_as_it_was(&traces);
    // Each installation takes several seconds of CPU.
    if suite::is_stress() {
        pair.a_failed_installation_is_undone(&traces);
    }
    pair.a_host_is_added_through_sudo();
    pair.contexts_go_through_ssh();
    pair.one_command_gets_access_also_where_only_ssh_gets_through();
    pair.an_upgrade_stops_when_the_status_gets_worse_and_is_continued();
    pair.a_node_is_uninstalled();
    if suite::is_stress() {
        pair.an_uninstalled_node_comes_back(&traces);
        pair.an_agent_from_an_rpm_package_is_used_and_uninstalled(&traces);
        pair.a_host_without_dpkg_gets_the_archive(&traces);
    }
}
