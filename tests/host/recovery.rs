//! Servers with databases lose each possible set of their disks. Then only that is typed which `ctl status` or
//! `docs/how-to/recovery.md` says. Each loss meets the cluster as the last recovery has left it.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use itest::host::Lan;
use itest::packages::root;
use itest::writer::{Database, Writer};
use itest::{programs, suite, wait};

use crate::machine::Machine;
use crate::outside::Internet;

const PAGE: &str = include_str!("../../docs/how-to/recovery.md");
const MAX_COMMANDS: usize = 3;
const TIMEOUT: Duration = Duration::from_secs(300);
const SECRET: &str =
    "RESTIC_PASSWORD=open-sesame\nAWS_ACCESS_KEY_ID=your-key-id\nAWS_SECRET_ACCESS_KEY=your-secret-key";
const SSH_CONFIG: &str = "StrictHostKeyChecking no\nUserKnownHostsFile /dev/null\nLogLevel error";

/// Each server has one database, which a label of its node keeps there.
const SERVERS: [(&str, Database, u16); 3] =
    [("one", Database::Postgres, 5432), ("two", Database::Maria, 3306), ("three", Database::Postgres, 5433)];

/// The first command on the page that begins so, for this bucket.
fn from_page(start: &str) -> String {
    let mut commands = PAGE.lines().map(|line| line.trim_start_matches("$ "));
    let command = commands.find(|line| line.starts_with(start)).expect("the page has the command");
    command.replace("s3.example/prod", "s3.example/backups")
}

/// Its disk is gone with it.
struct Server {
    machine: Machine,
    address: String,
}

impl Server {
    /// Changes when the database is started anew.
    fn database_process(&self) -> String {
        self.machine.run("pgrep --oldest -x 'postgres|mariadbd'")
    }
}

struct Site {
    writers: Vec<Writer>,
    /// In the order of [`SERVERS`].
    servers: Vec<Server>,
    /// So many of the first servers.
    managers: usize,
    /// The last part of the newest address.
    last_address: u8,
    internet: Internet,
    lan: Lan,
}

impl Site {
    fn start(managers: usize, count: usize) -> Self {
        let lan = Lan::new();
        let internet = Internet::start(&lan);
        let key = internet.dir().join("id_ed25519");
        programs::succeed(Command::new("ssh-keygen").args(["-q", "-t", "ed25519", "-N", "", "-f"]).arg(key));

        let mut site =
            Self { writers: Vec::new(), servers: Vec::new(), managers, last_address: 10, internet, lan };
        for (name, ..) in &SERVERS[..count] {
            let address = site.new_address();
            let server = site.rent_server(name, address);
            site.servers.push(server);
        }
        site.update_names();

        let first = &site.servers[0].machine;
        first.run("ctl cluster init");
        for (name, ..) in &SERVERS[1..count] {
            first.run(&format!("ctl node add root@{name}"));
        }
        for (name, ..) in &SERVERS[1..managers] {
            first.run(&format!("ctl node promote {name}"));
        }

        site.deploy_databases();
        site.servers[0].machine.run(&from_page("ctl backup enable"));
        site
    }

    fn new_address(&mut self) -> String {
        self.last_address += 1;
        format!("192.0.2.{}", self.last_address)
    }

    /// An empty server with Roadstead installed, and with the keys that its administrator keeps outside the cluster.
    fn rent_server(&self, name: &str, address: String) -> Server {
        let machine = Machine::new();
        machine.install_ssh();
        machine.plug_into(&self.lan, &address);
        self.internet.introduce_to(&machine);
        machine.run(&format!("echo {name} > /etc/hostname && hostname {name} && : > /etc/apt/sources.list"));

        machine
            .run(&format!("mkdir -p .ssh && echo '{SSH_CONFIG}' > .ssh/config && echo '{SECRET}' > s3.env"));
        machine.copy(&self.internet.dir().join("id_ed25519"), "/root/.ssh");
        machine.copy(&self.internet.dir().join("id_ed25519.pub"), "/root/.ssh/authorized_keys");

        machine.run("curl -fsSL https://files.example/install.sh | sh -s https://files.example");
        machine.run("systemctl enable --now roadstead-agent");
        Server { machine, address }
    }

    fn addresses(&self) -> Vec<&str> {
        self.servers.iter().map(|server| server.address.as_str()).collect()
    }

    /// Points the servers' names, and the clients, at the present addresses.
    fn update_names(&self) {
        let lines = self
            .servers
            .iter()
            .zip(SERVERS)
            .map(|(server, (name, ..))| format!("{} {name}\n", server.address));
        let lines: String = lines.collect();
        for server in &self.servers {
            server.machine.run(&format!(
                "sed -i -E '/ (one|two|three)$/d' /etc/hosts && printf '{lines}' >> /etc/hosts"
            ));
        }
        self.writers.iter().for_each(|writer| writer.set_nodes(&self.addresses()));
    }

