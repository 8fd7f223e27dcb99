//! What is read back is what was written, whatever comes between.

use std::fs;
use std::os::unix::fs::FileExt;

use proptest::prelude::*;

use super::*;
use crate::container::LogDriver;
use crate::log::compact::Found;

const FORMS: [LogDriver; 2] = [LogDriver::Local, LogDriver::JsonFile];

struct Scratch {
    dir: tempfile::TempDir,
    policy: LogPolicy,
    log: Log,
}

fn scratch(driver: LogDriver, max_bytes: u64, max_files: u32) -> Scratch {
    let dir = tempfile::tempdir().unwrap();
    let policy = LogPolicy { driver, max_bytes, max_files, ..LogPolicy::default() };
    let log = Log::open(fs::File::open(dir.path()).unwrap(), "abc", &policy).unwrap().unwrap();
    Scratch { dir, policy, log }
}

impl Scratch {
    fn reopen(&mut self) {
        let dir = fs::File::open(self.dir.path()).unwrap();
        self.log = Log::open(dir, "abc", &self.policy).unwrap().unwrap();
    }

    fn path(&self, number: u32) -> std::path::PathBuf {
        self.dir.path().join(Layout::of(self.policy.driver).unwrap().file("abc", number))
    }

    fn files(&self) -> Vec<std::path::PathBuf> {
        (0..100).map(|number| self.path(number)).take_while(|path| path.exists()).collect()
    }

    /// The lines of all files, oldest first, each with its stream and its line feed if it had one.
    fn text(&self) -> Vec<(String, String)> {
        let read = |path: &std::path::PathBuf| match self.policy.driver {
            LogDriver::Local => compact_lines(&fs::read(path).unwrap()),
            _ => json_lines(&fs::read_to_string(path).unwrap()),
        };
        self.files().iter().rev().flat_map(read).collect()
    }
}

fn json_lines(text: &str) -> Vec<(String, String)> {
    let parse = |line: &str| {
        let value: serde_json::Value = serde_json::from_str(line).unwrap();
        let field = |name: &str| value[name].as_str().unwrap().to_owned();
        assert!(field("time").ends_with('Z'));
        (field("stream"), field("log"))
    };
    text.lines().map(parse).collect()
}

fn compact_lines(bytes: &[u8]) -> Vec<(String, String)> {
    let Some(seed) = Seed::of(bytes) else {
        assert!(bytes.is_empty());
        return Vec::new();
    };
    let mut lines = Vec::new();
    let mut rest = &bytes[compact::FILE_HEAD..];
    let mut last = 0;
    while !rest.is_empty() {
        let Found::Frame(frame) = compact::frame(seed, rest) else { panic!("no frame") };
        for line in frame.lines() {
            assert!(line.time_ns > last, "times rise");
            last = line.time_ns;
            let end = if line.is_whole { "\n" } else { "" };
            let stream = if line.stderr { "stderr" } else { "stdout" };
            lines.push((stream.to_owned(), String::from_utf8_lossy(line.text).into_owned() + end));
        }
        rest = &rest[frame.size..];
    }
    lines
}

#[test]
fn a_line_is_recorded_once_it_is_whole_or_its_stream_has_ended() {
    for form in FORMS {
        let mut scratch = scratch(form, 1 << 20, 3);
        scratch.log.append(Source::Stdout, b"one\ntw").unwrap();
        scratch.log.append(Source::Stderr, b"err\n").unwrap();
        assert_eq!(scratch.text().len(), 2);
        scratch.log.append(Source::Stdout, b"o\nrest").unwrap();
        scratch.log.finish(Source::Stdout).unwrap();
        let text = scratch.text();
        let texts: Vec<&str> = text.iter().map(|(_, text)| text.as_str()).collect();
        assert_eq!(texts, ["one\n", "err\n", "two\n", "rest"]);
        assert_eq!(text[1].0, "stderr");
    }
}

#[test]
fn rotation_keeps_the_newest_lines_and_no_more_files_than_allowed() {
    for form in FORMS {
        let mut scratch = scratch(form, 2_000, 3);
        for number in 0..500 {
            scratch.log.append(Source::Stdout, format!("line {number}\n").as_bytes()).unwrap();
        }
        let text = scratch.text();
        assert_eq!(text.last().unwrap().1, "line 499\n");
        let first: usize = text[0].1.trim_start_matches("line ").trim().parse().unwrap();
        for (line, number) in text.iter().zip(first..) {
            assert_eq!(line.1, format!("line {number}\n"));
        }
        let sizes: Vec<u64> = scratch.files().iter().map(|path| fs::metadata(path).unwrap().len()).collect();
        assert!(sizes.len() == 3 && sizes.iter().all(|size| *size <= 2_000), "{sizes:?}");
    }
}

