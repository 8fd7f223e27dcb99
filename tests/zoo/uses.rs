//! What users do with a piece of software, in the order in which they do it.

mod apart;

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use itest::programs;

use crate::client::Client;
use crate::software::Software;
use crate::table::{Outcome, Row};

/// What is written and has to be found again.
const SHIP: &str = "Vasa";
/// What a first start may take on a busy machine, or an emulated one.
const TIMEOUT: Duration = Duration::from_secs(180);

/// Why a use was not seen to work.
enum Not {
    /// The software has no such use.
    There,
    Working(String),
}

impl From<String> for Not {
    fn from(reason: String) -> Self {
        Self::Working(reason)
    }
}

impl From<std::io::Error> for Not {
    fn from(error: std::io::Error) -> Self {
        Self::Working(format!("a folder of the host: {error}"))
    }
}

type Done = Result<(), Not>;

type Use = fn(&Trial<'_>) -> Done;

/// The uses, as the table names them. Nothing is tried after one of the first two has failed.
const USES: [(&str, Use); 17] = [
    ("load", load),
    ("start", start),
    ("data", data),
    ("health", health),
    ("name", name),
    ("port", port),
    ("backup", apart::backup),
    ("restart", restart),
    ("stop", stop),
    ("crash", crash),
    ("logs", logs),
    ("upgrade", upgrade),
    ("once", apart::once),
    ("user", apart::user),
    ("read-only", apart::read_only),
    ("limits", apart::limits),
    ("bind", apart::bind),
];

/// One piece of software in the hands of one client.
struct Trial<'a> {
    client: &'a Client<'a>,
    software: &'a Software,
    /// The container that lives through most uses; names of all others and of volumes begin so.
    name: String,
    image: String,
    /// Folders of the host for it.
    folder: PathBuf,
}

/// Goes through all uses, and leaves nothing.
pub(crate) fn all(client: &Client<'_>, software: &Software, scratch: &Path) -> Row {
    let begun = Instant::now();
    let name = format!("{}-{}", software.name, client.name);
    let image = format!("localhost/zoo/{}", software.name);
    let folder = scratch.join(&name);
    let trial = Trial { client, software, name, image, folder };
    let mut cells = Vec::new();
    for (name, attempt) in USES {
        let is_lost = cells.iter().take(2).any(|(_, outcome)| matches!(outcome, Outcome::Failed(_)));
        let done = if is_lost { Err(Not::There) } else { attempt(&trial) };
        let outcome = match done {
            Ok(()) => Outcome::Works,
            Err(Not::There) => Outcome::Absent,
            Err(Not::Working(reason)) => Outcome::Failed(reason),
        };
        cells.push((name, outcome));
    }
    trial.remove(&trial.name);
    // What is not there need not go.
    let _ = client.run(&["image", "rm", "--force", &trial.tagged(1), &trial.tagged(2)]);
    let title = format!("{} {}", software.name, client.name);
    Row { title, cells, seconds: begun.elapsed().as_secs() }
}

/// The field that a use needs.
fn given<T>(field: Option<&T>) -> Result<&T, Not> {
    field.ok_or(Not::There)
}

fn words<'s>(words: impl IntoIterator<Item = &'s String>) -> Vec<&'s str> {
    words.into_iter().map(String::as_str).collect()
}

/// The last lines of a text.
fn end_of(text: &str) -> String {
    let lines: Vec<&str> = text.trim().lines().collect();
    lines[lines.len().saturating_sub(12)..].join("\n")
}

impl Trial<'_> {
    fn tagged(&self, tag: u8) -> String {
        format!("{}:{tag}", self.image)
    }

    /// Runs the software in a container with a volume of the same name, and waits until it can be used.
    fn run(&self, name: &str, tag: u8, options: &[&str]) -> Done {
        let volume = self.software.data.as_ref().map(|data| format!("{name}:{data}"));
        self.run_on(name, tag, options, volume.as_deref())
    }

    /// The same with its data wherever `mount` says.
    fn run_on(&self, name: &str, tag: u8, options: &[&str], mount: Option<&str>) -> Done {
        let software = self.software;
        let image = self.tagged(tag);
        let ready = given(software.ready.as_ref())?;
        let mount = mount.map_or_else(Vec::new, |mount| vec!["-v", mount]);
        let line = [
            &["run", "-d", "--name", name],
            options,
            &words(&software.options),
            &mount[..],
            &[&image],
            &words(&software.arguments),
        ];
        self.client.run(&line.concat())?;
        Ok(self.until_ready(name, ready)?)
    }

    /// Waits until it can be used.
    fn until_ready(&self, name: &str, ready: &str) -> Result<(), String> {
        let begun = Instant::now();
        while let Err(last) = self.line(name, ready) {
            let state =
                self.client.run(&["inspect", "--format", "{{.State.Status}} {{.State.ExitCode}}", name])?;
            if !state.starts_with("running") || begun.elapsed() > TIMEOUT {
                let log = programs::said(&self.client.output(&["logs", "--tail", "8", name], b""));
                return Err(format!("it is {state} after {:?}: {last}: {log}", begun.elapsed()));
            }
            // On a slow machine the asking must leave time for the starting.
            std::thread::sleep(Duration::from_millis(100).max(begun.elapsed() / 4));
        }
        Ok(())
    }

    /// The container that was started first, if the software is one that stays.
    fn first(&self) -> Result<&str, Not> {
        given(self.software.ready.as_ref()).map(|_| self.name.as_str())
    }

    fn exec(&self, name: &str, line: &str, input: &[u8]) -> Result<Vec<u8>, String> {
        self.client.bytes(&[&["exec", "-i", name], &words(&self.software.shell)[..], &[line]].concat(), input)
    }

    /// A line of the shell in the container, and what it printed.
    fn line(&self, name: &str, line: &str) -> Result<String, String> {
        self.exec(name, line, b"").map(|bytes| String::from_utf8_lossy(&bytes).trim().to_owned())
    }

    /// The ship is found again.
    fn finds(&self, name: &str) -> Done {
        let read = given(self.software.read.as_ref())?;
        Ok(says_ship(&self.line(name, read)?)?)
    }

    /// Removes a container and its volume.
    fn remove(&self, name: &str) {
        // What is not there need not go.
        let _ = self.client.run(&["rm", "--force", "--volumes", name]);
        let _ = self.client.run(&["volume", "rm", name]);
    }

    /// Another container of the same image asks for the ship.
    fn ask(&self, network: &str, host: &str, port: &str) -> Done {
        let software = self.software;
        let image = self.tagged(1);
        let ask = given(software.ask.as_ref())?;
        let host = format!("HOST={host}");
        let port = format!("PORT={port}");
        let shell = words(&software.shell);
        let (program, rest) = shell.split_first().ok_or(Not::There)?;
        let line = [
            &["run", "--rm", "--network", network, "-e", &host, "-e", &port, "--entrypoint", program, &image],
            rest,
            &[ask],
        ];
        Ok(says_ship(&self.client.run(&line.concat())?)?)
    }
}

