//! Mirrors a directory that is being written, by rsync over any byte stream. Both ends are confined to the directory.
//!
//! rsync skips a file whose size and modification time are as before, and a program can change a file without changing
//! either. So each pass also compares the content of all files whose ctime is later than the start of the pass before.

#[cfg(test)]
pub(crate) mod tests;

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Stdio;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, DuplexStream};

use crate::Error;
use crate::tool::{self, FIND, RSYNC, Run, Running};

const CONFIG: &str = "[volume]\npath = /volume\nread only = yes\nuse chroot = no\nuid = 0\ngid = 0\nnumeric ids = yes\n\
                      munge symlinks = no\nreverse lookup = no\nforward lookup = no\nlog file = /dev/null\n";
const READER: [&str; 3] = ["CAP_DAC_OVERRIDE", "CAP_SETUID", "CAP_SETGID"];
pub(crate) const WRITER: [&str; 6] =
    ["CAP_CHOWN", "CAP_DAC_OVERRIDE", "CAP_FOWNER", "CAP_FSETID", "CAP_MKNOD", "CAP_SETFCAP"];
/// rsync reaches its server only through a program that it starts. These two hand that program our pipes.
const KEEP_PIPES: &str = r#"exec "$@" 3<&0 4>&1 </dev/null >&2"#;
const USE_PIPES: &str = "sh -c 'exec 5<&0; cat <&5 >&4 & exec cat <&3'";
/// rsync's exit codes for files that could not be read, or vanished, as they do while a program runs.
const PARTIAL: i32 = 23;
const VANISHED: i32 = 24;
/// File times come from a clock that is a tick behind, and some file systems round them down.
const CLOCK_MARGIN_MS: u64 = 2000;
const BUFFER: usize = 256 << 10;

/// Whether this host has the programs.
pub fn is_installed() -> bool {
    RSYNC.find().is_ok() && FIND.find().is_ok()
}

/// Fails unless the programs run in their sandbox.
pub async fn check_host() -> Result<(), Error> {
    FIND.find()?;
    RSYNC.confined(&WRITER)?.arg("--version").output().await.map(drop)
}

/// The directory that is mirrored, here or on another host.
pub trait Source: Send + Sync {
    /// Runs [`serve`] at the other end of `stream`.
    fn serve(&self, changed_since_ms: u64, stream: DuplexStream) -> BoxFuture<'_, Result<(), Error>>;
}

/// A directory of this host.
#[derive(Debug, Clone)]
pub struct Directory {
    /// Its path.
    pub path: PathBuf,
    /// For temporary files.
    pub scratch: PathBuf,
}

impl Directory {
    /// A time that is earlier than the ctime of every file that changes from now on. The sync sees to that for files that
    /// are mapped into memory: their ctime changes only when a clean page is written.
    pub async fn clock_ms(&self) -> Result<u64, Error> {
        let now = agent_base::now_ms().saturating_sub(CLOCK_MARGIN_MS);
        tool::sync(&self.path).await.map(|()| now)
    }

    /// The bytes in its files that were changed since then; 0 counts all.
    ///
    /// # Errors
    /// When `find` cannot run.
    pub async fn bytes_changed_since(&self, since_ms: u64) -> Result<u64, Error> {
        let mut find = self.find(since_ms)?.args(["-printf", "%b\\n"]).spawn()?;
        let mut lines = BufReader::new(find.stdout()).lines();
        let mut blocks = 0_u64;
        while let Some(line) = lines.next_line().await.map_err(Error::host("measure", &self.path))? {
            blocks = blocks.saturating_add(line.parse().unwrap_or_default());
        }
        find.finish_with(&[1]).await.map(|_| blocks.saturating_mul(512))
    }

    /// Gives the files that were changed since [`Directory::clock_ms`] a new ctime, and syncs them so that their next change
    /// does too. A program that tells changes by ctime then misses none that was made through a memory map.
    pub async fn touch_changed_since(&self, since_ms: u64) -> Result<(), Error> {
        let sandbox =
            FIND.confined(&["CAP_DAC_OVERRIDE", "CAP_FOWNER"])?.writable(&self.path, "/volume/data");
        let find = find_changed(sandbox, since_ms);
        let find = find.args(["-exec", "touch", "-a", "-c", "{}", "+", "-exec", "sync", "-d", "{}", "+"]);
        find.output().await.map(drop)
    }

    fn find(&self, since_ms: u64) -> Result<Run, Error> {
        let sandbox = FIND.confined(&READER[..1])?.read_only(&self.path, "/volume/data");
        Ok(find_changed(sandbox, since_ms))
    }
}

/// Runs `find` over the files in the sandbox's `/volume/data` whose ctime is later. The caller adds the action.
fn find_changed(sandbox: Run, since_ms: u64) -> Run {
    let find = sandbox.within("/volume").args(["data", "-ignore_readdir_race", "-type", "f"]);
    find.arg("-newerct").arg(format!("@{}", since_ms / 1000))
}

impl Source for Directory {
    fn serve(&self, changed_since_ms: u64, stream: DuplexStream) -> BoxFuture<'_, Result<(), Error>> {
        serve(self, changed_since_ms, stream).boxed()
    }
}

