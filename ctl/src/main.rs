//! `ctl`, the client of Roadstead: parse, run, report, exit. Everything else is
//! in the library beside this file.

use std::io::Write as _;
use std::process::ExitCode;

#[cfg(target_env = "musl")]
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

pub(crate) fn main() -> ExitCode {
    // Answered here and not by the grammar, so that a new commit does not recompile the library.
    if std::env::args_os().nth(1).is_some_and(|argument| argument == "--version") {
        let written = writeln!(std::io::stdout(), "{} {}", ctl::program_name(), version::with_commit!());
        return if written.is_ok() { ExitCode::SUCCESS } else { ExitCode::FAILURE };
    }
    if cfg!(windows) {
        // Its main thread has 1 MiB of stack, where that of Linux and macOS has 8.
        let thread = std::thread::Builder::new().stack_size(8 << 20).spawn(ctl::run);
        return thread.ok().and_then(|thread| thread.join().ok()).unwrap_or(ExitCode::FAILURE);
    }
    ctl::run()
}
