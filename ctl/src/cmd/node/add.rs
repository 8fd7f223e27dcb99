//! `ctl node add`: checks a host over ssh, installs the agent, and joins it.

mod plan;
mod replace;

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use proto::v1::{
    CreateJoinTokenRequest, GetClusterRequest, ListControllersRequest, ListNodesRequest, Node,
    RemoveNodeRequest, UpdateNodeRequest, node::Status,
};
use tokio::io::AsyncWriteExt;
use tokio::time::{Instant, sleep, timeout};
use tonic::Code;

use self::plan::{Known, Plan};
use self::replace::Replacement;
use super::host::{self, Facts, SSH_LABEL, Script, packages};
use crate::client::Control;
use crate::cmd::service::spec;
use crate::error::{CommandError, Kind};
use crate::global::Global;
use crate::output;
use crate::signal::Signal;
use crate::ssh::{Destination, Session};

/// Between two looks at the nodes.
const PAUSE: Duration = Duration::from_millis(250);
/// How long an agent may still join after its connection to this command has ended.
const LATE_JOIN: Duration = Duration::from_secs(5);
/// How long the host may take to stop its agent, and the cluster to notice that.
const NODE_DOWN_TIMEOUT: Duration = Duration::from_secs(30);

/// Install the agent on a host over ssh and join it to the cluster
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Host to add: [USER@]HOST or ssh://[USER@]HOST[:PORT]; a user other than root needs sudo without a password
    #[arg(value_name = "DESTINATION")]
    host: Destination,
    /// Name of the node (default: the host's hostname)
    #[arg(long, value_name = "NODE", value_parser = plan::name)]
    name: Option<String>,
    /// Take the place of this lost node: its name, its labels, its role, and its volumes from their copies or backups
    #[arg(long, value_name = "NODE", conflicts_with = "name", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    replace: Option<String>,
    /// Set a node label: KEY=VALUE
    #[arg(long, value_name = "LABEL", value_parser = spec::label)]
    label: Vec<(String, String)>,
    /// Install from this directory, as built by `make dist` or `make deb` (default: from the host's apt sources)
    #[arg(long, value_name = "DIRECTORY")]
    packages: Option<PathBuf>,
    /// Address at which the host reaches a controller (default: the addresses that the controllers advertise)
    #[arg(long, value_name = "HOST:PORT", value_parser = address)]
    controller: Option<String>,
    /// Check the host and show what would be done, without changing anything
    #[arg(long)]
    dry_run: bool,
    /// Time to wait for the installed agent to join, and then to become ready
    #[arg(long, default_value = "2m", value_name = "DURATION")]
    #[arg(value_parser = |text: &str| container_spec::notation::seconds_in::<u64>(text, 1..=3600))]
    timeout: u64,
}

/// It becomes a word in the agent's options.
fn address(text: &str) -> Result<String, String> {
    let is_plain = text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._:[]".contains(&byte));
    let parts = text.rsplit_once(':').filter(|(host, port)| !host.is_empty() && port.parse::<u16>().is_ok());
    match is_plain && parts.is_some() && !text.starts_with('-') {
        true => Ok(text.to_owned()),
        false => Err("expected HOST:PORT".to_owned()),
    }
}

fn is_ready(node: &Node) -> bool {
    node.status() == Status::Ready
}

async fn nodes(control: &mut Control) -> Result<Vec<Node>, CommandError> {
    Ok(control.list_nodes(ListNodesRequest::default()).await?.into_inner().nodes)
}

async fn token(control: &mut Control, ttl_seconds: u64) -> Result<String, CommandError> {
    let request = CreateJoinTokenRequest { role: "agent".into(), ttl_seconds };
    Ok(control.create_join_token(request).await?.into_inner().token)
}

/// Adds the host, and prints the node's name.
///
/// # Errors
/// With everything that the host lacks; or with the step that failed, after which host and cluster are as before.
pub(super) async fn run(global: &Global, args: Args) -> Result<ExitCode, CommandError> {
    let mut control = crate::cmd::control(global).await?;
    let before = nodes(&mut control).await?;
    let mut replacement = Replacement::plan(global, args.replace.as_deref()).await?;
    let mut plan = check(global, &args, &mut control, replacement.as_ref()).await?;
    // The host still has the node's identity, so it was not lost.
    replacement.take_if(|_| plan.node.is_some());
    plan.steps.extend(replacement.iter().flat_map(Replacement::steps));
    output::warnings(&replacement.as_ref().map(Replacement::warnings).unwrap_or_default());

    if args.dry_run {
        plan.steps.iter().for_each(|step| output::line(&format!("would {step}")));
        return Ok(ExitCode::SUCCESS);
    }
    plan.steps.iter().for_each(|step| output::note(&format!("  {step}")));
    let name = match &plan.node {
        Some(node) if plan.steps.is_empty() => label(global, &args, &node.id).await?,
        _ => {
            // Whoever may not add nodes is refused before the host is touched.
            token(&mut control, 1).await?;
            let attempt = Attempt {
                global,
                args: &args,
                plan: &plan,
                replacement: replacement.as_ref(),
                before: &before,
                control,
                joining: Joining::No,
            };
            Box::pin(attempt.run()).await?
        }
    };
    output::line(&name);
    let findings = super::inspect::health(global, &name, true).await.findings;
    match replacement {
        Some(replacement) => replacement.finish(global).await,
        None => Ok(crate::cmd::status::report_join(&findings)),
    }
}

