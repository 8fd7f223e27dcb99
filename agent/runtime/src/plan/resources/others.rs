//! Limits of the rarer controllers: huge pages, RDMA, network classes, and files of version 2 by name. Pure.

use oci_spec::runtime::LinuxResources;

use super::set;
use crate::plan::PlanError;
use crate::plan::step::HostStep;

pub(super) fn plan(asked: &LinuxResources, v1: bool) -> Result<Vec<HostStep>, PlanError> {
    let mut steps = Vec::new();
    for limit in asked.hugepage_limits().iter().flatten() {
        let size = limit.page_size();
        if !size.chars().all(|c| c.is_ascii_alphanumeric()) {
            return Err(PlanError::new(
                "linux.resources.hugepageLimits",
                format!("{size:?} is not a page size"),
            ));
        }
        let file = if v1 { format!("hugetlb.{size}.limit_in_bytes") } else { format!("hugetlb.{size}.max") };
        steps.push(set("hugetlb", file, limit.limit().to_string()));
    }
    for (device, limit) in sorted(asked.rdma()) {
        let count = |count: Option<u32>| count.map_or_else(|| "max".to_owned(), |count| count.to_string());
        let handles = count(limit.hca_handles());
        let objects = count(limit.hca_objects());
        steps.push(set("rdma", "rdma.max", format!("{device} hca_handle={handles} hca_object={objects}")));
    }
    if let Some(network) = asked.network() {
        network_steps(network, v1, &mut steps)?;
    }
    for (file, value) in sorted(asked.unified()) {
        unified(&file, &value, v1, &mut steps)?;
    }
    Ok(steps)
}

fn network_steps(
    network: &oci_spec::runtime::LinuxNetwork,
    v1: bool,
    steps: &mut Vec<HostStep>,
) -> Result<(), PlanError> {
    let priorities = network.priorities().as_deref().unwrap_or_default();
    if !v1 && (network.class_id().is_some() || !priorities.is_empty()) {
        return Err(PlanError::new("linux.resources.network", "needs cgroup version 1"));
    }
    if let Some(class) = network.class_id() {
        steps.push(set("net_cls", "net_cls.classid", class.to_string()));
    }
    for priority in priorities {
        let line = format!("{} {}", priority.name(), priority.priority());
        steps.push(set("net_prio", "net_prio.ifpriomap", line));
    }
    Ok(())
}

fn unified(file: &str, value: &str, v1: bool, steps: &mut Vec<HostStep>) -> Result<(), PlanError> {
    let field = "linux.resources.unified";
    if v1 {
        return Err(PlanError::new(field, "needs a host with cgroup version 2 only"));
    }
    let Some((controller, _)) = file.split_once('.').filter(|_| !file.contains('/')) else {
        return Err(PlanError::new(field, format!("{file:?} is not a file of a cgroup")));
    };
    for line in value.lines() {
        steps.push(set(controller, file, line.to_owned()));
    }
    Ok(())
}

/// Sorted, because the specification keeps them in a hash map and plans must not differ from run to run.
fn sorted<V: Clone>(map: &Option<std::collections::HashMap<String, V>>) -> Vec<(String, V)> {
    let mut sorted: Vec<(String, V)> =
        map.iter().flatten().map(|(key, value)| (key.clone(), value.clone())).collect();
    sorted.sort_by(|(a, _), (b, _)| a.cmp(b));
    sorted
}
