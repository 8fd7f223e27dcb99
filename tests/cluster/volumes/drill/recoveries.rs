//! Recoveries from the cluster's destination: after a partial loss, as a rehearsal, and with a stack that follows git.

use std::process::Command;
use std::time::Duration;

use itest::ctl::{Ctl, words};
use itest::programs::Daemon;
use itest::solo::Solo;
use itest::{programs, wait};

use super::faults::Fault;
use super::{Drill, NODES, client};
use crate::volumes::TIMEOUT;

/// Makes the repository `feed` in the current directory, and the folder `www` from which busybox serves it.
const NEW_REPOSITORY: &str = r#"git init -q -b main feed; mkdir -p www/cgi-bin
printf '#!/bin/sh\nGIT_PROJECT_ROOT=%s GIT_HTTP_EXPORT_ALL=1 exec %s http-backend\n' "$PWD" "$(command -v git)" >www/cgi-bin/git
chmod +x www/cgi-bin/git"#;

impl Drill<'_, '_> {
    /// Backs up the cluster and every volume. Returns the arguments that name these backups, if all were made.
    fn back_up_all(&mut self) -> Option<String> {
        let destination =
            format!("{}/all --secret-file {}", self.store(), self.app.project.join("keys").display());
        self.ctl(&format!("backup enable {destination} --keep 7d"))?;

        for volume in self.data.keys().cloned().collect::<Vec<_>>() {
            if self.row(&volume).is_object() {
                let said = self.ctl(&format!("backup create --volume {volume}"))?;
                self.note_backups(Some(said));
            }
        }
        let said = self.ctl("backup create")?;
        self.note_backups(Some(said));
        Some(destination)
    }

    fn restore_from(&mut self, destination: &str) {
        self.note(format!("controller restore {destination} --data-dir EMPTY-DIR  # and start it"));
        self.app.cluster.controllers.restore(&words(destination));
    }

    /// The controller is lost, perhaps with the disk of one node, and another node may be late.
    pub(super) fn recover_from_destination(&mut self) {
        let Some(destination) = self.back_up_all() else { return };
        self.is_settled = false;
        self.settle();

        let lost = self.rng.percent(50).then(|| self.any_holder());
        let late = Some(self.any_holder()).filter(|late| lost != Some(*late) && self.rng.percent(50));
        if let Some(node) = lost {
            for volume in self.data.keys().cloned().collect::<Vec<_>>() {
                if self.row(&volume)["node"] == format!("n{node}") {
                    let rows = self.data(&volume).backed_up.clone();
                    self.expect(&volume, rows);
                }
            }
        }

        self.app.cluster.controllers.kill(0, "KILL");
        if let Some(node) = late {
            self.note(format!("# n{node} is cut off"));
            self.app.lan.plug(self.app.cluster.nodes[node].host, false);
            self.fault = Some(Fault::Partition(node));
        }
        if let Some(node) = lost {
            self.note(format!("# n{node} is off, and loses its disk"));
            self.app.cluster.nodes[node].power_off(self.app.lan);
        }

        self.restore_from(&destination);
        if let Some(node) = lost {
            self.app.start_without(node, "");
        }
        std::thread::sleep(Duration::from_secs(*self.rng.pick(&[0, 20])));
        self.end_recovery();
    }

    fn end_recovery(&mut self) {
        self.is_settled = false;
        self.settle();

        // To a state from before the recovery, this cluster's backups would be those of a twin.
        self.states.clear();
        self.back_up_controller();
    }

    /// Spare hosts bring up a copy, whose services have to answer with the rows of the backup, and are written to.
    pub(super) fn rehearse(&mut self) {
        let Some(destination) = self.back_up_all() else { return };
        let hosts = [(); NODES].map(|()| self.app.lan.host("spare"));
        let archive = self.app.cluster.root().join("busybox.tar.gz");
        let spares = hosts.each_ref().map(|host| {
            let spare = Solo::start_in_boot(host, &self.app.root().join(host.address()), "spare");
            spare.run(&format!("image import {} busybox", archive.display()));
            spare
        });

        let init = format!("cluster init --rehearse --replace n0 --restore {destination}");
        self.note(format!("ctl {init}  # on a spare host, and the others join with --replace"));
        let mut init = Daemon(spares[0].command(&words(&init)).spawn().expect("ctl starts"));
        let copy = Ctl::new(&hosts[0], spares[0].root());
        for (number, spare) in spares.iter().enumerate().skip(1) {
            let said = copy.wait_for_success("cluster token");
            let token = said.lines().next().expect("the token comes first");
            spare.run(&format!("cluster join --replace n{number} --token {token} {}", hosts[0].address()));
        }
        init.0.wait().expect("it is our child");

        for (stack, volume) in self.mounts.clone() {
            let answer = wait::until(&format!("the copy of {stack} answers"), TIMEOUT, || {
                client::ask_at(self.app.laptop.host, hosts[0].address(), stack)
                    .map_err(|error| error.to_string())
            });
            assert!(
                self.data(&volume).backed_up.keys().all(|row| answer.rows.contains(row)),
                "the copy of {volume} lacks rows"
            );
        }

        for spare in spares.iter().rev() {
            spare.run("cluster leave --force");
        }
        self.is_settled = false;
    }

    /// A stack follows git. One commit waits because it would leave data, and one is pushed while the controller is lost.
    pub(super) fn follow_git(&mut self) {
        let folder = self.app.root().join(format!("forge{}", self.script.len()));
        std::fs::create_dir(&folder).expect("/tmp is writable");
        let sh =
            |script: &str| programs::succeed(Command::new("sh").args(["-ec", script]).current_dir(&folder));
        let push = |release: u8, volume: &str| {
            let service = format!(
                "image: busybox, init: true, command: sleep 9999, environment: [V={release}], volumes: [{volume}:/data]"
            );
            sh(&format!(
                "cd feed; echo '{{services: {{db: {{{service}}}}}, volumes: {{{volume}: {{}}}}}}' >compose.yaml
                 git add .; git -c user.name=ci -c user.email=ci@feed.test commit -qm {release}"
            ));
        };
        sh(NEW_REPOSITORY);
        push(1, "data");
        let laptop = self.app.laptop.host;
        let serve =
            laptop.command("busybox").args(words("httpd -f -p 8000 -h www")).current_dir(&folder).spawn();
        let _forge = Daemon(serve.expect("busybox starts"));

        self.ctl("user create ci --role operator --stack feed --no-bundle");
        self.ctl("user allow ci --add image=busybox");
        let url = format!("http://{}:8000/cgi-bin/git/feed/.git", laptop.address());
        self.ctl(&format!("stack follow feed {url} --allow-http --branch main --as ci --interval 5s"))
            .expect("it deploys");
        self.app.sh("feed_db.1", "touch /data/rows");

        push(2, "other");
        assert!(self.ctl("stack sync feed").is_none(), "a commit has left its data");
        push(3, "data");
        self.ctl("stack sync feed").expect("it deploys");

        if let Some(destination) = self.back_up_all() {
            self.app.cluster.controllers.kill(0, "KILL");
            push(4, "data");
            self.restore_from(&destination);
            self.app.laptop.wait_for_success("exec feed_db.1 grep -q V=4 /proc/self/environ");
        }
        self.app.sh("feed_db.1", "test -e /data/rows");

        self.ctl("stack unfollow feed");
        self.ctl("stack rm --volumes --force feed");
        self.end_recovery();
    }
}
