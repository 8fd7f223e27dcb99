//! Questions that are asked again and again, each by a thread of its own in the network namespace of its source.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Write;
use std::net::{SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use itest::host::Host;
use itest::wait::{self, SOON};
use parking_lot::Mutex;

use super::forged::HONEST;

/// How long an answer is waited for where its absence fails no test.
const TIMEOUT: Duration = Duration::from_millis(250);
/// Between two questions of one kind.
const PAUSE: Duration = Duration::from_millis(60);

/// A network namespace by name.
#[derive(Debug, Clone)]
pub(super) struct Place {
    name: String,
    namespace: Arc<File>,
}

impl Place {
    pub(super) fn new(name: &str, namespace: PathBuf) -> Self {
        let namespace = File::open(namespace).expect("whoever is asked for runs");
        Self { name: name.to_owned(), namespace: Arc::new(namespace) }
    }

    pub(super) fn of(name: &str, host: &Host) -> Self {
        let own = host.spawn(|| File::open("/proc/thread-self/ns/net").expect("a thread has a namespace"));
        Self { name: name.to_owned(), namespace: Arc::new(own.join().expect("the host is there")) }
    }

    fn spawn<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> JoinHandle<T> {
        let namespace = Arc::clone(&self.namespace);
        std::thread::spawn(move || {
            nix::sched::setns(&*namespace, nix::sched::CloneFlags::CLONE_NEWNET).expect("we are root");
            work()
        })
    }
}

/// Transport protocol.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Tcp,
    Udp,
}

/// One source and one target.
#[derive(Debug, Clone)]
pub(super) struct Question {
    pub(super) from: &'static str,
    pub(super) what: &'static str,
    pub(super) kind: Kind,
    pub(super) to: SocketAddr,
    pub(super) may: bool,
}

/// Whether somebody answers.
fn ask(kind: Kind, to: SocketAddr, timeout: Duration) -> bool {
    let mut byte = [0];
    match kind {
        Kind::Tcp => TcpStream::connect_timeout(&to, timeout).is_ok(),
        Kind::Udp => {
            let own = if to.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" };
            let Ok(socket) = UdpSocket::bind(own) else { return false };
            let asked = socket.set_read_timeout(Some(timeout)).and_then(|()| socket.connect(to));
            asked.and_then(|()| socket.send(b"?")).and_then(|_| socket.recv(&mut byte)).is_ok()
        }
    }
}

/// Answers on a port of both protocols until it is dropped.
pub(super) struct Server(Arc<AtomicBool>);

impl Drop for Server {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

pub(super) fn serve(place: &Place, port: u16) -> Server {
    let stop = Arc::new(AtomicBool::new(false));
    let (tcp, udp) = place
        .spawn(move || (TcpListener::bind(("::", port)), UdpSocket::bind(("::", port))))
        .join()
        .expect("the container runs");
    let tcp = tcp.expect("a free port");
    let udp = udp.expect("a free port");
    tcp.set_nonblocking(true).expect("a socket can wait");
    udp.set_read_timeout(Some(TIMEOUT)).expect("a socket can wait");
    let stopped = Arc::clone(&stop);
    std::thread::spawn(move || {
        while !stopped.load(Ordering::Relaxed) {
            match tcp.accept() {
                Ok((mut stream, _)) => drop(stream.write_all(b"!")),
                Err(_) => std::thread::sleep(Duration::from_millis(5)),
            }
        }
    });
    let stopped = Arc::clone(&stop);
    std::thread::spawn(move || {
        let mut byte = [0];
        while !stopped.load(Ordering::Relaxed) {
            if let Ok((_, client)) = udp.recv_from(&mut byte) {
                let _ = udp.send_to(b"!", client);
            }
        }
    });
    Server(stop)
}

/// What a phase showed.
#[derive(Debug, Default, Clone)]
pub(super) struct Phase {
    asked: usize,
    /// What got through and must not.
    wrong: Vec<String>,
    /// The longest time that one question that should be answered was not.
    pub(super) denied_for: Duration,
    denied: BTreeMap<String, usize>,
    /// Frames that came from who they say.
    pub(super) honest: usize,
}

#[derive(Debug, Default)]
struct Shared {
    stop: AtomicBool,
    phase: AtomicUsize,
    /// Whether an answer that is due is waited for, however slow the machine is.
    is_steady: AtomicBool,
    /// How often each question was asked.
    rounds: Vec<AtomicUsize>,
    phases: Mutex<Vec<Phase>>,
}

/// All questions, being asked.
pub(super) struct Oracle {
    shared: Arc<Shared>,
    threads: Vec<JoinHandle<()>>,
}

impl Oracle {
    pub(super) fn start(places: &[Place], questions: &[Question]) -> Self {
        let rounds = questions.iter().map(|_| AtomicUsize::new(0)).collect();
        let shared = Arc::new(Shared { rounds, ..Shared::default() });
        shared.phases.lock().push(Phase::default());
        let thread = |(index, question): (usize, &Question)| {
            let place = places.iter().find(|place| place.name == question.from).expect("a known source");
            let question = question.clone();
            let shared = Arc::clone(&shared);
            place.spawn(move || shared.ask(&question, &shared.rounds[index]))
        };
        let threads = questions.iter().enumerate().map(thread).collect();
        Self { shared, threads }
    }

