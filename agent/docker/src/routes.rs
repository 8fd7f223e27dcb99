//! Every route of the API, with its handler. A read-only socket refuses a route unless it is marked `readable` here.

use axum::http::Method;

use crate::router::Route;
use crate::{
    archive, attach, build, buildkit, commit, container, create, events, exec, image, lifecycle, network,
    registry, stats, swarm, system, top, transfer, volume,
};

#[cfg(test)]
mod tests;

const DELETE: Method = Method::DELETE;
const GET: Method = Method::GET;
const HEAD: Method = Method::HEAD;
const POST: Method = Method::POST;
const PUT: Method = Method::PUT;

/// The routes that every host serves.
pub(crate) fn of_host() -> Vec<Route> {
    [system(), membership(), containers(), images(), networks_and_volumes()].into_iter().flatten().collect()
}

fn system() -> Vec<Route> {
    vec![
        Route::new(GET, "/_ping", system::ping).readable(),
        Route::new(GET, "/version", system::version).readable(),
        Route::new(GET, "/info", system::info).readable(),
        Route::new(GET, "/system/df", system::usage::df).readable(),
        Route::new(GET, "/events", events::events).readable(),
        Route::new(POST, "/auth", transfer::auth),
        Route::new(GET, "/plugins", system::plugins).readable(),
        Route::new(GET, "/plugins/{name}/json", system::plugin).readable(),
    ]
}

fn membership() -> Vec<Route> {
    vec![
        Route::new(POST, "/swarm/init", swarm::membership::init),
        Route::new(POST, "/swarm/join", swarm::membership::join),
        Route::new(POST, "/swarm/leave", swarm::membership::leave),
        Route::new(POST, "/swarm/unlock", swarm::membership::unlock),
    ]
}

fn containers() -> Vec<Route> {
    vec![
        Route::new(GET, "/containers/json", container::list).readable(),
        Route::new(POST, "/containers/create", create::create),
        Route::new(POST, "/containers/prune", lifecycle::prune),
        Route::new(DELETE, "/containers/{name}", lifecycle::remove),
        Route::new(DELETE, "/containers/{name}/{alias}", lifecycle::unlink),
        Route::new(GET, "/containers/{name}/json", container::inspect).readable(),
        Route::new(GET, "/containers/{name}/top", top::top).readable(),
        Route::new(GET, "/containers/{name}/stats", stats::stats).readable(),
        Route::new(GET, "/containers/{name}/logs", attach::logs).readable(),
        Route::new(GET, "/containers/{name}/changes", archive::changes).readable(),
        Route::new(POST, "/containers/{name}/start", lifecycle::start),
        Route::new(POST, "/containers/{name}/stop", lifecycle::stop),
        Route::new(POST, "/containers/{name}/restart", lifecycle::restart),
        Route::new(POST, "/containers/{name}/kill", lifecycle::kill),
        Route::new(POST, "/containers/{name}/pause", lifecycle::pause),
        Route::new(POST, "/containers/{name}/unpause", lifecycle::unpause),
        Route::new(POST, "/containers/{name}/rename", lifecycle::rename),
        Route::new(POST, "/containers/{name}/resize", lifecycle::resize),
        Route::new(POST, "/containers/{name}/update", lifecycle::update),
        Route::new(POST, "/containers/{name}/wait", lifecycle::wait),
        Route::new(POST, "/containers/{name}/attach", attach::attach),
        Route::new(GET, "/containers/{name}/attach/ws", attach::websocket),
        Route::new(GET, "/containers/{name}/archive", archive::read),
        Route::new(HEAD, "/containers/{name}/archive", archive::stat),
        Route::new(PUT, "/containers/{name}/archive", archive::write),
        Route::new(GET, "/containers/{name}/export", archive::export),
        Route::new(POST, "/containers/{name}/exec", exec::create),
        Route::new(GET, "/exec/{id}/json", exec::inspect).readable(),
        Route::new(POST, "/exec/{id}/start", exec::start),
        Route::new(POST, "/exec/{id}/resize", exec::resize),
    ]
}

