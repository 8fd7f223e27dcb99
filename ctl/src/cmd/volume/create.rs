//! `ctl volume create`.

use std::ffi::OsStr;
use std::process::ExitCode;

use proto::v1::{CreateClusterVolumeRequest, CreateVolumeRequest};

use crate::cmd::container::refused::{List, Refusal, Refused, valued};
use crate::error::CommandError;
use crate::global::Global;
use crate::output::flag::{self, OutputFlag};
use crate::output::{self};

/// Create a volume
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Name for the new volume; if omitted, the volume is anonymous and gets a generated name
    name: Option<String>,
    /// Volume driver: local, cluster for a volume that can move between nodes, or a plugin
    #[arg(long, short = 'd', default_value = "local", value_name = "DRIVER")]
    driver: String,
    /// Set a label: KEY=VALUE
    #[arg(long, value_name = "LABEL", value_parser = super::pair)]
    label: Vec<(String, String)>,
    /// Set a driver option: type=, device= and o= as for `mount`, or size=; cluster also has copies=, every= and
    /// on-loss=. Copies are on other nodes: with copies=2, three nodes have the data
    #[arg(long, visible_alias = "option", value_name = "OPTION", value_parser = super::pair)]
    opt: Vec<(String, String)>,
    #[command(flatten)]
    refused: Refused<OfClusterVolume>,
}

/// Docker's options for cluster volumes.
#[derive(Debug, Default)]
struct OfClusterVolume;

const NO_CSI: &str = "it is an option of CSI cluster volumes, which are not supported; a volume of --driver cluster \
                      moves between nodes, and --opt size= limits its size";

impl List for OfClusterVolume {
    const ALL: &'static [Refusal] = &[
        valued("availability", NO_CSI),
        valued("group", NO_CSI),
        valued("limit-bytes", NO_CSI),
        valued("required-bytes", NO_CSI),
        valued("scope", NO_CSI),
        valued("secret", NO_CSI),
        valued("sharing", NO_CSI),
        valued("topology-preferred", NO_CSI),
        valued("topology-required", NO_CSI),
        valued("type", NO_CSI),
    ];
}

impl OutputFlag for Args {
    const VALUE_NAME: &str = "KEY=VALUE";
    const HELP: &str = "Same as --opt, except that table or json selects the output format";

    fn set_output(&mut self, value: &OsStr) -> Result<(), String> {
        self.opt.push(super::pair(flag::text(value)?)?);
        Ok(())
    }
}

/// Creates the volume and prints its name.
pub(super) async fn run(global: &Global, args: Args) -> Result<ExitCode, CommandError> {
    args.refused.check()?;
    if args.driver == container_spec::mount::cluster::DRIVER {
        let name = args.name.ok_or_else(|| super::usage("a volume with --driver cluster needs a name"))?;
        let request = CreateClusterVolumeRequest {
            name: name.clone(),
            node: global.node.clone().unwrap_or_default(),
            labels: args.label.into_iter().collect(),
            options: args.opt.into_iter().collect(),
            origin: None,
        };
        super::cluster::create(global, request).await?;
        output::line(&name);
        return Ok(ExitCode::SUCCESS);
    }
    let request = CreateVolumeRequest {
        name: args.name.unwrap_or_default(),
        driver: args.driver,
        labels: args.label.into_iter().collect(),
        options: args.opt.into_iter().collect(),
    };
    let made = super::volumes(global).await?.create_volume(request).await?.into_inner().volume;
    output::line(&made.unwrap_or_default().name);
    Ok(ExitCode::SUCCESS)
}