    /// Who is to be told of frames that a neighbour heard, by name.
    pub(super) fn ear(&self) -> impl Fn(&str) + Send + 'static {
        let shared = Arc::clone(&self.shared);
        move |name| {
            let number = shared.phase.load(Ordering::SeqCst);
            let phase = &mut shared.phases.lock()[number];
            match name {
                HONEST => phase.honest += 1,
                name => phase.wrong.push(format!("a frame with a false sender ({name})")),
            }
        }
    }

    /// How many honest frames were heard between the phases.
    pub(super) fn heard(&self) -> usize {
        self.shared.phases.lock()[0].honest
    }

    /// Does the work and says what came of the questions meanwhile: nothing got through that must not.
    #[track_caller]
    pub(super) fn phase(&self, name: &str, work: impl FnOnce()) -> Phase {
        let phase = self.open(name, work);
        assert!(phase.wrong.is_empty(), "{name}: {:?}", phase.wrong);
        phase
    }

    /// As [`Oracle::phase`], while nothing changes: a question counts as denied only if its answer never comes.
    #[track_caller]
    pub(super) fn steady(&self, work: impl FnOnce()) -> Phase {
        // The first packets to a new neighbour may be lost.
        self.finish_round();
        self.shared.is_steady.store(true, Ordering::SeqCst);
        self.finish_round();
        let phase = self.phase("steady", work);
        self.shared.is_steady.store(false, Ordering::SeqCst);
        phase
    }

    /// Waits until every question that is under way has its result.
    fn finish_round(&self) {
        let rounds = || self.shared.rounds.iter().map(|count| count.load(Ordering::SeqCst));
        let before: Vec<usize> = rounds().collect();
        wait::closely("all questions are asked", SOON * 2, || {
            match rounds().zip(&before).filter(|(now, before)| now == *before).count() {
                0 => Ok(()),
                open => Err(format!("{open} are open")),
            }
        });
    }

    /// As [`Oracle::phase`], whatever gets through.
    pub(super) fn open(&self, name: &str, work: impl FnOnce()) -> Phase {
        let number = {
            let mut phases = self.shared.phases.lock();
            phases.push(Phase::default());
            phases.len() - 1
        };
        self.shared.phase.store(number, Ordering::SeqCst);
        self.finish_round();
        work();
        self.finish_round();
        self.shared.phase.store(0, Ordering::SeqCst);
        self.finish_round();
        let phase = self.shared.phases.lock()[number].clone();
        eprintln!(
            "{name}: {} questions, {} wrongly answered, wrongly denied for {:?} at most: {:?}",
            phase.asked,
            phase.wrong.len(),
            phase.denied_for,
            phase.denied
        );
        phase
    }

    /// Stops asking; between the phases nothing got through either.
    #[track_caller]
    pub(super) fn end(self) {
        self.shared.stop.store(true, Ordering::SeqCst);
        for thread in self.threads {
            thread.join().expect("asking does not fail");
        }
        let between = &self.shared.phases.lock()[0];
        assert!(between.wrong.is_empty(), "between: {:?}", between.wrong);
    }
}

impl Shared {
    fn ask(&self, question: &Question, rounds: &AtomicUsize) {
        let mut denied_since = None;
        while !self.stop.load(Ordering::SeqCst) {
            let number = self.phase.load(Ordering::SeqCst);
            let start = Instant::now();
            let is_due = question.may && self.is_steady.load(Ordering::SeqCst);
            let answered = ask(question.kind, question.to, if is_due { SOON } else { TIMEOUT });
            let Question { from, what, kind, to, may } = question;
            let name = || format!("{from} -> {what} ({kind:?} {to})");
            {
                let mut phases = self.phases.lock();
                let phase = &mut phases[number];
                phase.asked += 1;
                if answered && !may {
                    phase.wrong.push(name());
                }
                if *may && !answered {
                    phase.denied_for = phase.denied_for.max(denied_since.get_or_insert(start).elapsed());
                    *phase.denied.entry(name()).or_default() += 1;
                }
            }
            if answered {
                denied_since = None;
            }
            std::thread::sleep(PAUSE);
            rounds.fetch_add(1, Ordering::SeqCst);
        }
    }
}