    fn deploy_databases(&mut self) {
        let first = &self.servers[0].machine;
        let archives =
            programs::succeed(Command::new(root().join("tests/zoo/build")).args(["postgres", "mariadb"]));
        for archive in archives.lines() {
            first.copy(Path::new(archive), "/root/image.tar.gz");
            first.run("ctl image load -q -i image.tar.gz && rm image.tar.gz");
        }
        let [postgres, mariadb] = ["postgres", "mariadb"]
            .map(|name| first.run(&format!("ctl image distribute localhost/zoo/{name}:1")));

        let mut services = String::new();
        let mut volumes = String::new();
        for (name, database, port) in &SERVERS[..self.servers.len()] {
            first.run(&format!("ctl node update --label-add database={name} {name}"));
            let program = match database {
                Database::Maria => format!(
                    "image: {mariadb}, command: --skip-grant-tables, environment: [MARIADB_ROOT_PASSWORD=sesame], \
                     ports: ['{port}:3306'], volumes: ['{name}:/var/lib/mysql']"
                ),
                _ => format!(
                    "image: {postgres}, command: postgres -c hba_file=/hba.conf, environment: [POSTGRES_PASSWORD=sesame], \
                     ports: ['{port}:5432'], volumes: ['{name}:/var/lib/postgresql/data', './hba.conf:/hba.conf:ro']"
                ),
            };
            let placement = format!("deploy: {{placement: {{constraints: [node.labels.database=={name}]}}}}");
            services += &format!("  {name}: {{{program}, restart: always, {placement}}}\n");
            volumes += &format!("  {name}:\n");
        }

        let project = self.internet.dir().join("shop");
        fs::create_dir(&project).expect("/tmp is writable");
        fs::write(project.join("compose.yaml"), format!("services:\n{services}volumes:\n{volumes}"))
            .expect("a file");
        fs::write(project.join("hba.conf"), "local all all trust\nhost all all all trust\n").expect("a file");
        first.copy(&project, "/root");
        first.run("cd shop && ctl deploy --yes");

        let start = |&(_, database, port): &(&str, Database, u16)| {
            Writer::start(&self.internet.host, database, port, &self.addresses())
        };
        self.writers = SERVERS[..self.servers.len()].iter().map(start).collect();
    }

    /// Loses the disks of these servers, recovers, reboots all, and prints a row of a table.
    fn lose(&mut self, lost: &[usize]) {
        let backed_up = Instant::now();
        self.servers[0].machine.run(&from_page("ctl backup create"));
        self.verify(&[], backed_up);

        let survivors: Vec<usize> = (0..self.servers.len()).filter(|number| !lost.contains(number)).collect();
        let processes = |site: &Self| {
            Vec::from_iter(survivors.iter().map(|number| site.servers[*number].database_process()))
        };
        let processes_before = processes(self);

        // A new address is hardest where no manager is left to tell the others. Otherwise only the disk is new.
        let has_new_addresses = (0..self.managers).all(|number| lost.contains(&number));
        let addresses: Vec<String> = lost
            .iter()
            .rev()
            .map(|number| self.servers.remove(*number))
            .map(|server| server.address)
            .collect();
        for (number, old) in lost.iter().zip(addresses.into_iter().rev()) {
            let address = if has_new_addresses { self.new_address() } else { old };
            let server = self.rent_server(SERVERS[*number].0, address);
            self.servers.insert(*number, server);
        }
        self.update_names();

        let began = Instant::now();
        let commands = self.recover(survivors.first().copied().filter(|number| *number < self.managers));
        let took = began.elapsed().as_secs();
        let rows_lost = self.verify(lost, backed_up);
        assert_eq!(processes(self), processes_before, "a database on a surviving server was restarted");

        self.reboot();
        self.verify(&[], backed_up);

        let names = Vec::from_iter(lost.iter().map(|number| SERVERS[*number].0)).join(", ");
        eprintln!("| {names} | {} | {took} s | {rows_lost} |", commands.join("; "));
    }

