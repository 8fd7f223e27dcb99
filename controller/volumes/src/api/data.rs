//! The data of services, before they change: asks the nodes which volumes and host paths they have, and says what a
//! specification means for them. `controller_core::volume::survey` decides.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use container_spec::mount::{Kind, Mount};
use controller_api::error::ApiError;
use controller_ca::node_client::Destination;
use controller_core::volume::survey::{self, Answers, Found, Survey};
use controller_core::volume::{self, colocation};
use controller_core::{Node, Order, ServiceSpec, State, generation};
use proto::v1;
use proto::v1::volumes_client::VolumesClient;
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::{Context, record};

/// How long a node may take to answer; the person waits.
const TIMEOUT: Duration = Duration::from_secs(10);
/// The most volumes and paths in one request to a node.
const MAX_SOURCES: usize = 10_000;

/// A node that is up and whose agent is older than generation 6, or is not known to be newer yet.
fn outdated_node(state: &State) -> Option<&Node> {
    state.nodes().map(AsRef::as_ref).find(|node| node.is_ready() && node.description.agent_generation < 6)
}

/// Refuses a service that an agent of the cluster would run otherwise than it is meant.
pub fn check_agents(state: &State, spec: &ServiceSpec) -> Result<(), ApiError> {
    let is_older =
        |node: &&Arc<Node>| node.is_ready() && node.description.agent_generation < generation::CLUSTER_VOLUME;
    let has_drivers = spec.has_volume_drivers() && state.generation() >= generation::CLUSTER_VOLUME;
    if let Some(node) = state.nodes().find(is_older).filter(|_| has_drivers) {
        let name = &node.name;
        return Err(ApiError::Precondition(format!(
            "the agent of node {name} is too old for `driver: cluster` and for volume plugins; upgrade it first"
        )));
    }
    let needs_load = spec.autoscale.is_some() || spec.canary.is_some_and(|canary| canary.analysis.is_some());
    let reports_no_load =
        |node: &&Arc<Node>| node.is_ready() && node.description.agent_generation < generation::STEERING;
    if let Some(node) = state
        .nodes()
        .find(reports_no_load)
        .filter(|_| needs_load && state.generation() >= generation::STEERING)
    {
        let name = &node.name;
        return Err(ApiError::Precondition(format!(
            "the agent of node {name} is too old for autoscaling and for a canary's error rate; upgrade it first"
        )));
    }
    if spec.needs_compose_agents() && !state.is_upgraded_to(generation::COMPOSE) {
        return Err(ApiError::Precondition("hooks, shared namespaces and large project folders need current agents and controllers; finish the upgrade first".to_owned()));
    }
    // While controllers are behind, their own refusal is the one to act on.
    match outdated_node(state).filter(|_| spec.needs_new_agents() && state.generation() >= 6) {
        Some(node) => Err(ApiError::Precondition(format!(
            "the agent of node {} is too old for mounted project files, secrets in variables, ports with an address and \
             the network modes host and none; upgrade it first",
            node.name
        ))),
        None => Ok(()),
    }
}

/// Finds the data of a stack that is to have these services. During an upgrade nodes cannot be asked, and tasks keep to
/// what the cluster knows.
async fn survey(
    context: &Context,
    state: &State,
    stack: &str,
    specs: &[&ServiceSpec],
) -> Result<Survey, ApiError> {
    if outdated_node(state).is_some() || state.generation() < 6 {
        return Ok(Survey::default());
    }
    let answers = ask(context, state, survey::questions(specs), survey::plugins(specs)).await;
    survey::survey(state, stack, specs, &answers).map_err(|error| ApiError::Precondition(error.into()))
}

