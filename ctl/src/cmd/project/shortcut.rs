//! Decides whether `ctl ps`, `logs`, `restart` and `run` are about the host, as in Docker, or about services, as in Compose.
//! The host comes first.

use std::process::ExitCode;

use container_spec::image::familiar;
use proto::v1::ListImagesRequest;

use crate::cmd::container::{self, Command};
use crate::cmd::folder::{self, Meaning};
use crate::cmd::stack::show;
use crate::error::{CommandError, Kind, Reason};
use crate::global::Global;
use crate::output::{self, Format};

/// Performs a command for the host. `None` if it is about services instead; then nothing was done.
pub async fn on_host(global: &Global, command: Command) -> Result<Option<ExitCode>, CommandError> {
    let names = command.names().to_vec();

    match &command {
        Command::Ls(args) => {
            let is_for_people = args.is_for_people() && global.output == Format::Table;
            return list(global, command, is_for_people).await;
        }
        Command::Run(_) => return run(global, command, &names.concat()).await,
        // The host's command explains any error, after it has looked for a task of that name.
        Command::Logs(_)
            if matches!(folder::meaning(global, &names.concat()).await, Ok(Meaning::Service(_))) =>
        {
            return Ok(None);
        }
        Command::Restart(_) if are_services(global, &names).await? => return Ok(None),
        Command::Start(_) | Command::Stop(_) => {
            let replicas = u32::from(matches!(command, Command::Start(_)));
            return match container::run(global, command).await {
                Err(error) => Err(advise_scaling(global, error, &names, replicas).await),
                Ok(code) => Ok(Some(code)),
            };
        }
        _ => {}
    }
    container::run(global, command).await.map(Some)
}

async fn list(
    global: &Global,
    command: Command,
    is_for_people: bool,
) -> Result<Option<ExitCode>, CommandError> {
    if !folder::has_host(global).await && folder::stack_name(global).await.is_ok() {
        return Ok(None);
    }

    let code = container::run(global, command).await?;
    if is_for_people && let Some(stack) = folder::stack_here(global, None).await {
        output::note(&format!(
            "\nThese are this host's containers. For this folder's stack:  ctl compose ps\n{}",
            show::stack(&stack)
        ));
    }
    Ok(Some(code))
}

/// Any name may be an image's, so on a host the service is meant only if no such image can be had.
async fn run(global: &Global, command: Command, name: &str) -> Result<Option<ExitCode>, CommandError> {
    if !folder::has_host(global).await && !matches!(folder::meaning(global, name).await?, Meaning::Container)
    {
        return Ok(None);
    }

    let Some(service) = folder::service_here(global, name).await else {
        return container::run(global, command).await.map(Some);
    };
    if could_only_be_id(global, name).await? {
        return Ok(None);
    }
    output::note(&format!(
        "note: on a host, an image called {name} comes first; for the service alone, write  ctl compose run {name}"
    ));

    // If the service has this image, the image exists, and failing to pull it says nothing about what is meant.
    let image = service
        .spec
        .as_ref()
        .and_then(|spec| spec.container.as_ref())
        .map(|container| familiar(&container.image));
    let has_that_image = image.is_some_and(|image| image.split([':', '@']).next() == Some(name));
    match container::run(global, command).await {
        Err(error) if error.reason == Some(Reason::ImageNotPresent) && !has_that_image => Ok(None),
        outcome => outcome.map(Some),
    }
}

/// Whether the host would take a name such as `db` for the beginning of an image's ID, which it is only by chance.
async fn could_only_be_id(global: &Global, name: &str) -> Result<bool, CommandError> {
    if !name.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        return Ok(false);
    }

    let images =
        crate::cmd::agent(global).await?.list_images(ListImagesRequest::default()).await?.into_inner().images;
    let latest = format!("{name}:latest");
    Ok(!images.iter().flat_map(|image| &image.names).any(|known| familiar(known) == latest))
}

async fn are_services(global: &Global, names: &[String]) -> Result<bool, CommandError> {
    let has_host = folder::has_host(global).await;

    for name in names {
        match folder::meaning(global, name).await? {
            Meaning::Service(_) => {}
            Meaning::Both(_) if !has_host => {}
            Meaning::Both(service) => {
                folder::point_to(&service, name);
                return Ok(false);
            }
            Meaning::Container => return Ok(false),
        }
    }
    Ok(true)
}

/// The cluster would replace a task that is stopped, so a service is stopped and started by its number of replicas.
async fn advise_scaling(
    global: &Global,
    error: CommandError,
    names: &[String],
    replicas: u32,
) -> CommandError {
    if error.kind != Kind::NotFound && !error.is_no_agent() {
        return error;
    }
    let Some(name) = names.first() else { return error };
    let Ok(Meaning::Service(service)) = folder::meaning(global, name).await else { return error };

    let service = folder::name_of(&service);
    let verb = if replicas == 0 { "stop" } else { "start" };
    CommandError::new(error.kind, format!("{name} is a service, and no container of this host"))
        .hint(format!("to {verb} it:  ctl service scale {service}={replicas}"))
}
