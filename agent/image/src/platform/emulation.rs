//! Which platforms a host can run beside its own: the 32-bit one of its processor, and those for whose programs an
//! emulator is registered with `binfmt_misc`.

use std::sync::LazyLock;

use nix::sys::personality::{self, Persona};

use super::Platform;

safe_text::message_error! {
    /// This host can neither run nor emulate the platform of an image.
    UnsupportedPlatform
}

/// Where the kernel lists the interpreters of foreign programs.
const REGISTERED: &str = "/proc/sys/fs/binfmt_misc";

/// Processors, and the first 20 bytes of their ELF executables: class, byte order and machine differ.
const HEADERS: [(&str, &[u8; 20]); 9] = [
    ("amd64", b"\x7fELF\x02\x01\x01\0\0\0\0\0\0\0\0\0\x02\0\x3e\0"),
    ("arm64", b"\x7fELF\x02\x01\x01\0\0\0\0\0\0\0\0\0\x02\0\xb7\0"),
    ("386", b"\x7fELF\x01\x01\x01\0\0\0\0\0\0\0\0\0\x02\0\x03\0"),
    ("arm", b"\x7fELF\x01\x01\x01\0\0\0\0\0\0\0\0\0\x02\0\x28\0"),
    ("riscv64", b"\x7fELF\x02\x01\x01\0\0\0\0\0\0\0\0\0\x02\0\xf3\0"),
    ("ppc64le", b"\x7fELF\x02\x01\x01\0\0\0\0\0\0\0\0\0\x02\0\x15\0"),
    ("s390x", b"\x7fELF\x02\x02\x01\0\0\0\0\0\0\0\0\0\0\x02\0\x16"),
    ("mips64le", b"\x7fELF\x02\x01\x01\0\0\0\0\0\0\0\0\0\x02\0\x08\0"),
    ("loong64", b"\x7fELF\x02\x01\x01\0\0\0\0\0\0\0\0\0\x02\0\x02\x01"),
];

/// The personality of 32-bit programs, which arm64 refuses on a processor that cannot run them.
const PER_LINUX32: i32 = 8;

/// Whether the processor and the kernel run 32-bit programs. Apple's processors and many servers' do not.
static RUNS_32_BIT: LazyLock<bool> = LazyLock::new(|| {
    let has_kernel_support = || std::path::Path::new("/proc/sys/vm/mmap_rnd_compat_bits").exists();
    // A personality belongs to one thread, and ends with it.
    let try_personality = || personality::set(Persona::from_bits_retain(PER_LINUX32)).is_ok();
    let has_processor_support = || {
        std::thread::Builder::new().spawn(try_personality).is_ok_and(|thread| thread.join().unwrap_or(false))
    };
    cfg!(target_arch = "x86_64") || has_kernel_support() && has_processor_support()
});

impl Platform {
    /// The 32-bit platform that this host runs without an emulator, if it does.
    pub fn compat() -> Option<Self> {
        let architecture = container_spec::architecture::compat(std::env::consts::ARCH)?.to_owned();
        RUNS_32_BIT.then(|| Self { architecture, ..Self::host() })
    }

    /// The platforms whose programs this host runs at the moment, its own first.
    pub fn runnable() -> Vec<Self> {
        let host = Self::host();
        let files = std::fs::read_dir(REGISTERED).into_iter().flatten().flatten();
        let entries: Vec<String> =
            files.filter_map(|file| std::fs::read_to_string(file.path()).ok()).collect();
        let mut all = vec![host.clone()];
        for (architecture, header) in HEADERS.into_iter().filter(|(name, _)| *name != host.architecture) {
            let is_native = Self::compat().is_some_and(|compat| compat.architecture == architecture);
            if is_native || entries.iter().any(|entry| takes(entry, header)) {
                all.push(Self { architecture: architecture.to_owned(), ..host.clone() });
            }
        }
        all
    }

    /// Checks that this host can run programs of this platform.
    ///
    /// # Errors
    /// In words, with what to install.
    pub fn check_runnable(&self) -> Result<(), UnsupportedPlatform> {
        let host = Self::host();
        if host.admits(self) || Self::runnable().iter().any(|runnable| runnable.admits(self)) {
            Ok(())
        } else if self.os == host.os {
            Err(format!("this host is {host} and has no emulator for {self}; install qemu-user-static")
                .into())
        } else {
            Err(format!("this host is {host} and cannot run programs for {self}").into())
        }
    }
}

/// Whether an entry of `binfmt_misc` applies to a program that begins with `header`.
fn takes(entry: &str, header: &[u8]) -> bool {
    let field = |name: &str| entry.lines().find_map(|line| line.strip_prefix(name));
    let bytes = |name: &str| hex::decode(field(name)?).ok();
    let Some(magic) = bytes("magic ") else { return false };
    let mask = bytes("mask ").unwrap_or_else(|| vec![0xff; magic.len()]);
    let fits = magic.iter().zip(mask).zip(header).all(|((magic, mask), byte)| (magic ^ byte) & mask == 0);
    entry.starts_with("enabled") && field("offset ") == Some("0") && fits
}

#[cfg(test)]
mod tests {
    use super::*;

    const AARCH64: &str = "enabled\ninterpreter /usr/libexec/qemu-binfmt/aarch64-binfmt-P\nflags: POCF\noffset 0\n\
                           magic 7f454c460201010000000000000000000200b700\nmask ffffffffffffff00fffffffffffffffffeffffff\n";

    fn emulated(entry: &str) -> Vec<&str> {
        HEADERS.iter().filter(|(_, header)| takes(entry, *header)).map(|(name, _)| *name).collect()
    }

    #[test]
    fn an_entry_counts_for_its_processor_while_it_is_enabled() {
        assert_eq!(emulated(AARCH64), ["arm64"]);
        let python = "enabled\ninterpreter /usr/bin/python3.11\nflags: \noffset 0\nmagic a70d0d0a\n";
        for entry in
            [&AARCH64.replace("enabled", "disabled"), python, "enabled\n", "enabled\nextension .jar\n"]
        {
            assert!(emulated(entry).is_empty(), "{entry}");
        }
    }
}
