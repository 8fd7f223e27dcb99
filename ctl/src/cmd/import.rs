//! `ctl import swarm` writes stack files for what runs on a Docker Swarm. `ctl import FILE` is `ctl image import`.

pub(super) mod docker;
mod fields;
mod service;
mod stack;
mod yaml;

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use self::stack::{Configs, Stack};
use super::image;
use crate::error::{CommandError, Kind};
use crate::global::Global;
use crate::output;

/// Create an image from a tar archive, or stack files from a Docker Swarm
#[derive(Debug, clap::Args)]
#[command(subcommand_negates_reqs = true, disable_help_subcommand = true, arg_required_else_help = true)]
#[command(
    override_usage = "ctl import [OPTIONS] <FILE> [IMAGE]\n       ctl import swarm [OPTIONS] [STACK]..."
)]
pub struct Args {
    #[command(flatten)]
    options: image::import::Options,
    /// Tar archive of a file system, or - for standard input; then a name for the new image
    // One argument for both, so that an image named "swarm" does not start the subcommand.
    #[arg(value_names = ["FILE", "IMAGE"], num_args = 1..=2, required = true)]
    operands: Vec<OsString>,
    #[command(subcommand)]
    command: Option<Command>,
}

#[derive(Debug, clap::Subcommand)]
enum Command {
    /// Read a running Docker Swarm and print a Compose file for each of its stacks
    Swarm(SwarmArgs),
}

#[derive(Debug, clap::Args)]
struct SwarmArgs {
    /// Docker API of a Swarm manager: unix://PATH, ssh://[USER@]HOST[:PORT], or tcp://HOST:PORT without TLS
    #[arg(
        long,
        short = 'H',
        env = "DOCKER_HOST",
        default_value = "unix:///var/run/docker.sock",
        value_name = "URL"
    )]
    host: String,
    /// Write DIRECTORY/STACK/compose.yaml and the stack's configs, instead of printing
    #[arg(long, value_name = "DIRECTORY")]
    dir: Option<PathBuf>,
    /// Import only these stacks (default: all)
    #[arg(value_name = "STACK")]
    stacks: Vec<String>,
}

/// Performs the command.
///
/// # Errors
/// When the archive or the Swarm cannot be read, a stack is not there, or a file cannot be written.
pub async fn run(global: &Global, args: Args) -> Result<ExitCode, CommandError> {
    let (file, name) = match (args.operands.as_slice(), args.command) {
        ([], Some(Command::Swarm(swarm))) if args.options == Default::default() && global.node.is_none() => {
            return from_swarm(swarm).await;
        }
        ([file], None) => (file, String::new()),
        ([file, name], None) => (file, name.to_string_lossy().into_owned()),
        // In `import FILE --message TEXT swarm`, the last word names the image.
        ([file], Some(Command::Swarm(swarm))) if swarm.stacks.is_empty() && swarm.dir.is_none() => {
            (file, "swarm".to_owned())
        }
        _ => {
            let text =
                "expected `ctl import [OPTIONS] FILE [IMAGE]` or `ctl import swarm [OPTIONS] [STACK]...`";
            return Err(CommandError::new(Kind::Usage, text).hint("for a file named swarm, write ./swarm"));
        }
    };
    image::import::from_archive(global, Path::new(file), name, args.options).await
}

/// Prints or writes the stack files. It only reads from the Swarm.
async fn from_swarm(args: SwarmArgs) -> Result<ExitCode, CommandError> {
    let swarm = docker::read(&args.host).await?;
    let mut stacks = stack::all(&swarm, if args.dir.is_some() { Configs::Files } else { Configs::Inline });
    if let Some(unknown) = args.stacks.iter().find(|name| !stacks.iter().any(|stack| stack.name == **name)) {
        let known: Vec<&str> = stacks.iter().map(|stack| stack.name.as_str()).collect();
        return Err(CommandError::new(Kind::NotFound, format!("the Swarm has no stack named {unknown}"))
            .hint(format!("its stacks: {}", known.join(", "))));
    }
    stacks.retain(|stack| args.stacks.is_empty() || args.stacks.contains(&stack.name));
    match &args.dir {
        Some(directory) => write(directory, &stacks)?,
        None if stacks.is_empty() => {}
        None => {
            let files: Vec<String> = stacks.iter().map(|stack| yaml::document(&stack.file)).collect();
            output::line(files.join("---\n").trim_end());
        }
    }
    let of_stacks =
        stacks.iter().flat_map(|stack| stack.notes.iter().map(|note| format!("{}: {note}", stack.name)));
    let of_swarm = if args.stacks.is_empty() { stack::outside(&swarm) } else { Vec::new() };
    let printable = |note: String| note.replace(char::is_control, " ");
    output::warnings(&of_stacks.chain(of_swarm).map(printable).collect::<Vec<_>>());
    if stacks.is_empty() {
        output::note("the Swarm has no services");
    }
    Ok(ExitCode::SUCCESS)
}

/// Each stack gets a new directory, whole or not at all. Only its owner may enter it: environments and configs often
/// hold passwords.
fn write(directory: &Path, stacks: &[Stack]) -> Result<(), CommandError> {
    let mut places = stacks.iter().map(|stack| directory.join(&stack.name));
    if let Some(taken) = places.find(|place| place.symlink_metadata().is_ok()) {
        let text = format!("{} already exists; nothing was written", taken.display());
        return Err(CommandError::new(Kind::Conflict, text).hint("move it away, or choose another --dir"));
    }
    let one = |stack: &Stack| -> std::io::Result<PathBuf> {
        std::fs::create_dir_all(directory)?;
        let scratch = crate::platform::private_temporary(directory, ".tmp")?;
        std::fs::write(scratch.path().join("compose.yaml"), yaml::document(&stack.file))?;
        for (name, content) in &stack.configs {
            std::fs::create_dir_all(scratch.path().join("configs"))?;
            std::fs::write(scratch.path().join("configs").join(name), content)?;
        }
        let place = directory.join(&stack.name);
        std::fs::rename(scratch.path(), &place)?;
        Ok(place.join("compose.yaml"))
    };
    for stack in stacks {
        let file = one(stack).map_err(|error| {
            let text = format!("cannot write stack {} to {}: {error}", stack.name, directory.display());
            CommandError::new(Kind::Environment, text)
        })?;
        output::line(&file.display().to_string());
    }
    Ok(())
}
