//! `ctl build`: an image from a Dockerfile, on this host or on a node. The context is read here, without what `.dockerignore` names.

mod context;
mod show;

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use dockerignore::Patterns;
use proto::v1::build_image_request::Message;
use proto::v1::build_image_response::Message as Answer;
use proto::v1::builds_client::BuildsClient;
use proto::v1::{BuildImageOpen, BuildImageRequest, BuildSecret, RegistryAuth};

use super::archive;
use crate::cli::Global;
use crate::cmd::service::spec::size;
use crate::credentials;
use crate::error::{CommandError, Kind};
use crate::output::{self, Format};

/// Build an image from a Dockerfile
#[derive(Debug, clap::Args)]
pub struct Args {
    /// The directory whose files it may copy; - reads a Dockerfile from standard input, and has none
    #[arg(value_name = "PATH")]
    path: PathBuf,
    /// A name for the image; may be repeated
    #[arg(long = "tag", short = 't', value_name = "NAME[:TAG]")]
    tags: Vec<String>,
    /// The Dockerfile [default: PATH/Dockerfile]
    #[arg(long, short = 'f', value_name = "FILE")]
    file: Option<PathBuf>,
    /// The value of an ARG; without one, that of this shell's variable
    #[arg(long = "build-arg", value_name = "NAME[=VALUE]")]
    build_args: Vec<String>,
    /// A label for the image
    #[arg(long = "label", value_name = "NAME=VALUE")]
    labels: Vec<String>,
    /// The stage to build [default: the last one]
    #[arg(long, value_name = "STAGE", default_value = "", hide_default_value = true)]
    target: String,
    /// Look for newer versions of the images it begins with
    #[arg(long)]
    pull: bool,
    /// Do every step, whether it was done before or not
    #[arg(long)]
    no_cache: bool,
    /// Do every step of these stages
    #[arg(long = "no-cache-filter", value_name = "STAGE", value_delimiter = ',')]
    no_cache_stages: Vec<String>,
    /// Build for these platforms, such as linux/amd64,linux/arm64; RUN needs an emulator for foreign ones
    #[arg(long = "platform", value_name = "OS/ARCH[/VARIANT]", value_delimiter = ',')]
    platforms: Vec<String>,
    /// The network of steps: default, none, host, or the name of one
    #[arg(long, value_name = "MODE", default_value = "", hide_default_value = true)]
    network: String,
    /// A name and its address for steps
    #[arg(long = "add-host", value_name = "HOST:IP")]
    hosts: Vec<String>,
    /// A secret for `RUN --mount=type=secret`: a file, or a variable of this shell
    #[arg(long = "secret", value_name = "id=ID[,src=FILE|,env=NAME]")]
    secrets: Vec<String>,
    /// An image that another name in the Dockerfile stands for
    #[arg(long = "build-context", value_name = "NAME=IMAGE")]
    contexts: Vec<String>,
    /// Let steps ask for rights that others have not: security.insecure
    #[arg(long = "allow", value_name = "RIGHT")]
    allow: Vec<String>,
    /// The memory of one step
    #[arg(long, short = 'm', value_name = "SIZE", value_parser = size)]
    memory: Option<u64>,
    /// The size of /dev/shm of steps
    #[arg(long, value_name = "SIZE", value_parser = size)]
    shm_size: Option<u64>,
    /// Write the image's id into this file
    #[arg(long, value_name = "FILE")]
    iidfile: Option<PathBuf>,
    /// Show nothing but the image's id
    #[arg(long, short)]
    quiet: bool,
}

