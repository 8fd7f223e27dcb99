//! A build as BuildKit's clients see it: what happens in it, as news that several may follow from the beginning, and the end that the
//! client itself declares.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use agent_build::{Outcome, Progress};
use agent_engine::content::Digest;
use bollard_buildkit_proto::google::protobuf::Timestamp;
use bollard_buildkit_proto::moby::buildkit::v1::{Exporter, SolveRequest, StatusResponse, Vertex, VertexLog};
use tokio::sync::{oneshot, watch};
use tonic::Status;

/// How long a call waits for the build that it belongs to: the client begins both at once.
const PATIENCE: Duration = Duration::from_secs(10);
/// Builds that are remembered, those that are over among them.
const MOST: usize = 64;
/// Pieces of news of one build; more would be a log, and nobody's memory is for that.
const NEWS: usize = 200_000;

/// All builds, the latest last.
#[derive(Debug, Clone, Default)]
pub(crate) struct Jobs(Arc<Known>);

#[derive(Debug, Default)]
struct Known {
    jobs: Mutex<VecDeque<Arc<Job>>>,
    news: watch::Sender<()>,
}

/// How a client says that it is over.
pub(super) type Returned = Result<String, Status>;

/// One build.
#[derive(Debug)]
pub(super) struct Job {
    /// The client's name of it.
    id: String,
    pub(super) session: String,
    pub(super) exporters: Vec<Exporter>,
    pub(super) entitlements: Vec<String>,
    news: Mutex<Vec<StatusResponse>>,
    /// How much news there is, and whether that is all.
    count: watch::Sender<(usize, bool)>,
    returned: Mutex<Option<oneshot::Sender<Returned>>>,
    /// Images by the references that the client got.
    built: Mutex<BTreeMap<String, Digest>>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Jobs {
    /// Begins one; answers what hears its end.
    pub(super) fn begin(&self, request: &SolveRequest) -> (Arc<Job>, oneshot::Receiver<Returned>) {
        let (sender, returned) = oneshot::channel();
        let job = Arc::new(Job {
            id: request.r#ref.clone(),
            session: request.session.clone(),
            exporters: exporters(request),
            entitlements: request.entitlements.clone(),
            news: Mutex::default(),
            count: watch::Sender::default(),
            returned: Mutex::new(Some(sender)),
            built: Mutex::default(),
        });
        let mut jobs = lock(&self.0.jobs);
        if jobs.len() >= MOST {
            jobs.pop_front();
        }
        jobs.push_back(Arc::clone(&job));
        drop(jobs);
        self.0.news.send_replace(());
        (job, returned)
    }

    /// The one of this name, as soon as it has begun.
    pub(super) async fn find(&self, id: &str) -> Result<Arc<Job>, Status> {
        let mut news = self.0.news.subscribe();
        let look = || lock(&self.0.jobs).iter().rfind(|job| job.id == id).cloned();
        let wait = async {
            loop {
                if let Some(job) = look() {
                    return Some(job);
                }
                news.changed().await.ok()?;
            }
        };
        let found = tokio::time::timeout(PATIENCE, wait).await.ok().flatten();
        found.ok_or_else(|| Status::not_found(format!("no such job {id}")))
    }
}

/// Where the result goes. Earlier clients name one, and in another field.
fn exporters(request: &SolveRequest) -> Vec<Exporter> {
    if !request.exporters.is_empty() {
        return request.exporters.clone();
    }
    let (kind, attrs) = (&request.exporter_deprecated, &request.exporter_attrs_deprecated);
    match kind.is_empty() {
        true => Vec::new(),
        false => vec![Exporter { r#type: kind.clone(), attrs: attrs.clone() }],
    }
}

/// Now, as the messages have it.
pub(super) fn now() -> Option<Timestamp> {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).ok()?;
    Some(Timestamp {
        seconds: i64::try_from(since.as_secs()).ok()?,
        nanos: i32::try_from(since.subsec_nanos()).ok()?,
    })
}

impl Job {
    fn tell(&self, what: StatusResponse) {
        let mut news = lock(&self.news);
        if news.len() < NEWS {
            news.push(what);
            let count = news.len();
            drop(news);
            self.count.send_modify(|known| known.0 = count);
        }
    }

    /// What happened after the first `known` pieces of news, as soon as there is any; `None` at the end.
    pub(super) async fn after(&self, known: usize) -> Option<Vec<StatusResponse>> {
        let mut count = self.count.subscribe();
        let (there, _) = *count.wait_for(|(there, is_all)| *there > known || *is_all).await.ok()?;
        (there > known).then(|| lock(&self.news).get(known..there).unwrap_or_default().to_vec())
    }

    /// Nothing more happens.
    pub(super) fn end(&self) {
        self.count.send_modify(|known| known.1 = true);
    }

    /// The client says how it ended.
    pub(super) fn give_back(&self, returned: Returned) {
        if let Some(sender) = lock(&self.returned).take() {
            // Whoever waited has gone.
            let _ = sender.send(returned);
        }
    }

    /// Keeps an image for the client, which gets a name for it.
    pub(super) fn keep(&self, image: Digest) -> String {
        let mut built = lock(&self.built);
        let name = format!("{}-{}", self.id, built.len());
        built.insert(name.clone(), image);
        name
    }

    pub(super) fn kept(&self, name: &str) -> Option<Digest> {
        lock(&self.built).get(name).cloned()
    }

    /// A step that is no instruction; it ends with what this answers.
    pub(super) fn step(self: &Arc<Self>, name: &str) -> Step {
        let vertex = Vertex {
            digest: Digest::of(format!("{} {name}", self.id).as_bytes()).to_string(),
            name: name.to_owned(),
            started: now(),
            ..Vertex::default()
        };
        self.tell(StatusResponse { vertexes: vec![vertex.clone()], ..StatusResponse::default() });
        Step { job: Arc::clone(self), vertex }
    }

    /// Tells what the build says, to its end.
    pub(super) async fn follow(&self, mut progress: tokio::sync::mpsc::Receiver<Progress>) {
        let mut steps: HashMap<usize, Vertex> = HashMap::new();
        while let Some(event) = progress.recv().await {
            let mut news = StatusResponse::default();
            match event {
                Progress::Started { step, name, .. } => {
                    let digest = Digest::of(format!("{} {step} {name}", self.id).as_bytes()).to_string();
                    let vertex = Vertex { digest, name, started: now(), ..Vertex::default() };
                    steps.insert(step, vertex.clone());
                    news.vertexes.push(vertex);
                }
                Progress::Note { step, text } => {
                    news.logs.extend(log(&steps, step, 2, format!("{text}\n").into_bytes()));
                }
                Progress::Output { step, stderr, data } => {
                    news.logs.extend(log(&steps, step, if stderr { 2 } else { 1 }, data));
                }
                Progress::Ended { step, outcome } => {
                    let Some(vertex) = steps.get_mut(&step) else { continue };
                    vertex.completed = now();
                    match outcome {
                        Outcome::Done(_) => {}
                        Outcome::Cached(_) => vertex.cached = true,
                        Outcome::Failed(why) => vertex.error = why,
                    }
                    news.vertexes.push(vertex.clone());
                }
            }
            self.tell(news);
        }
    }
}

fn log(steps: &HashMap<usize, Vertex>, step: usize, stream: i64, msg: Vec<u8>) -> Option<VertexLog> {
    let vertex = steps.get(&step)?.digest.clone();
    Some(VertexLog { vertex, timestamp: now(), stream, msg })
}

/// A step that goes on until this is dropped.
#[derive(Debug)]
pub(super) struct Step {
    job: Arc<Job>,
    vertex: Vertex,
}

impl Step {
    pub(super) fn fail(&mut self, why: &str) {
        why.clone_into(&mut self.vertex.error);
    }
}

impl Drop for Step {
    fn drop(&mut self) {
        self.vertex.completed = now();
        let vertexes = vec![std::mem::take(&mut self.vertex)];
        self.job.tell(StatusResponse { vertexes, ..StatusResponse::default() });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn whoever_comes_late_hears_everything() {
        let jobs = Jobs::default();
        let request = SolveRequest { r#ref: "a".into(), ..SolveRequest::default() };
        let (job, returned) = jobs.begin(&request);
        drop(job.step("one"));
        let found = jobs.find("a").await.unwrap();
        let news = found.after(0).await.unwrap();
        assert_eq!((news.len(), news[1].vertexes[0].completed.is_some()), (2, true));
        job.end();
        assert!(found.after(2).await.is_none());
        job.give_back(Ok("x".into()));
        assert_eq!(returned.await.unwrap().unwrap(), "x");
        assert_eq!(job.kept(&job.keep(Digest::of(b"i"))), Some(Digest::of(b"i")));
    }
}
