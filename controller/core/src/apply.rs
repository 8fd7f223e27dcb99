//! The one way the State changes: `apply(&mut State, &Command) -> Vec<Event>`, total and without choices.
//!
//! The handlers of services are here, and the others in their features' folders.
//! Each handler first looks for a reason to refuse, and only then writes, so that a
//! refused command changes nothing.

mod adopt;
mod audited;
mod file;
mod plan;
mod preview;
pub(crate) mod protection;
mod report;
mod revision;
mod service;
mod stack;
mod start_check;
mod steering;
mod team;

use crate::access::{sign_on, user};
use crate::command::Command;
use crate::event::Event;
use crate::membership::{cluster, node, root, swarm};
use crate::network::container;
use crate::refusal::Refusal;
use crate::state::{State, audit};
use crate::volume::apply;

pub(crate) use self::plan::carry_out;

/// Carries out a committed command. Equal states and commands give equal states and events, on every machine.
pub fn apply(state: &mut State, command: &Command) -> Vec<Event> {
    try_apply(state, command).unwrap_or_else(|refusal| vec![Event::Refused(refusal)])
}

/// As [`apply()`], for trying commands on a copy of the State.
///
/// # Errors
/// Why the command was refused; nothing has changed then.
#[expect(clippy::too_many_lines, reason = "one arm for each command")]
pub fn try_apply(state: &mut State, command: &Command) -> Result<Vec<Event>, Refusal> {
    match command {
        Command::Bootstrap { cluster_id, root_der, at } => {
            cluster::bootstrap(state, *cluster_id, root_der, *at)
        }
        Command::CreateToken { hash, role, expires, at } => {
            cluster::create_token(state, hash, *role, *expires, *at)
        }
        Command::AdmitController { name, address, token_hash, at } => {
            crate::membership::controller::admit(state, name, address, token_hash, *at)
        }
        Command::DescribeController { number, name, address, root, release, at } => {
            crate::membership::controller::describe(state, *number, name, address, root, release, *at)
        }
        Command::StandController { number, standing } => {
            crate::membership::controller::stand(state, *number, *standing)
        }
        Command::RemoveController { number } => crate::membership::controller::remove(state, *number),
        Command::UpdateSwarm { change, at } => swarm::update(state, change, *at),
        Command::PromoteNode { id, controller } => swarm::promote(state, *id, *controller),
        Command::DemoteNode { id } => swarm::demote(state, *id),
        Command::CreateControllerToken { node, hash } => swarm::create_controller_token(state, *node, hash),
        Command::AdmitNode { id, name, token_hash, at } => {
            node::admit(state, *id, name, token_hash, *at, crate::lost_hosts::nodes::make_way)
        }
        Command::RegisterNode { id, description, at } => node::register(state, *id, description, *at),
        Command::UpdateNode { id, availability, labels, at: _ } => {
            node::update(state, *id, *availability, labels)
        }
        Command::RemoveNode { id, force, at } => crate::lost_hosts::nodes::remove(state, *id, *force, *at),
        Command::SetLostAfter { seconds } => cluster::set_lost_after(state, *seconds),
        Command::SetFloatingAddresses { addresses } => cluster::set_floating_addresses(state, addresses),
        Command::SetAbsence { hours } => cluster::set_absence(state, *hours),
        Command::ChangeUnderlay(change) => cluster::change_underlay(state, change),
        Command::SetStrictDefaults { strict } => cluster::set_strict_defaults(state, *strict),
        Command::LocateVolumes { volumes } => apply::locate(state, volumes),
        Command::ForgetVolume { stack, name } => apply::forget(state, stack, name),
        Command::ChangeVolume { change, at } => crate::volume::cluster::apply::command(state, change, *at),
        Command::ChangeProtection { change, at } => Ok(protection::change(state, change, *at)),
        Command::ChangeRecovery { change, at } => crate::lost_hosts::apply::apply(state, change, *at),
        Command::Routing(change) => crate::routes::apply::change(state, change),
        Command::ChangeAlerts { change, at } => crate::alerts::apply::change(state, change, *at),
        Command::LockKeys { unlock_key } => cluster::lock_keys(state, unlock_key.as_ref()),
        Command::CreateService { id, spec, source, trace, at } => {
            service::create(state, *id, spec, source, trace.as_deref(), *at)
        }
        Command::UpdateService { id, version, spec, source, trace, at } => {
            service::update(state, *id, *version, spec, source, trace.as_deref(), *at)
        }
        Command::RollBackService { id, to, trace, at } => {
            revision::roll_back(state, *id, *to, trace.as_deref(), *at)
        }
        Command::RestoreService { id, version, trace, at } => {
            revision::restore(state, *id, *version, trace.as_deref(), *at)
        }
        Command::DrainReplicas { id, version, keep } => steering::drain(state, *id, *version, *keep),
        Command::ScaleService { id, version, replicas, .. } => {
            steering::scale(state, *id, *version, *replicas)
        }
        Command::EndCanary { id, started_in, passed, reason, at } => {
            steering::end_canary(state, *id, *started_in, *passed, reason, *at)
        }
        Command::MoveTasks { service, tasks, at: _ } => service::move_tasks(state, *service, tasks),
        Command::RemoveService { id, at } => service::remove(state, *id, *at),
        Command::CreateNetwork { id, spec, at } => crate::network::apply::create(state, *id, spec, *at),
        Command::RemoveNetwork { id } => crate::network::apply::remove(state, *id),
        Command::RemoveIngress { id } => crate::network::apply::remove_ingress(state, *id),
        Command::AttachContainer { id, node, container, network, names, addresses } => {
            container::attach(state, *id, *node, container, *network, names, addresses)
        }
        Command::DetachContainers { node, containers, others } => {
            Ok(container::detach(state, node, containers, *others))
        }
        Command::CreateFile { file } => file::create(state, file),
        Command::UpdateFile { id, version, labels, value, at } => {
            file::update(state, *id, *version, labels, value.as_ref(), *at)
        }
        Command::RemoveFile { id } => file::remove(state, *id),
        Command::ChangeStack { name, version, step, commands, at } => {
            stack::change(state, name, *version, step, commands, *at)
        }
        Command::ChangePreview(change) => preview::apply(state, change),
        Command::ChangeFollow(change) => crate::git::apply::apply(state, change),
        Command::ChangeStartCheck(change) => start_check::apply(state, change),
        Command::ChangeVariables(change) => crate::variables::apply(state, change),
        Command::ReplaceRoot { root_der, root_key, link_der, at } => {
            root::replace(state, root_der, root_key, link_der, *at)
        }
        Command::RetireRoot { at } => root::retire(state, *at),
        Command::ChangeRegistry { change, at } => crate::image::registry::apply::apply(state, change, *at),
        Command::ChangeTrust { change, at } => crate::image::trust::apply(state, change, *at),
        Command::FollowTag { service, digest, at } => {
            Ok(crate::image::follow::record(state, *service, digest, *at))
        }
        Command::CreateUser { user } => user::create(state, user),
        Command::UpdateUser { user } => user::update(state, user),
        Command::RemoveUser { name } => user::remove(state, name),
        Command::ChangeAccess(change) => sign_on::apply(state, change),
        Command::By { user, command, at } => Ok(audited::apply(state, user, command, *at)),
        Command::Note { user, action, object, at } => Ok(audit::note(state, user, action, object, *at)),
        Command::Plan(plan) => plan::apply(state, plan),
        Command::ReportTasks { reports, at } => Ok(report::apply(state, reports, *at)),
    }
}
