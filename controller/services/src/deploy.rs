//! Carries out the deploys of stacks on the leader. `controller_core::rollout` makes the steps; this gives it new IDs
//! and registry credentials, and proposes each step as one log entry.

use std::time::{Duration, Instant};

use controller_api::error::ApiError;
use controller_base::clock::clock;
use controller_base::pace;
use controller_core::rollout::step::{self, Deployer};
use controller_core::{
    Clock, Command, Login, ServiceId, StackContent, StackService, StackStep, State, Timestamp,
};
use controller_registry::login;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use tokio::time::{MissedTickBehavior, interval};

use crate::Context;

/// How often to look when nothing changes: services also converge and time out by the clock.
const LOOK_EVERY: Duration = Duration::from_millis(250);
/// The shortest pause after a look. Changes during it share the next one.
const MIN_PAUSE: Duration = Duration::from_millis(10);
/// The longest pause after a look at large deploys.
const MAX_PAUSE: Duration = Duration::from_secs(1);
/// Steps of different stacks that are proposed at a time.
const MAX_PROPOSALS: usize = 16;

/// Runs for as long as it is polled.
pub(crate) async fn run(context: Context) {
    let mut changes = context.store.changes();
    let mut look = interval(LOOK_EVERY);
    look.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let began = Instant::now();
    // Like the leader loop's, which stamps the tasks. To keep pace with that, it is read also while nothing is deployed.
    let mut cluster_clock = Clock::default();
    loop {
        let state = context.store.state();
        let now = cluster_clock.read(clock(), began.elapsed(), state.time());
        let active = || state.stacks().filter(|stack| stack.rollout.is_some());
        let mut spent = Duration::ZERO;
        let mut proposals = FuturesUnordered::new();
        for stack in active().filter(|_| context.store.status().leading) {
            let looked_at = Instant::now();
            let command = step::step(&mut &context, &state, stack, now);
            spent += looked_at.elapsed();
            proposals.extend(command.map(|command| propose(&context, &stack.name, command)));
            if proposals.len() == MAX_PROPOSALS {
                proposals.next().await;
            }
        }
        while proposals.next().await.is_some() {}
        tokio::time::sleep(pace::pause(spent, MIN_PAUSE, MAX_PAUSE)).await;
        tokio::select! {
            _ = look.tick() => {}
            changed = changes.changed() => if changed.is_err() { return },
        }
    }
}

async fn propose(context: &Context, stack: &str, command: Command) {
    if let Command::ChangeStack { step: StackStep::Undo { reason }, .. } = &command {
        tracing::warn!(stack, reason, "a deploy failed and is rolled back");
    }
    if let Command::ChangeStack { step: StackStep::Fail { reason }, .. } = &command {
        tracing::warn!(stack, reason, "the first deploy of a stack failed");
    }
    if let Err(error) = context.store.propose_checked(command).await {
        tracing::info!(stack, %error, "will retry a step of a deploy");
    }
}

/// See [`step::make`].
pub(crate) fn make(
    mut context: &Context,
    trial: &mut State,
    stack: &str,
    content: &StackContent,
    wanted: &StackService,
    at: Timestamp,
) -> Result<Vec<Command>, ApiError> {
    step::make(&mut context, trial, stack, content, wanted, at)
}

impl Deployer for &Context {
    type Error = ApiError;

    fn service_id(&mut self) -> ServiceId {
        self.ids.service()
    }

    /// Credentials are encrypted for one service, and this may be a new one.
    fn login(&self, id: &ServiceId, wanted: &StackService) -> Result<Option<Login>, ApiError> {
        let image = &wanted.spec.container.image;
        let login = wanted.login.as_ref();
        let auth = login.and_then(|(owner, sealed)| login::open(&self.ca, owner, image, sealed));
        auth.map(|auth| login::seal(&self.ca, id, &wanted.spec, &auth)).transpose()
    }
}
