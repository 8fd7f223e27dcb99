//! Finds Swarm's objects as Docker does: by id, by name, or by a prefix of the id.

use proto::v1::{self, FileKind};

use crate::cluster::{Cluster, call};
use crate::error::ApiError;

/// The object with this id, else with this name, else the only one whose id begins so.
fn find<T>(
    kind: &str,
    wanted: &str,
    mut all: Vec<T>,
    id_and_name: impl Fn(&T) -> (&str, &str),
) -> Result<T, ApiError> {
    let by_id = all.iter().position(|one| id_and_name(one).0 == wanted);
    if let Some(at) = by_id.or_else(|| all.iter().position(|one| id_and_name(one).1 == wanted)) {
        return Ok(all.swap_remove(at));
    }
    all.retain(|one| !wanted.is_empty() && id_and_name(one).0.starts_with(wanted));
    if all.len() > 1 {
        let count = all.len();
        return Err(ApiError::BadRequest(format!("{kind} {wanted} is ambiguous ({count} matches found)")));
    }
    all.pop().ok_or_else(|| tonic::Status::not_found(format!("{kind} {wanted} not found")).into())
}

pub(super) async fn node(cluster: &Cluster, name: &str) -> Result<v1::Node, ApiError> {
    find("node", name, cluster.nodes().await?, |node| (&node.id, &node.name))
}

/// A service by name, id or the beginning of an id.
pub(super) async fn service(cluster: &Cluster, name: &str) -> Result<v1::Service, ApiError> {
    let all = match call!(cluster, control.get_service(v1::GetServiceRequest { service: name.to_owned() })) {
        Err(error) if error.is_missing() => cluster.services().await?,
        found => Vec::from_iter(found?.service),
    };
    find("service", name, all, |one| (&one.id, one.spec.as_ref().map_or("", |spec| &spec.name)))
}

/// The revisions of a service, the latest first; none if it has just been removed.
pub(super) async fn revisions(
    cluster: &Cluster,
    service: &v1::Service,
) -> Result<Vec<v1::Revision>, ApiError> {
    match call!(cluster, steer.list_revisions(v1::ListRevisionsRequest { service: service.id.clone() })) {
        Err(error) if error.is_missing() => Ok(Vec::new()),
        found => Ok(found?.revisions),
    }
}

/// A task by its id or the beginning of it.
pub(super) async fn task(cluster: &Cluster, id: &str) -> Result<v1::Task, ApiError> {
    let tasks = match cluster.tasks(v1::ListTasksRequest { id: id.to_owned(), ..Default::default() }).await {
        Err(error) if error.is_missing() => cluster.tasks(v1::ListTasksRequest::default()).await?,
        found => found?,
    };
    find("task", id, tasks, |task| (&task.id, &task.id))
}

/// A secret or a config.
pub(super) async fn file(cluster: &Cluster, kind: FileKind, name: &str) -> Result<v1::KeptFile, ApiError> {
    find(noun(kind), name, cluster.files(kind).await?, |file| (&file.id, &file.name))
}

pub(super) fn noun(kind: FileKind) -> &'static str {
    match kind {
        FileKind::Secret => "secret",
        FileKind::Config => "config",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_wins_over_a_name_and_a_name_over_a_prefix() {
        let all = vec![("ab12", "cd34"), ("cd34", "ab"), ("cd56", "web")];
        for (wanted, expected) in [
            ("cd34", "cd34"),
            ("ab", "cd34"),
            ("ab1", "ab12"),
            ("cd", "service cd is ambiguous (2 matches found)"),
            ("we", "service we not found"),
            ("", "service  not found"),
        ] {
            let found = find("service", wanted, all.clone(), |one| (one.0, one.1));
            assert_eq!(found.map_or_else(|error| error.message(), |one| one.0.to_owned()), expected);
        }
    }
}
