//! What scripts say of policies, revisions, jobs and nodes.
//!
//! Options of `create` and `update`: `mode=global|job|global-job`, `concurrent=N`, `parallelism=N`, `order=start-first`,
//! `delay=SECONDS`, `deadline=SECONDS`, `ratio=PERMILLE`, `on_failure=pause|continue`, `restart=on-failure|never`,
//! `attempts=N`, `window=SECONDS`, `pause=SECONDS`, `spread=LABEL`, `fill=binpack`, `most=N`, `force=N`, `schedule=SECONDS`,
//! `takes=KIND:N` (of a generic resource; `node` has `has=KIND:N` or `has=KIND:NAME,NAME`).
//! Commands: `rollback NAME [N]`, `revisions NAME`, `let NODE active|pause|drain`, `label NODE KEY VALUE`,
//! `rmnode NODE [force]`, `lost SECONDS`, `plan NAME image=I ...` (what an update would do) `plan-drain NODE`, `balance NAME [plan]`, `given NAME`
//! (generic resources).

use std::{collections::BTreeMap, fmt::Write as _};

use controller_core::{
    Availability, Command, FailureAction, GenericResources, ImageSource, Mode, Order, RestartCondition,
    Schedule, ServiceSpec, Strategy, Units, forecast::forecast, schedule,
};

use crate::{
    cluster::Cluster,
    script::{Words, answer, options as all_options},
};

pub(crate) fn options(spec: &mut ServiceSpec, words: &Words<'_>) {
    let small = |key| words.number(key).map(|number| u32::try_from(number).expect("a small number"));
    match words.option("mode") {
        Some("global") => spec.mode = Mode::Global,
        Some("job") => spec.mode = Mode::ReplicatedJob,
        Some("global-job") => spec.mode = Mode::GlobalJob,
        _ => {}
    }
    spec.max_concurrent = small("concurrent").unwrap_or(spec.max_concurrent);
    spec.force = words.number("force").unwrap_or(spec.force);
    if let Some(cron) = words.option("schedule") {
        let schedule = Schedule { cron: cron.into(), ..Schedule::default() };
        spec.schedule = (cron != "none").then_some(schedule);
    }
    let update = &mut spec.update;
    update.parallelism = small("parallelism").unwrap_or(update.parallelism);
    update.delay_ms = small("delay").map_or(update.delay_ms, |seconds| seconds * 1000);
    update.progress_seconds = small("deadline").unwrap_or(update.progress_seconds);
    update.max_failure_permille = small("ratio").unwrap_or(update.max_failure_permille);
    match words.option("on_failure") {
        Some("pause") => update.failure_action = FailureAction::Pause,
        Some("continue") => update.failure_action = FailureAction::Continue,
        _ => {}
    }
    if words.option("order") == Some("start-first") {
        update.order = Order::StartFirst;
    }
    let restart = &mut spec.restart;
    match words.option("restart") {
        Some("on-failure") => restart.condition = RestartCondition::OnFailure,
        Some("never") => restart.condition = RestartCondition::Never,
        _ => {}
    }
    restart.max_attempts = small("attempts").unwrap_or(restart.max_attempts);
    restart.window_seconds = small("window").unwrap_or(restart.window_seconds);
    restart.delay_ms = small("pause").map(|seconds| seconds * 1000).or(restart.delay_ms);
    let placement = &mut spec.placement;
    if let Some(label) = words.option("spread") {
        placement.preferences = vec![format!("spread=node.labels.{label}")];
    }
    if words.option("fill") == Some("binpack") {
        placement.strategy = Strategy::Binpack;
    }
    placement.max_per_node = small("most").unwrap_or(placement.max_per_node);
    if let Some((kind, number)) = words.option("takes").and_then(|takes| takes.split_once(':')) {
        spec.container.generic = BTreeMap::from([(kind.into(), number.parse().expect("a small number"))]);
    }
}

/// What a node says it has.
pub(crate) fn generic(words: &Words<'_>) -> GenericResources {
    let Some((kind, units)) = words.option("has").and_then(|has| has.split_once(':')) else {
        return BTreeMap::new();
    };
    let units = match units.parse() {
        Ok(count) => Units::Count(count),
        Err(_) => Units::Named(units.split(',').map(str::to_owned).collect()),
    };
    BTreeMap::from([(kind.to_owned(), units)])
}

