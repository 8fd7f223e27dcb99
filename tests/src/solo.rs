//! An agent by itself on a host, without any controller, and `ctl` beside it:
//! the container engine as its users have it.

use std::ops::Deref;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use crate::ctl::Ctl;
use crate::host::Host;
use crate::processes::{kill, processes_of};
use crate::{inventory, programs, wait};

const SOCKET: &str = "data/run/agent.sock";

/// A running agent; its data lies in `data` below its root.
#[derive(Debug)]
pub struct Solo<'h> {
    client: Ctl<'h>,
    agent: Child,
    /// What the agent takes for the name of the host's boot, when not the machine's own.
    boot: Option<String>,
    /// Further arguments of the agent.
    flags: Vec<String>,
    /// Further variables of its environment.
    variables: Vec<(String, String)>,
}

impl<'h> Solo<'h> {
    /// Starts it and waits until it answers. The agent ends with the test, however that ends.
    ///
    /// # Panics
    /// When it does not answer in time.
    pub fn start(host: &'h Host, root: &Path) -> Self {
        Self::start_with(host, root, &[])
    }

    /// As [`Solo::start`], with further arguments of the agent.
    ///
    /// # Panics
    /// When it does not answer in time.
    pub fn start_with(host: &'h Host, root: &Path, flags: &[&str]) -> Self {
        Self::start_among(host, root, flags, &[])
    }

    /// As [`Solo::start_with`], with further variables in its environment.
    ///
    /// # Panics
    /// When it does not answer in time.
    pub fn start_among(host: &'h Host, root: &Path, flags: &[&str], variables: &[(&str, &str)]) -> Self {
        let flags: Vec<String> = flags.iter().map(|flag| (*flag).to_owned()).collect();
        let variables: Vec<_> =
            variables.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        let agent = spawn(host, root, None, &flags, &variables);
        let solo = Self { client: client(host, root), agent, boot: None, flags, variables };
        solo.wait_until_it_answers();
        solo
    }

    /// As [`Solo::start`], as an ordinary user who gets `root`. It cannot be started again.
    ///
    /// # Panics
    /// When it does not answer in time.
    pub fn start_rootless(host: &'h Host, root: &Path) -> Self {
        let agent = run(crate::user::command(host, root, "agent"), root, &[], &[]);
        let solo =
            Self { client: client(host, root), agent, boot: None, flags: Vec::new(), variables: Vec::new() };
        solo.wait_until_it_answers();
        solo
    }

    /// As [`Solo::start`], on a host whose boot has this name. The agent has a
    /// mount namespace of its own then, which goes with it as with a reboot.
    ///
    /// # Panics
    /// When it does not answer in time.
    pub fn start_in_boot(host: &'h Host, root: &Path, boot: &str) -> Self {
        let agent = spawn(host, root, Some(boot), &[], &[]);
        let boot = Some(boot.to_owned());
        let flags = Vec::new();
        let variables = Vec::new();
        let solo = Self { client: client(host, root), agent, boot, flags, variables };
        solo.wait_until_it_answers();
        solo
    }

    /// Starts the agent on the host as it is after its next boot. Ending everything is the test's.
    ///
    /// # Panics
    /// When it does not answer in time.
    pub fn reboot(&mut self, host: &'h Host, boot: &str) {
        self.client.host = host;
        self.boot = Some(boot.to_owned());
        self.start_again();
    }

    fn wait_until_it_answers(&self) {
        // Connecting is far cheaper than starting `ctl`.
        wait::closely("the agent listens", wait::SOON, || {
            UnixStream::connect(self.root().join(SOCKET)).map_err(|error| error.to_string())
        });
        self.wait_for_success("container ls");
    }

    /// The agent's process.
    ///
    /// # Panics
    /// When it does not run.
    #[track_caller]
    pub fn agent_pid(&self) -> u32 {
        self.pid_where(|line| line.get(1).is_none_or(|word| word.starts_with('-')))
    }

    /// The keeper's process.
    ///
    /// # Panics
    /// When it does not run.
    #[track_caller]
    pub fn keeper_pid(&self) -> u32 {
        self.pid_where(|line| line.get(1).is_some_and(|word| word == "keeper"))
    }

    #[track_caller]
    fn pid_where(&self, wanted: impl Fn(&[String]) -> bool) -> u32 {
        self.find(wanted)
            .unwrap_or_else(|| panic!("it does not run; what runs: {:?}", processes_of(self.root())))
    }

