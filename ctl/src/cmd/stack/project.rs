//! Reads the Compose files that the command line names, and `ctl stack config`.

use std::process::ExitCode;

use ctl_client::Project;
use ctl_client::project::{self, By};

use crate::cmd::container::options::refused::{List, Refusal, Refused, switch};
use crate::error::{CommandError, Kind};
use crate::global::Global;
use crate::project_flags::ProjectFlags;
use crate::terminal::Enter;
use crate::{output, terminal};

/// Which Compose files to read
#[derive(Debug, Clone, clap::Args)]
pub(super) struct Files {
    /// As Compose has them.
    #[command(flatten)]
    flags: ProjectFlags,
    /// Make it the preview STACK-LABEL, which has its own hosts and data, and expires
    #[arg(long, value_name = "LABEL")]
    preview: Option<String>,
}

/// The name for a project's stack
#[derive(Debug, Clone, clap::Args)]
pub(super) struct Name {
    /// Stack name (default: `name` in the file, else the name of its directory)
    #[arg(conflicts_with = "project_name")]
    pub(super) stack: Option<String>,
}

impl Files {
    /// What the loader needs. `stack` is the name, if the command has it as an argument.
    pub(super) fn options(
        &self,
        global: &Global,
        stack: Option<String>,
    ) -> Result<compose::Options, CommandError> {
        let options = self.flags.after(global.project.as_ref()).options()?;

        Ok(compose::Options {
            project_name: stack.or(options.project_name.clone()),
            preview: self.preview.clone(),
            ..options
        })
    }
}

/// Merges and interpolates the files with the stack's variables. A folder with only a Dockerfile is offered a Compose file.
pub(super) async fn load(global: &Global, options: compose::Options) -> Result<Project, CommandError> {
    let target = global.into();
    let error = match project::load_for_deploy(&target, options.clone(), By::Hand).await {
        Ok(project) => return Ok(project),
        Err(error) => error,
    };

    let names_files = !options.files.is_empty() || options.environment.contains_key("COMPOSE_FILE");
    let directory = options.working_dir.join(options.project_dir.clone().unwrap_or_default());
    if names_files || error.kind != Kind::Invalid || compose::starter_file(&directory, false).is_none() {
        return Err(error);
    }

    let has_default_domain = !project::default_domain(&target).await.is_empty();
    let text = compose::starter_file(&directory, has_default_domain).unwrap_or_default();
    if !terminal::stdin_is_terminal() {
        let error = error
            .hint("this folder has a Dockerfile; to deploy that, save these lines as compose.yaml:")
            .hint("");
        return Err(text.lines().fold(error, CommandError::hint));
    }

    output::note(&format!("This folder has a Dockerfile, but no Compose file. This one would do:\n\n{text}"));
    if !terminal::agrees("Save it as compose.yaml?", Enter::Yes) {
        return Err(error);
    }
    let path = directory.join("compose.yaml");
    let saved = std::fs::File::create_new(&path)
        .and_then(|mut file| std::io::Write::write_all(&mut file, text.as_bytes()));
    saved.map_err(|error| CommandError::file(&path, &error))?;

    project::load_for_deploy(&target, options, By::Hand).await
}

/// Print the Compose model after merging and interpolation, as JSON
#[derive(Debug, clap::Args)]
pub struct ConfigArgs {
    /// The Compose files.
    #[command(flatten)]
    files: Files,
    /// Lay the stack's variables over the env files, as a deploy does; this asks the cluster
    #[arg(long)]
    with_variables: bool,
    /// Print only the names of the services
    #[arg(long)]
    services: bool,
    /// Only check the files, and print nothing but mistakes
    #[arg(long, short = 'q')]
    quiet: bool,
    /// Options of Docker's that are refused.
    #[command(flatten)]
    refused: Refused<OfConfig>,
    /// Its stack.
    #[command(flatten)]
    name: Name,
}

#[derive(Debug, Default)]
struct OfConfig;

impl List for OfConfig {
    const ALL: &'static [Refusal] = &[switch(
        "skip-interpolation",
        "files are checked and merged only after their variables are replaced",
    )];
}

/// `ctl stack config`.
pub(in crate::cmd) async fn print(global: &Global, args: ConfigArgs) -> Result<ExitCode, CommandError> {
    args.refused.check()?;
    let options = args.files.options(global, args.name.stack)?;
    let project = if args.with_variables { load(global, options).await? } else { Project::load(&options)? };

    output::warnings(project.warnings());
    let model = project.to_json();
    if args.services {
        model["services"].as_object().into_iter().flatten().for_each(|(name, _)| output::line(name));
    } else if !args.quiet {
        output::json(&model);
    }
    Ok(ExitCode::SUCCESS)
}
