//! Images that mean harm, loaded into a real agent one after the other: crafted layers, documents and archives, each with
//! a name that says what it tries, and what must come of it. After each of them nothing has changed outside the store, a
//! refused one has left nothing in it, and of one that was taken the layer holds exactly what is stated here.
//!
//! What registries do is in `agent/image/src/tests/hostile`, what images do once they run in `attacks`.

mod bombs;
mod documents;
mod headers;
mod image;
mod names;
mod packed;
mod peak;
mod tar;

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Path, PathBuf};

use itest::host::Host;
use itest::programs;
use itest::solo::Solo;
use itest::suite;

use crate::attacks::Canary;
use crate::images::contents;
use crate::scratch;

/// What must come of an image.
#[derive(Debug, Clone)]
enum Outcome {
    /// It is refused, in words that hold these.
    Refused(&'static str),
    /// It is taken, and its only layer holds this: a line per file, as [`listing`] has it.
    Holds(Vec<String>),
    /// It is refused, or kept as something that cannot be run: of no layer of it anything is unpacked.
    NotRun,
}

/// One attack.
#[derive(Debug, Clone)]
struct Case {
    /// What it tries.
    name: String,
    /// An archive for `ctl image load`.
    image: Vec<u8>,
    outcome: Outcome,
}

/// A plain layer that must be refused.
fn refused(name: impl Into<String>, layer: &[u8], why: &'static str) -> Case {
    Case {
        name: name.into(),
        image: image::of_layer(image::LAYER, layer, layer),
        outcome: Outcome::Refused(why),
    }
}

/// A plain layer that comes to this.
fn holds(name: impl Into<String>, layer: &[u8], files: &[&str]) -> Case {
    let files = files.iter().map(|line| (*line).to_owned()).collect();
    Case {
        name: name.into(),
        image: image::of_layer(image::LAYER, layer, layer),
        outcome: Outcome::Holds(files),
    }
}

/// An agent, and all that must not change around it.
struct Field<'h> {
    solo: Solo<'h>,
    canary: Canary,
    /// The store, as it has to be.
    store: BTreeSet<String>,
    around: BTreeSet<PathBuf>,
}

impl<'h> Field<'h> {
    fn new(host: &'h Host, dir: &Path) -> Self {
        let canary = Canary::new(&dir.join("canary"));
        let solo = Solo::start(host, dir);
        // The one that the agent brings.
        solo.ctl(&["image", "prune", "--all", "--force"]);
        let store = contents(dir);
        let around = around(dir);
        Self { solo, canary, store, around }
    }

    /// Loads an image; answers what is wrong with what came of it.
    fn attack(&mut self, case: &Case) -> Result<(), String> {
        let root = self.solo.root().to_owned();
        let output = programs::output_of(&mut self.solo.command(&["image", "load", "--quiet"]), &case.image);
        let taken = output.status.success();
        let said = programs::said(&output);
        self.canary.check(&case.name);
        let now = around(&root);
        if now != self.around {
            return Err(format!("around the store there was {:?} and is {now:?}", self.around));
        }
        let store = contents(&root);
        let new: Vec<&String> = store.difference(&self.store).collect();
        if !taken && store != self.store {
            return Err(format!("it was refused and left {new:?}: {said}"));
        }
        if !taken
            && (said.len() > 1000
                || said.trim_end().chars().any(char::is_control)
                || !said.starts_with("error: "))
        {
            return Err(format!("that is no message for people: {said:.2000?}"));
        }
        let layers: Vec<&&String> = new.iter().filter(|path| path.contains("/layers/")).collect();
        let verdict = match &case.outcome {
            Outcome::Refused(why) if taken || !said.contains(why) => {
                Err(format!("it should be refused for {why:?}: {said}"))
            }
            Outcome::Holds(_) if !taken => Err(format!("it should be taken: {said}")),
            Outcome::Holds(files) => judge(&layers, files),
            Outcome::NotRun if !layers.is_empty() => Err(format!("it was unpacked: {layers:?}")),
            _ => Ok(()),
        };
        self.store = store;
        if taken {
            // Each begins with the same store, also one whose layer another one had.
            self.solo.ctl(&["image", "prune", "--all", "--force"]);
            self.store = contents(&root);
        }
        verdict
    }

    /// Goes through all of them; answers what was wrong.
    fn attack_all(&mut self, cases: &[Case]) -> Vec<String> {
        let before = self.store.clone();
        let wrong = |case: &Case| self.attack(case).err().map(|fault| format!("{}: {fault}", case.name));
        let mut failures: Vec<String> = cases.iter().filter_map(wrong).collect();
        if self.store != before {
            failures.push("what was taken does not go again".to_owned());
        }
        failures
    }
}

/// What stands beside and above the store, where a way out of a layer would lead.
fn around(root: &Path) -> BTreeSet<PathBuf> {
    let folders = [
        root,
        &root.join("data"),
        &root.join("data/agent"),
        &root.join("data/agent/snapshots"),
        Path::new("/"),
    ];
    let entries = folders.into_iter().flat_map(|folder| fs::read_dir(folder).expect("it is there").flatten());
    let found = entries.map(|entry| entry.path()).filter(|path| !path.ends_with("keeper.log"));
    found.chain([PathBuf::from("/tmp/escape")].into_iter().filter(|path| path.exists())).collect()
}