pub(super) async fn run(global: &Global, args: Args) -> Result<ExitCode, CommandError> {
    let (file, dockerfile) = dockerfile(&args)?;
    let open = open(&args, dockerfile).await?;
    let message = |message| BuildImageRequest { message: Some(message) };
    let has_context = args.path != Path::new("-");
    let source: Box<dyn std::io::Read + Send> = match has_context {
        true => context::read(&args.path, ignored(&args.path, file.as_deref())?)?,
        false => Box::new(std::io::empty()),
    };
    let mut client = BuildsClient::new(crate::cmd::host(global).await?);
    let piece = move |data| message(Message::Context(data));
    let (requests, reading) =
        archive::messages(source, message(Message::Open(open)), piece, message(Message::Complete(true)));
    let mut answers = client.build_image(requests).await?.into_inner();
    let mut shown = show::Steps::new(args.quiet);
    let built = loop {
        match answers.message().await {
            Ok(Some(answer)) => match answer.message {
                Some(Answer::Step(step)) => shown.step(&step),
                Some(Answer::Output(output)) => shown.output(&output),
                Some(Answer::Done(done)) => break done,
                None => {}
            },
            Ok(None) => return Err(CommandError::new(Kind::Unavailable, "the build ended without a result")),
            Err(status) => {
                // What could not be read explains what the agent says of it.
                archive::finish(reading).await?;
                return Err(status.into());
            }
        }
    };
    if let Some(path) = &args.iidfile {
        let failed = |error| CommandError::new(Kind::Environment, format!("{}: {error}", path.display()));
        std::fs::write(path, &built.id).map_err(failed)?;
    }
    match global.output {
        Format::Json => output::json(&serde_json::json!({
            "id": built.id, "names": args.tags, "steps": built.steps, "cached": built.cached
        })),
        Format::Table => output::line(&built.id),
    }
    Ok(ExitCode::SUCCESS)
}

/// The Dockerfile's path, if it has one, and its text.
fn dockerfile(args: &Args) -> Result<(Option<PathBuf>, String), CommandError> {
    let is_stdin = |path: &Path| path == Path::new("-");
    if args.file.as_deref().is_some_and(is_stdin) || args.file.is_none() && is_stdin(&args.path) {
        let text = std::io::read_to_string(std::io::stdin());
        let text =
            text.map_err(|error| CommandError::new(Kind::Environment, format!("standard input: {error}")))?;
        return Ok((None, text));
    }
    let path = args.file.clone().unwrap_or_else(|| args.path.join("Dockerfile"));
    let text = std::fs::read_to_string(&path).map_err(|error| {
        let said = CommandError::new(Kind::NotFound, format!("{}: {error}", path.display()));
        said.hint("name the Dockerfile with --file, or the directory that has one:  ctl build DIRECTORY")
    })?;
    Ok((Some(path), text))
}

/// What is left out of the context: as `<Dockerfile>.dockerignore` says, else `.dockerignore`.
fn ignored(context: &Path, dockerfile: Option<&Path>) -> Result<Patterns, CommandError> {
    let own = dockerfile.map(|path| {
        let mut name = path.as_os_str().to_owned();
        name.push(".dockerignore");
        PathBuf::from(name)
    });
    let path = own.filter(|path| path.exists()).unwrap_or_else(|| context.join(".dockerignore"));
    let text = match std::fs::read_to_string(&path) {
        Ok(text) => text,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(Patterns::default()),
        Err(error) => {
            return Err(CommandError::new(Kind::Environment, format!("{}: {error}", path.display())));
        }
    };
    Patterns::parse(&text)
        .map_err(|rule| CommandError::new(Kind::Usage, format!("{}: {rule}", path.display())))
}

async fn open(args: &Args, dockerfile: String) -> Result<BuildImageOpen, CommandError> {
    let refuse = |what: String| CommandError::new(Kind::Usage, what);
    let mut arguments = HashMap::new();
    for text in &args.build_args {
        match text.split_once('=') {
            Some((name, value)) => drop(arguments.insert(name.to_owned(), value.to_owned())),
            None => drop(std::env::var(text).ok().map(|value| arguments.insert(text.clone(), value))),
        }
    }
    let pair = |text: &String, sign: &str, option: &str| {
        let pair = text.split_once(|letter| sign.contains(letter));
        let pair = pair.map(|(name, value)| (name.to_owned(), value.to_owned()));
        pair.ok_or_else(|| refuse(format!("{option} {text}: write it as NAME{}VALUE", &sign[..1])))
    };
    let mut insecure = false;
    for right in &args.allow {
        match right.as_str() {
            "security.insecure" => insecure = true,
            "network.host" => {}
            _ => {
                return Err(refuse(format!("--allow {right}: there are security.insecure and network.host")));
            }
        }
    }
    Ok(BuildImageOpen {
        auths: logins(&dockerfile).await,
        dockerfile,
        names: args.tags.clone(),
        arguments,
        labels: args.labels.iter().map(|text| pair(text, "=", "--label")).collect::<Result<_, _>>()?,
        target: args.target.clone(),
        platforms: args.platforms.clone(),
        pull: args.pull,
        no_cache: args.no_cache,
        no_cache_stages: args.no_cache_stages.clone(),
        network: args.network.clone(),
        hosts: args.hosts.iter().map(|text| pair(text, ":=", "--add-host")).collect::<Result<_, _>>()?,
        shm_bytes: args.shm_size.unwrap_or_default(),
        memory_bytes: args.memory.unwrap_or_default(),
        secrets: args.secrets.iter().map(|text| secret(text)).collect::<Result<_, _>>()?,
        insecure,
        contexts: args.contexts.iter().map(|text| image(text)).collect::<Result<_, _>>()?,
    })
}

