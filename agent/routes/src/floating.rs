//! The cluster's floating addresses on this node. The controller only says which they are and which routers take part
//! (the plan, which is kept on disk). The routers' agents elect the holder themselves, so that it is replaced even while
//! no controller leads.
//!
//! `member` observes this host and carries out the decisions of [`Election`], `exchange` talks to the other routers, and
//! `hook` to a cloud's API.

mod exchange;
mod hook;
mod member;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use agent_engine::network::floating::election::{Election, INTERVAL};
use agent_identity::Identity;
use agent_node::error::describe;
use agent_node::shutdown::Shutdown;
use parking_lot::Mutex;
use prost::Message as _;
use proto::v1::{FailoverReport, FloatingPlan};
use tokio::sync::{Notify, watch};
use tokio::task::spawn_blocking;
use tokio_util::sync::CancellationToken;
use tracing::{error, warn};

use self::member::Member;

pub use self::exchange::Service;

/// The last plan, in the agent's data directory.
const PLAN: &str = "floating-plan";

/// The agent's options for floating addresses.
#[derive(Debug, Clone, clap::Args)]
#[group(id = "floating")]
pub struct Options {
    /// Interface that gets the cluster's floating addresses [default: the one on their network; with
    /// --floating-hook, otherwise that of the default route]
    #[arg(long = "floating-interface", value_name = "NAME")]
    interface: Option<String>,
    /// Program that makes a cloud send a floating address's traffic to this host; run as "PROGRAM acquire
    /// ADDRESS" when this node takes the address over
    #[arg(long = "floating-hook", value_name = "PROGRAM", value_parser = |path: &str| std::path::absolute(path))]
    hook: Option<PathBuf>,
}

/// Takes what the controller and other routers say. Cheap to clone.
#[derive(Debug, Clone, Default)]
pub struct Floating(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    /// `None` until it has been read from disk, or a controller has spoken.
    plan: watch::Sender<Option<FloatingPlan>>,
    election: Mutex<Election>,
    /// The report for the other routers; `None` while this node takes no part.
    report: watch::Sender<Option<FailoverReport>>,
    /// Another router's report has changed.
    news: Notify,
    began: Instant,
}

impl Default for Shared {
    fn default() -> Self {
        Self {
            plan: watch::Sender::default(),
            election: Mutex::default(),
            report: watch::Sender::default(),
            news: Notify::new(),
            began: Instant::now(),
        }
    }
}

impl Shared {
    /// The election's time. It starts well above zero, so that the age of a relayed report can be subtracted.
    fn now(&self) -> Duration {
        self.began.elapsed() + Duration::from_secs(3600)
    }
}

impl Floating {
    /// Applies the controller's plan. `None` in a complete assignment means no addresses.
    pub fn tell(&self, plan: Option<FloatingPlan>, is_whole: bool) {
        if plan.is_some() || is_whole {
            let plan = Some(plan.unwrap_or_default());
            self.0.plan.send_if_modified(|known| std::mem::replace(known, plan.clone()) != plan);
        }
    }

    /// Takes part in the election until `stop`. It has a thread of its own, so that a busy agent is not taken for dead.
    pub async fn run(
        self,
        options: Options,
        data_dir: PathBuf,
        router: agent_router::Client,
        identity: watch::Receiver<Arc<Identity>>,
        shutdown: Shutdown,
        stop: CancellationToken,
    ) {
        let stop = stop.child_token();
        let _stop_on_drop = stop.clone().drop_guard();
        let thread = spawn_blocking(move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
            let ended = runtime.block_on(async {
                self.restore(&data_dir.join(PLAN));
                let member = Member::new(Arc::clone(&self.0), &options, router, identity)
                    .map_err(std::io::Error::other)?;
                self.follow(member, &shutdown, &stop).await;
                std::io::Result::Ok(())
            });
            // A DNS lookup may still be under way.
            runtime.shutdown_background();
            ended
        });
        if let Err(error) = thread.await.unwrap_or_else(|error| Err(error.into())) {
            error!(
                error = describe(&error),
                "this node cannot hold floating addresses until the agent restarts"
            );
        }
    }

    async fn follow(&self, mut member: Member, shutdown: &Shutdown, stop: &CancellationToken) {
        let mut plans = self.0.plan.subscribe();
        loop {
            // Read first, so that a plan that was sent before the stop is followed.
            let is_stopping = stop.is_cancelled();
            let plan = plans.borrow_and_update().clone().unwrap_or_default();
            member.set_plan(plan).await;
            if is_stopping {
                return member.leave(!shutdown.stop_containers()).await;
            }
            let takes_part = member.step().await;
            tokio::select! {
                _ = plans.changed() => {}
                () = stop.cancelled() => {}
                () = self.0.news.notified() => {}
                () = tokio::time::sleep(INTERVAL), if takes_part => {}
            }
        }
    }

    /// Begins with the plan in `file`, and keeps every later one there.
    fn restore(&self, file: &Path) {
        let mut saved = std::fs::read(file).unwrap_or_default();
        if let Ok(plan) = FloatingPlan::decode(saved.as_slice()) {
            self.0.plan.send_modify(|known| {
                known.get_or_insert(plan);
            });
        }
        let mut plans = self.0.plan.subscribe();
        plans.mark_changed();
        let file = file.to_owned();
        tokio::spawn(async move {
            while plans.changed().await.is_ok() {
                let bytes = plans.borrow_and_update().clone().unwrap_or_default().encode_to_vec();
                if bytes == saved {
                    continue;
                }
                let file = file.clone();
                match spawn_blocking(move || disk::replace_file(&file, &bytes).map(|()| bytes)).await {
                    Ok(Ok(bytes)) => saved = bytes,
                    Ok(Err(error)) => warn!(%error, "cannot save the floating addresses for the next start"),
                    Err(_) => return,
                }
            }
        });
    }
}
