//! Processor architectures. Images and Docker use Go's names (`amd64`), nodes report the kernel's (`x86_64`).

#[cfg(not(all(any(target_arch = "x86_64", target_arch = "aarch64"), target_endian = "little")))]
compile_error!("Roadstead supports x86-64 and arm64 only: it has no seccomp tables for other architectures");

/// The kernel's name and the images' name, where they differ.
const NAMES: [(&str, &str); 2] = [("x86_64", "amd64"), ("aarch64", "arm64")];

/// This program's architecture, as images name it.
pub fn host() -> &'static str {
    image_name(std::env::consts::ARCH)
}

/// The architectures of nodes, each with the 32-bit one that it may run without an emulator, as images name them.
pub const SUPPORTED: [(&str, &str); 2] = [("amd64", "386"), ("arm64", "arm")];

/// The 32-bit architecture that goes with a node's, given either of its names.
pub fn compat(name: &str) -> Option<&'static str> {
    SUPPORTED.iter().find(|(wide, _)| *wide == image_name(name)).map(|(_, narrow)| *narrow)
}

/// The name that images use, given either name.
pub fn image_name(name: &str) -> &str {
    NAMES.iter().find(|(kernel, _)| *kernel == name).map_or(name, |(_, image)| image)
}

/// The name that the kernel uses, given either name.
pub fn kernel_name(name: &str) -> &str {
    NAMES.iter().find(|(_, image)| *image == name).map_or(name, |(kernel, _)| kernel)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn either_name_gives_the_other() {
        assert_eq!(["x86_64", "amd64", "riscv64"].map(image_name), ["amd64", "amd64", "riscv64"]);
        assert_eq!(["arm64", "aarch64", "riscv64"].map(kernel_name), ["aarch64", "aarch64", "riscv64"]);
    }
}