async fn check(
    global: &Global,
    args: &Args,
    control: &mut Control,
    replacement: Option<&Replacement>,
) -> Result<Plan, CommandError> {
    let packages = args.packages.as_deref().map(packages::list).transpose()?;
    let cluster_id = control.get_cluster(GetClusterRequest {}).await?.into_inner().id;
    let controllers: Vec<String> = match &args.controller {
        Some(given) => vec![given.clone()],
        None => {
            let mut client = crate::cmd::controllers(global).await?;
            let all = client.list_controllers(ListControllersRequest {}).await?.into_inner().controllers;
            all.iter().filter_map(|controller| address(&controller.address).ok()).collect()
        }
    };
    let variables =
        [("controllers", &*controllers.join(" ")), ("from_apt", if packages.is_none() { "yes" } else { "" })];
    let begun = jiff::Timestamp::now().as_second();
    let facts = host::run(&args.host, Script::Probe, &variables, "check the host").await?;

    // After the probe, so that a host which is connected to this cluster is listed as ready.
    let nodes = nodes(control).await?;
    let known = Known {
        cluster_id: &cluster_id,
        nodes: &nodes,
        controllers: &controllers,
        name: replacement.map(Replacement::name).or(args.name.as_deref()),
        replaces: replacement.is_some(),
        is_rehearsal: crate::cmd::recovery::is_rehearsal(global).await,
        packages: packages.as_deref(),
        asked: begun..=jiff::Timestamp::now().as_second(),
    };
    let plan = plan::plan(&facts, &known);
    let host = args.host.host();
    output::warnings(&plan.warnings.iter().map(|text| format!("{host}: {text}")).collect::<Vec<_>>());
    if !plan.problems.is_empty() {
        let error = CommandError::new(Kind::Environment, format!("cannot add {host}; nothing was changed"));
        return Err(plan.problems.iter().fold(error, |error, problem| error.hint(format!("- {problem}"))));
    }
    let [system, architecture, kernel] = ["system", "architecture", "kernel"].map(|key| facts.text(key));
    output::note(&match &plan.node {
        Some(node) => format!("{host} is already the node {}", node.name),
        None => format!("{host}: {system}, {architecture}, Linux {kernel}"),
    });
    Ok(plan)
}

/// Sets the labels that were asked for and the one that says how to log in; returns the node's name.
async fn label(global: &Global, args: &Args, id: &str) -> Result<String, CommandError> {
    let set_labels =
        args.label.iter().cloned().chain([(SSH_LABEL.to_owned(), args.host.to_string())]).collect();
    let request = UpdateNodeRequest { node: id.to_owned(), set_labels, ..UpdateNodeRequest::default() };
    Ok(crate::cmd::steer(global)
        .await?
        .update_node(request)
        .await?
        .into_inner()
        .node
        .unwrap_or_default()
        .name)
}

/// A node on a controller's host may be the last manager, whose removal is refused until it is down.
async fn remove_by_force(global: &Global, id: String) -> Result<(), CommandError> {
    let mut steer = crate::cmd::steer(global).await?;
    let request = RemoveNodeRequest { node: id, force: true };
    let until = Instant::now() + NODE_DOWN_TIMEOUT;
    loop {
        match steer.remove_node(request.clone()).await {
            Ok(_) => return Ok(()),
            Err(status) if status.code() == Code::FailedPrecondition && Instant::now() < until => {
                sleep(PAUSE).await;
            }
            Err(status) => return Err(status.into()),
        }
    }
}

/// Whether the cluster may have a new node that a failure must remove.
enum Joining {
    No,
    /// The host has a token.
    Perhaps,
    /// The host says that it is this node.
    As(String),
}

/// One run of the install script.
struct Attempt<'a> {
    global: &'a Global,
    args: &'a Args,
    plan: &'a Plan,
    replacement: Option<&'a Replacement>,
    before: &'a [Node],
    control: Control,
    joining: Joining,
}