fn images() -> Vec<Route> {
    vec![
        Route::new(GET, "/images/json", image::list).readable(),
        Route::new(GET, "/images/search", registry::search),
        Route::new(GET, "/images/get", image::archive::save_many),
        Route::new(POST, "/images/load", image::archive::load),
        Route::new(POST, "/images/create", image::archive::create),
        Route::new(POST, "/images/prune", image::prune),
        Route::new(DELETE, "/images/{*name}", image::one::remove),
        Route::new(GET, "/images/{*name}/json", image::one::inspect).readable(),
        Route::new(GET, "/images/{*name}/history", image::one::history).readable(),
        Route::new(GET, "/images/{*name}/get", image::archive::save_one),
        Route::new(POST, "/images/{*name}/tag", image::one::tag),
        Route::new(POST, "/images/{*name}/push", transfer::push),
        Route::new(GET, "/distribution/{*name}/json", registry::distribution),
        Route::new(POST, "/commit", commit::commit),
        Route::new(POST, "/build", build::build),
        Route::new(POST, "/build/cancel", build::cancel),
        Route::new(POST, "/build/prune", system::usage::prune_builds),
        Route::new(POST, "/grpc", buildkit::grpc),
        Route::new(POST, "/session", buildkit::session),
    ]
}

fn networks_and_volumes() -> Vec<Route> {
    vec![
        Route::new(GET, "/networks", network::list).readable(),
        Route::new(GET, "/networks/", network::list).readable(),
        Route::new(POST, "/networks/create", network::create),
        Route::new(POST, "/networks/prune", network::prune),
        Route::new(GET, "/networks/{name}", network::inspect).readable(),
        Route::new(DELETE, "/networks/{name}", network::remove),
        Route::new(POST, "/networks/{name}/connect", network::connect),
        Route::new(POST, "/networks/{name}/disconnect", network::disconnect),
        Route::new(GET, "/volumes", volume::list).readable(),
        Route::new(POST, "/volumes/create", volume::create),
        Route::new(POST, "/volumes/prune", volume::prune),
        Route::new(GET, "/volumes/{name}", volume::inspect).readable(),
        Route::new(DELETE, "/volumes/{name}", volume::remove),
    ]
}

/// The routes of the Swarm API, which are served while this host is in a cluster.
pub(crate) fn of_swarm() -> Vec<Route> {
    vec![
        Route::new(GET, "/swarm", swarm::status::inspect).readable(),
        Route::new(POST, "/swarm/update", swarm::status::update),
        Route::new(GET, "/swarm/unlockkey", swarm::status::unlock_key),
        Route::new(GET, "/nodes", swarm::node::list).readable(),
        Route::new(GET, "/nodes/{name}", swarm::node::inspect).readable(),
        Route::new(DELETE, "/nodes/{name}", swarm::node::remove),
        Route::new(POST, "/nodes/{name}/update", swarm::node::update),
        Route::new(GET, "/services", swarm::service::list).readable(),
        Route::new(POST, "/services/create", swarm::service::create),
        Route::new(GET, "/services/{name}", swarm::service::inspect).readable(),
        Route::new(DELETE, "/services/{name}", swarm::service::remove),
        Route::new(POST, "/services/{name}/update", swarm::service::update),
        Route::new(GET, "/services/{name}/logs", swarm::logs::of_service).readable(),
        Route::new(GET, "/tasks", swarm::task::list).readable(),
        Route::new(GET, "/tasks/{name}", swarm::task::inspect).readable(),
        Route::new(GET, "/tasks/{name}/logs", swarm::logs::of_task).readable(),
        Route::new(GET, "/secrets", swarm::file::list).readable(),
        Route::new(POST, "/secrets/create", swarm::file::create),
        Route::new(GET, "/secrets/{name}", swarm::file::inspect).readable(),
        Route::new(DELETE, "/secrets/{name}", swarm::file::remove),
        Route::new(POST, "/secrets/{name}/update", swarm::file::update),
        Route::new(GET, "/configs", swarm::file::list).readable(),
        Route::new(POST, "/configs/create", swarm::file::create),
        Route::new(GET, "/configs/{name}", swarm::file::inspect).readable(),
        Route::new(DELETE, "/configs/{name}", swarm::file::remove),
        Route::new(POST, "/configs/{name}/update", swarm::file::update),
    ]
}

/// Whether a path belongs to the part of the Swarm API that needs a cluster.
pub(crate) fn is_swarm(path: &str) -> bool {
    !matches!(path, "/swarm/init" | "/swarm/join" | "/swarm/leave" | "/swarm/unlock")
        && matches!(
            path.split('/').nth(1),
            Some("configs" | "nodes" | "secrets" | "services" | "swarm" | "tasks")
        )
}
