//! `ctl stack rm` and `ctl down`.

use std::collections::{BTreeSet, HashMap};
use std::process::ExitCode;

use compose::STACK_LABEL;
use ctl_client::{Target, deploy, ship};
use proto::v1::volumes_client::VolumesClient;
use proto::v1::{ClusterVolume, GetCallerRequest, ListNodesRequest, ListVolumesRequest, RemoveVolumeRequest};

use super::{change, follow};
use crate::cmd::folder;
use crate::cmd::volume::{cluster, records};
use crate::context::Config;
use crate::error::{CommandError, Kind};
use crate::global::Global;
use crate::output::build::Style;
use crate::project_flags::ProjectFlags;
use crate::{client, output, terminal};

/// Remove stacks with their services, networks, secrets and configs
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Also remove the stack's volumes on all nodes; they stay in the trash for a day
    #[arg(long, short = 'v', conflicts_with = "detach")]
    volumes: bool,
    /// Delete the data at once, instead of keeping it in the trash for a day
    #[arg(long, requires = "volumes")]
    now: bool,
    /// Also remove the images that were sent to the nodes for it, unless other services use them
    #[arg(long, conflicts_with = "detach")]
    rmi: bool,
    /// Do not ask before removing volumes
    #[arg(long, short = 'f', short_alias = 'y', alias = "yes")]
    force: bool,
    /// Do not wait until everything is removed
    #[arg(long, short = 'd')]
    detach: bool,
    /// Stack names (default: that of the Compose file in this or a parent directory, after a question)
    #[arg(value_name = "STACK")]
    stacks: Vec<String>,
}

/// Remove the services, networks, secrets and configs of the project here
#[derive(Debug, clap::Args)]
pub struct DownArgs {
    /// Which project.
    #[command(flatten)]
    project: ProjectFlags,
    /// Also remove its volumes on all nodes; they stay in the trash for a day
    #[arg(long, short = 'v')]
    volumes: bool,
    /// Also remove the images that were sent to the nodes for it, unless other services use them
    #[arg(long, value_name = "TYPE", value_parser = ["local", "all"])]
    rmi: Option<String>,
    /// Do not ask; without a terminal, --volumes needs this
    #[arg(long, short = 'y', alias = "force")]
    yes: bool,
    /// Accepted for Compose's sake: all of the stack's services are removed
    #[arg(long, hide = true)]
    remove_orphans: bool,
    /// Refused, with what to do instead
    #[arg(hide = true)]
    services: Vec<String>,
}

/// `ctl down`.
pub async fn down(global: &Global, args: DownArgs) -> Result<ExitCode, CommandError> {
    let global = &Global { project: Some(args.project.after(global.project.as_ref())), ..global.clone() };
    let stack = folder::stack_name(global).await?;
    if let Some(name) = args.services.first() {
        return Err(CommandError::new(
            Kind::Usage,
            format!("`ctl down` is for the whole stack, here {stack}, and takes no names"),
        )
        .hint(format!("to stop one service:  ctl service scale {}=0", compose::service_name(&stack, name)))
        .hint("to name another stack, write  -p STACK"));
    }

    let is_deployed = match folder::get_stack(global, &stack).await {
        Err(error) if error.kind == Kind::NotFound => false,
        found => found.map(|_| true)?,
    };
    if !args.yes && args.volumes && !terminal::stdin_is_terminal() {
        return Err(CommandError::new(
            Kind::Usage,
            "--volumes deletes data, and standard input is not a terminal to ask",
        )
        .hint("if that is what you want, add --yes"));
    }
    if !args.yes && !args.volumes && is_deployed && terminal::stdin_is_terminal() {
        confirm_removal(global, &stack).await?;
    }

    let stacks = vec![stack.clone()];
    let args = Args {
        volumes: args.volumes,
        now: false,
        rmi: args.rmi.is_some(),
        force: args.yes,
        detach: false,
        stacks,
    };
    match run(global, args).await {
        // As with Compose, a script may begin with it.
        Err(error) if error.kind == Kind::NotFound && !is_deployed => {
            output::note(&format!("stack {stack} is not deployed"));
            Ok(ExitCode::SUCCESS)
        }
        outcome => outcome,
    }
}

