//! `ctl volume convert`.

use std::process::ExitCode;
use std::time::Duration;

use container_spec::mount::cluster::Filesystem;
use proto::v1::{ConvertVolumeRequest, ListVolumeStatusRequest};

use super::cluster;
use crate::error::{CommandError, Kind};
use crate::global::Global;
use crate::output;

/// Give a volume a size and snapshots, or another file system, while it is in use
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Volume name
    name: String,
    /// Its size, such as 40g; choose twice the size of its data (default: the size that it has)
    #[arg(long, value_parser = container_spec::mount::cluster::size)]
    size: Option<u64>,
    /// xfs commits faster; btrfs takes snapshots of very many files faster
    #[arg(long, value_name = "xfs|btrfs", default_value = "xfs")]
    filesystem: Filesystem,
}

pub(super) async fn run(
    global: &Global,
    Args { name, size, filesystem }: Args,
) -> Result<ExitCode, CommandError> {
    let mut client = cluster::client(global).await?;

    let request = ConvertVolumeRequest {
        name: name.clone(),
        size_bytes: size.unwrap_or_default(),
        filesystem: filesystem.to_string(),
    };
    {
        let mut converting = std::pin::pin!(client.convert_volume(request));
        // A refusal comes at once.
        match tokio::time::timeout(Duration::from_secs(1), &mut converting).await {
            Ok(answer) => answer?,
            Err(_) => {
                output::note(&format!(
                    "copying volume {name} while it is in use; its tasks then restart once"
                ));
                converting.await?
            }
        };
    }
    let node = cluster::confirmed(&mut client, &name).await?.node;

    let listed = cluster::data(global, &node).await?.list_volume_status(ListVolumeStatusRequest {}).await?;
    let is_converted =
        listed.get_ref().volumes.iter().any(|it| it.name == name && it.filesystem == filesystem.name());
    if !is_converted {
        let message =
            format!("volume {name} could not catch up with its last changes, and keeps the data that it has");
        return Err(CommandError::new(Kind::NotConverged, message).hint("see why:  ctl status"));
    }

    output::note("its former files stay in the trash for a day; see `ctl volume trash`");
    output::line(&name);
    Ok(ExitCode::SUCCESS)
}
