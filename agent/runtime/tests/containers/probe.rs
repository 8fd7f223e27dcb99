//! Static programs of a few bytes that make system calls: one, and exit with its `errno`, or each of a table.
//!
//! Written by hand, so that the tests need no compiler: an ELF header, one loadable segment, and code.

#[cfg_attr(target_arch = "x86_64", path = "probe/x86_64.rs")]
#[cfg_attr(target_arch = "aarch64", path = "probe/aarch64.rs")]
mod code;

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

/// How the call is made.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Gate {
    /// The way of 64-bit programs.
    Native,
    /// The way of 32-bit programs.
    Compat,
}

const BASE: u32 = 0x40_0000;

/// The number of a call of 32-bit programs.
pub(crate) fn compat_number(name: &str) -> u32 {
    agent_runtime::seccomp::system_calls(true)[name]
}

/// Writes a program to `path`: it makes call `number` with `arguments` and exits with the error it got, or 0.
pub(crate) fn write(path: &Path, gate: Gate, number: u32, arguments: [u32; 3]) {
    install(path, &code::one(gate, number, arguments));
}

/// Writes a program to `path` that makes each call of `table` and prints the numbers whose result is another one.
pub(crate) fn write_each(path: &Path, gate: Gate, table: &[(u32, i32)]) {
    install(path, &code::each(gate, table));
}

fn install(path: &Path, program: &[u8]) {
    fs::write(path, program).expect("the probe");
    fs::set_permissions(path, fs::Permissions::from_mode(0o755)).expect("it may be executed");
}

/// A 64-bit executable of this code, for the processor with this number.
fn elf_64(machine: u16, code: &[u8]) -> Vec<u8> {
    const HEADERS: u64 = 64 + 56;
    let base = u64::from(BASE);
    let size = HEADERS + code.len() as u64;
    let mut elf = vec![0x7f, b'E', b'L', b'F', 2, 1, 1, 0, 0, 0, 0, 0, 0, 0, 0, 0];
    elf.extend(2_u16.to_le_bytes()); // an executable
    elf.extend(machine.to_le_bytes());
    elf.extend(1_u32.to_le_bytes());
    for value in [base + HEADERS, 64, 0] {
        elf.extend(value.to_le_bytes()); // entry, program headers, no section headers
    }
    elf.extend(0_u32.to_le_bytes());
    for value in [64_u16, 56, 1, 0, 0, 0] {
        elf.extend(value.to_le_bytes());
    }
    elf.extend(1_u32.to_le_bytes()); // load
    elf.extend(5_u32.to_le_bytes()); // readable, executable
    for value in [0, base, base, size, size, 0x1000] {
        elf.extend(value.to_le_bytes());
    }
    elf.extend(code);
    elf
}
