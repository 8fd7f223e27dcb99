//! `ctl image ls`.

use std::collections::BTreeSet;
use std::process::ExitCode;

use proto::v1::{Image, ListImagesRequest};

use crate::cmd::container::filter::{self, Filter};
use crate::error::CommandError;
use crate::global::Global;
use crate::output::rows::{DigestRow, ImageRow, VariantRow};
use crate::output::shape::{self, Shape};
use crate::output::{self, Format};

/// List images
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Accepted for Docker's sake: builds leave no intermediate images, so all images are listed anyway
    #[arg(long, short = 'a', hide = true)]
    all: bool,
    /// Print only IDs
    #[arg(long, short = 'q', conflicts_with = "tree")]
    quiet: bool,
    /// Do not truncate IDs and names
    #[arg(long)]
    no_trunc: bool,
    /// Show each image's registry digest
    #[arg(long)]
    digests: bool,
    /// Show each image's platforms as a tree, and which of them are available locally
    #[arg(long)]
    tree: bool,
    /// Filter by dangling=true, reference=PATTERN, label=KEY[=VALUE], before=IMAGE, since=IMAGE or until=24h
    #[arg(long, short = 'f', value_name = "KEY=VALUE", value_parser = filter::parse)]
    filter: Vec<Filter>,
    /// Output format: table, json, a Go template with Docker's field names such as
    /// '{{.Repository}}:{{.Tag}}', or table TEMPLATE
    #[arg(long, value_name = "FORMAT", value_parser = shape::shape, conflicts_with_all = ["tree", "quiet"])]
    format: Option<Shape>,
    /// Show only images that match this name or pattern
    name: Option<String>,
}

/// Lists the images of this host.
pub(super) async fn run(global: &Global, args: Args) -> Result<ExitCode, CommandError> {
    let mut filters = filter::for_agent(args.filter)?;
    filters.extend(args.name.map(|value| proto::v1::Filter { key: "reference".to_owned(), value }));
    let request = ListImagesRequest { filters, variants: args.tree };
    let images = crate::cmd::agent(global).await?.list_images(request).await?.into_inner().images;
    if args.quiet {
        let mut seen = BTreeSet::new();
        for image in images.iter().filter(|image| seen.insert(&image.id)) {
            output::line(&id(image, args.no_trunc));
        }
        return Ok(ExitCode::SUCCESS);
    }
    let rows = images.iter().flat_map(|image| ImageRow::of(image, args.no_trunc));
    if let Some(shape) = &args.format {
        shape::print(shape, &rows.collect::<Vec<_>>())?;
        return Ok(ExitCode::SUCCESS);
    }
    match (global.output, args.tree) {
        (_, true) => {
            let rows: Vec<VariantRow> =
                images.iter().flat_map(|image| VariantRow::of(image, args.no_trunc)).collect();
            output::list(global.output, &rows);
        }
        (Format::Table, false) if args.digests => {
            output::list(global.output, &rows.map(DigestRow).collect::<Vec<_>>());
        }
        _ => output::list(global.output, &rows.collect::<Vec<_>>()),
    }
    Ok(ExitCode::SUCCESS)
}

fn id(image: &Image, is_full: bool) -> String {
    if is_full { image.id.clone() } else { crate::output::rows::short_digest(&image.id) }
}
