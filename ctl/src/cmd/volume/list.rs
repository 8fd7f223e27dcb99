//! `ctl volume ls`.

use std::collections::BTreeSet;
use std::process::ExitCode;

use proto::v1::{ListNodesRequest, ListVolumesRequest, Node, Volume, node::Status};

use super::{cluster, records};
use crate::error::{CommandError, Kind};
use crate::global::Global;
use crate::output::shape::{self, Shape};
use crate::output::{
    self,
    rows::volume::{ClusterDetails, NodeVolumeRow, VolumeRow},
};

/// List volumes
#[derive(Debug, clap::Args)]
pub struct Args {
    /// List the volumes of every node of the cluster (the default on a machine without an agent)
    #[arg(long, short = 'A', visible_alias = "all-nodes", conflicts_with = "node")]
    cluster: bool,
    /// Print only names
    #[arg(long, short = 'q')]
    quiet: bool,
    /// Filter by dangling=true, driver=NAME, label=KEY[=VALUE] or name=SUBSTRING
    #[arg(long, short = 'f', value_name = "FILTER", value_parser = filter)]
    filter: Vec<Filter>,
    /// Output format: table, json, a Go template with Docker's field names such as '{{.Name}}', or table
    /// TEMPLATE
    #[arg(long, value_name = "FORMAT", value_parser = shape::shape)]
    format: Option<Shape>,
}

/// What a volume must be to be shown.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Filter {
    Dangling(bool),
    Driver(String),
    Label(String, Option<String>),
    Name(String),
}

fn filter(text: &str) -> Result<Filter, String> {
    let (key, value) = text.split_once('=').ok_or("expected KEY=VALUE")?;
    match key {
        "dangling" => match value {
            "true" | "1" => Ok(Filter::Dangling(true)),
            "false" | "0" => Ok(Filter::Dangling(false)),
            other => Err(format!("dangling must be true or false, not {other:?}")),
        },
        "driver" => Ok(Filter::Driver(value.to_owned())),
        "name" => Ok(Filter::Name(value.to_owned())),
        "label" => Ok(match value.split_once('=') {
            Some((key, value)) => Filter::Label(key.to_owned(), Some(value.to_owned())),
            None => Filter::Label(value.to_owned(), None),
        }),
        other => Err(format!("unknown filter {other:?}; expected dangling, driver, label or name")),
    }
}

/// Filters of one kind are alternatives, but for labels; different kinds must all fit, as in Docker.
fn fits(volume: &Volume, filters: &[Filter]) -> bool {
    let any = |wanted: &dyn Fn(&Filter) -> Option<bool>| {
        let mut of_kind = filters.iter().filter_map(wanted).peekable();
        of_kind.peek().is_none() || of_kind.any(|fits| fits)
    };
    let label = |filter: &Filter| match filter {
        Filter::Label(key, wanted) => {
            volume.labels.get(key).is_some_and(|value| wanted.as_ref().is_none_or(|wanted| wanted == value))
        }
        _ => true,
    };
    filters.iter().all(label)
        && any(&|filter| match filter {
            Filter::Dangling(wanted) => Some(super::is_dangling(volume) == *wanted),
            _ => None,
        })
        && any(&|filter| match filter {
            Filter::Driver(wanted) => Some(*wanted == volume.driver),
            _ => None,
        })
        && any(&|filter| match filter {
            Filter::Name(part) => Some(volume.name.contains(part.as_str())),
            _ => None,
        })
}

/// Lists the volumes of one host, or of all nodes.
///
/// # Errors
/// When an agent can't be asked; the volumes of the other nodes are listed all the same.
pub(super) async fn run(global: &Global, args: Args) -> Result<ExitCode, CommandError> {
    let shape = args.format.clone().unwrap_or(Shape::Plain(global.output));
    if args.cluster || super::means_cluster(global)? {
        return of_cluster(global, &args, &shape).await;
    }
    let shown = of_host(global, &args.filter).await?;
    if args.quiet {
        shown.iter().for_each(|volume| output::line(&volume.name));
    } else {
        shape::print(&shape, &shown.iter().map(VolumeRow::from).collect::<Vec<_>>())?;
    }
    Ok(ExitCode::SUCCESS)
}

async fn of_host(global: &Global, filters: &[Filter]) -> Result<Vec<Volume>, CommandError> {
    let mut volumes =
        super::volumes(global).await?.list_volumes(ListVolumesRequest {}).await?.into_inner().volumes;
    volumes.retain(|volume| fits(volume, filters));
    Ok(volumes)
}