    fn find(&self, wanted: impl Fn(&[String]) -> bool) -> Option<u32> {
        let all = processes_of(self.root());
        let is_agent = |line: &[String]| line.first().is_some_and(|first| first.ends_with("/agent"));
        all.iter().find(|(_, line)| is_agent(line) && wanted(line)).map(|(pid, _)| *pid)
    }

    /// Ends the agent with SIGKILL: containers and keeper go on.
    ///
    /// # Panics
    /// When it can't be waited for.
    pub fn kill_agent(&mut self) {
        kill(self.agent_pid(), "KILL");
        self.agent.wait().expect("it was our child");
    }

    /// The keeper's process, if there is one.
    pub fn find_keeper(&self) -> Option<u32> {
        self.find(|line| line.get(1).is_some_and(|word| word == "keeper"))
    }

    /// Starts an agent in place of one that somebody else has killed.
    ///
    /// # Panics
    /// When the new one does not answer in time.
    pub fn start_after_death(&mut self) {
        // A tracer may have waited for it already.
        let _ = self.agent.wait();
        self.start_again();
    }

    /// Starts an agent on the same data again and waits until it answers.
    ///
    /// # Panics
    /// When it does not answer in time.
    pub fn start_again(&mut self) {
        self.launch();
        self.wait_until_it_answers();
    }

    /// Starts an agent on the same data again, and returns its process id without waiting for it.
    pub fn launch(&mut self) -> u32 {
        // The one before has ended, and a tracer may have reaped it.
        let _ = self.agent.try_wait();
        self.agent = spawn(self.host, self.root(), self.boot.as_deref(), &self.flags, &self.variables);
        self.agent.id()
    }

    /// Ends agent, containers and keeper.
    ///
    /// # Panics
    /// When one of them stays.
    pub fn stop(&mut self) {
        self.end(|| {});
    }

    /// Calls `meanwhile` again and again until the agent has ended.
    fn end(&mut self, meanwhile: impl Fn()) {
        // The pipe on its standard input ends, and it stops its containers.
        drop(self.agent.stdin.take());
        programs::wait_for_exit(&mut self.agent, meanwhile);
        let left = processes_of(self.root());
        assert!(left.is_empty(), "the agent left {left:?}");
    }
}

impl<'h> Deref for Solo<'h> {
    type Target = Ctl<'h>;

    fn deref(&self) -> &Ctl<'h> {
        &self.client
    }
}

impl Drop for Solo<'_> {
    fn drop(&mut self) {
        if !matches!(self.agent.try_wait(), Ok(None)) {
            return;
        }
        if std::thread::panicking() {
            self.print_events();
            drop(self.agent.stdin.take());
            // The test has failed already.
            let _ = self.agent.wait();
        } else {
            let cgroups = inventory::cgroups(self.root());
            self.end(|| _ = cgroups.kill());
        }
    }
}

fn client<'h>(host: &'h Host, root: &Path) -> Ctl<'h> {
    Ctl::new(host, root).for_agent(root.join(SOCKET))
}

fn spawn(
    host: &Host,
    root: &Path,
    boot: Option<&str>,
    flags: &[String],
    variables: &[(String, String)],
) -> Child {
    let command = match boot {
        None => host.command(programs::ours("agent")),
        Some(boot) => {
            let id = root.join("boot-id");
            std::fs::create_dir_all(root).expect("the test's directory is writable");
            std::fs::write(&id, boot).expect("the test's directory is writable");
            let mut command = host.command("unshare");
            let script = "mount --bind \"$0\" /proc/sys/kernel/random/boot_id && exec \"$@\"";
            command.args(["--mount", "--propagation", "private", "sh", "-c", script]);
            command.arg(id).arg(programs::ours("agent"));
            command
        }
    };
    run(command, root, flags, variables)
}

fn run(mut command: Command, root: &Path, flags: &[String], variables: &[(String, String)]) -> Child {
    let data = root.join("data");
    std::fs::create_dir_all(&data).expect("the test's directory is writable");
    let log = std::fs::OpenOptions::new().create(true).append(true).open(data.join("agent.log"));
    let log = log.expect("the test's directory is writable");
    command.arg("--data-dir").arg(data.join("agent")).arg("--run-dir").arg(data.join("run"));
    command.args(["--exit-with-stdin", "--stop-containers-on-exit"]).args(flags);
    command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(log);
    // What tests find on the host afterwards is a container's or nobody's.
    command.env("ROADSTEAD_NETWORK_POOL", "0");
    command.envs(variables.iter().map(|(name, value)| (name, value)));
    command.spawn().expect("nsenter starts")
}
