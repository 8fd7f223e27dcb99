//! Mirrors between two real directories.

use std::process::Command;

use super::*;

/// Creates what a careless copy loses.
pub(crate) const ODD_FILES: &str = "mkdir -p d; echo a >a; ln a d/link; ln -s /etc/passwd symlink; mkfifo fifo
    truncate -s 50M hole; echo end >>hole; cp /bin/true capable; setcap cap_net_raw+ep capable
    setfacl -m u:5:r a; setfattr -n user.key -v value a; cp /bin/true setuid; chown 9:9 setuid; chmod 6755 setuid
    echo new >'line
break'; chown 70:71 . d; chmod 710 .";
/// Prints all of that.
pub(crate) const DESCRIBE: &str = "find . ! -type d -printf '%p %y %U:%G %m %n %s %l %T@\\n' | sort
    find . -type d -printf '%p %U:%G %m\\n' | sort; getcap capable; getfacl -n a; getfattr -d a; cat a d/link
    test $(du -k hole | cut -f1) -lt 1000";

fn sh(dir: &Path, script: &str) -> String {
    let output = Command::new("sh").args(["-ec", script]).current_dir(dir).output().unwrap();
    assert!(output.status.success(), "{script}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

#[tokio::test]
async fn metadata_arrives_and_so_does_a_change_that_keeps_size_and_time() {
    let dir = tempfile::tempdir_in("/var/tmp").unwrap();
    sh(dir.path(), "mkdir from to; echo stale >to/stale");
    let source = Directory { path: dir.path().join("from"), scratch: dir.path().to_owned() };
    let target = dir.path().join("to");
    sh(&source.path, ODD_FILES);
    sh(&source.path, "mkdir becomes-a-file; touch becomes-a-file/inner becomes-a-directory");
    let mut mirror = Mirror::new(target.clone());
    mirror.pass(&source, source.clock_ms().await.unwrap(), false).await.unwrap();
    assert_eq!(sh(&target, DESCRIBE), sh(&source.path, DESCRIBE));

    sh(&source.path, "touch -r a ../time; echo b >a; touch -r ../time a; rm -r fifo becomes-*");
    sh(&source.path, "mkdir becomes-a-directory; touch becomes-a-file becomes-a-directory/inner");
    mirror.pass(&source, source.clock_ms().await.unwrap(), true).await.unwrap();
    assert_eq!(sh(&target, DESCRIBE), sh(&source.path, DESCRIBE));
    assert_eq!(sh(&target, "cat a"), "b\n");
}
