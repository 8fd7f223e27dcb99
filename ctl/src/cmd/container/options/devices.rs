//! The devices of the host that a container may use.

use container_spec::isolation::{self, Device};

use super::gpus;
use super::shared::replace;
use crate::error::{CommandError, Kind};

/// Devices.
#[derive(Debug, Clone, Default, clap::Args)]
#[command(next_help_heading = "Devices")]
pub(super) struct Devices {
    /// Add a host device or a directory of devices: PATH[:PATH IN THE CONTAINER][:rwm], or a CDI device:
    /// VENDOR/CLASS=NAME
    #[arg(long, value_name = "DEVICE")]
    device: Vec<String>,
    /// Add a device cgroup rule that allows devices by number, such as "c 10:200 rwm"
    #[arg(long, value_name = "RULE")]
    device_cgroup_rule: Vec<String>,
    /// GPUs to add to the container: all, a count, or device=ID
    #[arg(long, value_name = "GPUS", allow_hyphen_values = true)]
    gpus: Option<String>,
}

impl Devices {
    pub(super) fn change(&self, known: &mut isolation::Devices) -> Result<(), CommandError> {
        if let Some(text) = &self.gpus {
            let wrong = |message| CommandError::new(Kind::Usage, format!("--gpus {message}"));
            let names = gpus::names(text).map_err(wrong)?;
            known.names.retain(|name| !name.contains("/gpu=") && !names.contains(name));
            known.names.extend(names);
        }
        let (paths, names): (Vec<String>, Vec<String>) =
            self.device.iter().cloned().partition(|text| text.starts_with('/'));
        let devices: Vec<Device> = paths.iter().map(|text| Device::parse(text)).collect();
        replace(&mut known.devices, &devices, |device| (device.host.clone(), device.container.clone()));
        replace(&mut known.names, &names, Clone::clone);
        replace(&mut known.rules, &self.device_cgroup_rule, Clone::clone);
        Ok(())
    }
}