/// The user has named neither the stack nor the cluster, and may have a laptop's containers in mind.
async fn confirm_removal(global: &Global, stack: &str) -> Result<(), CommandError> {
    let context = global.context.clone().unwrap_or(Config::known()?.current);
    let git = if follow::command_to_follow_again(global, stack).await.is_some() {
        ", and ends its deploys from git"
    } else {
        ""
    };

    if terminal::confirm(&format!(
        "This removes stack {stack} from the cluster {context}{git}; its volumes stay. Continue?"
    ))? {
        return Ok(());
    }
    Err(CommandError::internal("cancelled; nothing was removed"))
}

pub(super) async fn run(global: &Global, mut args: Args) -> Result<ExitCode, CommandError> {
    if args.stacks.is_empty() {
        let stack = folder::stack_name(global).await?;
        if !args.force && !args.volumes {
            confirm_removal(global, &stack).await?;
        }
        args.stacks.push(stack);
    }

    if args.volumes && is_operator_without_stacks(global).await.unwrap_or_default() {
        output::warnings(&["volumes will stay: only an admin, or an operator who was given the stack with \
                            `ctl user stacks`, may remove them"
            .to_owned()]);
    }

    if args.volumes {
        // If the controllers do not answer, the removal says so.
        let mut volumes = cluster::known(global).await.unwrap_or_default();
        volumes.retain(|volume| args.stacks.contains(&volume.owner) && volume.renamed_from.is_empty());
        if !args.now {
            output::warnings(&cluster::no_room_in_trash(&volumes));
        }
        if !args.force && !terminal::confirm(&question(&args, &volumes))? {
            return Err(CommandError::internal("cancelled; nothing was removed"));
        }
    }

    let client = client::with_progress(global, Style::Auto);
    for name in &args.stacks {
        let images = if args.rmi { images(global).await? } else { BTreeSet::new() };
        let follow_again = follow::command_to_follow_again(global, name).await;
        let mut unknown = None;
        match deploy::remove(&client, name).await {
            Ok(_) if args.detach => {}
            Ok(mut rollout) => {
                drop(change::wait(name, false, async |report| rollout.ended(report).await).await?);
            }
            // Its volumes outlive it.
            Err(error) if args.volumes && error.kind == Kind::NotFound => unknown = Some(error),
            Err(error) => return Err(error),
        }

        if let Some(command) = follow_again {
            output::note(&format!("stack {name} no longer follows git; to bring it back so:  {command}"));
        }
        if args.volumes
            && remove_volumes(global, name, args.now).await? == 0
            && let Some(error) = unknown
        {
            return Err(error);
        }
        if args.rmi {
            let still = self::images(global).await?;
            for (_, image) in
                images.iter().filter(|(repository, _)| !still.iter().any(|(used, _)| used == repository))
            {
                ship::forget(&client, image).await?;
            }
        }
        output::line(name);
    }
    Ok(ExitCode::SUCCESS)
}

fn question(args: &Args, volumes: &[ClusterVolume]) -> String {
    let stacks = args.stacks.join(", ");
    let names = Vec::from_iter(volumes.iter().map(|volume| volume.name.as_str()));
    let names = if names.is_empty() { String::new() } else { format!(" ({})", names.join(", ")) };
    let how_long = if args.now {
        "for good"
    } else if volumes.iter().any(|volume| volume.is_node_full) {
        "perhaps for good"
    } else {
        "after a day in the trash"
    };
    format!("This deletes the data in the volumes of {stacks}{names}, {how_long}. Continue?")
}

/// Such a user may remove stacks, but not their data.
async fn is_operator_without_stacks(global: &Global) -> Result<bool, CommandError> {
    let mut status = Target::from(global).status().await?;
    let user = status.get_caller(GetCallerRequest {}).await?.into_inner().user.unwrap_or_default();
    Ok(user.role == "operator" && !user.tenancy.unwrap_or_default().is_restricted)
}

/// The images by digest that services use, each after its repository.
async fn images(global: &Global) -> Result<BTreeSet<(String, String)>, CommandError> {
    let request = proto::v1::ListServicesRequest {};
    let services = crate::cmd::control(global).await?.list_services(request).await?.into_inner().services;
    let images = services.into_iter().filter_map(|service| Some(service.spec?.container?.image));
    Ok(images.filter_map(|image| Some((image.split_once('@')?.0.to_owned(), image.clone()))).collect())
}

