//! What one service is to the containers on its networks: its names, and the tasks that they lead to.
//!
//! A name leads to healthy tasks, and to starting ones while it has none of those: the members of a cluster become healthy
//! only once they have met.

use std::collections::BTreeMap;
use std::net::IpAddr;

use proto::v1::{FabricName, FabricService, FabricTask};

use super::{Balance, Distance, Names, addresses, nearest};
use crate::fabric::HOSTNAME_DIGITS;

#[derive(Default)]
pub(super) struct Served {
    pub(super) has_ports: bool,
    pub(super) balance: Balance,
    /// By network.
    pub(super) names: BTreeMap<String, Names>,
}

impl Served {
    pub(super) fn of(
        service: Option<&FabricService>,
        tasks: &[&FabricTask],
        distance: impl Fn(&FabricTask) -> Distance,
    ) -> Self {
        // Its tasks have their ports for as long as they live, even if the service is gone.
        let mut served =
            Self { has_ports: tasks.iter().any(|task| !task.ports.is_empty()), ..Self::default() };
        let Some(service) = service else { return served };
        served.has_ports |= !service.ports.is_empty();
        let mut serving: Vec<&FabricTask> = tasks.iter().copied().filter(|task| !task.is_draining).collect();
        // Connections wait for a service that wakes, and would be refused by a task that does not listen yet.
        serving.retain(|task| !service.may_sleep || task.ready && !task.awaits_port);
        let serving = healthiest(serving);
        for name in &service.names {
            let targets: Vec<IpAddr> = serving.iter().flat_map(|task| on(task, name)).collect();
            let own: Vec<IpAddr> = name.addresses.iter().filter_map(|address| address.parse().ok()).collect();
            for address in &own {
                let ranked = serving
                    .iter()
                    .flat_map(|task| on(task, name).into_iter().map(|target| (distance(task), target)));
                served.balance.insert(
                    *address,
                    nearest(ranked.filter(|(_, target)| target.is_ipv4() == address.is_ipv4())),
                );
            }
            let leads_to = if own.is_empty() { &targets } else { &own };
            let mut names: Names =
                called(service, name).map(|called| (format!("tasks.{called}"), targets.clone())).collect();
            names.extend(names_of_tasks(service, name, tasks));
            names.extend(called(service, name).map(|called| (called.clone(), leads_to.clone())));
            served.names.insert(name.network_id.clone(), names);
        }
        served
    }
}

fn healthiest(mut tasks: Vec<&FabricTask>) -> Vec<&FabricTask> {
    let has_ready = tasks.iter().any(|task| task.ready);
    tasks.retain(|task| if has_ready { task.ready } else { task.is_starting });
    tasks
}

fn called<'a>(service: &'a FabricService, name: &'a FabricName) -> impl Iterator<Item = &'a String> {
    std::iter::once(&service.name).chain(&name.aliases)
}

fn on(task: &FabricTask, name: &FabricName) -> Vec<IpAddr> {
    addresses(&task.addresses)
        .filter(|(network, _)| **network == name.network_id)
        .map(|(_, address)| address)
        .collect()
}

fn names_of_tasks(service: &FabricService, name: &FabricName, tasks: &[&FabricTask]) -> Names {
    let mut slots: BTreeMap<(u32, &str), Vec<&FabricTask>> = BTreeMap::new();
    for task in tasks {
        slots.entry((task.slot, &task.hostname)).or_default().push(task);
    }
    let mut names = Names::new();
    for task in slots.into_values().flat_map(healthiest) {
        let slot = task.slot;
        let mut own: Vec<String> = called(service, name).map(|called| format!("{slot}.{called}")).collect();
        own.extend((!service.compose_name.is_empty()).then(|| format!("{}-{slot}", service.compose_name)));
        own.push(task.hostname.clone());
        own.retain(|own| {
            !own.is_empty() && !called(service, name).any(|called| called.eq_ignore_ascii_case(own))
        });
        names.extend(own.into_iter().map(|own| (own, on(task, name))));
    }
    for task in tasks.iter().filter(|task| task.ready || task.is_starting) {
        names.push((format!("{}.{}.{}", service.name, task.slot, task.task_id), on(task, name)));
        names.extend(
            task.hostname
                .is_empty()
                .then(|| (task.task_id.chars().take(HOSTNAME_DIGITS).collect(), on(task, name))),
        );
    }
    names
}