async fn of_cluster(global: &Global, args: &Args, shape: &Shape) -> Result<ExitCode, CommandError> {
    let nodes =
        crate::cmd::control(global).await?.list_nodes(ListNodesRequest::default()).await?.into_inner().nodes;
    let records = records::list(global).await?;
    let ask = async |node: &Node| match node.status() {
        Status::Ready => of_host(&global.on_node(&node.id), &args.filter).await,
        Status::Down | Status::Unknown => Err(CommandError::new(Kind::Unavailable, "it is down")),
    };
    let answers = futures::future::join_all(nodes.iter().map(ask)).await;
    let mut found: Vec<(Volume, String)> = Vec::new();
    let mut answered = BTreeSet::new();
    let mut failures = Vec::new();
    for (node, answer) in nodes.iter().zip(answers) {
        match answer {
            Ok(volumes) => {
                found.extend(volumes.into_iter().map(|volume| (volume, node.name.clone())));
                answered.insert(&node.name);
            }
            Err(error) => failures.push(format!("node {}: {}", node.name, error.message)),
        }
    }
    let owned = cluster::known(global).await?;
    for known in &owned {
        let driver = if known.is_plain { "local" } else { container_spec::mount::cluster::DRIVER }.to_owned();
        let volume = Volume {
            name: known.name.clone(),
            driver,
            labels: known.labels.clone(),
            services: known.services.clone(),
            ..Volume::default()
        };
        let is_found = found.iter().any(|(other, node)| other.name == known.name && *node == known.node);
        found.extend((!is_found && fits(&volume, &args.filter)).then(|| (volume, known.node.clone())));
    }
    // Of nodes that are down or were removed, the controllers still know the volumes of stacks.
    let is_owned = |name: &str| owned.iter().any(|known| known.name == name);
    for record in records.iter().filter(|record| !records::is_path(record) && !is_owned(&record.name)) {
        let volume = Volume { name: record.name.clone(), driver: "local".to_owned(), ..Volume::default() };
        let silent =
            record.nodes.iter().filter(|node| !answered.contains(node) && fits(&volume, &args.filter));
        found.extend(silent.map(|node| (volume.clone(), node.clone())));
    }
    found.sort_by(|(one, here), (other, there)| (&one.name, here).cmp(&(&other.name, there)));
    if args.quiet {
        found.iter().for_each(|(volume, _)| output::line(&volume.name));
    } else {
        let asked = answered.iter().filter(|_| owned.iter().any(|known| !known.is_plain));
        let statuses = asked.map(async |node| ((*node).clone(), cluster::status(global, node).await));
        let statuses = futures::future::join_all(statuses).await.into_iter().collect();
        let details = |volume: &Volume, node: &String| {
            let known = owned.iter().find(|known| known.name == volume.name && known.node == *node);
            known
                .filter(|known| !known.is_plain || !known.repository.is_empty() || !known.problems.is_empty())
                .map(|known| ClusterDetails::new(known, &statuses, output::time::now_ms()))
        };
        let row = |(volume, node): &(Volume, String)| {
            NodeVolumeRow::new(volume, node, &records, details(volume, node))
        };
        let rows: Vec<_> = found.iter().map(row).collect();
        shape::print(shape, &rows)?;
        output::warnings(&rows.iter().flat_map(NodeVolumeRow::problems).collect::<Vec<_>>());
    }
    if failures.is_empty() {
        return Ok(ExitCode::SUCCESS);
    }
    let error =
        CommandError::new(Kind::Unavailable, "of nodes that did not answer, only stacks' volumes are listed");
    Err(failures.into_iter().fold(error, CommandError::hint))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn filters_of_one_kind_are_alternatives_and_kinds_must_all_fit() {
        let volume = Volume {
            name: "data".to_owned(),
            driver: "local".to_owned(),
            labels: [("tier".to_owned(), "db".to_owned())].into(),
            containers: vec!["web".to_owned()],
            ..Volume::default()
        };
        let shown = |filters: &[&str]| {
            fits(&volume, &filters.iter().map(|text| filter(text).unwrap()).collect::<Vec<_>>())
        };
        assert!(shown(&[]) && shown(&["name=at"]) && shown(&["name=x", "name=dat"]));
        assert!(shown(&["label=tier", "label=tier=db", "dangling=false"]));
        for none in [
            &["name=x"][..],
            &["label=tier=web"],
            &["dangling=true"],
            &["driver=nfs"],
            &["name=at", "label=z"],
        ] {
            assert!(!shown(none), "{none:?}");
        }
        assert!(filter("size=3").is_err() && filter("dangling=maybe").is_err() && filter("x").is_err());
    }
}
