//! Rolls out the new digests of tags that services follow, on the leader. `controller_core::image::follow` decides.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use controller_base::clock::clock;
use controller_core::image::follow::{self, Step};
use controller_core::{Command, ImageSource, Service, ServiceId, State};
use futures::StreamExt as _;
use parking_lot::Mutex;
use tokio::time::sleep;

use crate::Context;
use crate::api::follow as api;
use crate::api::follow::Update;

const FOLLOW_INTERVAL: Duration = Duration::from_secs(1);
/// Before a digest that could not be rolled out is tried again. Its signature usually arrives a moment after it.
const RETRY_INTERVAL: Duration = Duration::from_secs(60);
const MAX_CONCURRENT_LOOKUPS: usize = 16;

/// Why services cannot follow their tags; only the leader knows.
pub(crate) type FollowProblems = Arc<Mutex<BTreeMap<ServiceId, String>>>;

/// Runs while this controller leads. Returns when the store has ended.
pub(crate) async fn run(context: Context) {
    let mut status = context.store.status_changes();
    while status.wait_for(|status| status.leading).await.is_ok() {
        tokio::select! {
            () = Box::pin(follow_tags(&context)) => {}
            _ = status.wait_for(|status| !status.leading) => {}
        }
        context.follow_problems.lock().clear();
    }
}

/// The last look at a service's tag.
struct Look {
    image: String,
    /// The newer of two versions: the trust rules', and the repository's if it is in the cluster's registry.
    version: u64,
    at: Instant,
}

async fn follow_tags(context: &Context) {
    let mut looks: BTreeMap<ServiceId, Look> = BTreeMap::new();
    loop {
        sleep(FOLLOW_INTERVAL).await;
        let state = context.store.state();
        let follows = |id: &ServiceId| state.service(id).is_some_and(|service| service.spec.follow.is_some());
        looks.retain(|id, _| follows(id));
        context.follow_problems.lock().retain(|id, _| follows(id));

        // Services of a stack with the same image move together, in one revision.
        let mut groups: BTreeMap<_, Vec<Arc<Service>>> = BTreeMap::new();
        for service in state.services().filter(|service| service.spec.follow.is_some()) {
            let owner = state.stack_of(&service.spec.container).map(|stack| &stack.name).ok_or(service.id);
            groups.entry((owner, &service.spec.container.image)).or_default().push(Arc::clone(service));
        }
        let mut due: Vec<Vec<Arc<Service>>> = groups.into_values().collect();
        due.retain(|group| {
            group.iter().all(|service| !follow::is_busy(&state, service))
                && group.iter().any(|service| is_due(context, &state, service, looks.get(&service.id)))
        });
        let look = async |group: Vec<Arc<Service>>| (Box::pin(follow_group(context, &group)).await, group);
        let outcomes: Vec<_> =
            futures::stream::iter(due).map(look).buffer_unordered(MAX_CONCURRENT_LOOKUPS).collect().await;
        for (outcome, group) in outcomes {
            // Another change came first: the tag is looked at again after it.
            let was_overtaken =
                |service: &Service| outcome.is_err() && follow::is_busy(&context.store.state(), service);
            for service in group.iter().filter(|service| !was_overtaken(service)) {
                let image = service.spec.container.image.clone();
                looks
                    .insert(service.id, Look { version: version(&state, &image), image, at: Instant::now() });
                match &outcome {
                    Ok(()) => context.follow_problems.lock().remove(&service.id),
                    Err(problem) => context.follow_problems.lock().insert(service.id, problem.clone()),
                };
            }
        }
    }
}

fn version(state: &State, image: &str) -> u64 {
    let registry = state.registry();
    let repository = registry.repository_of(image).and_then(|name| registry.repositories.get(&name));
    repository.map_or(0, |repository| repository.version).max(state.trust_version())
}

fn is_due(context: &Context, state: &State, service: &Service, last: Option<&Look>) -> bool {
    let (Some(last), Some(follow)) = (last, service.spec.follow) else { return true };
    let image = &service.spec.container.image;
    let has_failed = context.follow_problems.lock().contains_key(&service.id);
    last.image != *image
        || last.version != version(state, image)
        || last.at.elapsed() >= follow.interval.get()
        || has_failed && last.at.elapsed() >= RETRY_INTERVAL
}

async fn follow_group(context: &Context, services: &[Arc<Service>]) -> Result<(), String> {
    let propose =
        async |command| context.store.propose_checked(command).await.map_err(|error| error.to_string());
    let mut updates = Vec::new();
    for service in services {
        let update = api::look_up(context, service).await?;
        match follow::step(&context.store.state(), service, &update.digest) {
            Step::Wait => {}
            Step::Record => drop(propose(update.record()).await?),
            Step::RollOut => {
                api::check_trust(context, &update).await?;
                updates.push(update);
            }
        }
    }
    let Some(Update { service, spec, digest }) = updates.first().cloned() else { return Ok(()) };
    let stack = context.store.state().stack_of(&spec.container).map(|stack| stack.name.clone());
    let is_deploy = stack.is_some();
    let command = match stack {
        Some(stack) => Box::pin(api::deploy(context, stack, &updates)).await?,
        None => {
            let source = ImageSource { digest: Some(digest), login: None };
            Some(Command::UpdateService {
                id: service.id,
                version: service.version,
                spec,
                source,
                trace: None,
                at: clock(),
            })
        }
    };
    let Some(command) = command else { return Ok(()) };
    propose(command).await?;
    for update in updates {
        // A deploy has recorded it already.
        if !is_deploy {
            propose(update.record()).await?;
        }
        let Update { spec, digest, .. } = update;
        let object = format!("service {} to {}@{digest}", spec.name, spec.container.image);
        propose(Command::Note {
            user: api::USER.to_owned(),
            action: "update".to_owned(),
            object,
            at: clock(),
        })
        .await?;
    }
    Ok(())
}
