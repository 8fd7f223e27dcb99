//! `/networks`: the networks of this host and of its cluster, and containers that join and leave them.

use std::collections::BTreeMap;

use agent_engine::Engine;
use agent_engine::network::spec::{Driver, EndpointInfo, NetworkInfo};
use axum::Json;
use axum::body::Bytes;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use serde::Deserialize;
use serde_json::{Value, json};

use self::spec::CreateRequest;
use crate::body;
use crate::cluster::Cluster;
use crate::create::endpoints::Endpoint;
use crate::error::ApiError;
use crate::query::{Filters, Params, matches, prune_filter, text};
use crate::swarm::network as overlay;
use crate::time::rfc3339;

mod spec;

const FILTERS: [&str; 7] = ["dangling", "driver", "id", "label", "name", "scope", "type"];

/// `GET /networks`.
pub(crate) async fn list(
    State(engine): State<Engine>,
    State(cluster): State<Cluster>,
    params: Params,
) -> Result<Json<Value>, ApiError> {
    let filters = Filters::of(&params, &FILTERS)?;
    let dangling = filters.boolean("dangling")?;
    if let Some(kind) =
        filters.values("type").iter().find(|kind| !matches!(kind.as_str(), "custom" | "builtin"))
    {
        return Err(ApiError::BadRequest(format!("invalid filter: 'type'='{kind}'")));
    }
    let mut networks = engine.networks();
    // This host's copies of the cluster's networks may be stale, and lack some fields.
    for network in overlay::all(&cluster).await.unwrap_or_default() {
        match networks.iter_mut().find(|known| known.id == network.id) {
            Some(known) => {
                *known = NetworkInfo { endpoints: std::mem::take(&mut known.endpoints), ..network }
            }
            None => networks.push(network),
        }
    }
    let shown = networks.iter().filter(|network| admits(&filters, dangling, network));
    // As in Docker, the list leaves `Containers` empty.
    Ok(Json(shown.map(|network| to_json(network, &[])).collect()))
}

fn admits(filters: &Filters, dangling: Option<bool>, network: &NetworkInfo) -> bool {
    let spec = &network.spec;
    let is_builtin = is_builtin(network);
    dangling.is_none_or(|wanted| (!is_builtin && network.endpoints.is_empty()) == wanted)
        && filters.admits("driver", |wanted| wanted == spec.driver.name())
        && filters.admits("id", |wanted| matches(wanted, &network.id))
        && filters.admits("name", |wanted| matches(wanted, &spec.name))
        && filters.admits("scope", |wanted| wanted == scope(network))
        && filters.admits("type", |wanted| (wanted == "builtin") == is_builtin)
        && filters.admits_labels(&spec.labels)
}

/// Built-in networks have no creation time.
fn is_builtin(network: &NetworkInfo) -> bool {
    network.created_at_ms == 0
}

fn scope(network: &NetworkInfo) -> &'static str {
    if network.spec.driver == Driver::Overlay { "swarm" } else { "local" }
}

/// `GET /networks/{name}`.
pub(crate) async fn inspect(
    State(engine): State<Engine>,
    State(cluster): State<Cluster>,
    Path(name): Path<String>,
    params: Params,
) -> Result<Json<Value>, ApiError> {
    let wanted = text(&params, "scope").filter(|scope| !scope.is_empty());
    let network = find(&engine, &cluster, &name, wanted == Some("swarm")).await?;
    // Services can use `host`, and the client looks up a service's networks in the scope `swarm`.
    let is_in = |wanted| wanted == scope(&network) || wanted == "swarm" && network.spec.name == "host";
    if !wanted.is_none_or(is_in) {
        return Err(ApiError::NoSuchNetwork(name));
    }
    let mut shown = to_json(&network, &network.endpoints);
    // kind and minikube give their own networks this MTU.
    if network.spec.name == "bridge"
        && let Some(mtu) = engine.host_network().default_mtu().await
    {
        shown["Options"]["com.docker.network.driver.mtu"] = mtu.to_string().into();
    }
    Ok(Json(shown))
}