#[test]
fn a_file_takes_a_line_that_is_longer_than_it_may_be() {
    for form in FORMS {
        let mut scratch = scratch(form, 100, 2);
        for _ in 0..3 {
            scratch.log.append(Source::Stdout, &[&[b'x'; 500][..], b"\n"].concat()).unwrap();
        }
        assert_eq!((scratch.text().len(), scratch.files().len()), (2, 2));
    }
}

#[test]
fn a_reopened_log_goes_on_where_it_was() {
    for form in FORMS {
        let mut scratch = scratch(form, 1 << 20, 1);
        scratch.log.append(Source::Stdout, b"a\n").unwrap();
        scratch.reopen();
        scratch.log.append(Source::Stdout, b"b\n").unwrap();
        assert_eq!(scratch.text().len(), 2);
    }
}

/// A crash in the middle of a write, at every byte of it; and zeros, which a file system may leave instead.
#[test]
fn what_a_crash_left_is_cut_off_and_nothing_before_it_is_lost() {
    for form in FORMS {
        let mut scratch = scratch(form, 1 << 20, 1);
        scratch.log.append(Source::Stdout, b"one\n").unwrap();
        scratch.log.append(Source::Stderr, b"two\n").unwrap();
        let whole = fs::read(scratch.path(0)).unwrap().len();
        scratch.log.append(Source::Stdout, b"three and more\n").unwrap();
        let bytes = fs::read(scratch.path(0)).unwrap();
        for cut in whole..bytes.len() {
            for zeros in [0, 1, 70_000] {
                let mut torn = bytes[..cut].to_vec();
                torn.resize(cut + zeros, 0);
                fs::write(scratch.path(0), &torn).unwrap();
                scratch.reopen();
                scratch.log.append(Source::Stdout, b"next\n").unwrap();
                let texts: Vec<String> = scratch.text().into_iter().map(|(_, text)| text).collect();
                let expected: &[&str] = match torn.starts_with(&bytes) {
                    // All that was missing of it were zeros.
                    true => &["one\n", "two\n", "three and more\n", "next\n"],
                    false => &["one\n", "two\n", "next\n"],
                };
                assert_eq!(texts, expected, "{form:?} {cut} {zeros}");
            }
        }
    }
}

#[test]
fn what_is_no_log_at_all_is_begun_anew() {
    for garbage in [&b"RSLOG"[..], &[0; 100]] {
        let mut scratch = scratch(LogDriver::Local, 1 << 20, 1);
        fs::write(scratch.path(0), garbage).unwrap();
        scratch.reopen();
        scratch.log.append(Source::Stdout, b"next\n").unwrap();
        assert_eq!(scratch.text().len(), 1);
    }
}

/// What a container writes lands in the file as it is, so it may write what looks like a frame.
#[test]
fn a_frame_within_a_line_is_not_taken_for_one_after_a_crash() {
    let mut scratch = scratch(LogDriver::Local, 1 << 20, 1);
    let mut forged = Vec::new();
    let making = Making::begin(&mut forged, 1, false);
    making.end(&mut forged, Seed::random());
    scratch.log.append(Source::Stdout, b"true\n").unwrap();
    let whole = fs::metadata(scratch.path(0)).unwrap().len();
    scratch.log.append(Source::Stdout, &[&forged[..], b" lie\n"].concat()).unwrap();
    let file = fs::File::options().write(true).open(scratch.path(0)).unwrap();
    file.set_len(fs::metadata(scratch.path(0)).unwrap().len() - 1).unwrap();
    scratch.reopen();
    assert_eq!(fs::metadata(scratch.path(0)).unwrap().len(), whole);
}

#[test]
fn damage_in_the_middle_costs_one_frame() {
    let mut scratch = scratch(LogDriver::Local, 1 << 20, 1);
    scratch.log.append(Source::Stdout, b"one\n").unwrap();
    let at = fs::metadata(scratch.path(0)).unwrap().len();
    scratch.log.append(Source::Stdout, b"two\n").unwrap();
    scratch.log.append(Source::Stdout, b"three\n").unwrap();
    let size = fs::metadata(scratch.path(0)).unwrap().len();
    let file = fs::File::options().write(true).open(scratch.path(0)).unwrap();
    file.write_all_at(b"----", at + 10).unwrap();
    scratch.reopen();
    assert_eq!(fs::metadata(scratch.path(0)).unwrap().len(), size, "what follows is good");
}

