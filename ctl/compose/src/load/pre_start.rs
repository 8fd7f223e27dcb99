//! Makes a job of each `pre_start` step. The job has the service's image, settings and data, and the service waits for it. So in
//! an update it runs once, while the old tasks still serve.

use container_spec::task::PRE_START_LABEL;

use crate::error::Error;
use crate::merge::{merge, settle};
use crate::node::{Node, Value};
use crate::schema;
use crate::session::Session;

/// The key that marks such a job. Its value is the service's name.
const STEP_OF: &str = "#step-of";

/// What a step does not inherit: whatever makes the service reachable, or keeps it running.
const OF_THE_SERVICE_ALONE: [&str; 15] = [
    "build",
    "command",
    "container_name",
    "develop",
    "expose",
    "healthcheck",
    "hostname",
    "label_file",
    "ports",
    "post_start",
    "pre_start",
    "pre_stop",
    "scale",
    "stop_grace_period",
    super::SHARES_VOLUMES,
];

/// Adds the jobs to the model, and has each wait for the one before it.
pub(super) fn add_jobs(model: &mut Node, project: &str, session: &Session) -> Result<(), Error> {
    let Some(Node { value: Value::Map(services), .. }) = model.get_mut("services") else { return Ok(()) };
    let with_steps = services.iter().filter(|(_, service)| service.has("pre_start"));

    for (name, mut service) in
        Vec::from_iter(with_steps.map(|(name, service)| (name.clone(), service.clone())))
    {
        let steps = service.items_of("pre_start").to_vec();
        let inherited = inherited(&name, &service, project);
        let mut previous: Option<String> = None;

        for (number, step) in (1..).zip(steps) {
            let key =
                if number == 1 { format!("{name}-pre-start") } else { format!("{name}-pre-start-{number}") };
            if services.contains_key(&key) {
                return Err(step.at.error(format!(
                    "services.{name}.pre_start: its job would be called {key}; rename that service"
                )));
            }
            session.spend(inherited.weight(), &step.at)?;

            let mut job = job(&name, inherited.clone(), step, session)?;
            wait_for(&mut job, previous.as_deref());
            services.insert(key.clone(), job);
            previous = Some(key);
        }

        wait_for(&mut service, previous.as_deref());
        services.insert(name, service);
    }
    Ok(())
}

/// The model as Compose has it.
pub(crate) fn without_jobs(model: &Node) -> Node {
    let mut model = model.clone();
    let Some(Node { value: Value::Map(services), .. }) = model.get_mut("services") else { return model };

    let jobs = Vec::from_iter(services.extract_if(.., |_, service| service.has(STEP_OF)));
    for (key, job) in jobs {
        let Some(service) = services.get_mut(job.text_of(STEP_OF)) else { continue };
        service.get_mut("depends_on").and_then(|others| others.remove(&key));
        service.retain(|name, node| name != "depends_on" || !node.is_blank());
    }
    model
}

/// The service that this one is a step of.
pub(crate) fn step_of(service: &Node) -> Option<&str> {
    service.get(STEP_OF)?.text()
}

fn inherited(name: &str, service: &Node, project: &str) -> Node {
    let mut job = service.clone();
    job.retain(|key, _| !OF_THE_SERVICE_ALONE.contains(&key.as_str()) && !key.starts_with("x-"));
    if service.has("build") {
        job.set_default("image", format!("{project}-{}", name.to_lowercase()));
        job.remove("pull_policy");
    }

    if let Some(deploy) = job.get_mut("deploy") {
        deploy.retain(|key, _| ["resources", "placement"].contains(&key.as_str()));
    }
    // A proxy that reads labels would send it requests.
    if let Some(labels) = job.get_mut("labels") {
        labels.retain(|key, _| !key.starts_with("traefik.") && !key.starts_with("caddy"));
    }
    for network in job.children_of("networks") {
        network.retain(|key, _| !["aliases", "ipv4_address", "ipv6_address"].contains(&key.as_str()));
    }
    // Each replica has its own anonymous volumes.
    if let Some(Node { value: Value::List(mounts), .. }) = job.get_mut("volumes") {
        mounts.retain(|mount| mount.text_of("type") != "volume" || mount.has("source"));
    }
    job
}

fn job(service: &str, mut inherited: Node, mut step: Node, session: &Session) -> Result<Node, Error> {
    if !["command", "entrypoint", "image"].iter().any(|key| step.has(key)) {
        return Err(step
            .at
            .error(format!("services.{service}.pre_start: a step needs a command or an image")));
    }
    if step.remove("per_replica").is_some_and(|flag| !flag.is_blank()) {
        session.warn(
            &step.at,
            format!(
                "services.{service}.pre_start: per_replica is ignored; the step runs once for all replicas"
            ),
        );
    }
    // Another image does not have the service's programs.
    if step.has("image") {
        inherited.remove("entrypoint");
    }

    let at = step.at.clone();
    let mut job = merge(inherited, step, &schema::SERVICE);
    settle(&mut job);
    job.at = at;

    job.set(STEP_OF, service);
    job.set("restart", "no");
    job.insert("healthcheck", job.object([("disable", true.into())]));
    let labels = job.object([(PRE_START_LABEL, service.into())]);
    job.insert_below("deploy", "labels", labels);
    Ok(job)
}

fn wait_for(service: &mut Node, job: Option<&str>) {
    let Some(job) = job else { return };

    let condition = [("condition", "service_completed_successfully".into()), ("required", true.into())];
    service.insert_below("depends_on", job, service.object(condition));
}
