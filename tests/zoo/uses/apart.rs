//! Uses that have containers of their own.

use std::fs::{DirEntry, Permissions};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::Path;

use itest::programs;

use super::{Done, Not, Trial, end_of, given, words};

/// Runs the software once more, uses it and removes it.
fn run(trial: &Trial<'_>, suffix: &str, options: &[&str], then: impl FnOnce(&str) -> Done) -> Done {
    let name = format!("{}-{suffix}", trial.name);
    let done = trial.run(&name, 1, options).and_then(|()| then(&name));
    trial.remove(&name);
    done
}

/// What is written is found.
fn keeps(trial: &Trial<'_>, name: &str) -> Done {
    if let Some(write) = &trial.software.write {
        trial.line(name, write)?;
        trial.finds(name)?;
    }
    Ok(())
}

/// What the first container prints, a second one reads on its standard input.
pub(super) fn backup(trial: &Trial<'_>) -> Done {
    let dump = given(trial.software.dump.as_ref())?;
    let load = given(trial.software.load.as_ref())?;
    let saved = trial.exec(&trial.name, dump, b"")?;
    run(trial, "copy", &[], |name| {
        trial.exec(name, load, &saved)?;
        trial.finds(name)
    })
}

/// Containers that print something and end.
pub(super) fn once(trial: &Trial<'_>) -> Done {
    if trial.software.once.is_empty() {
        return Err(Not::There);
    }
    for once in &trial.software.once {
        let image = trial.tagged(1);
        let line = [&["run", "--rm"], &words(&once.options)[..], &[&image], &words(&once.arguments)].concat();
        let output = trial.client.output(&line, b"");
        let said = programs::said(&output);
        let code = output.status.code();
        if code != Some(once.code) || !said.contains(&once.says) {
            return Err(Not::Working(format!("{}: {code:?}: {}", line.join(" "), end_of(&said))));
        }
    }
    Ok(())
}

/// As one of the host's users, with a folder of theirs.
pub(super) fn user(trial: &Trial<'_>) -> Done {
    let user = given(trial.software.user.as_ref())?;
    let id = user.split(':').next().and_then(|id| id.parse::<u32>().ok());
    let id =
        id.map(|id| if trial.client.is_rootless { itest::user::FIRST_SUBORDINATE_ID + id - 1 } else { id });
    on_host(trial, "user", &["--user", user], id, |name, folder| {
        keeps(trial, name)?;
        let strangers = |entry: &DirEntry| entry.metadata().is_ok_and(|file| Some(file.uid()) != id);
        match std::fs::read_dir(folder)?.flatten().find(strangers) {
            Some(file) => Err(Not::Working(format!("{file:?} is not the user's"))),
            None => Ok(()),
        }
    })
}

pub(super) fn read_only(trial: &Trial<'_>) -> Done {
    let folders = given(trial.software.temporary.as_ref())?;
    let mut options = vec!["--read-only"];
    options.extend(folders.iter().flat_map(|folder| ["--tmpfs", folder]));
    run(trial, "readonly", &options, |name| match trial.line(name, "echo x > /written") {
        Ok(_) => Err(Not::Working("the root can be written to".to_owned())),
        Err(_) => keeps(trial, name),
    })
}

/// It works within them, and can see how much memory it has: databases and JVMs size themselves by that.
pub(super) fn limits(trial: &Trial<'_>) -> Done {
    if trial.client.is_rootless {
        return Err(Not::There);
    }
    let memory = &trial.software.memory;
    run(trial, "limits", &["--memory", memory, "--cpus", "1"], |name| {
        let files =
            "cat /sys/fs/cgroup/memory.max /sys/fs/cgroup/memory/memory.limit_in_bytes 2>/dev/null; true";
        let seen = trial.line(name, files)?;
        let wanted = memory.trim_end_matches('m').parse::<u64>().map_or(0, |number| number << 20);
        if seen != wanted.to_string() {
            return Err(Not::Working(format!("it sees a limit of {seen:?} bytes for {memory}")));
        }
        keeps(trial, name)
    })
}

/// A folder of the host, written from both sides.
pub(super) fn bind(trial: &Trial<'_>) -> Done {
    let data = given(trial.software.data.as_ref())?;
    on_host(trial, "bind", &[], None, |name, folder| {
        keeps(trial, name)?;
        if std::fs::read_dir(folder)?.next().is_none() {
            return Err(Not::Working("the host sees nothing in its folder".to_owned()));
        }
        std::fs::write(folder.join("from-host"), "ahoy")?;
        let seen = trial.line(name, &format!("cat {data}/from-host"))?;
        if seen == "ahoy" { Ok(()) } else { Err(Not::Working(format!("it reads {seen:?}"))) }
    })
}

/// Runs the software with its data in a folder of the host, which belongs to this user, or everybody may write to.
fn on_host(
    trial: &Trial<'_>,
    suffix: &str,
    options: &[&str],
    owner: Option<u32>,
    then: impl FnOnce(&str, &Path) -> Done,
) -> Done {
    let name = format!("{}-{suffix}", trial.name);
    let folder = trial.folder.join(suffix);
    std::fs::create_dir_all(&folder)?;
    let id = owner.or(trial.client.is_rootless.then_some(itest::user::ID));
    std::os::unix::fs::chown(&folder, id, id)?;
    std::fs::set_permissions(&folder, Permissions::from_mode(if owner.is_some() { 0o755 } else { 0o777 }))?;
    let mount = trial.software.data.as_ref().map(|data| format!("{}:{data}", folder.display()));
    let done = trial.run_on(&name, 1, options, mount.as_deref()).and_then(|()| then(&name, &folder));
    trial.remove(&name);
    done
}
