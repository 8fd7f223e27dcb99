//! The other programs that read archives, many archives at a time: Python's tarfile and libarchive in one process
//! (`judges.py`), GNU tar and busybox by one listing of all archives in a row, told apart by entries between them.

use std::fs::File;
use std::io::{Seek, SeekFrom, Write};
use std::process::{Command, Stdio};

use super::archives::seal;
use super::canonical;

/// What one program read in one archive.
#[derive(Debug, Clone, Default)]
pub(super) struct View {
    pub(super) lines: Vec<String>,
    /// It knows less than we do, and ended here with an error.
    pub(super) gave_up: bool,
}

const SCRIPT: &str = include_str!("judges.py");

/// Runs a program with `input`, from `begin` on; answers what it printed, and whether it succeeded.
fn ask(program: &str, arguments: &[&str], input: &File, begin: usize) -> (Vec<u8>, bool) {
    let mut input = input;
    input.seek(SeekFrom::Start(begin as u64)).expect("a file can be read again");
    let output = Command::new(program)
        .args(arguments)
        .env("TZ", "UTC")
        .env("LC_ALL", "C.UTF-8")
        .stdin(Stdio::from(input.try_clone().expect("a few descriptors are free")))
        .stderr(Stdio::null())
        .output()
        .expect("`tests/install test` installs python3, tar and busybox");
    (output.stdout, output.status.success())
}

fn file(bytes: &[u8]) -> File {
    let mut file = tempfile::tempfile().expect("the temporary directory is writable");
    file.write_all(bytes).expect("the temporary directory has room");
    file
}

/// What tarfile and libarchive read.
pub(super) fn by_library(archives: &[&[u8]]) -> [Vec<View>; 2] {
    let mut input = Vec::new();
    for archive in archives {
        input.extend(u32::try_from(archive.len()).expect("archives are small").to_be_bytes());
        input.extend_from_slice(archive);
    }
    let (said, _) = ask("python3", &["-c", SCRIPT], &file(&input), 0);
    let mut views = [Vec::new(), Vec::new()];
    let mut lines = Vec::new();
    let mut turn = 0;
    for line in String::from_utf8_lossy(&said).lines() {
        if line != "." {
            lines.push(line.to_owned());
        }
        if line == "." || line.starts_with('!') {
            views[turn % 2].push(View { lines: std::mem::take(&mut lines), gave_up: false });
            turn += 1;
        }
    }
    assert_eq!(
        turn,
        2 * archives.len(),
        "python3 answers for each archive; it needs libarchive (libarchive-tools)"
    );
    views
}

/// Many archives as one: each without its end, behind an entry that says its number.
pub(super) struct Row {
    file: File,
    begins: Vec<usize>,
}

impl Row {
    /// Of archives, and where the data of the last entry of each ends.
    pub(super) fn of<'a>(archives: impl IntoIterator<Item = (&'a [u8], usize)>) -> Self {
        let mut row = Vec::new();
        let mut begins = Vec::new();
        for (number, (archive, end)) in archives.into_iter().enumerate() {
            begins.push(row.len());
            row.extend_from_slice(&marker(number));
            row.extend_from_slice(&archive[..end.min(archive.len())]);
            row.resize(row.len().next_multiple_of(512), 0);
        }
        row.resize(row.len() + 1024, 0);
        Self { file: file(&row), begins }
    }

    pub(super) fn by_gnu_tar(&self) -> Vec<View> {
        let options = [
            "-tvv",
            "--full-time",
            "--utc",
            "--numeric-owner",
            "--quoting-style=escape",
            "--quote-chars= ",
            "-Pf-",
        ];
        let (said, _) = ask("tar", &options, &self.file, 0);
        let mut views = vec![View::default(); self.begins.len()];
        apart(&said, gnu_line, &mut views);
        views
    }

    /// It ends at the first thing that it does not know, not always with an error, and begins again behind it.
    pub(super) fn by_busybox(&self) -> Vec<View> {
        let mut views = vec![View::default(); self.begins.len()];
        let mut next = 0;
        while let Some(begin) = self.begins.get(next) {
            let (said, succeeded) = ask("busybox", &["tar", "-tvf-"], &self.file, *begin);
            let last = apart(&said, busybox_line, &mut views).unwrap_or(next);
            views[last].gave_up = !succeeded;
            next = last + 1;
        }
        views
    }
}

const MARK: &str = "===";

fn marker(number: usize) -> [u8; 512] {
    let mut header = [0; 512];
    let name = format!("{MARK}{number:09}");
    let zeros = [
        (100, "0000000\0"),
        (108, "0000000\0"),
        (116, "0000000\0"),
        (124, "00000000000\0"),
        (136, "00000000000\0"),
    ];
    for (at, text) in zeros.into_iter().chain([(0, name.as_str()), (156, "0"), (257, "ustar\x0000")]) {
        header[at..at + text.len()].copy_from_slice(text.as_bytes());
    }
    seal(&mut header);
    header
}