/// A network of this host or of the cluster. Both may have one of that name.
async fn find(
    engine: &Engine,
    cluster: &Cluster,
    name: &str,
    prefers_cluster: bool,
) -> Result<NetworkInfo, ApiError> {
    let here = engine.network(name);
    let is_local = here.as_ref().is_ok_and(|network| network.spec.driver != Driver::Overlay);
    if (prefers_cluster || !is_local)
        && let Some(network) = overlay::one(cluster, name).await
    {
        let endpoints = engine.network(&network.id).map(|copy| copy.endpoints).unwrap_or_default();
        return Ok(NetworkInfo { endpoints, ..network });
    }
    Ok(here?)
}

/// A network in Docker's words.
fn to_json(network: &NetworkInfo, endpoints: &[EndpointInfo]) -> Value {
    let spec = &network.spec;
    let pool = |pool: &agent_engine::network::spec::AddressPool| {
        let mut shown = json!({ "Subnet": pool.subnet });
        let mut add = |name: &str, value: Option<Value>| {
            if let Some(value) = value {
                shown[name] = value;
            }
        };
        add("Gateway", pool.gateway.map(|address| json!(address)));
        add("IPRange", pool.range.map(|range| json!(range)));
        add("AuxiliaryAddresses", (!pool.reserved.is_empty()).then(|| json!(pool.reserved)));
        shown
    };
    let containers: BTreeMap<&str, Value> =
        endpoints.iter().map(|endpoint| (endpoint.container.as_str(), member(endpoint))).collect();
    let options: BTreeMap<_, _> =
        spec.options.iter().filter(|(name, _)| *name != overlay::INGRESS_OPTION).collect();
    json!({
        "Name": spec.name,
        "Id": network.id,
        "Created": rfc3339(network.created_at_ms),
        "Scope": scope(network),
        "Driver": spec.driver.name(),
        "EnableIPv4": !spec.no_ipv4,
        "EnableIPv6": spec.ipv6,
        "IPAM": { "Driver": "default", "Options": null, "Config": spec.pools.iter().map(pool).collect::<Vec<_>>() },
        "Internal": spec.internal,
        "Attachable": spec.attachable,
        "Ingress": overlay::is_ingress(spec),
        "ConfigFrom": { "Network": "" },
        "ConfigOnly": false,
        "Containers": containers,
        "Options": options,
        "Labels": spec.labels,
    })
}

fn member(endpoint: &EndpointInfo) -> Value {
    json!({
        "Name": endpoint.container_name,
        "EndpointID": endpoint.id,
        "MacAddress": endpoint.mac,
        "IPv4Address": endpoint.ipv4.map(|address| address.to_string()).unwrap_or_default(),
        "IPv6Address": endpoint.ipv6.map(|address| address.to_string()).unwrap_or_default(),
    })
}

/// `POST /networks/create`.
pub(crate) async fn create(
    State(engine): State<Engine>,
    State(cluster): State<Cluster>,
    bytes: Bytes,
) -> Result<(StatusCode, Json<Value>), ApiError> {
    let mut spec = body::read::<CreateRequest>(&bytes)?.spec()?;
    let warning = spec::drop_ineffective_options(&mut spec);
    if ["bridge", "default", "host", "none"].contains(&spec.name.as_str()) {
        let rule = format!("operation is not permitted on predefined {} network", spec.name);
        return Err(ApiError::Forbidden(rule));
    }
    if spec.driver == Driver::Overlay && cluster.member().is_some() {
        let id = overlay::create(&cluster, &engine, spec).await?;
        return Ok((StatusCode::CREATED, Json(json!({ "Id": id, "Warning": warning }))));
    }
    let made = engine.create_network(spec).await?;
    Ok((StatusCode::CREATED, Json(json!({ "Id": made.id, "Warning": warning }))))
}

