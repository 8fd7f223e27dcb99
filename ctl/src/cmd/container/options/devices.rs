//! The devices of the host that a container may use.

use container_spec::isolation::Device;
use proto::v1::{self, CreateContainerRequest};

use super::gpus;
use crate::error::{CommandError, Kind};

/// Devices.
#[derive(Debug, clap::Args)]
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
    pub(super) fn fill(self, request: &mut CreateContainerRequest) -> Result<(), CommandError> {
        let mut devices = v1::Devices { rules: self.device_cgroup_rule, ..v1::Devices::default() };
        if let Some(text) = self.gpus {
            let wrong = |message| CommandError::new(Kind::Usage, format!("--gpus {message}"));
            devices.names = gpus::names(&text).map_err(wrong)?;
        }
        self.device.iter().for_each(|text| add(&mut devices, text));
        super::isolation(request).devices = Some(devices);
        Ok(())
    }
}

/// Adds a device by its path, or by its CDI name.
pub(in crate::cmd) fn add(devices: &mut v1::Devices, text: &str) {
    match text.starts_with('/') {
        true => devices.devices.push(Device::parse(text).into()),
        false => devices.names.push(text.to_owned()),
    }
}