/// Takes a list apart at the entries between archives; answers the number of the last.
fn apart(said: &[u8], read: impl Fn(&[u8]) -> Option<String>, views: &mut [View]) -> Option<usize> {
    let mut current = None;
    for line in said.split(|byte| *byte == b'\n').filter(|line| !line.is_empty()) {
        let name = line.rsplit(|byte| *byte == b' ').next().unwrap_or_default();
        let number = name
            .strip_prefix(MARK.as_bytes())
            .and_then(|digits| std::str::from_utf8(digits).ok()?.parse().ok());
        if number.is_some() {
            current = number;
        } else if let Some(view) = current.and_then(|current: usize| views.get_mut(current)) {
            view.lines.push(read(line).unwrap_or_else(|| String::from_utf8_lossy(line).into_owned()));
        }
    }
    current
}

/// The columns before the name, and the name with what follows it.
struct Columns<'a> {
    mode: &'a str,
    owner: &'a str,
    size: &'a str,
    time: i64,
    name: &'a [u8],
}

fn columns(line: &[u8]) -> Option<Columns<'_>> {
    let mut rest = line;
    let mut next = || {
        let begin = rest.iter().position(|byte| *byte != b' ')?;
        let end = begin + rest[begin..].iter().position(|byte| *byte == b' ')?;
        let word = std::str::from_utf8(&rest[begin..end]).ok();
        rest = &rest[end..];
        word
    };
    let mode = next()?;
    let owner = next()?;
    let size = next()?;
    let date = next()?;
    let clock = next()?;
    Some(Columns { mode, owner, size, time: seconds(date, clock)?, name: rest.get(1..)? })
}

fn gnu_line(line: &[u8]) -> Option<String> {
    let columns = columns(line)?;
    let kind = match columns.mode.chars().next()? {
        'C' => '-',
        other => other,
    };
    let arrow: &[u8] = if kind == 'h' { b" link to " } else { b" -> " };
    let at = columns.name.windows(arrow.len()).position(|part| part == arrow && matches!(kind, 'h' | 'l'));
    let (path, link) =
        at.map_or((columns.name, &b""[..]), |at| (&columns.name[..at], &columns.name[at + arrow.len()..]));
    let is_device = matches!(kind, 'c' | 'b');
    let (size, device) = if is_device { ("0", columns.size) } else { (columns.size, "-") };
    let owner = columns.owner.replace('/', ":");
    // Blanks that are not quoted fill the column of times.
    let path = path.split_at(path.iter().position(|byte| *byte != b' ').unwrap_or_default()).1;
    let mode = mode(columns.mode)?;
    let path = canonical(&unquoted(path));
    let link = unquoted(link);
    Some(format!(
        "{kind} {mode:o} {owner} {size} {device} {} {}.{}",
        columns.time,
        hex::encode(path),
        hex::encode(link)
    ))
}

/// Undoes `--quoting-style=escape`.
fn unquoted(text: &[u8]) -> Vec<u8> {
    let mut plain = Vec::new();
    let mut rest = text;
    while let [first, after @ ..] = rest {
        rest = after;
        let (byte, used) = match (first, after) {
            (b'\\', [a @ b'0'..=b'3', b @ b'0'..=b'7', c @ b'0'..=b'7', ..]) => {
                ((a - b'0') * 64 + (b - b'0') * 8 + (c - b'0'), 3)
            }
            (b'\\', [letter, ..]) => {
                let plain = b"abfnrtv\x07\x08\x0c\n\r\t\x0b";
                let at = plain[..7].iter().position(|one| one == letter);
                (at.map_or(*letter, |at| plain[at + 7]), 1)
            }
            _ => (*first, 0),
        };
        plain.push(byte);
        rest = &rest[used..];
    }
    plain
}

/// It has neither numbers of devices nor a letter for hard links.
fn busybox_line(line: &[u8]) -> Option<String> {
    let columns = columns(line)?;
    let kind = columns.mode.chars().next()?;
    let mode = mode(columns.mode)?;
    let owner = columns.owner.replace('/', ":");
    Some(format!(
        "{kind} {mode:o} {owner} {} {} {}",
        columns.size,
        columns.time,
        hex::encode(canonical(columns.name))
    ))
}

/// `rwxr-sr-t` as a number.
fn mode(text: &str) -> Option<u32> {
    let letters = text.as_bytes().get(1..10)?;
    let mut mode = 0;
    for (at, letter) in letters.iter().enumerate() {
        let special = 0o4000 >> (at / 3);
        let bit = 0o400 >> at;
        mode |= match letter {
            b'-' => 0,
            b's' | b't' => bit | special,
            b'S' | b'T' => special,
            _ => bit,
        };
    }
    Some(mode)
}

/// `2023-11-14` and `22:13:20.25` as seconds since 1970.
fn seconds(date: &str, clock: &str) -> Option<i64> {
    let mut date = date.rsplitn(3, '-').map(str::parse::<i64>);
    let day = date.next()?.ok()?;
    let month = date.next()?.ok()?;
    let year = date.next()?.ok()?;
    let mut clock = clock.split('.').next()?.split(':').map(str::parse::<i64>);
    let hour = clock.next()?.ok()?;
    let minute = clock.next()?.ok()?;
    let second = clock.next()?.ok()?;
    // Howard Hinnant's days_from_civil.
    let year = if month <= 2 { year - 1 } else { year };
    let era = year.div_euclid(400);
    let of_era = year.rem_euclid(400);
    let of_year = (153 * ((month + 9) % 12) + 2) / 5 + day - 1;
    let days = era * 146_097 + of_era * 365 + of_era / 4 - of_era / 100 + of_year - 719_468;
    Some(days * 86_400 + hour * 3600 + minute * 60 + second)
}