#[test]
fn bytes_that_are_no_text_stay_in_the_compact_form_and_long_lines_are_cut_between_characters() {
    for form in FORMS {
        let mut scratch = scratch(form, 1 << 20, 2);
        let long = "é".repeat(MAX_PIECE);
        scratch.log.append(Source::Stdout, b"\xff\xfe\n").unwrap();
        scratch.log.append(Source::Stdout, format!("x{long}\n").as_bytes()).unwrap();
        let text = scratch.text();
        assert_eq!(text[0].1, "\u{fffd}\u{fffd}\n");
        let joined: String = text[1..].iter().map(|(_, text)| text.as_str()).collect();
        assert_eq!(joined, format!("x{long}\n"));
        assert!(text[1].1.len() <= MAX_PIECE && !text[1].1.ends_with('\n'));
        let kept = fs::read(scratch.path(0)).unwrap().windows(2).any(|two| two == b"\xff\xfe");
        assert_eq!(kept, form == LogDriver::Local);
    }
}

#[test]
fn a_line_that_never_ends_takes_no_more_memory_than_a_piece() {
    for form in FORMS {
        let mut scratch = scratch(form, 1 << 20, 2);
        for _ in 0..2_000 {
            scratch.log.append(Source::Stdout, &[b'x'; 4_096]).unwrap();
        }
        let held = scratch.log.partial[0].capacity() + scratch.log.batch.capacity();
        assert!(held <= 3 * BATCH, "{held} bytes");
    }
}

#[test]
fn nothing_is_kept_by_the_driver_none() {
    let dir = tempfile::tempdir().unwrap();
    let policy = LogPolicy { driver: LogDriver::None, ..LogPolicy::default() };
    assert!(Log::open(fs::File::open(dir.path()).unwrap(), "abc", &policy).unwrap().is_none());
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]
    #[test]
    fn the_log_holds_every_byte_of_text_in_order(chunks in prop::collection::vec(("[a-c\n]{0,40}", any::<bool>()), 0..40), files in 1_u32..4) {
        for form in FORMS {
            let mut scratch = scratch(form, u64::MAX, files);
            let source = |stderr: bool| if stderr { Source::Stderr } else { Source::Stdout };
            for (chunk, stderr) in &chunks {
                scratch.log.append(source(*stderr), chunk.as_bytes()).unwrap();
            }
            for stderr in [false, true] {
                scratch.log.finish(source(stderr)).unwrap();
                let name = if stderr { "stderr" } else { "stdout" };
                let joined: String =
                    scratch.text().into_iter().filter(|(stream, _)| stream == name).map(|(_, text)| text).collect();
                let expected: String =
                    chunks.iter().filter(|(_, other)| *other == stderr).map(|(chunk, _)| chunk.as_str()).collect();
                prop_assert_eq!(joined, expected);
            }
        }
    }
}

#[test]
fn compressed_files_move_along_and_the_names_are_not_touched_while_somebody_holds_them() {
    let dir = tempfile::tempdir().unwrap();
    let policy = LogPolicy {
        driver: LogDriver::JsonFile,
        max_bytes: 200,
        max_files: 4,
        compress: true,
        ..LogPolicy::default()
    };
    let mut log = Log::open(fs::File::open(dir.path()).unwrap(), "abc", &policy).unwrap().unwrap();
    let path = |number: u32| dir.path().join(Layout::Json.file("abc", number));
    let packed = |number: u32| dir.path().join(Layout::Json.compressed("abc", number));
    let fill = |log: &mut Log, lines: usize| {
        let line = [b"x".repeat(100), b"\n".to_vec()].concat();
        (0..lines).for_each(|_| log.append(Source::Stdout, &line).unwrap());
    };
    fill(&mut log, 2);
    fs::rename(path(1), packed(1)).unwrap();
    fill(&mut log, 2);
    assert!(packed(3).exists() && !packed(1).exists() && path(2).exists() && path(1).exists());
    let held = fs::File::open(dir.path()).unwrap();
    rustix::fs::flock(&held, rustix::fs::FlockOperation::LockExclusive).unwrap();
    fill(&mut log, 20);
    assert!(packed(3).exists() && fs::metadata(path(0)).unwrap().len() > 2_000, "it waits");
    log.files.due_since = log.files.due_since.and_then(|since| since.checked_sub(files::LOCK_TIMEOUT));
    fill(&mut log, 1);
    assert!(!packed(3).exists(), "but not for ever");
    fill(&mut log, 20);
    assert!(fs::metadata(path(0)).unwrap().len() > 2_000, "and the next rotation waits again");
    drop(held);
    fill(&mut log, 4);
    assert!(path(3).exists() && !path(4).exists() && !packed(4).exists());
    assert!(fs::metadata(path(0)).unwrap().len() <= 200);
}

