//! Stand-ins for the official images, under their names: the zoo's, and the host's static busybox.

use std::path::Path;
use std::process::Command;

use crate::dev::Dev;
use crate::{image, programs};

/// Puts the image on a node: the cluster's first, or the one that `node` names (`--node NAME`).
pub fn provide(dev: &Dev<'_>, node: &[&str], name: &str) {
    let tests = Path::new(env!("CARGO_MANIFEST_DIR"));
    let image = |arguments: &[&str]| dev.ctl(&[&["image"], arguments, node].concat());
    let software = name.split(':').next().unwrap_or(name);
    if software == "busybox" {
        let file = dev.root().join("busybox.tar.gz");
        std::fs::write(&file, busybox()).expect("/tmp is writable");
        image(&["import", &file.display().to_string(), name]);
        return;
    }
    let archive = programs::succeed(Command::new(tests.join("zoo/build")).arg(software));
    image(&["load", "--quiet", "--input", archive.trim()]);
    // Where the examples use more of the official image than the zoo's has, a Dockerfile here adds it.
    let additions = tests.join("examples").join(software);
    if additions.is_dir() {
        image(&["build", "--quiet", "--tag", name, &additions.display().to_string()]);
    } else {
        image(&["tag", &format!("localhost/zoo/{software}:1"), name]);
    }
}

/// A layer with all applets.
pub fn busybox() -> Vec<u8> {
    let mut tree = image::busybox_tree(&["bin"]);
    let listed = programs::succeed(Command::new("busybox").arg("--list"));
    for applet in listed.lines().filter(|applet| *applet != "busybox") {
        tree.link(&format!("bin/{applet}"), "busybox");
    }
    tree.image(&["sh"]).layer
}