/// As [`survey`], for a deploy: also decides which services share a node.
pub async fn place(
    context: &Context,
    state: &State,
    stack: &str,
    specs: &mut Vec<ServiceSpec>,
) -> Result<Survey, ApiError> {
    let all = Vec::from_iter(&*specs);
    if !state.is_upgraded_to(generation::COMPOSE) {
        return survey(context, state, stack, &all).await;
    }
    let questions = &survey::questions(&all) | &survey::further_questions(&all);
    let answers = ask(context, state, questions, survey::plugins(&all)).await;
    colocation::plan::survey(state, stack, specs, &answers)
        .map_err(|error| ApiError::Precondition(error.into()))
}

/// For a change of one service of a stack by hand: finds data that it mounts and the cluster has no record of.
pub async fn locate(context: &Context, state: &State, spec: &ServiceSpec) -> Result<(), ApiError> {
    let Some(stack) = state.stack_of(&spec.container) else {
        return super::cluster_volume::check::service(context, state, spec).await;
    };
    let is_known = |name: &String| volume::locate(state, &stack.name, name).is_some();
    if spec.max_replicas() == 0 || survey::questions(&[spec]).iter().all(is_known) {
        return Ok(());
    }
    let others =
        state.services_of_stack(&stack.name).map(|other| &other.spec).filter(|other| other.name != spec.name);
    let specs: Vec<&ServiceSpec> = others.chain([spec]).collect();
    record::record_volumes(context, survey(context, state, &stack.name, &specs).await?).await
}

/// `plugins` are the drivers of those volumes that are a plugin's.
pub(super) async fn ask(
    context: &Context,
    state: &State,
    sources: BTreeSet<String>,
    plugins: BTreeMap<String, String>,
) -> Answers {
    let sources: Vec<String> = sources.into_iter().collect();
    let mut calls = JoinSet::new();
    for node in state.nodes().filter(|node| node.is_ready()) {
        let Ok(channel) = context.nodes.channel(&Destination::of(node)) else { continue };
        let id = node.id;
        let sources = sources.clone();
        let plugins = plugins.clone();
        calls.spawn(async move {
            Some((id, timeout(TIMEOUT, find(VolumesClient::new(channel), &sources, &plugins)).await.ok()??))
        });
    }
    calls.join_all().await.into_iter().flatten().collect()
}

/// `None`: the node did not answer.
async fn find(
    mut node: VolumesClient,
    sources: &[String],
    plugins: &BTreeMap<String, String>,
) -> Option<BTreeMap<String, Found>> {
    let mut all = BTreeMap::new();
    for sources in sources.chunks(MAX_SOURCES) {
        let plugins = plugins.clone().into_iter().collect();
        let answer = node.find_data(v1::FindDataRequest { sources: sources.to_vec(), plugins }).await.ok()?;
        for v1::FoundData { source, is_shared, is_special, is_empty, writers } in answer.into_inner().found {
            let writers = writers.into_iter().filter(|writer| !writer.compose_project.is_empty());
            let writers = writers.map(|writer| (writer.container, writer.compose_project)).collect();
            all.insert(source, Found { is_shared: is_shared || is_special, is_empty, writers });
        }
    }
    Some(all)
}

/// Whether a service asks for start-first and gets stop-first, because two of its tasks would write the same data.
pub fn overrides_start_first(state: &State, spec: &ServiceSpec, is_of_stack: bool) -> bool {
    let counts = |mount: &Mount| {
        let is_named_volume = mount.kind == Kind::Volume && !mount.source.is_empty();
        mount.writes_data() && (is_of_stack || is_named_volume) && !mount.source.contains(".Task.ID")
    };
    let has_data =
        spec.options.mounts.iter().any(counts) || state.slot_locations(&spec.name, 1).next().is_some();
    spec.update.order == Order::StartFirst && !spec.options.allow_overlap && !spec.mode.is_job() && has_data
}

/// The warning for services of which [`overrides_start_first`] is true; `remedy` is the key or flag that allows it.
pub fn start_first_warning(services: &[&str], remedy: &str) -> Option<String> {
    (!services.is_empty()).then(|| {
        format!(
            "{}: updated stop-first instead of start-first, because two tasks would write to one volume; if the program \
             can share its data, say so with {remedy}",
            services.join(", ")
        )
    })
}
