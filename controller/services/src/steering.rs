//! Runs autoscaling and the analysis of canaries on the leader: asks agents for their load, feeds
//! `controller_core::steering`, and proposes what that decides.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use controller_base::clock::clock;
use controller_core::steering::{self, INTERVAL, Query, Sample};
use controller_core::{Clock, Command, NodeId, Service, ServiceId, State, Timestamp};
use futures::StreamExt as _;
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::Context;

const MAX_CONCURRENT_PROPOSALS: usize = 64;

/// The load of services, in the leader's memory; clones share it.
#[derive(Clone, Debug)]
pub struct Steering {
    memory: Arc<Mutex<Memory>>,
    queries: watch::Sender<BTreeMap<NodeId, Query>>,
}

#[derive(Debug)]
struct Memory {
    core: steering::Steering,
    /// Like the leader loop's, which stamps the tasks.
    clock: Clock,
    began: Instant,
}

impl Memory {
    fn now(&mut self, state: &State) -> Timestamp {
        self.clock.read(clock(), self.began.elapsed(), state.time())
    }
}

impl Default for Steering {
    fn default() -> Self {
        let memory =
            Memory { core: steering::Steering::default(), clock: Clock::default(), began: Instant::now() };
        Self { memory: Arc::new(memory.into()), queries: watch::Sender::default() }
    }
}

impl Steering {
    pub(crate) fn explain(&self, service: &Service) -> Vec<String> {
        self.memory.lock().core.explain(service)
    }

    pub(crate) fn problems(&self) -> BTreeMap<ServiceId, String> {
        self.memory.lock().core.problems()
    }

    /// Changes whenever nodes are to be asked.
    pub(crate) fn queries(&self) -> watch::Receiver<BTreeMap<NodeId, Query>> {
        self.queries.subscribe()
    }

    pub(crate) fn take(&self, state: &State, node: NodeId, sample: Sample) {
        let mut memory = self.memory.lock();
        let now = memory.now(state);
        memory.core.take(state, node, sample, now);
    }

    fn step(&self, state: &State) -> Vec<Command> {
        let queries = steering::queries(state);
        if !queries.is_empty() {
            self.queries.send_replace(queries);
        }
        let mut memory = self.memory.lock();
        let now = memory.now(state);
        memory.core.step(state, now)
    }
}

/// Steps while this controller leads. Returns when the store has ended.
pub(crate) async fn run(context: Context) {
    let mut status = context.store.status_changes();
    while status.wait_for(|status| status.leading).await.is_ok() {
        let steps = async {
            loop {
                propose(&context, context.steering.step(&context.store.state())).await;
                tokio::time::sleep(INTERVAL).await;
            }
        };
        tokio::select! {
            () = steps => {}
            _ = status.wait_for(|status| !status.leading) => {}
        }
        context.steering.memory.lock().core = steering::Steering::default();
    }
}

/// One that fails is decided again, or asked for again by its router.
pub(crate) async fn propose(context: &Context, commands: Vec<Command>) {
    let propose = |command| async {
        if let Err(error) = context.store.propose_checked(command).await {
            tracing::debug!(%error, "a decision about scaling or a canary was not committed");
        }
    };
    futures::stream::iter(commands).for_each_concurrent(MAX_CONCURRENT_PROPOSALS, propose).await;
}
