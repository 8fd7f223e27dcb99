//! Processor architectures. Images and Docker use Go's names (`amd64`), nodes report the kernel's (`x86_64`).

/// The kernel's name and the images' name, where they differ.
const NAMES: [(&str, &str); 2] = [("x86_64", "amd64"), ("aarch64", "arm64")];

/// This program's architecture, as images name it.
pub fn host() -> &'static str {
    image_name(std::env::consts::ARCH)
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
