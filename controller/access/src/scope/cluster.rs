//! The guards of calls about the cluster: its settings, status, alerts, events and usage, and its registry.

use controller_api::error::ApiError;
use controller_core::access::{Action, Kind, Object};
use controller_core::object::registry::Access;
use proto::v1;

use super::guard::{Checked, Guard, Scope, check, filter};
use super::services::messages;

/// The findings about no stack that explain a team's own outage.
const SHARED_CHECKS: [&str; 7] =
    ["no-leader", "recovery", "many-nodes-down", "node-down", "disk", "network-path", "node-memory"];

pub(super) fn guard(call: &str) -> Option<Guard> {
    of_settings_and_registry(call).or_else(|| of_monitoring(call))
}

fn of_settings_and_registry(call: &str) -> Option<Guard> {
    Some(match call {
        // Nodes and settings, which a deploy depends on.
        "Control/GetCluster"
        | "Control/ListNodes"
        | "Controllers/ListControllers"
        | "Swarm/GetSwarm"
        | "Roots/GetRoot"
        | "Routes/GetRouteSettings"
        | "FloatingAddresses/GetFloatingAddresses"
        | "Trust/GetTrustPolicy"
        | "ClusterStatus/WatchChanges"
        | "ServerReflection/ServerReflectionInfo" => Guard::default(),
        // The user's own logins.
        "ClusterStatus/GetCaller"
        | "Users/RenewUser"
        | "SignOn/LogOut"
        | "Dashboard/CreateLoginLink"
        | "ClusterRegistry/ListRegistryTokens"
        | "ClusterRegistry/RevokeRegistryToken" => Guard::default(),
        "ClusterRegistry/GetRegistry" => filter::<v1::RegistrySettings>(|scope, it| {
            it.keep_tags.retain(|name, _| sees_repository(scope, name));
        }),
        "ClusterRegistry/ListRepositories" => filter::<v1::ListRepositoriesResponse>(|scope, it| {
            it.repositories.retain(|it| sees_repository(scope, &it.name));
        }),
        "ClusterRegistry/ListRegistryImages" => {
            check::<v1::ListRegistryImagesRequest>(|scope, it| match sees_repository(scope, &it.repository) {
                true => Ok(()),
                false => pushed_image(scope, &it.repository),
            })
        }
        "ClusterRegistry/RemoveRegistryImage" => {
            check::<v1::RemoveRegistryImageRequest>(|scope, it| pushed_image(scope, &it.image))
        }
        _ => return None,
    })
}

