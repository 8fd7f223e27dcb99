//! `ctl` by the name `roadstead`, for `cargo install` and Windows. Packages have a link instead.

#[path = "../main.rs"]
mod program;

fn main() -> std::process::ExitCode {
    program::main()
}
