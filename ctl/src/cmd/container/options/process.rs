//! The program of a container: what is run, as whom, where, with which
//! variables, how it is ended, and what its standard input is.

use std::path::PathBuf;
use std::time::Duration;

use container_spec::isolation::Isolation;
use container_spec::task::TaskOptions;
use proto::v1::ContainerSpec;

use super::notation;
use super::shared::{replace, set};
use crate::cmd::service::spec;
use crate::error::{CommandError, Kind};

/// What runs in the container.
#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Process")]
pub(in crate::cmd::container) struct Process {
    /// Keep standard input open
    #[arg(long, short = 'i')]
    pub(in crate::cmd::container) interactive: bool,
    /// Allocate a pseudo-terminal (TTY)
    #[arg(long, short = 't')]
    pub(in crate::cmd::container) tty: bool,
    /// Set an environment variable: NAME=VALUE
    #[arg(long, short = 'e', value_name = "VARIABLE", value_parser = notation::env)]
    env: Vec<String>,
    /// Read environment variables from a file, one per line
    #[arg(long, value_name = "FILE")]
    env_file: Vec<PathBuf>,
    /// Override the image's entrypoint
    #[arg(long)]
    entrypoint: Option<String>,
    /// Time to wait for the container to stop before killing it, such as 30 or 2m (default 10s); -1 waits indefinitely
    #[arg(long, value_name = "DURATION", value_parser = notation::grace, allow_hyphen_values = true)]
    stop_timeout: Option<u32>,
    /// Set a label: KEY=VALUE
    #[arg(long, short = 'l', value_parser = spec::label)]
    label: Vec<(String, String)>,
    /// Read labels from a file, one per line
    #[arg(long, value_name = "FILE")]
    label_file: Vec<PathBuf>,
}

/// How the program runs, in a container or in the tasks of a service.
#[derive(Debug, Clone, Default, clap::Args)]
#[command(next_help_heading = "Process")]
pub(super) struct Program {
    /// Run as this user: UID[:GID], or a user name defined in the image
    #[arg(long, short = 'u')]
    user: Option<String>,
    /// Add a supplementary group: a GID, or a group name defined in the image
    #[arg(long, value_name = "GROUP")]
    group_add: Vec<String>,
    /// Working directory inside the container
    #[arg(long, short = 'w')]
    workdir: Option<String>,
    /// Signal that stops the container (default: the image's stop signal, or SIGTERM)
    #[arg(long, value_name = "SIGNAL")]
    stop_signal: Option<String>,
    /// Run an init process as PID 1 that reaps zombies and forwards signals
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true", value_name = "BOOL", hide_possible_values = true)]
    init: Option<bool>,
    /// Set an annotation for other tools to read: KEY=VALUE
    #[arg(long, value_parser = spec::label)]
    annotation: Vec<(String, String)>,
}

impl Program {
    pub(super) fn change(&self, container: &mut ContainerSpec, isolation: &mut Isolation) {
        set(&mut container.user, self.user.as_ref());
        set(&mut container.working_dir, self.workdir.as_ref());
        set(&mut isolation.init, self.init.as_ref());
        set(&mut isolation.stop_signal, self.stop_signal.as_ref());
        replace(&mut isolation.groups, &self.group_add, Clone::clone);
        isolation.annotations.extend(self.annotation.iter().cloned());
    }
}

impl Process {
    pub(super) fn fill(
        self,
        container: &mut ContainerSpec,
        options: &mut TaskOptions,
    ) -> Result<(), CommandError> {
        options.terminal = self.tty;
        options.stdin = self.interactive;
        options.stop_grace = self.stop_timeout.map(|seconds| Duration::from_secs(seconds.into()));
        container.entrypoint = self.entrypoint.into_iter().collect();
        // What is given by name goes over what comes from a file.
        container.env = variables_of(&self.env_file)?;
        container.env.extend(self.env);
        container.labels = from_files(&self.label_file, |line| {
            Some(notation::name_in(line).and_then(|_| spec::label(line)))
        })?
        .into_iter()
        .collect();
        container.labels.extend(self.label);
        Ok(())
    }
}

/// The variables that some files set.
pub(in crate::cmd) fn variables_of(files: &[PathBuf]) -> Result<Vec<String>, CommandError> {
    from_files(files, |line| variable(line).transpose())
}

/// What the lines of some files mean; the first that means nothing is named.
fn from_files<T>(
    files: &[PathBuf],
    read: impl Fn(&str) -> Option<Result<T, String>>,
) -> Result<Vec<T>, CommandError> {
    let mut all = Vec::new();
    for path in files {
        let lines = notation::lines_of(path).map_err(|message| CommandError::new(Kind::Usage, message))?;
        for value in lines.iter().filter_map(|line| read(line)) {
            all.push(value.map_err(|message| {
                CommandError::new(Kind::Usage, format!("{}: {message}", path.display()))
            })?);
        }
    }
    Ok(all)
}

/// A line of a file of variables. A name alone takes its value from here, and is nothing where it has none.
fn variable(line: &str) -> Result<Option<String>, String> {
    let name = notation::name_in(line)?;
    match line.contains('=') {
        true => Ok(Some(line.to_owned())),
        false => Ok(std::env::var(name).ok().map(|value| format!("{name}={value}"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_without_a_value_takes_it_from_here() {
        assert_eq!(variable("A=b=c"), Ok(Some("A=b=c".into())));
        assert_eq!(variable("NO_SUCH_VARIABLE_HERE"), Ok(None));
        let here = std::env::var("PATH").map(|path| Some(format!("PATH={path}")));
        assert_eq!(variable("PATH"), here.map_err(|error| error.to_string()));
        assert!(variable("a b=c").is_err() && variable("=c").is_err());
    }

    #[test]
    fn a_bad_line_names_its_file() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), "A=1\nb c=2\n").unwrap();
        let files = [file.path().to_owned()];
        let error = from_files(&files, |line| variable(line).transpose()).unwrap_err();
        assert!(error.message.contains(&*file.path().to_string_lossy()), "{error}");
    }
}
