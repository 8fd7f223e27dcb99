//! What a task finds of the generic resources that it was given: a variable for each kind, and the devices among them.

use agent_engine::cdi;
use proto::v1::{Device, Devices, GenericResource, TaskOptions};

/// `DOCKER_RESOURCE_GPU=GPU-1,GPU-2`, or how many they are. Images know the variables from Swarm.
pub(crate) fn variables(given: &[GenericResource]) -> impl Iterator<Item = String> + '_ {
    given.iter().map(|GenericResource { kind, count, names }| {
        let value = if names.is_empty() { count.to_string() } else { names.join(",") };
        format!("DOCKER_RESOURCE_{}={value}", kind.to_uppercase())
    })
}

/// Adds the units that are devices: those that are named by a path, or as their vendor names them.
pub(crate) fn add_devices(options: &mut TaskOptions, given: &[GenericResource]) {
    let names = given.iter().flat_map(|resource| &resource.names);
    let (paths, others): (Vec<_>, Vec<_>) = names.partition(|name| name.starts_with("/dev/"));
    let vendors = others.into_iter().filter(|name| name.parse::<cdi::Name>().is_ok()).cloned();
    let mut found = Devices { names: vendors.collect(), ..Devices::default() };
    found.devices =
        paths.into_iter().map(|host| Device { host: host.clone(), ..Device::default() }).collect();
    if found != Devices::default() {
        let devices = options.isolation.get_or_insert_default().devices.get_or_insert_default();
        devices.devices.append(&mut found.devices);
        devices.names.append(&mut found.names);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_task_gets_the_devices_that_are_its_own() {
        let names = ["/dev/card0", "nvidia.com/gpu=1", "GPU-1"].map(str::to_owned).to_vec();
        let gpu = GenericResource { kind: "Gpu".into(), names, ..GenericResource::default() };
        let ssd = GenericResource { kind: "ssd".into(), count: 2, ..GenericResource::default() };
        let given = [gpu, ssd];
        let variables: Vec<_> = variables(&given).collect();
        let expected = ["DOCKER_RESOURCE_GPU=/dev/card0,nvidia.com/gpu=1,GPU-1", "DOCKER_RESOURCE_SSD=2"];
        assert_eq!(variables, expected);
        let mut options = TaskOptions::default();
        add_devices(&mut options, &given[1..]);
        assert_eq!(options, TaskOptions::default());
        add_devices(&mut options, &given);
        let devices = options.isolation.unwrap().devices.unwrap();
        assert_eq!((devices.devices[0].host.as_str(), devices.devices.len()), ("/dev/card0", 1));
        assert_eq!(devices.names, ["nvidia.com/gpu=1"]);
    }
}
