//! A stack that follows git, and the previews of its pull requests, against the real runs, deploys, expiry and clean-up.
//!
//! People push, and open and close pull requests. Nodes go down, and leaders change while their runs go on. As in
//! [`crate::day`], Raft and sessions are left out.

mod cluster;

use std::collections::{BTreeMap, BTreeSet};

use controller_core::git::{self, Next};
use controller_core::object::git::{Commit, Previews, Run, RunState, Source, Step, Target, Webhook};
use controller_core::{Command, Sealed, StackState, User, UserRole, preview};
use itest::rng::Rng;

use self::cluster::Cluster;
use crate::world::Broken;

const STACK: &str = "shop";
const MAX_PREVIEWS: u32 = 2;
const SECONDS: u64 = 600;
/// Without faults and pushes, at the end; longer than the last retry's delay.
const CALM_SECONDS: u64 = 900;

/// A run on its node, which may not know that it was given up.
struct Job {
    run: Run,
    built_at: u64,
    has_deployed: bool,
}

struct World {
    rng: Rng,
    cluster: Cluster,
    /// The forge. A commit's ID is the second of its push.
    heads: BTreeMap<Target, Commit>,
    jobs: Vec<Job>,
    /// The commits that have an outcome.
    tried: BTreeSet<String>,
}

/// Returns how many runs there were.
pub(crate) fn play(seed: u64) -> Result<u64, Broken> {
    let mut world = World {
        rng: Rng::new(seed),
        cluster: Cluster::new(seed),
        heads: BTreeMap::new(),
        jobs: Vec::new(),
        tried: BTreeSet::new(),
    };
    let user = User::new(world.cluster.ids.user(), "ci", UserRole::Operator, world.cluster.now());
    let previews = Some(Previews { max_previews: MAX_PREVIEWS, ..Previews::default() });
    let source = Box::new(Source { previews, ..Source::new("https://git.test/shop", "main", user.id) });
    world.cluster.apply(&Command::CreateUser { user });
    world.record(Step::Follow { source, webhook: Webhook { id: "hook".into(), secret: Sealed("".into()) } });
    while world.cluster.second < SECONDS + CALM_SECONDS {
        if world.cluster.second < SECONDS {
            world.disturb();
        }
        world.poll()?;
        for job in std::mem::take(&mut world.jobs) {
            world.advance(job)?;
        }
        world.cluster.tick()?;
    }
    world.judge_rest()
}

fn require(holds: bool, rule: &'static str, detail: impl std::fmt::Debug) -> Result<(), Broken> {
    if holds { Ok(()) } else { Err(Broken::new(rule, format!("{detail:?}"))) }
}

impl World {
    fn record(&mut self, step: Step) -> bool {
        self.cluster.apply(&git::command(STACK, step, self.cluster.now()))
    }

    fn last_runs(&self) -> Vec<Run> {
        self.cluster.state.follow(STACK).into_iter().flat_map(|follow| follow.last_runs()).cloned().collect()
    }

    fn disturb(&mut self) {
        let pull_request = Target::PullRequest(self.rng.between(1, 4));
        let commit = Commit { id: format!("{:040}", self.cluster.second), ..Commit::default() };
        match self.rng.index(60) {
            0..=3 => drop(self.heads.insert(Target::Branch, commit)),
            4..=7 => drop(self.heads.insert(pull_request, commit)),
            8..=10 => drop(self.heads.remove(&pull_request)),
            11 => self.cluster.disconnect(&mut self.rng),
            12 => {
                self.cluster.change_leader();
                let state = self.cluster.state.clone();
                for (_, step) in state.follow(STACK).into_iter().flat_map(|follow| git::interrupt(follow)) {
                    self.record(step);
                }
            }
            _ => {}
        }
    }

