//! The leader's two workers for each followed stack: one for its branch and one for its pull requests, so that no preview
//! delays a release. Each polls, carries out at most one run, and polls again.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use controller_base::clock::clock;
use controller_core::NodeId;
use controller_core::git::{self, Next};
use controller_core::object::git::{Commit, Follow, RunState, Source, Step, Target};
use proto::v1::CleanUpStackRequest;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tonic::{Code, Status};

use crate::forge::{self, ForgeError};
use crate::signals::Topic;
use crate::{Context, cleanup, remote, run};

/// How often the State is read, for new stacks and for whatever a commit waits for.
const STATE_INTERVAL: Duration = Duration::from_millis(250);
/// Before a failed poll is repeated. It doubles up to the source's interval.
const RETRY_DELAY: Duration = Duration::from_secs(2);
/// A flood of webhooks causes no more polls than this allows.
const MIN_POLL_INTERVAL: Duration = Duration::from_millis(250);
/// In the whole cluster: so many of branches, and so many of pull requests.
const MAX_CONCURRENT_RUNS: usize = 4;
const MAX_CONCURRENT_POLLS: usize = 16;

/// Keeps workers for exactly the followed stacks, for as long as it is polled.
pub(crate) async fn supervise(context: &Context) {
    let polls = Arc::new(Semaphore::new(MAX_CONCURRENT_POLLS));
    let lanes = [Topic::Branch, Topic::PullRequests]
        .map(|topic| (topic, Arc::new(Semaphore::new(MAX_CONCURRENT_RUNS))));
    // By stack and webhook, which differs once a stack was unfollowed and followed again.
    let mut workers: BTreeMap<(String, String), JoinSet<()>> = BTreeMap::new();
    loop {
        let state = context.store.state();
        let gone = workers.extract_if(.., |(stack, id), _| {
            state.follow(stack).is_none_or(|follow| follow.webhook.id != *id)
        });
        for stack in Vec::from_iter(gone.map(|((stack, _), _)| stack)) {
            let nodes = state.nodes().filter(|node| node.is_ready()).cloned().collect();
            cleanup::on_nodes(context, nodes, &CleanUpStackRequest { stack, is_removed_preview: false })
                .await;
        }
        let state = context.store.state();
        context.signals.retain(|stack| state.follow(stack).is_some());
        for (stack, follow) in state.follows() {
            workers.entry((stack.clone(), follow.webhook.id.clone())).or_insert_with(|| {
                let worker = |(topic, runs)| Worker {
                    context: context.clone(),
                    stack: stack.clone(),
                    topic,
                    runs,
                    polls: Arc::clone(&polls),
                };
                lanes.clone().into_iter().map(|lane| Box::pin(worker(lane).work())).collect()
            });
        }
        sleep(STATE_INTERVAL).await;
    }
}

/// The newest commit of a branch or pull request.
#[derive(Clone)]
struct Head {
    target: Target,
    commit: Commit,
}

struct Worker {
    context: Context,
    stack: String,
    /// The branch, or the pull requests.
    topic: Topic,
    runs: Arc<Semaphore>,
    polls: Arc<Semaphore>,
}

impl Worker {
    fn follow(&self) -> Option<Arc<Follow>> {
        self.context.store.state().follow(&self.stack).cloned()
    }

    fn is_for(&self, target: Target) -> bool {
        (target == Target::Branch) == (self.topic == Topic::Branch)
    }

    fn next(&self, head: &Head) -> Next {
        git::next(&self.context.store.state(), &self.stack, head.target, &head.commit.id, clock())
    }

    fn set_problem(&self, topic: Topic, problem: Option<String>) {
        self.context.signals.set_problem(&self.stack, topic, problem);
    }

    async fn work(self) {
        let mut wake_ups = self.context.signals.wake_ups(&self.stack);
        let mut retry_delay = RETRY_DELAY;
        loop {
            // A webhook does not queue behind the polls of forges that hang.
            let turn = tokio::select! {
                biased;
                _ = wake_ups.changed() => None,
                turn = self.polls.acquire() => turn.ok(),
            };
            let Some(follow) = self.follow() else { return };
            let mut pause = follow.source.interval;
            let round = Box::pin(self.round(&follow, turn)).await;
            if let Err(status) = &round {
                self.set_problem(self.topic, Some(status.message().to_owned()));
                pause = pause.min(retry_delay);
            }
            retry_delay = if round.is_err() { 2 * pause } else { RETRY_DELAY };
            self.report().await;
            sleep(MIN_POLL_INTERVAL).await;
            tokio::select! {
                _ = timeout(pause, self.until_due(round.unwrap_or_default())) => {}
                _ = wake_ups.changed() => wake_ups.mark_changed(),
            }
        }
    }

    async fn until_due(&self, mut heads: Vec<Head>) {
        heads.retain(|head| self.next(head) != Next::Done);
        if heads.is_empty() {
            return std::future::pending().await;
        }
        while heads.iter().all(|head| self.next(head) != Next::Run) {
            sleep(STATE_INTERVAL).await;
        }
    }

