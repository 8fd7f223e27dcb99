//! The tables of system calls: x86-64 and arm64 each have one for 64-bit programs and one for 32-bit programs. Pure.

use std::collections::BTreeMap;

use oci_spec::runtime::Arch;

use super::profile::{ProfileError, lines, wrong};

/// Where the private calls of 32-bit arm begin, far behind all other numbers.
const ARM_PRIVATE: u32 = 0xf_0000;

/// A table of system calls. On x86-64 a program may use both, whatever it was compiled for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Table {
    X86_64,
    I386,
    Aarch64,
    Arm,
}

impl Table {
    /// That of this host's 64-bit programs.
    pub(crate) const NATIVE: Self = if cfg!(target_arch = "aarch64") { Self::Aarch64 } else { Self::X86_64 };
    /// That of its 32-bit programs.
    pub(crate) const COMPAT: Self = if cfg!(target_arch = "aarch64") { Self::Arm } else { Self::I386 };

    /// Its name in profiles.
    pub(crate) const fn arch(self) -> Arch {
        match self {
            Self::X86_64 => Arch::ScmpArchX86_64,
            Self::I386 => Arch::ScmpArchX86,
            Self::Aarch64 => Arch::ScmpArchAarch64,
            Self::Arm => Arch::ScmpArchArm,
        }
    }

    /// The `AUDIT_ARCH_*` by which the kernel tells a filter that a call is of this table.
    pub(crate) fn audit_arch(self) -> u32 {
        match self {
            Self::X86_64 => 0xc000_003e,
            Self::I386 => 0x4000_0003,
            Self::Aarch64 => 0xc000_00b7,
            Self::Arm => 0x4000_0028,
        }
    }

    pub(crate) fn is_32_bit(self) -> bool {
        matches!(self, Self::I386 | Self::Arm)
    }

    /// The numbers of its calls, by name.
    pub(crate) fn numbers(self) -> Result<BTreeMap<&'static str, u32>, ProfileError> {
        let text = match self {
            Self::X86_64 => include_str!("x86_64.txt"),
            Self::I386 => include_str!("i386.txt"),
            Self::Aarch64 => include_str!("aarch64.txt"),
            Self::Arm => include_str!("arm.txt"),
        };
        let mut numbers = BTreeMap::new();
        for line in lines(text) {
            let (name, number) = line.split_once(' ').ok_or_else(|| wrong(line))?;
            numbers.insert(name, number.parse::<u32>().map_err(|_| wrong(line))?);
        }
        Ok(numbers)
    }
}

/// The number that the next new system call will get.
pub(super) fn end(numbers: &BTreeMap<&str, u32>) -> u32 {
    numbers.values().filter(|number| **number < ARM_PRIVATE).max().map_or(0, |highest| highest + 1)
}

/// The 64-bit and the 32-bit table of each architecture.
#[cfg(test)]
pub(super) const PAIRS: [[Table; 2]; 2] = [[Table::X86_64, Table::I386], [Table::Aarch64, Table::Arm]];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_tables_end_with_the_same_kernel() {
        let ends = PAIRS.as_flattened().iter().map(|table| end(&table.numbers().unwrap()));
        assert_eq!(ends.collect::<Vec<_>>(), [470; 4]);
    }

    #[test]
    fn the_native_table_has_the_numbers_of_the_c_library() {
        let numbers = Table::NATIVE.numbers().unwrap();
        let ours = ["read", "openat", "clone", "socket"].map(|name| libc::c_long::from(numbers[name]));
        assert_eq!(ours, [libc::SYS_read, libc::SYS_openat, libc::SYS_clone, libc::SYS_socket]);
    }
}