/// Removes a stack's volumes, says how to undo that, and returns how many there were.
async fn remove_volumes(global: &Global, stack: &str, now: bool) -> Result<usize, CommandError> {
    let removed = remove_from_all_nodes(global, stack, now).await?;
    if removed > 0 && !now {
        output::note(&format!(
            "its volumes stay in the trash for a day, unless a disk is full:  ctl volume undelete --stack {stack}"
        ));
    }
    Ok(removed)
}

/// Goes on when a node cannot be reached, and names all that were left.
async fn remove_from_all_nodes(global: &Global, stack: &str, now: bool) -> Result<usize, CommandError> {
    let nodes =
        crate::cmd::control(global).await?.list_nodes(ListNodesRequest::default()).await?.into_inner().nodes;
    let records = records::list(global).await?;

    let mut removed = 0;
    let mut removed_later = Vec::new();
    let known = cluster::known(global).await?;
    for volume in known.iter().filter(|volume| volume.owner == stack && !volume.renamed_from.is_empty()) {
        output::note(&format!(
            "volume {} stays, because it was renamed from {}",
            volume.name, volume.renamed_from
        ));
    }

    for volume in known.iter().filter(|volume| !volume.is_plain || volume.is_lost) {
        // Older controllers name no owner, and the labels of a volume that was moved are on its node.
        let is_moved = volume.owner.is_empty()
            && volume.labels.is_empty()
            && volume.is_node_ready
            && records.iter().any(|record| record.stack == stack && record.name == volume.name);
        let labels = if is_moved {
            labels_on_node(&global.on_node(&volume.node), &volume.name).await?
        } else {
            volume.labels.clone()
        };

        if owner(Some(volume), &labels) == Some(stack) {
            cluster::remove(global, &volume.name, now).await?;
            removed += 1;
            if !volume.is_node_ready && !volume.is_lost {
                removed_later.push(volume);
            }
        }
    }

    let mut failures = Vec::new();
    for node in nodes {
        match remove_volumes_of_node(&global.on_node(&node.id), stack, &known, now).await {
            Ok(count) => removed += count,
            Err(error) => failures.push((node.name, error)),
        }
    }
    let Some(kind) = failures.first().map(|(_, error)| error.kind) else {
        let mut own = records::list(global).await?;
        // Host paths stay on their nodes, and so does what is known of them.
        own.retain(|record| record.stack == stack && !records::is_path(record));
        return Ok(removed.max(records::forget_removed(global, &own).await?));
    };

    let mut error =
        CommandError::new(kind, format!("stack {stack} is removed, but not all of its volumes are"));
    for (node, failure) in failures {
        error = error.hint(format!("node {node}: {}", failure.message));
    }
    for volume in removed_later {
        error =
            error.hint(format!("volume {} is removed as soon as node {} is back", volume.name, volume.node));
    }
    if kind != Kind::Denied {
        error = error.hint(format!("try again:  ctl stack rm --volumes {stack}"));
    }
    Err(error)
}

/// The label names the stack that created a volume, which may have passed to another one since, or been renamed away.
fn owner<'a>(record: Option<&'a ClusterVolume>, labels: &'a HashMap<String, String>) -> Option<&'a str> {
    if record.is_some_and(|record| !record.renamed_from.is_empty()) {
        return None;
    }

    let recorded = record.map(|record| &record.owner).filter(|owner| !owner.is_empty());
    recorded.or(labels.get(STACK_LABEL)).map(String::as_str)
}

async fn labels_on_node(there: &Global, name: &str) -> Result<HashMap<String, String>, CommandError> {
    let mut client = VolumesClient::new(crate::cmd::host(there).await?);
    let found = client.get_volume(proto::v1::GetVolumeRequest { name: name.to_owned() }).await?;
    Ok(found.into_inner().volume.unwrap_or_default().labels)
}

async fn remove_volumes_of_node(
    there: &Global,
    stack: &str,
    known: &[ClusterVolume],
    now: bool,
) -> Result<usize, CommandError> {
    let mut client = VolumesClient::new(crate::cmd::host(there).await?);
    let mut volumes = client.list_volumes(ListVolumesRequest {}).await?.into_inner().volumes;
    volumes.retain(|volume| {
        let record = known.iter().find(|record| record.name == volume.name && volume.id != 0);
        owner(record, &volume.labels) == Some(stack)
    });
    for volume in &volumes {
        client.remove_volume(RemoveVolumeRequest { name: volume.name.clone(), now }).await?;
    }
    Ok(volumes.len())
}
