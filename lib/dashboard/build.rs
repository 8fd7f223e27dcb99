//! Embeds xterm.js if `./fetch` has installed it. Without it the embedded files are empty, and there is no terminal.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

fn main() -> std::io::Result<()> {
    // Naming a path that does not exist would run this in every build.
    println!("cargo::rerun-if-changed=.");
    let out = PathBuf::from(std::env::var_os("OUT_DIR").unwrap_or_default());
    for (directory, name) in
        [("xterm/lib", "xterm.mjs"), ("xterm/css", "xterm.css"), ("addon-fit/lib", "addon-fit.mjs")]
    {
        let content = match std::fs::read(Path::new("node_modules/@xterm").join(directory).join(name)) {
            Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
            read => read?,
        };
        std::fs::write(out.join(name), content)?;
    }
    Ok(())
}
