//! The tables of system calls: x86-64 and arm64 each have one for 64-bit programs and one for 32-bit programs. Pure.

use std::collections::BTreeMap;

use oci_spec::runtime::Arch;

/// Where the private calls of 32-bit arm begin, far behind all other numbers.
const ARM_PRIVATE: u32 = 0xf_0000;
/// Above the numbers of all other calls.
const MAX_NUMBER: u32 = 1024;
/// Calls of 32-bit arm that profiles name and that the crate `syscalls` lacks.
const ARM_EXTRA_CALLS: [(&str, u32); 4] = [
    ("sync_file_range2", 341),
    ("breakpoint", ARM_PRIVATE + 1),
    ("cacheflush", ARM_PRIVATE + 2),
    ("set_tls", ARM_PRIVATE + 5),
];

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
    pub(crate) fn numbers(self) -> BTreeMap<&'static str, u32> {
        let name = |number: usize| match self {
            Self::X86_64 => Some(syscalls::x86_64::Sysno::new(number)?.name()),
            Self::I386 => Some(syscalls::x86::Sysno::new(number)?.name().trim_start_matches("r#")),
            Self::Arm => Some(syscalls::arm::Sysno::new(number)?.name()),
            // Only 32-bit programs have these calls for 64-bit times, but the crate lists them here too.
            Self::Aarch64 if (403..=423).contains(&number) => None,
            Self::Aarch64 => match syscalls::aarch64::Sysno::new(number)?.name() {
                "fstatat" => Some("newfstatat"),
                name => Some(name),
            },
        };
        let calls = (0..MAX_NUMBER).filter_map(|number| Some((name(number as usize)?, number)));
        calls.chain(ARM_EXTRA_CALLS.into_iter().filter(|_| self == Self::Arm)).collect()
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
    fn the_tables_have_the_calls_of_linux_under_the_names_that_profiles_use() {
        assert_eq!(PAIRS.map(|pair| pair.map(|table| table.numbers().len())), [[383, 459], [325, 426]]);
        assert_eq!(Table::I386.numbers()["break"], 17);
        assert_eq!(Table::Aarch64.numbers()["newfstatat"], 79);
        assert_eq!(Table::Arm.numbers()["set_tls"], 0xf_0005);
    }

    #[test]
    fn all_tables_end_with_the_same_kernel() {
        let ends = PAIRS.as_flattened().iter().map(|table| end(&table.numbers()));
        assert_eq!(ends.collect::<Vec<_>>(), [470; 4]);
    }

    #[test]
    fn the_native_table_has_the_numbers_of_the_c_library() {
        let numbers = Table::NATIVE.numbers();
        let ours = ["read", "openat", "clone", "socket"].map(|name| libc::c_long::from(numbers[name]));
        assert_eq!(ours, [libc::SYS_read, libc::SYS_openat, libc::SYS_clone, libc::SYS_socket]);
    }
}
