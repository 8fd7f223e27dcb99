//! The life cycle of an existing container: start, stop, kill, update, remove, wait and the like.

use std::time::Duration;

use agent_engine::container::{Update, signal};
use agent_engine::{Container, ContainerEventKind, ContainerState, Engine, StopOptions};
use axum::Json;
use axum::body::{Body, Bytes};
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::sync::broadcast::error::RecvError;

use crate::body;
use crate::error::ApiError;
use crate::model::{RestartPolicy, given, stop_timeout};
use crate::query::{Params, flag, prune_filter, text, window_size};

type StatusResult = Result<StatusCode, ApiError>;

fn find(engine: &Engine, name: &str) -> Result<Container, ApiError> {
    Ok(engine.inspect(name.trim_start_matches('/'))?)
}

/// `POST /containers/{name}/start`.
pub(crate) async fn start(State(engine): State<Engine>, Path(name): Path<String>) -> StatusResult {
    let container = find(&engine, &name)?;
    if container.state == ContainerState::Running {
        return Ok(StatusCode::NOT_MODIFIED);
    }
    engine.start(&container.id).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// `POST /containers/{name}/stop`.
pub(crate) async fn stop(
    State(engine): State<Engine>,
    Path(name): Path<String>,
    params: Params,
) -> StatusResult {
    let options = stop_options(&params)?;
    let container = find(&engine, &name)?;
    if matches!(container.state, ContainerState::Created | ContainerState::Exited) {
        return Ok(StatusCode::NOT_MODIFIED);
    }
    engine.stop_as(&container.id, options).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// `POST /containers/{name}/restart`.
pub(crate) async fn restart(
    State(engine): State<Engine>,
    Path(name): Path<String>,
    params: Params,
) -> StatusResult {
    let options = stop_options(&params)?;
    engine.restart(&find(&engine, &name)?.id, options, None).await?;
    Ok(StatusCode::NO_CONTENT)
}

fn stop_options(params: &Params) -> Result<StopOptions, ApiError> {
    let seconds = match text(params, "t").filter(|text| !text.is_empty()) {
        None => None,
        Some(text) => Some(
            text.parse()
                .map_err(|_| ApiError::BadRequest(format!("t: {text:?} is not a number of seconds")))?,
        ),
    };
    Ok(StopOptions { signal: signal_of(params)?, grace: seconds.map(stop_timeout) })
}

fn signal_of(params: &Params) -> Result<Option<i32>, ApiError> {
    let Some(name) = text(params, "signal").filter(|name| !name.is_empty()) else { return Ok(None) };
    signal::parse(name).map(Some).ok_or_else(|| ApiError::BadRequest(format!("invalid signal: {name}")))
}

/// `POST /containers/{name}/kill`.
pub(crate) async fn kill(
    State(engine): State<Engine>,
    Path(name): Path<String>,
    params: Params,
) -> StatusResult {
    const SIGKILL: i32 = 9;
    let signal = signal_of(&params)?.unwrap_or(SIGKILL);
    engine.kill(&find(&engine, &name)?.id, signal).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// `POST /containers/{name}/pause`.
pub(crate) async fn pause(State(engine): State<Engine>, Path(name): Path<String>) -> StatusResult {
    engine.pause(&find(&engine, &name)?.id).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// `POST /containers/{name}/unpause`.
pub(crate) async fn unpause(State(engine): State<Engine>, Path(name): Path<String>) -> StatusResult {
    engine.unpause(&find(&engine, &name)?.id).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// `POST /containers/{name}/rename`.
pub(crate) async fn rename(
    State(engine): State<Engine>,
    Path(name): Path<String>,
    params: Params,
) -> StatusResult {
    let new = text(&params, "name").unwrap_or_default().trim_start_matches('/');
    engine.rename(&find(&engine, &name)?.id, new).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// `POST /containers/{name}/resize`.
pub(crate) async fn resize(
    State(engine): State<Engine>,
    Path(name): Path<String>,
    params: Params,
) -> StatusResult {
    let container = find(&engine, &name)?;
    let size = window_size(&params)?;
    // Without a terminal there is nothing to do, and clients ask all the same.
    if container.config.terminal || !container.state.is_alive() {
        engine.resize(&container.id, size).await?;
    }
    Ok(StatusCode::OK)
}

/// `DELETE /containers/{name}`.
pub(crate) async fn remove(
    State(engine): State<Engine>,
    Path(name): Path<String>,
    params: Params,
) -> StatusResult {
    if flag(&params, "link") {
        return Err(ApiError::BadRequest(
            "Conflict, cannot remove the default link name of the container: a link is named CONTAINER/ALIAS"
                .to_owned(),
        ));
    }
    let container = find(&engine, &name)?;
    let state = container.state;
    if !flag(&params, "force") && (state.is_alive() || state == ContainerState::Restarting) {
        return Err(ApiError::Conflict(format!(
            "cannot remove container {name:?}: container is {state}: stop the container before removing or force remove"
        )));
    }
    match flag(&params, "v") {
        true => engine.remove_with_volumes(&container.id, flag(&params, "force")).await?,
        false => engine.remove(&container.id, flag(&params, "force")).await?,
    }
    Ok(StatusCode::NO_CONTENT)
}

/// The path of a legacy link: a container, and its alias for another one.
#[derive(Debug, Deserialize)]
pub(crate) struct Link {
    name: String,
    alias: String,
}

/// `DELETE /containers/{name}/{alias}`, which is `docker rm --link`.
pub(crate) async fn unlink(
    State(engine): State<Engine>,
    Path(link): Path<Link>,
    params: Params,
) -> StatusResult {
    if !flag(&params, "link") {
        return Err(ApiError::NoSuchPage);
    }
    engine.unlink(&link.name, &link.alias).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// `POST /containers/prune`.
pub(crate) async fn prune(State(engine): State<Engine>, params: Params) -> Result<Json<Value>, ApiError> {
    let pruned = engine.prune(prune_filter(&params)?).await?;
    Ok(Json(json!({ "ContainersDeleted": pruned.containers, "SpaceReclaimed": pruned.bytes })))
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct UpdateRequest {
    memory: u64,
    memory_swap: i64,
    memory_reservation: u64,
    nano_cpus: u64,
    cpu_shares: u64,
    cpu_period: u64,
    cpu_quota: i64,
    cpu_realtime_runtime: u64,
    cpu_realtime_period: u64,
    cpuset_cpus: String,
    cpuset_mems: String,
    pids_limit: Option<i64>,
    blkio_weight: u16,
    restart_policy: Option<RestartPolicy>,
}

/// `POST /containers/{name}/update`. What is 0 or empty stays as it is.
pub(crate) async fn update(
    State(engine): State<Engine>,
    Path(name): Path<String>,
    bytes: Bytes,
) -> Result<Json<Value>, ApiError> {
    let changes: UpdateRequest = body::read(&bytes)?;
    let container = find(&engine, &name)?;
    let update = Update {
        memory_bytes: given(changes.memory),
        memory_swap: given(changes.memory_swap),
        memory_reservation: given(changes.memory_reservation),
        nano_cpus: given(changes.nano_cpus),
        cpu_shares: given(changes.cpu_shares),
        cpu_period: given(changes.cpu_period),
        cpu_quota: given(changes.cpu_quota),
        cpu_rt_runtime: given(changes.cpu_realtime_runtime),
        cpu_rt_period: given(changes.cpu_realtime_period),
        cpuset_cpus: given(changes.cpuset_cpus),
        cpuset_mems: given(changes.cpuset_mems),
        pids: changes.pids_limit.filter(|count| *count != 0),
        blkio_weight: given(changes.blkio_weight),
        restart: match changes.restart_policy {
            Some(policy) if policy.is_given() => Some(policy.read()?),
            _ => None,
        },
    };
    engine.update(&container.id, update).await?;
    Ok(Json(json!({ "Warnings": [] })))
}

/// `POST /containers/{name}/wait`. The headers are sent at once, after subscribing to events: clients start the
/// container when they have them, and no exit may be missed.
pub(crate) async fn wait(
    State(engine): State<Engine>,
    Path(name): Path<String>,
    params: Params,
) -> Result<Response, ApiError> {
    let condition = match text(&params, "condition").unwrap_or_default() {
        "" | "not-running" => Condition::NotRunning,
        "next-exit" => Condition::NextExit,
        "removed" => Condition::Removed,
        other => return Err(ApiError::BadRequest(format!("invalid condition: {other:?}"))),
    };
    let events = engine.events();
    let container = find(&engine, &name)?;
    let answer = async move {
        let code = ended(&engine, events, &container, condition).await;
        Ok::<_, std::convert::Infallible>(format!("{}\n", json!({ "StatusCode": code, "Error": null })))
    };
    let body = Body::from_stream(futures::stream::once(answer));
    Ok(([(CONTENT_TYPE, "application/json")], body).into_response())
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Condition {
    NotRunning,
    NextExit,
    Removed,
}

/// The exit code, once the condition holds.
async fn ended(
    engine: &Engine,
    mut events: tokio::sync::broadcast::Receiver<agent_engine::ContainerEvent>,
    container: &Container,
    condition: Condition,
) -> i32 {
    let mut code = container.exit.as_ref().map_or(0, |exit| exit.code);
    let is_stopped = matches!(container.state, ContainerState::Created | ContainerState::Exited);
    if condition == Condition::NotRunning && is_stopped {
        return code;
    }
    loop {
        match events.recv().await {
            Ok(event) if event.id != container.id => {}
            Ok(event) => match event.kind {
                ContainerEventKind::Exited(exit) => {
                    code = exit.code;
                    // `docker run --rm` need not wait until the files are deleted, but for its volumes.
                    let is_as_removed =
                        container.config.mounts.is_empty() && engine.is_leaving(&container.id);
                    if condition != Condition::Removed || is_as_removed {
                        return code;
                    }
                }
                ContainerEventKind::Removed => return code,
                _ => {}
            },
            // The container's exit may be among the missed events.
            Err(RecvError::Lagged(_)) => match engine.inspect(&container.id) {
                Ok(now) => {
                    code = now.exit.as_ref().map_or(code, |exit| exit.code);
                    if condition != Condition::Removed && now.state == ContainerState::Exited {
                        return code;
                    }
                }
                Err(_) => return code,
            },
            Err(RecvError::Closed) => {
                // The agent is shutting down while the container keeps running, so there is no exit code to send.
                tokio::time::sleep(Duration::MAX).await;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::params;

    #[test]
    fn a_stop_has_a_timeout_and_a_signal() {
        for (query, signal, timeout) in [
            ("t=&signal=", None, None),
            ("t=5&signal=SIGINT", Some(2), Some(Duration::from_secs(5))),
            ("t=-1&signal=9", Some(9), Some(Duration::MAX)),
            ("t=-7&signal=HUP", Some(1), Some(Duration::ZERO)),
        ] {
            let options = stop_options(&params(query)).unwrap();
            assert_eq!((options.signal, options.grace), (signal, timeout), "{query}");
        }
        for query in ["t=5s", "signal=SIGNOPE"] {
            assert!(stop_options(&params(query)).is_err(), "{query}");
        }
    }
}
