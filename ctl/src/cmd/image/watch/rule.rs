//! The rules in a canonical Compose service's `develop.watch`.

use std::path::{Path, PathBuf};

use dockerignore::Patterns;
use proto::v1::ExecSpec;
use serde_json::Value;

use crate::cmd::image::build::compose::entries;
use crate::error::{CommandError, Kind};
use crate::output;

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
    Sync { target: PathBuf, exec: Option<ExecSpec> },
    Restart,
    Rebuild,
}

/// The rules of service `name`.
pub(super) fn of(name: &str, service: &Value) -> Result<Vec<Rule>, CommandError> {
    let rules = service["develop"]["watch"].as_array().into_iter().flatten().enumerate();
    let read = |(index, rule): (usize, &Value)| {
        let rule = Rule::read(name, rule, &service["build"]);
        rule.map_err(|why| CommandError::new(Kind::Invalid, format!("{name}: develop.watch[{index}]: {why}")))
    };
    rules.map(read).collect()
}

impl Rule {
    fn read(name: &str, rule: &Value, build: &Value) -> Result<Self, String> {
        let path = PathBuf::from(rule["path"].as_str().ok_or("path is missing")?);
        let sync = |exec| match rule["target"].as_str().map(PathBuf::from) {
            Some(target) if target.is_absolute() => Ok(Action::Sync { target, exec }),
            _ => Err("target must be an absolute path in the container".to_owned()),
        };
        let action = match rule["action"].as_str().unwrap_or_default() {
            "sync" => sync(None)?,
            "sync+exec" => sync(Some(exec(&rule["exec"])?))?,
            "restart" => Action::Restart,
            "rebuild" if build.is_null() => return Err("rebuild needs a service with `build`".to_owned()),
            "sync+restart" if build.is_null() => {
                return Err(
                    "a task cannot restart with copied files; use sync+exec to reload, or add `build`"
                        .to_owned(),
                );
            }
            "sync+restart" => {
                let path = path.display();
                output::warnings(&[format!(
                    "{name}: a task cannot restart with copied files, so changes in {path} rebuild the image"
                )]);
                Action::Rebuild
            }
            "rebuild" => Action::Rebuild,
            other => {
                return Err(format!(
                    "action {other:?} is not one of sync, sync+exec, sync+restart, restart, rebuild"
                ));
            }
        };
        let ignore = Patterns::new(NOISE.map(str::to_owned).into_iter().chain(list(&rule["ignore"])?));
        let context = build["context"].as_str().map(PathBuf::from).and_then(|context| {
            let text = std::fs::read_to_string(context.join(".dockerignore")).ok()?;
            Some((context, Patterns::parse(&text).ok()?))
        });
        Ok(Self {
            path,
            action,
            initial_sync: rule["initial_sync"] == true || rule["x-initialSync"] == true,
            ignore: ignore.map_err(|why| format!("ignore: {why}"))?,
            include: Patterns::new(list(&rule["include"])?).map_err(|why| format!("include: {why}"))?,
            context,
        })
    }

    /// Whether something below the rule's path is ignored.
    pub(super) fn ignores(&self, relative: &Path) -> bool {
        let of_build = self.context.as_ref().is_some_and(|(context, patterns)| {
            let whole = self.path.join(relative);
            whole.strip_prefix(context).is_ok_and(|inside| patterns.exclude(&inside.to_string_lossy()))
        });
        of_build || self.ignore.exclude(&relative.to_string_lossy())
    }

    /// Whether something in an ignored directory may be watched all the same.
    pub(super) fn has_exceptions(&self) -> bool {
        self.ignore.have_exceptions()
            || self.context.as_ref().is_some_and(|(_, patterns)| patterns.have_exceptions())
    }

    pub(super) fn includes(&self, relative: &Path) -> bool {
        self.include.is_empty() || self.include.exclude(&relative.to_string_lossy())
    }
}

fn list(value: &Value) -> Result<Vec<String>, String> {
    if value.is_null() { Ok(Vec::new()) } else { entries(value) }
}

fn exec(hook: &Value) -> Result<ExecSpec, String> {
    let command = match &hook["command"] {
        Value::String(line) => vec!["sh".to_owned(), "-c".to_owned(), line.clone()],
        words => list(words)?,
    };
    if command.is_empty() {
        return Err("sync+exec needs exec.command".to_owned());
    }
    let text = |key: &str| hook[key].as_str().unwrap_or_default().to_owned();
    let mut env = list(&hook["environment"])?;
    env.retain(|variable| variable.contains('='));
    let user = text("user");
    let working_dir = text("working_dir");
    let privileged = hook["privileged"] == true;
    Ok(ExecSpec { command, env, user, working_dir, privileged, ..ExecSpec::default() })
}
