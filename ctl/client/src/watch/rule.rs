//! The rules in a Compose service's `develop.watch`.

#[cfg(test)]
pub(super) mod tests;

use std::path::{Path, PathBuf};

use container_spec::windows::slashed;
use dockerignore::Patterns;
use proto::v1::ExecSpec;

use crate::error::{CommandError, Kind};
use crate::input;
use crate::project::model::{Build, Hook, Service, WatchAction, WatchRule};

/// Git's files, and what editors write beside the file that is edited.
const NOISE: [&str; 7] = ["**/.git", "**/*~", "**/.*.sw?", "**/4913", "**/.#*", "**/#*#", "**/*___jb_*___"];

#[derive(Debug)]
pub(super) struct Rule {
    /// A file or a directory.
    pub(super) path: PathBuf,
    pub(super) action: Action,
    pub(super) initial_sync: bool,
    /// Relative to `path`.
    ignore: Patterns,
    include: Patterns,
    /// The build context, and its `.dockerignore`.
    context: Option<(PathBuf, Patterns)>,
}

#[derive(Debug)]
pub(super) enum Action {
    Sync {
        target: PathBuf,
        exec: Option<ExecSpec>,
    },
    Restart,
    Rebuild,
    /// Of a project's folder that is mounted at `target`.
    Merge {
        target: PathBuf,
    },
}

/// The rules of service `name`.
pub(super) fn of(name: &str, service: &Service, warn: impl Fn(&str)) -> Result<Vec<Rule>, CommandError> {
    let mut rules = Vec::new();
    for (index, written) in service.develop.watch.iter().enumerate() {
        let rule = Rule::read(written, service.build.as_ref()).map_err(|why| {
            CommandError::new(Kind::Invalid, format!("{name}: develop.watch[{index}]: {why}"))
        })?;
        if matches!(written.action, Some(WatchAction::SyncRestart)) {
            let path = rule.path.display();
            warn(&format!(
                "{name}: a task cannot restart with copied files, so changes in {path} rebuild the image"
            ));
        }
        rules.push(rule);
    }
    Ok(rules)
}

impl Rule {
    /// For a path of the project that nodes have a copy of. A container keeps the single file that it has mounted, so that takes a deploy.
    pub(super) fn of_mount(mount: &compose::ProjectMount) -> Option<Self> {
        let action = if mount.source.is_file() {
            Action::Rebuild
        } else {
            Action::Merge { target: mount.target.clone().into() }
        };
        Some(Self {
            path: mount.source.clone(),
            action,
            initial_sync: false,
            ignore: Patterns::new(NOISE).ok()?,
            include: Patterns::default(),
            context: None,
        })
    }

    fn read(rule: &WatchRule, build: Option<&Build>) -> Result<Self, String> {
        let path = rule.path.clone().ok_or("path is missing")?;
        let sync = |exec| match &rule.target {
            Some(target) if target.starts_with('/') => Ok(Action::Sync { target: target.into(), exec }),
            _ => Err("target must be an absolute path in the container".to_owned()),
        };
        let action = match rule.action.ok_or("action is missing")? {
            WatchAction::Sync => sync(None)?,
            WatchAction::SyncExec => sync(Some(exec(&rule.exec)?))?,
            WatchAction::Restart => Action::Restart,
            WatchAction::Rebuild | WatchAction::SyncRestart if build.is_some() => Action::Rebuild,
            WatchAction::Rebuild => return Err("rebuild needs a service with `build`".to_owned()),
            WatchAction::SyncRestart => {
                let why = "a task cannot restart with copied files; use sync+exec to reload, or add `build`";
                return Err(why.to_owned());
            }
        };
        let ignore = Patterns::new(NOISE.map(str::to_owned).into_iter().chain(rule.ignore.clone()));
        let context = build.and_then(|build| build.context.as_ref()).map(PathBuf::from).and_then(|context| {
            let text = input::read_text(context.join(".dockerignore")).ok()?;
            Some((context, Patterns::parse(&text).ok()?))
        });
        Ok(Self {
            path,
            action,
            initial_sync: rule.initial_sync,
            ignore: ignore.map_err(|why| format!("ignore: {why}"))?,
            include: Patterns::new(&rule.include).map_err(|why| format!("include: {why}"))?,
            context,
        })
    }

    /// Whether something below the rule's path is ignored.
    pub(super) fn ignores(&self, relative: &Path) -> bool {
        let of_build = self.context.as_ref().is_some_and(|(context, patterns)| {
            let whole = self.path.join(relative);
            whole.strip_prefix(context).is_ok_and(|inside| patterns.exclude(&slashed(inside)))
        });
        of_build || self.ignore.exclude(&slashed(relative))
    }

    /// Whether something in an ignored directory may be watched all the same.
    pub(super) fn has_exceptions(&self) -> bool {
        self.ignore.have_exceptions()
            || self.context.as_ref().is_some_and(|(_, patterns)| patterns.have_exceptions())
    }

    pub(super) fn includes(&self, relative: &Path) -> bool {
        self.include.is_empty() || self.include.exclude(&slashed(relative))
    }
}

fn exec(hook: &Hook) -> Result<ExecSpec, String> {
    if hook.command.is_empty() {
        return Err("sync+exec needs exec.command".to_owned());
    }
    Ok(ExecSpec {
        command: hook.command.clone(),
        env: hook.environment.iter().map(|(name, value)| format!("{name}={value}")).collect(),
        user: hook.user.clone(),
        working_dir: hook.working_dir.clone(),
        privileged: hook.privileged,
        ..ExecSpec::default()
    })
}