/// A filesystem of so many KiB in a mount namespace of this thread, with a log in it.
fn small(kib: u32, driver: LogDriver, buffer: Option<u64>) -> Scratch {
    assert!(rustix::process::geteuid().is_root(), "this test mounts a filesystem and must run as root");
    let dir = tempfile::tempdir().unwrap();
    nix::sched::unshare(nix::sched::CloneFlags::CLONE_NEWNS).unwrap();
    let private = rustix::mount::MountPropagationFlags::PRIVATE | rustix::mount::MountPropagationFlags::REC;
    rustix::mount::mount_change("/", private).unwrap();
    let size = std::ffi::CString::new(format!("size={kib}k")).unwrap();
    let flags = rustix::mount::MountFlags::empty();
    rustix::mount::mount("tmpfs", dir.path(), "tmpfs", flags, size.as_c_str()).unwrap();
    let policy = LogPolicy { driver, buffer, ..LogPolicy::default() };
    let log = Log::open(fs::File::open(dir.path()).unwrap(), "abc", &policy).unwrap().unwrap();
    Scratch { dir, policy, log }
}

/// Takes the small filesystem away, whose place could not be removed otherwise.
fn end(scratch: &Scratch) {
    rustix::mount::unmount(scratch.dir.path(), rustix::mount::UnmountFlags::DETACH).unwrap();
}

/// Takes all the room there is, until it is removed.
fn fill(scratch: &Scratch) -> std::path::PathBuf {
    let path = scratch.dir.path().join("filler");
    let written = fs::write(&path, vec![0; 1 << 20]);
    assert_eq!(written.unwrap_err().raw_os_error(), Some(libc::ENOSPC));
    path
}

#[test]
fn a_program_waits_for_a_full_disk_and_no_line_is_lost() {
    for driver in FORMS {
        let mut scratch = small(256, driver, None);
        scratch.log.append(Source::Stdout, b"before\n").unwrap();
        let filler = fill(&scratch);
        let many: String = (0..6_000).map(|number| format!("{number}\n")).collect();
        let error = scratch.log.append(Source::Stdout, many.as_bytes()).unwrap_err();
        assert_eq!(error.raw_os_error(), Some(libc::ENOSPC));
        assert!(scratch.log.holds_up() && scratch.log.is_waiting());
        scratch.log.retry().expect("only the first failure is news");
        assert!(scratch.log.holds_up());
        fs::remove_file(filler).unwrap();
        // Ten times the room of the text, for JSON.
        let size = std::ffi::CString::new("size=4m").unwrap();
        let flags = rustix::mount::MountFlags::empty();
        rustix::mount::mount_remount(scratch.dir.path(), flags, size.as_c_str()).unwrap();
        scratch.log.retry().unwrap();
        assert!(!scratch.log.holds_up() && !scratch.log.is_waiting());
        scratch.log.append(Source::Stdout, b"after\n").unwrap();
        let text: String = scratch.text().into_iter().map(|(_, line)| line).collect();
        assert_eq!(text, format!("before\n{many}after\n"), "{driver}");
        end(&scratch);
    }
}

#[test]
fn a_program_that_never_waits_loses_what_does_not_fit_and_the_log_says_how_much() {
    for driver in FORMS {
        let mut scratch = small(64, driver, Some(8_000));
        let filler = fill(&scratch);
        let line = [b"x".repeat(99), b"\n".to_vec()].concat();
        let mut news = 0;
        for _ in 0..1_000 {
            news += usize::from(scratch.log.append(Source::Stdout, &line).is_err());
            assert!(!scratch.log.holds_up());
        }
        assert_eq!(news, 1, "only the first failure is news");
        assert!(scratch.log.batch.len() <= 8_000 + compact::HEAD, "{driver}");
        fs::remove_file(filler).unwrap();
        scratch.log.retry().unwrap();
        scratch.log.append(Source::Stdout, b"after\n").unwrap();
        let text = scratch.text();
        let kept = text.iter().filter(|(_, text)| text.as_bytes() == line).count();
        let (stream, said) = &text[text.len() - 2];
        let lost = 1_000 - kept;
        assert!(kept > 10 && lost > 900, "{driver}: {kept} kept");
        assert_eq!(stream, "stderr");
        assert!(said.contains(&format!("{lost} lines ({} bytes) are missing here", lost * 100)), "{said}");
        assert_eq!((text.len(), text[text.len() - 1].1.as_str()), (kept + 2, "after\n"));
        end(&scratch);
    }
}

#[test]
fn a_file_that_somebody_has_emptied_begins_anew() {
    for driver in FORMS {
        let mut scratch = scratch(driver, 1 << 20, 2);
        scratch.log.append(Source::Stdout, b"before\n").unwrap();
        fs::write(scratch.path(0), "").unwrap();
        scratch.log.append(Source::Stdout, b"after\n").unwrap();
        assert_eq!(scratch.text(), [("stdout".to_owned(), "after\n".to_owned())]);
        assert_eq!(scratch.log.size, fs::metadata(scratch.path(0)).unwrap().len());
    }
}
