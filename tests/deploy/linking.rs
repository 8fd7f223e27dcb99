//! How the programs are linked, and where their symbols are.

use std::process::Command;
use std::{env, fs};

use itest::programs;

/// The program is a copy of this test, which is told to panic.
#[test]
fn a_backtrace_names_functions_only_if_the_symbols_are_beside_the_program() {
    assert!(env::var_os("PANIC_NOW").is_none());
    let dir = itest::scratch();
    let program = dir.path().join("program");
    programs::succeed(Command::new("cp").arg(env::current_exe().expect("/proc is mounted")).arg(&program));
    for _ in 0..2 {
        programs::succeed(Command::new(crate::root().join("packaging/split-symbols")).arg(&program));
    }
    let mut command = Command::new(&program);
    command.arg("linking::a_backtrace").envs([("PANIC_NOW", "1"), ("RUST_BACKTRACE", "1")]);
    let with = programs::said(&programs::output(&mut command));
    assert!(with.contains("deploy::linking::"), "{with}");

    fs::remove_file(program.with_extension("debug")).expect("the script has made it");
    let without = programs::said(&programs::output(&mut command));
    assert!(without.contains("panicked at") && !without.contains("deploy::linking::"), "{without}");
}

#[test]
fn the_programs_are_position_independent_with_full_relro() {
    for name in itest::packages::CRATES {
        let mut readelf = Command::new("readelf");
        let headers = programs::succeed(readelf.args(["--dynamic", "--segments"]).arg(programs::ours(name)));
        assert!(headers.contains("GNU_RELRO") && headers.contains("NOW PIE"), "{name}: {headers}");
    }
}
