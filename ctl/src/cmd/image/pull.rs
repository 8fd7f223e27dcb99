//! `ctl image pull`: fetches an image, or all tags of one, with progress on stderr and digests on stdout.

use std::process::ExitCode;

use proto::v1::{PullImageRequest, TransferPhase};

use crate::client::Node;
use crate::cmd::container::refused::{OfTransfer, Refused};
use crate::error::CommandError;
use crate::global::Global;
use crate::output::transfer::Transfers;
use crate::{credentials, output};

/// What to pull, and how.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Image to pull, such as localhost:5000/web:1
    image: String,
    /// Pull all tags of the repository; give the image name without a tag
    #[arg(long, short)]
    all_tags: bool,
    /// Pull for this platform instead of the host's, such as linux/arm64
    #[arg(long, value_name = "OS/ARCH[/VARIANT]", default_value = "", hide_default_value = true)]
    platform: String,
    /// Do not show progress; print only the digest
    #[arg(long, short)]
    quiet: bool,
    #[command(flatten)]
    refused: Refused<OfTransfer>,
}

pub(super) async fn run(global: &Global, args: Args) -> Result<ExitCode, CommandError> {
    args.refused.check()?;
    let mut agent = crate::cmd::agent(global).await?;
    let platform = args.platform;
    let all_tags = args.all_tags;
    let request = PullImageRequest { platform, all_tags, ..request(&args.image).await };
    let mut pulled = Vec::new();
    let outcome = if args.quiet {
        follow(&mut agent, request, None, &mut pulled).await
    } else {
        shown(&mut agent, request, &mut pulled).await
    };
    // What came before a failure is here.
    for Pulled { image, digest } in &pulled {
        output::line(&if all_tags { format!("{image}: {digest}") } else { digest.clone() });
    }
    outcome.map(|()| ExitCode::SUCCESS)
}

/// An image that is on the agent's host now.
#[derive(Debug)]
struct Pulled {
    image: String,
    /// What its name stands for there.
    digest: String,
}

/// Pulls the image that a command needs, with progress on stderr unless it is to be `quiet`.
pub async fn fetch(agent: &mut Node, image: &str, platform: &str, quiet: bool) -> Result<(), CommandError> {
    let request = PullImageRequest { platform: platform.to_owned(), ..request(image).await };
    match quiet {
        true => follow(agent, request, None, &mut Vec::new()).await,
        false => shown(agent, request, &mut Vec::new()).await,
    }
}

/// The request, with the credentials that this user has for the image's registry.
async fn request(image: &str) -> PullImageRequest {
    let auth = credentials::for_image(image).await;
    PullImageRequest { image: image.to_owned(), auth, ..PullImageRequest::default() }
}

async fn shown(
    agent: &mut Node,
    request: PullImageRequest,
    pulled: &mut Vec<Pulled>,
) -> Result<(), CommandError> {
    let mut transfers = Transfers::start("fetching", &format!("pulling {}", request.image));
    let outcome = follow(agent, request, Some(&mut transfers), pulled).await;
    transfers.finish();
    outcome
}

async fn follow(
    agent: &mut Node,
    request: PullImageRequest,
    mut transfers: Option<&mut Transfers>,
    pulled: &mut Vec<Pulled>,
) -> Result<(), CommandError> {
    let mut events = agent.pull_image(request).await?.into_inner();
    while let Some(event) = events.message().await? {
        if let Some(transfers) = &mut transfers {
            let phase = match event.phase() {
                // An agent of an earlier version.
                TransferPhase::Unspecified if event.done => TransferPhase::Done,
                TransferPhase::Unspecified => TransferPhase::Moving,
                phase => phase,
            };
            transfers.layer(&event.digest, phase, event.bytes, event.total_bytes, "");
            if !event.note.is_empty() {
                transfers.note(&event.note);
            }
        }
        if !event.image_digest.is_empty() {
            pulled.push(Pulled { image: event.image, digest: event.image_digest });
        }
    }
    Ok(())
}
