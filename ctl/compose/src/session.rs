//! What all steps of one load share: reading files, warnings, and the limit on how far the input may expand.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, Read};
use std::path::{Component, Path, PathBuf};
use std::sync::Arc;

use container_spec::ParseError;
use parking_lot::Mutex;
use proto::variables::ByFile;
use safe_text::escaped;

use crate::error::{Error, Position};
use crate::uses::Uses;

/// The largest file that is read.
const MAX_FILE_BYTES: u64 = 4 << 20;
/// What files, aliases, `extends`, variables and port ranges may expand to, together.
const MAX_BYTES: usize = 64 << 20;
const MAX_WARNINGS: usize = 200;

/// What was read from standard input and other pipes, which cannot be read twice. Clones share it.
#[derive(Clone, Default)]
pub struct Pipes(Arc<Mutex<BTreeMap<PathBuf, Vec<u8>>>>);

impl Pipes {
    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        if path != Path::new(STDIN) && path.is_file() {
            return bytes(path);
        }

        let mut known = self.0.lock();
        if !known.contains_key(path) {
            known.insert(path.to_owned(), bytes(path)?);
        }
        Ok(known.get(path).cloned().unwrap_or_default())
    }
}

/// Leaves out the content, which may be secret.
impl std::fmt::Debug for Pipes {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Pipes").finish_non_exhaustive()
    }
}

/// A value that looks like a secret, and comes from an env file.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct FileSecret {
    /// The absolute path of the file.
    pub file: PathBuf,
    /// The variable.
    pub name: String,
    /// Its value.
    pub value: String,
}

impl std::fmt::Debug for FileSecret {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("FileSecret").field("name", &self.name).finish_non_exhaustive()
    }
}

pub(crate) struct Session {
    pub(crate) working_dir: PathBuf,
    /// See [`crate::Options::repository`].
    pub(crate) repository: Option<PathBuf>,
    pub(crate) pipes: Pipes,
    /// See [`crate::Options::stack_variables`].
    pub(crate) stack_variables: ByFile,
    pub(crate) uses: RefCell<Uses>,
    pub(crate) file_secrets: RefCell<BTreeSet<FileSecret>>,
    home: Option<PathBuf>,
    spent: Cell<usize>,
    warnings: RefCell<BTreeSet<(Position, String)>>,
    /// The variables that are not set, and where each is first used.
    pub(crate) unset: RefCell<BTreeMap<String, Position>>,
}

impl Session {
    pub(crate) fn new(working_dir: PathBuf, home: Option<PathBuf>) -> Self {
        Self {
            working_dir,
            repository: None,
            pipes: Pipes::default(),
            stack_variables: ByFile::new(),
            uses: RefCell::default(),
            file_secrets: RefCell::default(),
            home,
            spent: Cell::new(0),
            warnings: RefCell::default(),
            unset: RefCell::default(),
        }
    }

    pub(crate) fn spend(&self, bytes: usize, at: &Position) -> Result<(), Error> {
        self.try_spend(bytes).map_err(|error| at.error(error.to_string()))
    }

    pub(crate) fn try_spend(&self, bytes: usize) -> Result<(), ParseError> {
        self.spent.set(self.spent.get().saturating_add(bytes));

        if self.spent.get() > MAX_BYTES {
            let most = MAX_BYTES >> 20;
            return Err(format!(
                "the project expands to more than {most} MiB; use fewer aliases, includes or port ranges"
            )
            .into());
        }
        Ok(())
    }

    pub(crate) fn warn(&self, at: &Position, message: impl Into<String>) {
        let mut warnings = self.warnings.borrow_mut();
        if warnings.len() < MAX_WARNINGS {
            warnings.insert((at.clone(), message.into()));
        }
    }

    /// All variables that are not set share one warning.
    pub(crate) fn warn_unset(&self, at: &Position, variable: &str) {
        self.unset.borrow_mut().entry(variable.to_owned()).or_insert_with(|| at.clone());
    }

    pub(crate) fn into_warnings(self) -> Vec<String> {
        let mut warnings = self.warnings.into_inner();
        let unset = self.unset.into_inner();
        if let Some(first) = unset.values().min() {
            // Each name is something to look up, so none is left out.
            let names = unset.keys().take(MAX_WARNINGS).cloned().collect::<Vec<_>>().join(", ");
            let text = match unset.len() {
                1 => format!("the variable {names} is not set; using an empty string"),
                _ => format!("the variables {names} are not set; using empty strings"),
            };
            warnings.insert((first.clone(), text));
        }
        warnings.iter().map(|(at, text)| escaped(&format!("{at}: {text}"))).collect()
    }