/// `NAME=docker-image://IMAGE`, or `NAME=IMAGE`.
fn image(text: &str) -> Result<(String, String), CommandError> {
    let refuse = || CommandError::new(Kind::Usage, format!("--build-context {text}: write it as NAME=IMAGE"));
    let (name, image) = text.split_once('=').ok_or_else(refuse)?;
    let image = image.strip_prefix("docker-image://").unwrap_or(image);
    if image.contains("://") || image.starts_with(['.', '/']) {
        return Err(refuse().hint("only images can have other names; copy directories into the context"));
    }
    Ok((name.to_owned(), image.to_owned()))
}

/// A secret from a file, or from a variable.
fn secret(text: &str) -> Result<BuildSecret, CommandError> {
    let refuse = |why: String| CommandError::new(Kind::Usage, format!("--secret {text}: {why}"));
    let (mut id, mut source, mut variable) = (None, None, None);
    for field in text.split(',') {
        match field.split_once('=') {
            Some(("id", value)) => id = Some(value.to_owned()),
            Some(("src" | "source", value)) => source = Some(value.to_owned()),
            Some(("env", value)) => variable = Some(value.to_owned()),
            Some(("type", "file" | "env")) => {}
            _ => return Err(refuse(format!("{field:?} is none of id=, src= and env="))),
        }
    }
    let id = id.ok_or_else(|| refuse("it needs an id".to_owned()))?;
    let value = match (source, variable) {
        (Some(path), _) => std::fs::read(&path).map_err(|error| refuse(format!("{path}: {error}")))?,
        (None, name) => {
            let name = name.unwrap_or_else(|| id.clone());
            let value = std::env::var_os(&name)
                .ok_or_else(|| refuse(format!("there is no variable {name}, nor src=FILE")))?;
            value.into_encoded_bytes()
        }
    };
    Ok(BuildSecret { id, value })
}

/// This user's credentials for the images that a Dockerfile begins with or copies from.
async fn logins(dockerfile: &str) -> Vec<RegistryAuth> {
    let mut logins: Vec<RegistryAuth> = Vec::new();
    for line in dockerfile.lines() {
        let words: Vec<&str> = line.split_whitespace().collect();
        let image = match words.as_slice() {
            [from, rest @ ..] if from.eq_ignore_ascii_case("from") => {
                rest.iter().find(|word| !word.starts_with("--")).copied()
            }
            [_, rest @ ..] => rest.iter().find_map(|word| word.strip_prefix("--from=")),
            [] => None,
        };
        // Docker Hub has no need of credentials for what is public, nor have names of stages.
        let Some(image) = image.filter(|image| image.contains('/') && !image.contains('$')) else { continue };
        if let Some(login) = credentials::for_image(image).await
            && !logins.iter().any(|known| known.registry == login.registry)
        {
            logins.push(login);
        }
    }
    logins
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_come_from_files_and_variables() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), "s3").unwrap();
        let read = secret(&format!("id=key,src={}", file.path().display())).unwrap();
        assert_eq!((read.id.as_str(), read.value.as_slice()), ("key", &b"s3"[..]));
        assert_eq!(secret("id=path,env=PATH").unwrap().value, std::env::var("PATH").unwrap().into_bytes());
        for bad in ["key", "src=/x", "id=a,colour=red", "id=no_such_variable_at_all"] {
            assert!(secret(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn names_stand_for_images_only() {
        assert_eq!(image("base=docker-image://alpine:3").unwrap(), ("base".into(), "alpine:3".into()));
        assert!(image("src=./src").is_err() && image("base").is_err());
    }
}