fn of_monitoring(call: &str) -> Option<Guard> {
    Some(match call {
        // Its handler counts only the user's services.
        "ClusterStatus/GetStatus" => {
            filter::<v1::GetStatusResponse>(|scope, it| findings(scope, &mut it.findings)).hiding_values()
        }
        "ClusterStatus/GetNodeHealth" => filter::<v1::GetNodeHealthResponse>(|scope, it| {
            it.health.take_if(|_| !scope.sees_cluster());
            findings(scope, &mut it.findings);
        }),
        "ClusterStatus/ExplainAddresses" => check::<v1::ExplainAddressesRequest>(|scope, it| {
            scope.retain_services(&mut it.services);
            Ok(())
        })
        .filter::<v1::ExplainAddressesResponse>(|scope, it| scope.scrub(&mut it.warnings)),
        // Its handler leaves out the events of others, before it counts the tail.
        "ClusterStatus/FollowClusterEvents" => filter(cluster_events).hiding_values(),
        "Control/WatchEvents" => filter::<v1::WatchEventsResponse>(|scope, it| {
            it.events.retain(|event| {
                event.r#type == "node"
                    || event.attributes.get("name").is_some_and(|name| sees(scope, &event.r#type, name))
            });
        }),
        "Usage/ListUsage" => filter::<v1::ListUsageResponse>(|scope, it| {
            it.usages.retain(|usage| sees_usage(scope, usage.kind(), &usage.name));
        }),
        "Usage/GetUsageHistory" => check::<v1::GetUsageHistoryRequest>(|_, _| Ok(()))
            .filter::<v1::GetUsageHistoryResponse>(|scope, it| {
            let kind = scope.request::<v1::GetUsageHistoryRequest>().kind();
            it.series.retain(|series| sees_usage(scope, kind, &series.name));
        }),
        "Alerts/ListAlerts" => filter(alerts).hiding_values(),
        "Alerts/CreateSilence" => check(create_silence),
        "Alerts/RemoveSilence" => check::<v1::RemoveSilenceRequest>(|scope, it| {
            let silence = scope
                .state
                .alerting()
                .silences
                .get(&it.id)
                .filter(|silence| scope.sees(Kind::Stack, &silence.stack));
            scope.stack(&silence.ok_or_else(|| ApiError::not_found("silence", &it.id.to_string()))?.stack)
        }),
        _ => return None,
    })
}

fn sees(scope: &Scope<'_>, kind: &str, name: &str) -> bool {
    Kind::parse(kind).map_or(scope.sees_cluster(), |kind| scope.sees(kind, name))
}

fn sees_repository(scope: &Scope<'_>, name: &str) -> bool {
    scope.state.may_access_repository(scope.user, without_host(scope, name), Access::Pull)
}

fn without_host<'a>(scope: &Scope<'_>, name: &'a str) -> &'a str {
    name.strip_prefix(&format!("{}/", scope.state.registry().settings.host)).unwrap_or(name)
}

fn pushed_image(scope: &Scope<'_>, name: &str) -> Checked {
    let reference = format!("{}/{}", scope.state.registry().settings.host, without_host(scope, name));
    scope.object(&Object { name, ..Object::named(scope.state, Kind::Image, &reference) })
}

fn findings(scope: &Scope<'_>, findings: &mut Vec<v1::Finding>) {
    findings.retain(|finding| match Kind::parse(&finding.object_type) {
        _ if !finding.stack.is_empty() => scope.sees(Kind::Stack, &finding.stack),
        Some(kind) => scope.sees(kind, &finding.object),
        None => scope.sees_cluster() || SHARED_CHECKS.contains(&finding.check.as_str()),
    });
    for finding in findings {
        messages(
            scope,
            &service_or_stack(&finding.object_type, &finding.object),
            [&mut finding.summary, &mut finding.command],
        );
    }
}

/// Who may read a stack's messages may read those of any service in it.
fn service_or_stack(kind: &str, name: &str) -> String {
    if kind == "stack" { format!("{name}_") } else { name.to_owned() }
}

fn cluster_events(scope: &Scope<'_>, response: &mut v1::FollowClusterEventsResponse) {
    for event in &mut response.events {
        let about = ["service", "stack"]
            .into_iter()
            .find_map(|kind| Some(service_or_stack(kind, event.attributes.get(kind)?)));
        messages(scope, &about.unwrap_or_default(), [&mut event.summary, &mut event.cause]);
    }
}

fn sees_usage(scope: &Scope<'_>, kind: v1::UsageKind, name: &str) -> bool {
    match kind {
        v1::UsageKind::Node | v1::UsageKind::Cluster => true,
        v1::UsageKind::Service => scope.sees(Kind::Service, name),
        v1::UsageKind::Volume => scope.sees(Kind::Volume, name),
        v1::UsageKind::Route => scope.sees(Kind::Route, name),
        v1::UsageKind::Task => scope.find_task(name).is_some_and(|service| scope.object(&service).is_ok()),
    }
}

fn alerts(scope: &Scope<'_>, response: &mut v1::ListAlertsResponse) {
    findings(scope, &mut response.alerts);
    response.silences.retain(|silence| scope.sees(Kind::Stack, &silence.stack));
    response.receivers.retain_mut(|receiver| {
        receiver.stacks.retain(|stack| scope.sees(Kind::Stack, stack));
        scope.sees_cluster() || !receiver.stacks.is_empty()
    });
}

/// A silence is limited to one stack: the one that is named, or that of its object.
fn create_silence(scope: &Scope<'_>, request: &mut v1::CreateSilenceRequest) -> Checked {
    if request.stack.is_empty() {
        let name = request.object.trim_end_matches('*');
        let stacks = [Kind::Service, Kind::Volume, Kind::Route, Kind::Stack]
            .map(|kind| Object::named(scope.state, kind, name).stack);
        let own = stacks
            .into_iter()
            .find(|stack| !stack.is_empty() && scope.may(Action::Change, Kind::Stack, stack));
        request.stack = own.unwrap_or_default().to_owned();
    }
    scope.refuse_if(
        request.stack.is_empty(),
        "silence the alerts of others; name one of yours with --stack",
    )?;
    scope.stack(&request.stack)
}