    /// Polls, and carries out the run that has waited longest. Returns the newest commits.
    async fn round(&self, follow: &Follow, turn: Option<SemaphorePermit<'_>>) -> Result<Vec<Head>, Status> {
        for (target, step) in Vec::from_iter(git::interrupt(follow)) {
            if self.is_for(target) {
                self.context.record(&self.stack, step).await?;
            }
        }
        let source = &follow.source;
        if self.topic == Topic::Branch {
            let (commit, node) = remote::resolve(&self.context, source, &source.branch).await?;
            drop(turn);
            self.set_problem(self.topic, None);
            let head = Head { target: Target::Branch, commit };
            self.run_if_due(source, &head, node).await?;
            return Ok(vec![head]);
        }
        let mut heads = self.poll_pull_requests(follow).await?;
        drop(turn);
        heads.sort_by_key(|head| follow.last_run(head.target).map(|run| run.number));
        let waiting = heads.iter().filter(|head| self.next(head) == Next::OverLimit).count();
        let problem =
            format!("pull requests without a preview: {waiting}; close another one, or raise --max-previews");
        self.set_problem(self.topic, (waiting > 0).then_some(problem));
        while let Some(index) = heads.iter().position(|head| self.next(head) == Next::Run) {
            // Only a branch of the repository itself is deployed, whatever the forge's API says.
            match remote::resolve(&self.context, source, &heads[index].commit.branch).await {
                Ok((commit, node)) if commit.id == heads[index].commit.id => {
                    self.run_if_due(source, &heads[index], node).await?;
                    break;
                }
                Err(status) if status.code() != Code::NotFound => return Err(status),
                _ => drop(heads.remove(index)),
            }
        }
        Ok(heads)
    }

    fn forge(&self, source: &Source) -> Result<Option<forge::Client>, ForgeError> {
        let token = remote::of(&self.context, source).password;
        source.forge.as_ref().map(|forge| forge::Client::new(forge, &source.ca, &token)).transpose()
    }

    /// Also has the previews of closed ones removed.
    async fn poll_pull_requests(&self, follow: &Follow) -> Result<Vec<Head>, Status> {
        let failed = |error: ForgeError| Status::unavailable(format!("cannot list pull requests: {error}"));
        let forge =
            if follow.source.previews.is_some() { self.forge(&follow.source).map_err(failed)? } else { None };
        let open = match &forge {
            Some(forge) => forge.pull_requests().await.map_err(failed)?,
            None => BTreeMap::new(),
        };
        let known = follow.last_runs().filter_map(|run| run.target.pull_request());
        for pull_request in Vec::from_iter(known.filter(|number| !open.contains_key(number))) {
            match &forge {
                Some(forge) if !forge.is_closed(pull_request).await.map_err(failed)? => {}
                _ => self.context.record(&self.stack, Step::Close { pull_request }).await?,
            }
        }
        Ok(open
            .into_iter()
            .map(|(number, commit)| Head { target: Target::PullRequest(number), commit })
            .collect())
    }

    /// `source` is the one that was polled.
    async fn run_if_due(&self, source: &Source, head: &Head, node: NodeId) -> Result<(), Status> {
        if self.next(head) != Next::Run {
            return Ok(());
        }
        let _running = self.runs.acquire().await;
        if self.next(head) != Next::Run || self.follow().is_none_or(|now| now.source != *source) {
            return Ok(());
        }
        let Head { target, commit } = head.clone();
        self.context
            .record(
                &self.stack,
                Step::Start { id: self.context.ids.user().to_string(), target, commit, node },
            )
            .await?;
        let Some(follow) = self.follow() else { return Ok(()) };
        let Some(started) = follow.last_run(target) else { return Ok(()) };
        let announce = async {
            let status = run::status(&self.context.store.state(), &self.stack, started);
            source.sets_status.then_some(())?;
            // If the forge refuses it, it refuses the outcome too, and that is a finding.
            self.forge(source).ok()??.set_status(&status).await.ok()
        };
        let (end, _) = tokio::join!(run::carry_out(&self.context, &self.stack, &follow, started), announce);
        Ok(self.context.record(&self.stack, end).await?)
    }

    /// Gives the forge the outcomes that it lacks. A failure fails no deploy, and is retried after the next poll.
    async fn report(&self) {
        let Some(follow) = self.follow().filter(|follow| follow.source.sets_status) else { return };
        let due = follow.last_runs().filter(|run| {
            self.is_for(run.target)
                && !run.is_reported
                && matches!(run.state, RunState::Deployed | RunState::Failed)
        });
        for ended in Vec::from_iter(due) {
            let Ok(Some(forge)) = self.forge(&follow.source) else { return };
            let problem =
                match forge.set_status(&run::status(&self.context.store.state(), &self.stack, ended)).await {
                    Ok(()) => self
                        .context
                        .record(&self.stack, Step::Reported { id: ended.id.clone() })
                        .await
                        .err()
                        .map(|error| error.to_string()),
                    Err(error) => Some(format!("cannot set the status of commit {}: {error}", ended.commit)),
                };
            self.set_problem(Topic::CommitStatus, problem);
        }
    }
}