/// Serves one connection of a [`Mirror`], read-only.
pub async fn serve(source: &Directory, changed_since_ms: u64, stream: DuplexStream) -> Result<(), Error> {
    let scratch = tempfile::tempdir_in(&source.scratch).map_err(Error::host("write to", &source.scratch))?;
    let config = scratch.path().join("rsyncd.conf");
    fs::write(&config, CONFIG).map_err(Error::host("write", &config))?;
    let changed = scratch.path().join("changed");
    let list = File::create(&changed).map_err(Error::host("create", &changed))?;
    if changed_since_ms != 0 {
        let mut find = source.find(changed_since_ms)?.arg("-print0").spawn()?;
        let mut list = tokio::fs::File::from_std(list);
        tokio::io::copy(&mut find.stdout(), &mut list).await.map_err(Error::host("write", &changed))?;
        // 1: a directory was removed meanwhile.
        find.finish_with(&[1]).await?;
    }
    let mut sandbox = RSYNC.confined(&READER)?;
    for (path, at) in
        [(&source.path, "/volume/data"), (&changed, "/volume/changed"), (&config, "/rsyncd.conf")]
    {
        sandbox = sandbox.read_only(path, at);
    }
    let daemon = sandbox.args(["--server", "--daemon", "--config=/rsyncd.conf", "."]);
    connect(&mut daemon.stdin(Stdio::piped()).spawn()?, stream).await;
    Ok(())
}

/// Connects a program to a stream, until it closes its output.
async fn connect(program: &mut Running, stream: DuplexStream) {
    let (reader, mut writer) = tokio::io::split(stream);
    let input = program.stdin();
    let mut output = BufReader::with_capacity(BUFFER, program.stdout());
    // A broken stream makes the program fail, and that says more.
    let inward = async move {
        if let Some(mut input) = input {
            let _ = tokio::io::copy_buf(&mut BufReader::with_capacity(BUFFER, reader), &mut input).await;
        }
        std::future::pending::<()>().await;
    };
    tokio::select! {
        () = inward => {}
        _ = tokio::io::copy_buf(&mut output, &mut writer) => {}
    }
    let _ = writer.shutdown().await;
}

/// A directory that becomes like another one, pass by pass. What it holds at first is compared, not trusted.
#[derive(Debug)]
pub struct Mirror {
    path: PathBuf,
    /// The source's clock before the last complete pass; 0: there was none.
    since_ms: u64,
}

impl Mirror {
    /// Into this directory, which exists.
    pub fn new(path: PathBuf) -> Self {
        Self { path, since_ms: 0 }
    }

    /// Goes on from a mirror whose [`Mirror::since_ms`] was this.
    pub fn resume(path: PathBuf, since_ms: u64) -> Self {
        Self { path, since_ms }
    }

    /// The source's clock before the last complete pass; 0: there was none.
    pub fn since_ms(&self) -> u64 {
        self.since_ms
    }

    /// One pass. `clock_ms` is [`Directory::clock_ms`] of the source, taken just before. If nothing writes to the source
    /// (`is_final`), both are equal afterwards, and this one is on its disk.
    ///
    /// # Errors
    /// The source's, or rsync's.
    pub async fn pass(&mut self, source: &dyn Source, clock_ms: u64, is_final: bool) -> Result<(), Error> {
        let whole = ["--delete", "peer::volume/data/", "/volume/data/"];
        let is_complete = if self.since_ms == 0 {
            self.fetch(source, 0, &[&["--ignore-times"], &whole[..]].concat(), is_final).await?
        } else {
            let listed =
                ["--ignore-times", "--from0", "--ignore-missing-args", "--force", "--files-from=:/changed"];
            let changed = [&listed[..], &["peer::volume/", "/volume/"]].concat();
            self.fetch(source, self.since_ms, &changed, is_final).await?
                & self.fetch(source, 0, &whole, is_final).await?
        };
        if is_complete {
            self.since_ms = clock_ms;
        }
        tool::sync(&self.path).await
    }

    /// Answers whether every file that still exists was read.
    async fn fetch(
        &self,
        source: &dyn Source,
        since_ms: u64,
        how: &[&str],
        is_final: bool,
    ) -> Result<bool, Error> {
        let sandbox = RSYNC.confined(&WRITER)?.writable(&self.path, "/volume/data");
        let rsync = sandbox.through(KEEP_PIPES).args(["--blocking-io", "--rsh", USE_PIPES]);
        let rsync =
            rsync.args(["--archive", "--hard-links", "--acls", "--xattrs", "--sparse", "--numeric-ids"]);
        let mut rsync =
            rsync.args(["--modify-window=-1", "--partial"]).args(how).stdin(Stdio::piped()).spawn()?;
        let (ours, theirs) = tokio::io::duplex(BUFFER);
        let (served, ()) = tokio::join!(source.serve(since_ms, theirs), connect(&mut rsync, ours));
        match rsync.finish_with(if is_final { &[] } else { &[PARTIAL, VANISHED] }).await {
            Ok(code) => Ok(code != PARTIAL),
            Err(error) if error.is_full() => Err(error),
            Err(error) => served.and(Err(error)),
        }
    }
}

/// Makes `to` like `from`, which nothing writes to.
///
/// # Errors
/// As [`Mirror::pass`].
pub async fn copy(from: &Directory, to: &Path) -> Result<(), Error> {
    Mirror::new(to.to_owned()).pass(from, 0, true).await
}