    /// As the two workers do, each with one run at a time.
    fn poll(&mut self) -> Result<(), Broken> {
        let is_busy = |world: &Self, target: Target| {
            world.last_runs().iter().any(|run| {
                run.state == RunState::Running && (run.target == Target::Branch) == (target == Target::Branch)
            })
        };
        for Run { target, .. } in self.last_runs() {
            if let Some(pull_request) =
                target.pull_request().filter(|_| !self.heads.contains_key(&target) && !is_busy(self, target))
            {
                self.record(Step::Close { pull_request });
            }
        }
        for (target, commit) in self.heads.clone() {
            let state = &self.cluster.state;
            let Some(node) = state.users().find_map(|user| Some(git::builders(state, user).first()?.id))
            else {
                break;
            };
            if git::next(state, STACK, target, &commit.id, self.cluster.now()) == Next::Run
                && !is_busy(self, target)
            {
                require(!self.tried.contains(&commit.id), "a commit is tried once", &commit)?;
                let id = self.cluster.ids.user().to_string();
                self.record(Step::Start { id, target, commit, node });
                let built_at = self.cluster.second + self.rng.between(1, 15);
                self.jobs.extend(self.last_runs().pop().map(|run| Job {
                    run,
                    built_at,
                    has_deployed: false,
                }));
            }
        }
        Ok(())
    }

    fn advance(&mut self, mut job: Job) -> Result<(), Broken> {
        let Run { id, target, commit, node, .. } = &job.run;
        let state = self.cluster.state.clone();
        let last = state.stack(&target.stack(STACK)).and_then(|stack| stack.revisions.last());
        let outcome = match last.map(|last| last.state) {
            _ if state.node(node).is_none_or(|node| !node.is_ready()) => RunState::Interrupted,
            _ if self.cluster.second < job.built_at => RunState::Running,
            _ if !state.sign_on().sessions.contains_key(id) => return Ok(()),
            // Its build is broken.
            _ if commit.id.ends_with('7') => RunState::Failed,
            _ if !job.has_deployed => {
                let newer =
                    last.and_then(|last| last.commit.as_ref()).filter(|deployed| deployed.id > commit.id);
                require(newer.is_none(), "no commit replaces a newer one", commit)?;
                job.has_deployed = self.cluster.deploy(*target, commit);
                require(job.has_deployed, "a run starts only if it can deploy", &job.run)?;
                RunState::Running
            }
            Some(StackState::Deployed) => RunState::Deployed,
            Some(StackState::Deploying | StackState::RollingBack) => RunState::Running,
            _ => RunState::Failed,
        };
        if outcome == RunState::Running {
            self.jobs.push(job);
        } else if self.record(Step::End {
            id: id.clone(),
            state: outcome,
            message: String::new(),
            subject: String::new(),
        }) && outcome != RunState::Interrupted
        {
            self.tried.insert(commit.id.clone());
        }
        Ok(())
    }

    fn judge_rest(&self) -> Result<u64, Broken> {
        let state = &self.cluster.state;
        let runs = self.last_runs();
        for (target, head) in &self.heads {
            let running =
                state.stack(&target.stack(STACK)).and_then(|stack| stack.current()?.commit.as_ref());
            let has_failed = runs.iter().any(|run| run.commit == *head && run.state == RunState::Failed);
            let waits = *target != Target::Branch
                && running.is_none()
                && preview::count(state, STACK) == MAX_PREVIEWS as usize;
            require(
                running == Some(head) || has_failed || waits,
                "each stack ends at its newest commit",
                (target, head, &runs),
            )?;
        }
        let everything = self.cluster.everything();
        for closed in (1..=4).map(Target::PullRequest).filter(|target| !self.heads.contains_key(target)) {
            let left =
                everything.find(&closed.stack(STACK)).map(|at| &everything[at.saturating_sub(200)..at]);
            require(left.is_none(), "a closed pull request leaves nothing", (closed, left))?;
        }
        require(state.sign_on().sessions.is_empty(), "a session ends with its run", state.sign_on())?;
        Ok(state.follow(STACK).map_or(0, |follow| follow.last_number))
    }
}
