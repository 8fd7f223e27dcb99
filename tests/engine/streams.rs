//! Standard streams by their names: images send their log files to `/dev/stdout`, also for programs that give up being root.

use itest::host::Host;
use itest::registry::{ADDRESS, Registry};
use itest::solo::Solo;
use itest::wait;

use crate::{SOON, scratch};

/// Writes by each name, as who it is and then as somebody else.
const BY_NAME: &str = r#"
    say='echo "$AS $(id -u)" >/dev/stdout; echo "$AS $(id -u)" >>/dev/stderr; echo "$AS $(id -u)" >/proc/self/fd/1'
    AS=direct sh -c "$say"
    [ "$(id -u)" != 0 ] || AS=changed /bin/busybox su -s /bin/sh nobody -c "$say""#;

fn lines(text: &str) -> Vec<&str> {
    let mut lines: Vec<&str> = text.lines().map(|line| line.trim_end_matches('\r')).collect();
    lines.sort_unstable();
    lines
}

#[test]
fn streams_are_opened_by_name_whoever_the_program_has_become() {
    let host = Host::new("names");
    let dir = scratch();
    let _registry = Registry::with_busybox(&host, dir.path());
    let solo = Solo::start(&host, dir.path());
    let image = format!("{ADDRESS}/busybox:1");
    let root = ["changed 65534"; 3];
    let user = ["direct 1000"; 3];
    let root = [&root[..], &["direct 0"; 3]].concat();

    for (options, wanted) in
        [(&[][..], &root[..]), (&["--userns", "host"], &root), (&["--user", "1000"], &user)]
    {
        for terminal in [&[][..], &["--tty"]] {
            let run =
                [&["run", "-d", "--name", "c"], options, terminal, &[&image, "sh", "-c", BY_NAME]].concat();
            solo.ctl(&run);
            solo.ctl(&["wait", "c"]);
            let log = itest::programs::said(&solo.try_ctl(&["logs", "c"]));
            assert_eq!(lines(&log), wanted, "{options:?} {terminal:?}");
            solo.ctl(&["rm", "c"]);
        }
        solo.ctl(&[&["run", "-d", "--name", "c"], options, &[&image, "sleep", "1000"]].concat());
        let said = itest::programs::said(&solo.try_ctl(&["exec", "c", "sh", "-c", BY_NAME]));
        assert_eq!(lines(&said), wanted, "exec {options:?}");
        solo.ctl(&["rm", "--force", "c"]);
    }
}

#[test]
fn input_is_opened_by_name_too() {
    let host = Host::new("input");
    let dir = scratch();
    let _registry = Registry::with_busybox(&host, dir.path());
    let solo = Solo::start(&host, dir.path());
    let image = format!("{ADDRESS}/busybox:1");
    let script = "/bin/busybox su -s /bin/sh nobody -c 'cat /dev/stdin'";
    let mut command = solo.command(&["run", "--rm", "-i", &image, "sh", "-c", script]);
    let output = itest::programs::output_of(&mut command, b"by name");
    assert_eq!(output.stdout, b"by name", "{}", itest::programs::said(&output));
    wait::until("it is gone", SOON, || {
        let all = solo.ctl(&["ps", "-aq"]);
        if all.is_empty() { Ok(()) } else { Err(all) }
    });
}
