//! Large holes take neither the disk nor time, wherever a file goes; and work on large files ends when nobody waits for it.

use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::Path;
use std::process::{Command, Stdio};

use itest::{programs, wait};

use super::{container, shell, text, with_agent};

const SIZE: u64 = 300 << 30;

/// Its length, and that it takes next to nothing.
fn check(file: &Path) {
    let found = std::fs::metadata(file).unwrap();
    assert!(found.len() == SIZE + 4 && found.blocks() < 100, "{} {}", found.len(), found.blocks());
    let mut end = [0; 4];
    std::fs::File::open(file).unwrap().read_exact_at(&mut end, SIZE).unwrap();
    assert_eq!(&end, b"end\n");
}

#[test]
fn a_hole_of_300_gib_stays_one_wherever_it_goes() {
    with_agent("holes", |solo, image, files| {
        let hole = files.join("hole");
        std::fs::File::create(&hole).unwrap().write_all_at(b"end\n", SIZE).unwrap();
        container(solo, image, "c", "mkdir /in", true);
        solo.ctl(&["container", "cp", text(&hole), "c:/in/hole"]);
        solo.ctl(&["container", "cp", "c:/in/hole", text(files.join("back"))]);
        check(&files.join("back"));
        // By GNU tar, both ways.
        let script = format!(
            "{ctl} container cp c:/in - | tar -xf - -C {files} && tar -S -cf - -C {files}/in hole | {ctl} container cp - c:/bin",
            ctl = shell(&solo.command(&[])),
            files = text(files),
        );
        programs::succeed(Command::new("bash").args(["-o", "pipefail", "-ec", &script]));
        check(&files.join("in/hole"));
        let exported = files.join("exported.tar");
        solo.ctl(&["container", "export", "-f", text(&exported), "c"]);
        solo.ctl(&["image", "import", text(&exported), "holes/imported:1"]);
        solo.ctl(&["container", "commit", "c", "holes/committed:1"]);
        let saved = files.join("saved.tar");
        solo.ctl(&["image", "save", "-o", text(&saved), "holes/committed:1"]);
        assert!(std::fs::metadata(&saved).unwrap().len() < 20 << 20);
        solo.ctl(&["image", "rm", "holes/committed:1"]);
        solo.ctl(&["image", "load", "-i", text(&saved)]);
        for name in ["holes/imported:1", "holes/committed:1"] {
            for path in ["/in/hole", "/bin/hole"] {
                let seen = solo.ctl(&[
                    "container",
                    "run",
                    "--rm",
                    name,
                    "/bin/busybox",
                    "stat",
                    "-c",
                    "%s %b",
                    path,
                ]);
                let (size, blocks) = seen.trim().split_once(' ').unwrap();
                assert_eq!(size, (SIZE + 4).to_string(), "{name} {path}");
                assert!(blocks.parse::<u64>().unwrap() < 100, "{name} {path}: {blocks} blocks");
            }
        }
    });
}

#[test]
fn what_nobody_waits_for_ends_and_leaves_nothing() {
    with_agent("leave", |solo, image, files| {
        // What no compressor is done with in a moment.
        let large = files.join("large");
        programs::succeed(Command::new("sh").args(["-c", "head -c 300M /dev/urandom >\"$0\""]).arg(&large));
        container(solo, image, "c", "mkdir /in", true);
        solo.ctl(&["container", "cp", text(&large), "c:/in/large"]);
        let exported = files.join("large.tar");
        solo.ctl(&["container", "export", "-f", text(&exported), "c"]);
        let data = solo.root().join("data/agent");
        let arriving = || {
            let folders = ["content/ingest", "snapshots/incoming"];
            let entries = folders.iter().flat_map(|folder| std::fs::read_dir(data.join(folder)).unwrap());
            entries.flatten().count()
        };
        for work in
            [&["container", "commit", "c", "left/1"][..], &["image", "import", text(&exported), "left/2"]]
        {
            let mut ctl = solo.command(work).stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
            wait::closely("it has begun", crate::SOON, || match arriving() {
                0 => Err("nothing arrives".to_owned()),
                _ => Ok(()),
            });
            ctl.kill().unwrap();
            ctl.wait().unwrap();
            wait::until("nothing arrives any more", wait::SOON, || match arriving() {
                0 => Ok(()),
                count => Err(format!("{work:?}: {count} arriving")),
            });
        }
        assert!(!solo.ctl(&["image", "ls"]).contains("left/"));
        let mut ctl = solo.command(&["container", "cp", text(&large), "c:/in/half"]).spawn().unwrap();
        wait::closely("ctl has read a part of the file", crate::SOON, || {
            let counts = std::fs::read_to_string(format!("/proc/{}/io", ctl.id())).unwrap();
            let read = counts.split_whitespace().nth(1).and_then(|bytes| bytes.parse::<u64>().ok());
            if read > Some(8 << 20) { Ok(()) } else { Err(counts) }
        });
        ctl.kill().unwrap();
        ctl.wait().unwrap();
        assert_eq!(solo.ctl(&["container", "exec", "c", "ls", "/in"]), "large\n", "half a file");
        // It runs again after the commit that was given up.
        assert_eq!(solo.ctl(&["container", "exec", "c", "echo", "here"]), "here\n");
    });
}