fn judge(layers: &[&&String], files: &[String]) -> Result<(), String> {
    match layers {
        [layer] => {
            let found = listing(Path::new(layer.as_str()));
            if found == files { Ok(()) } else { Err(format!("it holds {found:.2000?}")) }
        }
        // Many, of which nothing is expected.
        _ if files.is_empty() && layers.iter().all(|layer| listing(Path::new(layer.as_str())).is_empty()) => {
            Ok(())
        }
        _ => Err(format!("these layers are new: {layers:?}")),
    }
}

/// A layer's files in the order of their names: `name mode content`, with owner, device and attributes where they are not
/// those that nearly all have.
fn listing(root: &Path) -> Vec<String> {
    let mut found = Vec::new();
    let mut entries: Vec<PathBuf> =
        fs::read_dir(root).expect("a folder").flatten().map(|entry| entry.path()).collect();
    entries.sort();
    for path in entries {
        found.push(line(&path));
        if path.symlink_metadata().is_ok_and(|file| file.is_dir()) {
            let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
            found.extend(listing(&path).into_iter().map(|line| format!("{name}/{line}")));
        }
    }
    found
}

fn line(path: &Path) -> String {
    let file = path.symlink_metadata().expect("it is there");
    let kind = file.file_type();
    let mode = file.mode() & 0o7777;
    let device = (rustix::fs::major(file.rdev()), rustix::fs::minor(file.rdev()));
    let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
    let mut words = match () {
        () if kind.is_dir() => vec![format!("{name}/ {mode:o}")],
        () if kind.is_symlink() => {
            vec![format!("{name} -> {}", fs::read_link(path).expect("a link").display())]
        }
        () if kind.is_fifo() => vec![format!("{name} fifo {mode:o}")],
        () if kind.is_char_device() && device == (0, 0) => vec![format!("{name} whiteout")],
        () if kind.is_char_device() => vec![format!("{name} c{},{} {mode:o}", device.0, device.1)],
        () if kind.is_block_device() => vec![format!("{name} b{},{} {mode:o}", device.0, device.1)],
        () => vec![format!("{name} {mode:o}")],
    };
    if (file.uid(), file.gid()) != (0, 0) {
        words.push(format!("{}:{}", file.uid(), file.gid()));
    }
    if kind.is_file() && file.len() > 0 {
        words.push(String::from_utf8_lossy(&fs::read(path).expect("root may read")).into_owned());
    }
    let mut names = vec![0; 4096];
    let length = rustix::fs::llistxattr(path, &mut names[..]).unwrap_or_default();
    let names = String::from_utf8_lossy(&names[..length]).into_owned();
    words.extend(names.split_terminator('\0').map(|name| match name {
        "trusted.overlay.opaque" => "opaque".to_owned(),
        name => name.to_owned(),
    }));
    words.join(" ")
}

/// By two agents side by side.
#[test]
fn crafted_images_reach_nothing_and_leave_nothing() {
    let cases = [names::cases(), headers::cases(), documents::cases(), packed::cases()].concat();
    let names: BTreeSet<&str> = cases.iter().map(|case| case.name.as_str()).collect();
    assert!(names.len() == cases.len() && cases.len() >= 500, "{} names of {}", names.len(), cases.len());
    let cases: Vec<Case> = cases.into_iter().step_by(suite::sized(5, 1)).collect();
    let attack = |host: &str, cases: &[Case]| {
        let host = Host::new(host);
        let dir = scratch();
        Field::new(&host, dir.path()).attack_all(cases)
    };
    let (some, others) = cases.split_at(cases.len() / 2);
    let failures = std::thread::scope(|scope| {
        let others = scope.spawn(|| attack("hostile-b", others));
        [attack("hostile-a", some), others.join().expect("the other half")].concat()
    });
    assert!(failures.is_empty(), "{} of {}:\n{}", failures.len(), cases.len(), failures.join("\n"));
}

/// Most memory that agent and unpacking process may take together, and most that may lie on the disk meanwhile.
const LIMITS: peak::Peak = peak::Peak { memory: 128 << 20, disk: 512 << 20 };

/// Beside a container that goes on undisturbed.
#[test]
fn bombs_stay_small() {
    let cases = bombs::cases();
    assert!(cases.len() >= 30, "{}", cases.len());
    let host = Host::new("bombs");
    let dir = scratch();
    let mut field = Field::new(&host, dir.path());
    crate::images::load(&field.solo, "box:1", &["sleep", "1000"]);
    field.solo.ctl(&["run", "--detach", "--name", "neighbour", "box:1"]);
    (field.store, field.around) = (contents(dir.path()), around(dir.path()));
    let agent = field.solo.agent_pid();
    let mut failures = Vec::new();
    for case in &cases {
        let (verdict, peak) = peak::of(agent, dir.path(), || field.attack(case));
        println!("{:>4} MiB of memory, {:>4} on disk: {}", peak.memory >> 20, peak.disk >> 20, case.name);
        if let Err(fault) = verdict {
            failures.push(format!("{}: {fault}", case.name));
        }
        if peak.memory > LIMITS.memory || peak.disk > LIMITS.disk {
            failures.push(format!("{}: it took {peak:?} bytes", case.name));
        }
        assert_eq!(field.solo.ctl(&["exec", "neighbour", "echo", "alive"]), "alive\n", "{}", case.name);
    }
    assert!(failures.is_empty(), "{} of {}:\n{}", failures.len(), cases.len(), failures.join("\n"));
    field.solo.ctl(&["container", "rm", "--force", "neighbour"]);
}
