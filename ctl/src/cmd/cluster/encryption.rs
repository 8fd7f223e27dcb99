//! `ctl cluster update --encrypt` and `--trusted-network`.

use std::time::{Duration, Instant};

use ctl_client::Target;
use proto::v1::{Encryption, GetClusterRequest, GetStatusRequest, SetUnderlayRequest};

use crate::error::{CommandError, Kind};
use crate::global::Global;
use crate::output;

const SWITCH_TIMEOUT: Duration = Duration::from_secs(30);
/// A node tries about a dozen paths in a second.
const TIME_PER_NODE: Duration = Duration::from_millis(200);
const POLL: Duration = Duration::from_millis(200);

/// How traffic between nodes is encrypted.
#[derive(Debug, clap::Args)]
#[group(skip)]
pub(super) struct Settings {
    /// Encrypt all traffic between nodes with WireGuard, and wait until all have switched (on in new clusters)
    #[arg(group = "changes")]
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    encrypt: Option<bool>,
    /// Private networks within which traffic between nodes is not encrypted, which is faster; "" for none
    /// (initially none)
    #[arg(long, group = "changes", value_name = "CIDR,...", value_delimiter = ',')]
    trusted_network: Option<Vec<String>>,
}

pub(super) fn name(encryption: Encryption) -> &'static str {
    match encryption {
        Encryption::Off => "off",
        Encryption::Switching => "switching",
        Encryption::On => "on",
    }
}

pub(super) async fn update(
    global: &Global,
    Settings { encrypt, trusted_network }: Settings,
) -> Result<(), CommandError> {
    if encrypt.is_none() && trusted_network.is_none() {
        return Ok(());
    }
    let request = SetUnderlayRequest {
        encrypt,
        sets_trusted_networks: trusted_network.is_some(),
        trusted_networks: trusted_network.unwrap_or_default(),
    };
    crate::cmd::steer(global).await?.set_underlay(request).await?;
    let mut control = crate::cmd::control(global).await?;
    let began = Instant::now();
    loop {
        let cluster = control.get_cluster(GetClusterRequest {}).await?.into_inner();
        match cluster.underlay.unwrap_or_default().encryption() {
            Encryption::Switching if began.elapsed() > SWITCH_TIMEOUT + TIME_PER_NODE * cluster.nodes => {
                break;
            }
            Encryption::Switching => tokio::time::sleep(POLL).await,
            Encryption::On => return Ok(()),
            Encryption::Off => {
                output::note(
                    "no traffic between nodes is encrypted; to change that:  ctl cluster update --encrypt",
                );
                return Ok(());
            }
        }
    }
    let findings =
        Target::from(global).status().await?.get_status(GetStatusRequest {}).await?.into_inner().findings;
    let error = CommandError::new(
        Kind::NotConverged,
        "not all nodes encrypt yet; they keep working, and switch as soon as they can",
    );
    Err(findings
        .into_iter()
        .filter(|finding| finding.check == "network-path")
        .fold(error, |error, finding| error.hint(finding.summary)))
}