/// Moves what is misplaced, or with `plan` says what that would do.
fn balance(cluster: &mut Cluster, words: &Words<'_>) -> String {
    let service = cluster.state.service_by_name(words.at(1)).expect("the service is there");
    let tasks = schedule::misplaced(&cluster.state, service, cluster.now);
    let command = Command::MoveTasks { service: service.id, tasks, at: cluster.now };
    match words.0.get(2) {
        Some(_) => plan(cluster, &command),
        None => answer(&cluster.apply(&command)),
    }
}

/// What the tasks of a service were given.
fn given(cluster: &Cluster, name: &str) -> String {
    let id = cluster.service(name).id;
    let tasks = cluster.state.tasks_of_service(&id).filter(|task| task.is_wanted());
    tasks.fold(String::new(), |mut text, task| {
        let _ = writeln!(text, "{} {:?}", task.slot, task.generic);
        text
    })
}

/// Performs a command of this file; `None` for others.
pub(crate) fn perform(cluster: &mut Cluster, words: &Words<'_>) -> Option<String> {
    let at = cluster.now;
    let command = match words.at(0) {
        "rollback" => {
            let to = words.0.get(2).map(|number| number.parse().expect("a revision"));
            Command::RollBackService { id: cluster.service(words.at(1)).id, to, trace: None, at }
        }
        "let" => update_node(cluster, words.at(1), Some(availability(words.at(2))), BTreeMap::new()),
        "label" => {
            let value = words.0.get(3).map(|value| (*value).to_owned());
            update_node(cluster, words.at(1), None, BTreeMap::from([(words.at(2).to_owned(), value)]))
        }
        "rmnode" => {
            let id = cluster.node(words.at(1)).id;
            Command::RemoveNode { id, force: words.0.get(2) == Some(&"force"), at }
        }
        "balance" => return Some(balance(cluster, words)),
        "lost" => Command::SetLostAfter { seconds: words.at(1).parse().expect("seconds") },
        "given" => return Some(given(cluster, words.at(1))),
        "revisions" => return Some(revisions(cluster, words.at(1))),
        "plan" => return Some(plan(cluster, &update(cluster, words))),
        "plan-drain" => {
            let drain = update_node(cluster, words.at(1), Some(Availability::Drain), BTreeMap::new());
            return Some(plan(cluster, &drain));
        }
        _ => return None,
    };
    let told = answer(&cluster.apply(&command));
    cluster.agents.retain(|id, _| cluster.state.node(id).is_some());
    Some(told)
}

fn availability(word: &str) -> Availability {
    match word {
        "pause" => Availability::Pause,
        "drain" => Availability::Drain,
        _ => Availability::Active,
    }
}

fn update_node(
    cluster: &Cluster,
    name: &str,
    availability: Option<Availability>,
    labels: BTreeMap<String, Option<String>>,
) -> Command {
    Command::UpdateNode { id: cluster.node(name).id, availability, labels, at: cluster.now }
}

fn update(cluster: &Cluster, words: &Words<'_>) -> Command {
    let service = cluster.service(words.at(1));
    let mut spec = service.spec.clone();
    all_options(&mut spec, words);
    let id = service.id;
    let version = service.version;
    let at = cluster.now;
    Command::UpdateService { id, version, spec, source: ImageSource::default(), trace: None, at }
}

fn revisions(cluster: &Cluster, name: &str) -> String {
    let service = cluster.service(name);
    let mut text = format!("{} {} now\n", service.spec_version, service.spec.container.image);
    for revision in service.history.iter().rev() {
        let _ = writeln!(text, "{} {}", revision.spec_version, revision.template.container.image);
    }
    text
}

fn plan(cluster: &Cluster, command: &Command) -> String {
    let foreseen = match forecast(&cluster.state, command, cluster.now) {
        Ok(foreseen) => foreseen,
        Err(refusal) => return format!("refused: {refusal}\n"),
    };
    let mut text = String::new();
    for one in &foreseen.moves {
        let node = one.task.node.and_then(|id| cluster.state.node(&id));
        let node = node.map_or(one.task.message.as_str(), |node| node.name.as_str());
        let verb = if one.starts { "starts" } else { "stops" };
        let wave = one.wave;
        let slot = one.task.slot;
        let image = &one.task.spec.container.image;
        let _ = writeln!(text, "{wave}: {slot} {image} {verb} {node}");
    }
    if text.is_empty() { "nothing moves\n".into() } else { text }
}