    /// Follows the page and the status until that is healthy, and returns what was typed.
    fn recover(&self, surviving_manager: Option<usize>) -> Vec<String> {
        let machine = &self.servers[surviving_manager.unwrap_or(0)].machine;
        let mut typed = Vec::new();
        let mut next = match surviving_manager {
            Some(_) => Some(wait::until("the status names a command", TIMEOUT, || {
                advice(machine)?.ok_or_else(String::new)
            })),
            None => Some(from_page("ctl cluster init --restore")),
        };

        while let Some(command) = next {
            let output = machine.try_run(&command);
            eprintln!("$ {command}\n{}", programs::said(&output));
            // These are the codes of a status that asks for more.
            assert!(matches!(output.status.code(), Some(0 | 11 | 12)), "{command}: {}", output.status);

            typed.push(command);
            assert!(typed.len() <= MAX_COMMANDS, "{typed:#?}");
            next = wait::until("the status is healthy, or names a command", TIMEOUT, || advice(machine));
        }
        typed
    }

    /// Returns how many writes are lost: only some on these servers, from after the backup.
    fn verify(&self, lost: &[usize], backed_up: Instant) -> usize {
        let mut count = 0;
        for (number, writer) in self.writers.iter().enumerate() {
            count += writer.verify(&self.internet.host, lost.contains(&number).then_some(backed_up));
        }
        count
    }

    /// Restarts all servers, each at the address that it has by now.
    fn restart(&mut self) {
        for Server { machine, address } in std::mem::take(&mut self.servers) {
            let machine = machine.reboot();
            machine.plug_into(&self.lan, &address);
            machine.run("ip route add default via 192.0.2.1");
            self.servers.push(Server { machine, address });
        }
    }

    fn reboot(&mut self) {
        self.restart();
        for server in &self.servers[..self.managers] {
            let is_healthy = || advice(&server.machine)?.map_or(Ok(()), Err);
            wait::until("each manager says that all is healthy", TIMEOUT, is_healthy);
        }
    }
}

/// The command for a lost host that `ctl status` names first; `None` if the cluster is healthy.
fn advice(machine: &Machine) -> Result<Option<String>, String> {
    let output = machine.try_run("ctl status");
    let said = programs::said(&output);
    if output.status.success() {
        return Ok(None);
    }

    let start = ["ctl cluster init", "ctl node add"].iter().filter_map(|words| said.find(words)).min();
    let command = start.and_then(|start| said[start..].split(['`', '\n']).next());
    command.map(|command| Some(command.to_owned())).ok_or(said.clone())
}

#[test]
fn a_manager_and_a_worker_come_back_from_each_loss() {
    let mut site = Site::start(1, 2);
    site.lose(&[0]);
    if suite::is_stress() {
        site.lose(&[1]);
        site.lose(&[0, 1]);
    }
}

#[test]
fn three_managers_come_back_from_each_loss() {
    let mut site = Site::start(3, 3);
    for lost in [[0].as_slice(), &[1], &[2], &[0, 1], &[0, 2], &[1, 2], &[0, 1, 2]] {
        site.lose(lost);
    }
}

#[test]
fn managers_that_all_have_new_addresses_come_back_with_all_data() {
    let mut site = Site::start(2, 2);
    for number in 0..2 {
        site.servers[number].address = site.new_address();
    }
    site.restart();
    site.update_names();

    site.recover(Some(0));
    site.verify(&[], Instant::now());

    // The second one is a worker now.
    site.managers = 1;
    site.reboot();
    site.verify(&[], Instant::now());
}

#[test]
fn a_host_that_joined_after_the_restored_state_is_added_again_as_it_is() {
    let mut site = Site::start(1, 1);
    let [later, spare] = ["later", "spare"].map(|name| {
        let address = site.new_address();
        site.rent_server(name, address)
    });
    spare.machine.run("mkdir shop && echo 'local all all trust' > shop/hba.conf");
    let add_later = format!("ctl node add root@{}", later.address);
    let restore = from_page("ctl cluster init --restore");

    let first = site.servers.remove(0);
    first.machine.run("ctl backup create");
    first.machine.run("ctl backup status | grep 'path /root/shop/hba.conf'");
    let earlier = first.machine.run("ctl backup ls --state-only | awk 'NR == 2 { print $1 }'");
    first.machine.run(&add_later);
    let id = first.machine.run("ctl node ls | awk '$2 == \"later\" { print $1 }'");

    // While its own manager runs, no copy of the cluster may take it.
    spare.machine.try_run(&format!("{restore} --backup {earlier} --rehearse"));
    let said = programs::said(&spare.machine.try_run(&add_later));
    assert!(said.contains("another copy of this cluster"), "{said}");
    spare.machine.run("ctl cluster leave --force");

    drop(first);
    later.machine.until("roadstead info -o json | grep '\"session\": *false'");
    let said = programs::said(&spare.machine.try_run(&format!("{restore} --backup {earlier}")));
    assert!(said.contains("Add those with `ctl node add`"), "{said}");

    assert_eq!(spare.machine.run(&add_later), "later");
    spare.machine.run(&format!("ctl node ls | grep '{id}.* ready'"));
}
