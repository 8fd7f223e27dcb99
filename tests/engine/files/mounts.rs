//! `cp` into and out of what is mounted into a container: the usual way to fill a volume before anything runs in it.

use super::{text, with_agent};

#[test]
fn volumes_and_binds_are_filled_before_their_container_runs() {
    with_agent("fill", |solo, image, files| {
        let file = files.join("new");
        let bound = files.join("bound");
        std::fs::write(&file, "new\n").unwrap();
        std::fs::create_dir(&bound).unwrap();
        let bind = format!("{}:/bound", text(&bound));
        let mounts = ["-v", "data:/etc", "-v", "more:/not/in/the/image", "-v", &bind, "--tmpfs", "/scratch"];
        let create = ["container", "create", "--name", "c", "--read-only"];
        solo.ctl(&[&create[..], &mounts, &[image, "sleep", "1000"]].concat());
        let copies = |targets: &[&str]| {
            for target in targets {
                solo.ctl(&["container", "cp", text(&file), &format!("c:{target}/new")]);
                solo.ctl(&["container", "cp", &format!("c:{target}/new"), text(files.join("back"))]);
                assert_eq!(std::fs::read_to_string(files.join("back")).unwrap(), "new\n", "{target}");
            }
        };
        copies(&["/etc", "/not/in/the/image", "/bound"]);
        assert_eq!(std::fs::read_to_string(bound.join("new")).unwrap(), "new\n");
        // It would be gone at the start.
        let (_, said) = solo.refused(&["container", "cp", text(&file), "c:/scratch/new"]);
        assert!(said.contains("start it first"), "{said}");
        solo.ctl(&["container", "start", "c"]);
        let seen =
            solo.ctl(&["container", "exec", "c", "cat", "/etc/new", "/not/in/the/image/new", "/bound/new"]);
        assert_eq!(seen, "new\n".repeat(3));
        // The image's own files were in the volume first.
        assert!(solo.ctl(&["container", "exec", "c", "ls", "/etc"]).contains("passwd"));
        copies(&["/scratch", "/etc", "/bound"]);
        solo.ctl(&["container", "rm", "-f", "c"]);
        // A bind that is gone keeps nobody from the other files.
        solo.ctl(&[&["container", "create", "--name", "d"], &mounts[..], &[image, "true"]].concat());
        std::fs::remove_dir_all(&bound).unwrap();
        solo.ctl(&["container", "cp", "d:/etc/new", text(files.join("last"))]);
        assert_eq!(std::fs::read_to_string(files.join("last")).unwrap(), "new\n");
    });
}
