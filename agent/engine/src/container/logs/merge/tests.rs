//! Merging real log files.

use std::fs;
use std::path::PathBuf;

use agent_runtime::container::LogDriver;

use super::*;

const MS: u64 = 1_000_000;

struct Host {
    data: tempfile::TempDir,
    archive: Arc<LogArchive>,
    logs: Vec<TaskLog>,
}

/// Calls the function with the text of each line.
struct Lines<F>(F);

impl<F: FnMut(&str)> LogSink for Lines<F> {
    fn wants(&mut self, _: &TaskLog) -> bool {
        true
    }

    fn line(&mut self, _: &TaskLog, line: LogEntry) -> io::Result<()> {
        self.0(String::from_utf8(line.data).unwrap().trim_end());
        Ok(())
    }

    fn caught_up(&mut self) -> io::Result<()> {
        Ok(())
    }

    fn check_open(&self) -> io::Result<()> {
        Ok(())
    }
}

fn records(lines: &[(u64, &str)]) -> String {
    let record = |(ms, text): &(u64, &str)| {
        let time = jiff::Timestamp::from_nanosecond(i128::from(ms * MS)).unwrap().to_string();
        format!("{}\n", serde_json::json!({ "log": text, "time": time }))
    };
    lines.iter().map(record).collect()
}

impl Host {
    fn new() -> Self {
        let data = tempfile::tempdir().unwrap();
        Self { archive: LogArchive::open(data.path().join("containers")), data, logs: Vec::new() }
    }

    /// Adds a task whose lines were written at these milliseconds, and returns its file.
    fn task(&mut self, id: &str, lines: &[(u64, &str)]) -> PathBuf {
        let file = self.data.path().join(format!("containers/{id}/{id}-json.log"));
        fs::create_dir_all(file.parent().unwrap()).unwrap();
        fs::write(&file, records(lines)).unwrap();
        let log = TaskLog { driver: LogDriver::JsonFile, created_ms: lines[0].0, ..TaskLog::default() };
        self.logs.push(TaskLog { task: id.to_owned(), container: id.to_owned(), ..log });
        file
    }

    fn each(&self, query: &LogQuery, receive: impl FnMut(&str)) {
        let mut sink = Lines(receive);
        let mut merge = Merge::new(&self.archive, query);
        let found = self.logs.iter().map(|log| Found { log: Arc::new(log.clone()), container: None });
        merge.add(found.collect(), query.options.tail, &sink).unwrap();
        merge.deliver(&mut sink).unwrap();
    }

    fn read(&self, query: &LogQuery) -> String {
        let mut lines = Vec::new();
        self.each(query, |line| lines.push(line.to_owned()));
        lines.join(" ")
    }
}

fn query(tail: Option<usize>, grep: Option<&str>) -> LogQuery {
    let options = LogOptions { tail, ..LogOptions::default() };
    LogQuery { options, grep: grep.map(|text| Regex::new(text).unwrap()), ..LogQuery::default() }
}

#[test]
fn lines_are_merged_searched_and_resumed() {
    let mut host = Host::new();
    host.task("a", &[(1, "error1\n"), (3, "err"), (4, "or4\r\n"), (6, "ok6\n")]);
    host.task("b", &[(2, "error2\n"), (5, "ok5\n"), (7, "error7")]);
    assert_eq!(host.read(&query(None, None)), "error1 error2 err or4 ok5 ok6 error7");
    assert_eq!(host.read(&query(Some(1), None)), "ok6 error7");
    assert_eq!(host.read(&query(None, Some(r"^error\d$"))), "error1 error2 error4 error7");
    assert_eq!(host.read(&query(Some(0), Some("error"))), "");
    let mut last_error = query(Some(1), Some("error"));
    assert_eq!(host.read(&last_error), "error4 error7");
    last_error.options.until_ns = Some(2 * MS);
    assert_eq!(host.read(&last_error), "error1 error2");
    let resumed = LogQuery { resume_ns: [("b".to_owned(), 2 * MS)].into(), ..query(Some(1), None) };
    assert_eq!(host.read(&resumed), "ok5 ok6 error7");
}

#[test]
fn thousands_of_tasks_need_few_open_files_and_have_a_short_tail() {
    let mut host = Host::new();
    for task in 0..2_000 {
        host.task(&format!("t{task}"), &[(task * 10, "start\n"), (task * 10 + 15, &format!("{task}\n"))]);
    }
    let mut count = 0;
    host.each(&query(None, None), |_| {
        count += 1;
        if count % 500 == 1 {
            let open =
                fs::read_dir("/proc/self/fd").unwrap().flatten().flat_map(|fd| fs::read_link(fd.path()));
            assert!((1..=9).contains(&open.filter(|path| path.starts_with(host.data.path())).count()));
        }
    });
    assert_eq!(count, 4_000);
    assert_eq!(host.read(&query(Some(1), None)), "1995 1996 1997 1998 1999");
    assert_eq!(host.read(&query(Some(2), Some("^.7$"))), "87 97");
}

#[test]
fn a_log_that_is_archived_while_it_is_read_stays_whole() {
    let mut host = Host::new();
    let file = host.task("a", &[(5_000, "new\n")]);
    let old: Vec<_> = (0..2_000).map(|ms| (ms, "old\n")).collect();
    fs::write(file.with_extension("log.1"), records(&old)).unwrap();
    let mut count = 0;
    host.each(&query(None, None), |_| {
        count += 1;
        if count == 1 {
            host.archive.add(host.logs[0].clone()).unwrap();
        }
    });
    assert_eq!((count, file.exists()), (2_001, false));
}

#[test]
fn a_reader_goes_on_after_its_file_was_truncated_and_repeats_nothing() {
    let mut host = Host::new();
    let file = host.task("a", &[(1, "a\n"), (2, "b\n"), (3, "c\n")]);
    let mut reader = Reader::new(host.archive.files(&host.logs[0]), None, 0, true);
    assert_eq!(reader.read().unwrap().len(), 3);
    fs::write(&file, records(&[(1, "a\n"), (2, "b\n")])).unwrap();
    assert_eq!(reader.read().unwrap().len(), 0);
    fs::write(&file, records(&[(4, "d\n")])).unwrap();
    assert_eq!(reader.read().unwrap()[0].data, b"d\n");
}

#[test]
fn a_damaged_log_does_not_hide_the_others() {
    let mut host = Host::new();
    fs::write(host.task("a", &[(1, "a\n")]).with_extension("log.1.gz"), "not compressed at all").unwrap();
    host.task("b", &[(2, "b\n")]);
    assert_eq!(host.read(&query(None, None)), "b");
}