/// `DELETE /networks/{name}`.
pub(crate) async fn remove(
    State(engine): State<Engine>,
    State(cluster): State<Cluster>,
    Path(name): Path<String>,
) -> Result<StatusCode, ApiError> {
    match find(&engine, &cluster, &name, false).await {
        Ok(network) if network.spec.driver == Driver::Overlay => {
            overlay::remove(&cluster, &engine, &network.id).await?;
        }
        _ => engine.remove_network(&name).await?,
    }
    Ok(StatusCode::NO_CONTENT)
}

/// `POST /networks/prune`.
pub(crate) async fn prune(
    State(engine): State<Engine>,
    State(cluster): State<Cluster>,
    params: Params,
) -> Result<Json<Value>, ApiError> {
    let filter = prune_filter(&params)?;
    let mut names = engine.prune_networks(&filter).await?;
    names.extend(overlay::prune(&cluster, &filter).await);
    Ok(Json(json!({ "NetworksDeleted": names })))
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Connect {
    container: String,
    endpoint_config: Endpoint,
}

/// `POST /networks/{name}/connect`.
pub(crate) async fn connect(
    State(engine): State<Engine>,
    Path(name): Path<String>,
    bytes: Bytes,
) -> Result<StatusCode, ApiError> {
    let request: Connect = body::read(&bytes)?;
    let container = request.container.trim_start_matches('/');
    engine.connect_network(container, request.endpoint_config.on(&name)?).await?;
    Ok(StatusCode::OK)
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Disconnect {
    container: String,
    force: bool,
}

/// `POST /networks/{name}/disconnect`.
pub(crate) async fn disconnect(
    State(engine): State<Engine>,
    Path(name): Path<String>,
    bytes: Bytes,
) -> Result<StatusCode, ApiError> {
    let request: Disconnect = body::read(&bytes)?;
    engine.disconnect_network(&name, request.container.trim_start_matches('/'), request.force).await?;
    Ok(StatusCode::OK)
}

#[cfg(test)]
mod tests {
    use agent_engine::network::spec::NetworkSpec;
    use axum::extract::Query;

    use super::*;

    fn network(name: &str, created_at_ms: u64) -> NetworkInfo {
        let spec = NetworkSpec {
            name: name.to_owned(),
            labels: [("part".to_owned(), "db".to_owned())].into(),
            ..NetworkSpec::default()
        };
        NetworkInfo { id: "a".repeat(64), spec, created_at_ms, endpoints: Vec::new(), interface: None }
    }

    #[test]
    fn each_filter_takes_away_what_does_not_match() {
        let all = [network("bridge", 0), network("app_default", 1), network("app_back", 2)];
        let shown = |text: &str| {
            let params = Query(vec![("filters".to_owned(), text.to_owned())]);
            let filters = Filters::of(&params, &FILTERS).unwrap();
            let dangling = filters.boolean("dangling").unwrap();
            let names =
                all.iter().filter(|one| admits(&filters, dangling, one)).map(|one| one.spec.name.as_str());
            names.collect::<Vec<_>>().join(" ")
        };
        assert_eq!(shown(""), "bridge app_default app_back");
        assert_eq!(shown(r#"{"name":{"app_default":true}}"#), "app_default");
        assert_eq!(shown(r#"{"type":["custom"],"label":["part=db"]}"#), "app_default app_back");
        assert_eq!(shown(r#"{"dangling":["true"],"name":["back$"]}"#), "app_back");
        assert_eq!(shown(r#"{"scope":["swarm"]}"#), "");
    }

    #[test]
    fn a_network_has_dockers_fields() {
        let shown = to_json(&network("app", 1_700_000_000_000), &[]);
        assert_eq!(
            (&shown["Driver"], &shown["Scope"], &shown["EnableIPv4"]),
            (&"bridge".into(), &"local".into(), &true.into())
        );
        assert_eq!((&shown["Containers"], &shown["Created"]), (&json!({}), &"2023-11-14T22:13:20Z".into()));
    }
}