    /// Reads a text file, and returns it with the position of its first line. `named_at` is what refers to it.
    pub(crate) fn read(&self, path: &Path, named_at: Option<&Position>) -> Result<(String, Position), Error> {
        self.check_inside(path, named_at)?;
        let name = path.strip_prefix(&self.working_dir).unwrap_or(path).to_string_lossy();
        let text = self.pipes.read(path).and_then(|bytes| decode(&bytes)).map_err(|error| {
            let message = format!("cannot read {}: {error}", path.display());
            named_at.map_or_else(|| Error::new(&message), |at| at.error(&message))
        })?;
        let start = Position { file: name.into(), line: 1 };
        // Even an empty file costs something, so that includes cannot multiply without end.
        self.spend(text.len() + 4096, &start)?;
        Ok((text, start))
    }

    /// Refuses a path that leads out of the repository, if there is one. What is not absolute by now is a URL.
    pub(crate) fn check_inside(&self, path: &Path, named_at: Option<&Position>) -> Result<(), Error> {
        let Some(repository) = self.repository.as_ref().filter(|_| path.is_absolute()) else { return Ok(()) };
        let existing = path.ancestors().find(|part| part.symlink_metadata().is_ok());
        if existing.and_then(|part| part.canonicalize().ok()).is_some_and(|real| real.starts_with(repository))
        {
            return Ok(());
        }
        let shown = path.strip_prefix(repository).unwrap_or(path).display();
        let message = format!(
            "{shown} leads out of the repository, or is a broken link; only committed files can be deployed"
        );
        Err(named_at.map_or_else(|| Error::new(&message), |at| at.error(&message)))
    }

    /// Makes a path from a file absolute; `~` is the home directory.
    pub(crate) fn resolve(&self, directory: &Path, path: &str) -> PathBuf {
        match (path.strip_prefix('~'), &self.home) {
            (Some(rest), Some(home)) => clean(&home.join(rest.trim_start_matches(std::path::is_separator))),
            _ if path.starts_with('/') => path.into(),
            _ => clean(&directory.join(path)),
        }
    }
}

/// What `-` stands for among the files.
pub(crate) const STDIN: &str = "/dev/stdin";

/// Reads a file of bounded size.
pub(crate) fn bytes(path: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    // Windows has no file for standard input.
    let source: Box<dyn Read> =
        if path == Path::new(STDIN) { Box::new(io::stdin()) } else { Box::new(File::open(path)?) };
    source.take(MAX_FILE_BYTES + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > MAX_FILE_BYTES {
        return Err(io::Error::other(format!("it is larger than {} MiB", MAX_FILE_BYTES >> 20)));
    }
    Ok(bytes)
}

/// UTF-8, or UTF-16 with a byte order mark as PowerShell writes it; lines end with `\n` afterwards.
pub fn decode(bytes: &[u8]) -> io::Result<String> {
    let wide = |rest: &[u8], unit: fn([u8; 2]) -> u16| {
        let units: Vec<u16> = rest.as_chunks().0.iter().copied().map(unit).collect();
        String::from_utf16(&units).map_err(|_| io::Error::other("it is not valid UTF-16; save it as UTF-8"))
    };
    let text = match bytes {
        [0xff, 0xfe, rest @ ..] => wide(rest, u16::from_le_bytes)?,
        [0xfe, 0xff, rest @ ..] => wide(rest, u16::from_be_bytes)?,
        _ => {
            let lines = bytes.split_inclusive(|byte| *byte == b'\n').zip(1..);
            lines.map(|(line, number)| decode_line(line, number)).collect::<io::Result<_>>()?
        }
    };
    if text.contains('\0') {
        return Err(io::Error::other("it contains a zero byte; save it as UTF-8 text"));
    }
    Ok(text.trim_start_matches('\u{feff}').replace("\r\n", "\n").replace('\r', "\n"))
}

/// A comment may be in a Windows code page, which is taken for Latin-1. A value may not: it would be changed in silence.
fn decode_line(line: &[u8], number: usize) -> io::Result<String> {
    let Some(first) = line.utf8_chunks().next() else { return Ok(String::new()) };
    let start = first.valid();
    let is_unquoted = |before: &str| ['"', '\''].iter().all(|quote| before.matches(*quote).count() % 2 == 0);
    let is_comment = || {
        start.trim_start_matches(['\u{feff}', ' ', '\t']).starts_with('#')
            || start.split_once(" #").is_some_and(|(before, _)| is_unquoted(before))
    };
    if !first.invalid().is_empty() && !is_comment() {
        return Err(io::Error::other(format!("line {number} is not valid UTF-8; save the file as UTF-8")));
    }
    let rest = line.iter().skip(start.len()).copied().map(char::from);
    Ok(start.chars().chain(rest).collect())
}

/// Removes `.` and `..` without looking at the file system.
pub(crate) fn clean(path: &Path) -> PathBuf {
    let mut cleaned = PathBuf::new();
    for part in path.components() {
        match part {
            Component::CurDir => {}
            Component::ParentDir if cleaned.file_name().is_some() => _ = cleaned.pop(),
            Component::ParentDir if cleaned.has_root() => {}
            part => cleaned.push(part),
        }
    }
    if cleaned.as_os_str().is_empty() { ".".into() } else { cleaned }
}
