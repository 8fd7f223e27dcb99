//! Requests that were damaged at random: each gets an answer, and the agent goes on with no more memory than before.
//!
//! `ROADSTEAD_FUZZ=100000` sends so many, `make soak` among others. No container is started: what a damaged request would run
//! is nobody's plan.

use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::path::Path;

use itest::host::Host;
use itest::solo::Solo;
use itest::{processes, suite};

use crate::beside::http;
use crate::beside::requests::{self, Step};
use crate::scratch;

/// What may go on for ever, or run something.
const LEFT_OUT: [&str; 8] =
    ["/attach", "/events", "/exec", "/logs", "/start", "/stats", "/wait", "/images/create"];
/// What is put in between: ends of things, other types, and numbers at their limits.
const PIECES: [&str; 16] = [
    "\"",
    "{",
    "}",
    "[",
    "null",
    "-1",
    "18446744073709551616",
    "1e999",
    "\\u0000",
    "%00",
    "%",
    "//",
    "..",
    "&filters=",
    "\u{e9}",
    "true",
];

/// Numbers that a seed decides.
struct Dice(u64);

impl Dice {
    fn roll(&mut self, sides: usize) -> usize {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        usize::try_from(self.0 % u64::try_from(sides.max(1)).unwrap_or(1)).unwrap_or(0)
    }

    fn damage(&mut self, text: &mut Vec<u8>) {
        let at = self.roll(text.len() + 1);
        let length = self.roll(9);
        let end = (at + length).min(text.len());
        match self.roll(5) {
            0 => drop(text.drain(at..end)),
            1 => {
                let piece = PIECES[self.roll(PIECES.len())];
                text.splice(at..at, piece.bytes());
            }
            2 => {
                let again = text[at..end].repeat(1 + self.roll(40));
                text.splice(at..at, again);
            }
            3 => {
                let piece = PIECES[self.roll(PIECES.len())];
                text.splice(at..end, piece.bytes());
            }
            _ => {
                if let Some(byte) = text.get_mut(at) {
                    *byte ^= 1 << self.roll(8);
                }
            }
        }
    }
}

fn damaged(dice: &mut Dice, request: &requests::Request) -> Vec<u8> {
    let mut path = request.path.replace(' ', "%20").into_bytes();
    let mut body = request.body.clone().into_bytes();
    for _ in 0..=dice.roll(3) {
        let part = if body.is_empty() || dice.roll(2) == 0 { &mut path } else { &mut body };
        dice.damage(part);
    }
    let mut whole = format!("{} ", request.method).into_bytes();
    whole.extend(path);
    whole.extend(
        format!(" HTTP/1.1\r\nHost: x\r\nConnection: close\r\nContent-Length: {}\r\n", body.len()).bytes(),
    );
    if dice.roll(4) > 0 {
        whole.extend(b"Content-Type: application/json\r\n");
    }
    whole.extend(b"\r\n");
    whole.extend(body);
    whole
}

/// Whether there was an answer, or an end.
fn is_answered(socket: &Path, bytes: &[u8]) -> bool {
    let mut stream = UnixStream::connect(socket).expect("the agent listens");
    stream.set_read_timeout(Some(crate::SOON)).expect("a time");
    let _ = stream.write_all(bytes);
    let _ = stream.shutdown(std::net::Shutdown::Write);
    !stream.read(&mut [0; 64]).is_err_and(|error| error.kind() == std::io::ErrorKind::WouldBlock)
}

fn memory(pid: u32) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).expect("the agent runs");
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:")).expect("it has memory");
    line.split_whitespace().next().and_then(|number| number.parse().ok()).expect("a number")
}

#[test]
fn damaged_requests_are_answered_and_leave_nothing() {
    let count: usize = suite::setting("ROADSTEAD_FUZZ", suite::sized(500, 3000));
    let host = Host::new("fuzz");
    let dir = scratch();
    let solo = Solo::start(&host, dir.path());
    let socket = solo.root().join("data/run/docker.sock");
    let all: Vec<requests::Request> = requests::all()
        .into_iter()
        .filter_map(|step| match step {
            Step::Ask(request) => {
                Some(request).filter(|one| !LEFT_OUT.iter().any(|path| one.path.contains(path)))
            }
            Step::Until { .. } => None,
        })
        .collect();
    let mut dice = Dice(0x5eed_0fa5_eaf1_a701 ^ suite::seed());
    let agent = solo.agent_pid();
    let mut before = 0;
    for number in 0..count {
        // The first tenth warms up what is kept anyway.
        if number == count / 10 {
            before = memory(agent);
        }
        if number % 500 == 499 {
            for path in ["/containers/prune", "/volumes/prune", "/networks/prune"] {
                http::ask(&socket, "POST", path, "");
            }
        }
        let request = &all[dice.roll(all.len())];
        let bytes = damaged(&mut dice, request);
        assert!(is_answered(&socket, &bytes), "number {number} hangs: {}", String::from_utf8_lossy(&bytes));
    }
    let after = memory(agent);
    println!("{count} requests; the agent had {before} KiB and has {after} KiB");
    assert!(is_answered(&socket, b"GET /_ping HTTP/1.1\r\nHost: x\r\n\r\n"));
    assert!(
        !suite::is_stress() || after < before + 64 * 1024,
        "its memory grew from {before} to {after} KiB"
    );
    assert!(processes::processes().any(|(pid, _)| pid == agent), "it is the same process");
}