fn says_ship(text: &str) -> Result<(), String> {
    if text.contains(SHIP) { Ok(()) } else { Err(format!("{SHIP} is not in {text:?}")) }
}

fn load(trial: &Trial<'_>) -> Done {
    trial.client.run(&["image", "load", "--quiet", "--input", &trial.software.archive])?;
    Ok(())
}

fn start(trial: &Trial<'_>) -> Done {
    trial.run(&trial.name, 1, &["--network", &trial.client.network, "-P"])
}

fn data(trial: &Trial<'_>) -> Done {
    trial.line(&trial.name, given(trial.software.write.as_ref())?)?;
    trial.finds(&trial.name)
}

fn health(trial: &Trial<'_>) -> Done {
    if !trial.software.health {
        return Err(Not::There);
    }
    let begun = Instant::now();
    let filter = format!("name={}", trial.name);
    loop {
        let status = trial.client.run(&["ps", "--filter", &filter, "--format", "{{.Status}}"])?;
        if status.contains("(healthy)") {
            return Ok(());
        } else if begun.elapsed() > TIMEOUT {
            let state = trial.client.run(&["inspect", "--format", "{{json .State.Health}}", &trial.name])?;
            return Err(Not::Working(format!("ps says {status:?}, and inspect {state}")));
        }
        std::thread::sleep(Duration::from_millis(200));
    }
}

fn name(trial: &Trial<'_>) -> Done {
    let port = given(trial.software.port.as_ref())?;
    trial.ask(&trial.client.network, &trial.name, port.split('/').next().unwrap_or_default())
}

fn port(trial: &Trial<'_>) -> Done {
    let port = given(trial.software.port.as_ref())?;
    let published = trial.client.run(&["port", &trial.name, port])?;
    let first = published.lines().next().and_then(|line| line.rsplit(':').next());
    trial.ask("host", "127.0.0.1", first.unwrap_or_default())
}

/// It runs again and has what was written.
fn again(trial: &Trial<'_>) -> Done {
    trial.until_ready(&trial.name, given(trial.software.ready.as_ref())?)?;
    match trial.finds(&trial.name) {
        Err(Not::There) => Ok(()),
        other => other,
    }
}

fn restart(trial: &Trial<'_>) -> Done {
    trial.client.run(&["restart", trial.first()?])?;
    again(trial)
}

/// By the signal of the image, after which it ends by itself.
fn stop(trial: &Trial<'_>) -> Done {
    trial.client.run(&["stop", "-t", "60", trial.first()?])?;
    let code = trial.client.run(&["inspect", "--format", "{{.State.ExitCode}}", &trial.name])?;
    if code != trial.software.stops.to_string() {
        return Err(Not::Working(format!("the exit code is {code}")));
    }
    trial.client.run(&["start", &trial.name])?;
    again(trial)
}

fn crash(trial: &Trial<'_>) -> Done {
    trial.client.run(&["kill", trial.first()?])?;
    trial.client.run(&["start", &trial.name])?;
    again(trial)
}

fn logs(trial: &Trial<'_>) -> Done {
    let wanted = given(trial.software.log.as_ref())?;
    let said = programs::said(&trial.client.output(&["logs", &trial.name], b""));
    if said.contains(wanted) {
        return Ok(());
    }
    Err(Not::Working(format!("{wanted:?} is not in what it wrote: {}", end_of(&said))))
}

/// The next image finds the volume of the one before.
fn upgrade(trial: &Trial<'_>) -> Done {
    trial.client.run(&["stop", "-t", "60", trial.first()?])?;
    trial.client.run(&["rm", &trial.name])?;
    trial.run(&trial.name, 2, &["--network", &trial.client.network])?;
    let image = trial.client.run(&["inspect", "--format", "{{.Config.Image}}", &trial.name])?;
    if image != trial.tagged(2) {
        return Err(Not::Working(format!("the image is {image:?}")));
    }
    match trial.software.data {
        Some(_) => trial.finds(&trial.name),
        None => Ok(()),
    }
}
