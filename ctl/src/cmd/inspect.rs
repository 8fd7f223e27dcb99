//! `ctl inspect`: what is called so on a host, whatever it is.

use std::process::ExitCode;

use serde_json::Value;

use super::container::several::Failures;
use super::{container, image, network, volume};
use crate::error::{CommandError, Kind};
use crate::global::Global;
use crate::output::shape::{self, Shape};

/// Show details of containers, images, networks or volumes as JSON
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Inspect only objects of this type
    #[arg(long = "type", value_enum, value_name = "KIND")]
    sort: Option<Sort>,
    /// Include the size of a container's writable layer (scans every file)
    #[arg(long, short = 's')]
    size: bool,
    /// Output format: json, or a Go template applied to each object, such as '{{.State.Status}}'
    #[arg(long, short = 'f', value_name = "FORMAT", value_parser = shape::shape)]
    format: Option<Shape>,
    /// Names or IDs of the objects
    #[arg(required = true, value_name = "NAME")]
    names: Vec<String>,
}

/// What can be looked at.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Sort {
    Container,
    Image,
    Network,
    Volume,
}

/// Of what has the same name, the first of these is meant, as with Docker.
const ORDER: [Sort; 4] = [Sort::Container, Sort::Image, Sort::Network, Sort::Volume];

/// Prints an array with an object for each name that is there.
pub async fn run(global: &Global, args: Args) -> Result<ExitCode, CommandError> {
    let mut found = Vec::new();
    let mut failures = Failures::default();
    for name in &args.names {
        match find(global, &args, name).await {
            Ok(document) => found.push(document),
            Err(error) if args.names.len() == 1 => return Err(error),
            Err(error) => failures.add(name, error)?,
        }
    }
    shape::documents(args.format.as_ref(), &found)?;
    Ok(failures.exit_code())
}

async fn find(global: &Global, args: &Args, name: &str) -> Result<Value, CommandError> {
    if let Some(sort) = args.sort {
        return look(global, sort, name, args.size).await;
    }
    for sort in ORDER {
        match look(global, sort, name, args.size).await {
            // What cannot be the name of an image may be that of a volume.
            Err(error) if matches!(error.kind, Kind::NotFound | Kind::Invalid) => {}
            outcome => return outcome,
        }
    }
    Err(CommandError::new(Kind::NotFound, format!("no container, image, network or volume is called {name}"))
        .hint("for the cluster's objects:  ctl service inspect, ctl node inspect, ctl secret inspect"))
}

async fn look(global: &Global, sort: Sort, name: &str, size: bool) -> Result<Value, CommandError> {
    match sort {
        Sort::Container => container::inspect_one(global, name, size).await,
        Sort::Image => image::inspect_one(global, name).await,
        Sort::Network => network::inspect_one(global, name).await,
        Sort::Volume => volume::inspect_one(global, name).await,
    }
}