impl Attempt<'_> {
    async fn run(mut self) -> Result<String, CommandError> {
        let mut interrupt = Signal::Interrupt.listen()?;
        let mut terminate = Signal::Terminate.listen()?;
        let is_archive = self.plan.packages.iter().any(packages::Package::is_archive);
        let variables = [
            ("format", if is_archive { "archive" } else { "deb" }),
            ("sizes", &*packages::sizes(&self.plan.packages)),
            ("controller", &self.plan.controller),
            ("name", &self.plan.name),
            ("timeout", &self.args.timeout.to_string()),
        ];
        let mut session = host::start(&self.args.host, Script::Install, &variables).await?;
        let interrupted = || Err(CommandError::internal("interrupted"));
        let outcome = tokio::select! {
            () = interrupt.recv() => interrupted(),
            () = terminate.recv() => interrupted(),
            outcome = self.steps(&mut session) => outcome,
        };
        if !matches!(outcome, Ok(Some(_))) {
            output::note("undoing the changes");
        }
        let ending = host::end(session).await;
        let error = match outcome {
            Ok(Some(name)) => return Ok(name),
            // Ctrl-C ends ssh too, and that may be noticed first.
            Ok(None) if timeout(PAUSE, interrupt.recv()).await.is_ok() => {
                CommandError::internal("interrupted")
            }
            Ok(None) => ending.error("set up the agent"),
            Err(error) => ending.errors.into_iter().fold(error, CommandError::hint),
        };
        Err(match self.forget().await {
            Ok(()) => error,
            Err(why) => error.hint(format!(
                "node {} may be left in the cluster ({why}); see `ctl node ls`",
                self.plan.name
            )),
        })
    }

    /// The node's name; none if the script has ended early, which then says why.
    async fn steps(&mut self, session: &mut Session) -> Result<Option<String>, CommandError> {
        if !packages::send(&self.plan.packages, session).await? {
            return Ok(None);
        }
        let Some(installed) = Facts::until(session, "installed").await else { return Ok(None) };
        output::warnings(installed.all("warning"));
        let mut line = String::new();
        if self.plan.node.is_none() {
            // As late as possible: a host that cannot be installed leaves the cluster as it was.
            if let Some(replacement) = self.replacement {
                replacement.begin(self.global).await?;
            }
            line = token(&mut self.control, self.args.timeout).await?;
            self.joining = Joining::Perhaps;
        }
        // A script that has ended is noticed when its answer is read.
        let _ = session.input.write_all(format!("{line}\n").as_bytes()).await;
        let Some(identity) = Facts::until(session, "identity").await.and_then(|facts| facts.identity())
        else {
            return Ok(None);
        };
        let id = match &self.plan.node {
            Some(node) => node.id.clone(),
            None if self.before.iter().any(|node| node.id == identity.node_id) => {
                return Err(CommandError::new(Kind::Conflict, "the host reports the ID of another node"));
            }
            None => {
                self.joining = Joining::As(identity.node_id.clone());
                identity.node_id
            }
        };
        let name = label(self.global, self.args, &id).await?;
        self.ready(&id).await?;
        if name != self.plan.name {
            output::note(&format!("the cluster knew this host, and took it back as node {name}"));
        }

        let _ = session.input.write_all(b"commit\n").await;
        Ok(Facts::until(session, "done").await.map(|_| name))
    }

    async fn ready(&mut self, id: &str) -> Result<(), CommandError> {
        let until = Instant::now() + Duration::from_secs(self.args.timeout);
        while Instant::now() < until {
            if nodes(&mut self.control).await?.iter().any(|node| node.id == id && is_ready(node)) {
                return Ok(());
            }
            sleep(PAUSE).await;
        }
        let text = format!("node {} was not ready after {}s", self.plan.name, self.args.timeout);
        Err(CommandError::new(Kind::NotConverged, text)
            .hint("see why, on the host:  journalctl -u roadstead-agent"))
    }

    /// Removes the node that this attempt has made, if it made one.
    async fn forget(&mut self) -> Result<(), CommandError> {
        let until = Instant::now() + LATE_JOIN;
        while !matches!(self.joining, Joining::No) && Instant::now() < until {
            let all = nodes(&mut self.control).await?;
            let is_ours = |node: &Node| match &self.joining {
                Joining::As(id) => node.id == *id,
                // The name was free, and a node that someone else has added since has its label.
                _ => node.name == self.plan.name && !node.labels.contains_key(SSH_LABEL),
            };
            if let Some(node) = all.into_iter().find(is_ours) {
                return remove_by_force(self.global, node.id).await;
            }
            sleep(PAUSE).await;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_controller_address_is_one_plain_word_with_a_port() {
        for good in ["host:7443", "10.0.0.1:1", "[::1]:7443"] {
            assert_eq!(super::address(good).as_deref(), Ok(good));
        }
        for bad in ["host", ":7443", "host:65536", "-host:1", "a b:1", "a;b:1"] {
            assert!(super::address(bad).is_err(), "{bad}");
        }
    }
}
