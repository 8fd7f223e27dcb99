//! The gRPC service `Networks`.

use agent_engine::PruneFilter;
use agent_engine::network::spec::{Driver, NetworkInfo};
use agent_node::{convert, error};
use proto::v1::networks_server::Networks;
use proto::{Reply, v1};
use regex::RegexBuilder;
use tonic::{Request, Status};

use super::filter::Filters;
use super::{Api, traced};

const KEYS: [&str; 7] = ["dangling", "driver", "id", "label", "name", "scope", "type"];

#[tonic::async_trait]
impl Networks for Api {
    async fn create_network(
        &self,
        request: Request<v1::CreateNetworkRequest>,
    ) -> Reply<v1::CreateNetworkResponse> {
        traced("CreateNetwork", request, async |request| {
            let spec = convert::network::spec(request.spec.unwrap_or_default());
            let spec = spec.map_err(|fault| error::invalid(&fault))?;
            let made = self.engine.create_network(spec).await.map_err(|fault| error::engine(&fault))?;
            Ok(v1::CreateNetworkResponse { network: Some(convert::network::shown(made)) })
        })
        .await
    }

    async fn list_networks(
        &self,
        request: Request<v1::ListNetworksRequest>,
    ) -> Reply<v1::ListNetworksResponse> {
        traced("ListNetworks", request, async |request| {
            let filters = Filters::new(request.filters, &KEYS)?;
            filters.check("dangling", &["true", "false", "1", "0"])?;
            filters.check("scope", &["local", "swarm", "global"])?;
            filters.check("type", &["custom", "builtin"])?;
            let networks = self.engine.networks().into_iter().filter(|network| admits(&filters, network));
            Ok(v1::ListNetworksResponse { networks: networks.map(convert::network::shown).collect() })
        })
        .await
    }

    async fn get_network(&self, request: Request<v1::GetNetworkRequest>) -> Reply<v1::GetNetworkResponse> {
        traced("GetNetwork", request, async |request| {
            let found = self.engine.network(&request.network).map_err(|fault| error::engine(&fault))?;
            Ok(v1::GetNetworkResponse { network: Some(convert::network::shown(found)) })
        })
        .await
    }

    async fn remove_network(
        &self,
        request: Request<v1::RemoveNetworkRequest>,
    ) -> Reply<v1::RemoveNetworkResponse> {
        traced("RemoveNetwork", request, async |request| {
            self.engine.remove_network(&request.network).await.map_err(|fault| error::engine(&fault))?;
            Ok(v1::RemoveNetworkResponse {})
        })
        .await
    }

    async fn prune_networks(
        &self,
        request: Request<v1::PruneNetworksRequest>,
    ) -> Reply<v1::PruneNetworksResponse> {
        traced("PruneNetworks", request, async |request| {
            let filter = prune_filter(request.filters)?;
            let names = self.engine.prune_networks(&filter).await.map_err(|fault| error::engine(&fault))?;
            Ok(v1::PruneNetworksResponse { names })
        })
        .await
    }

    async fn connect_network(
        &self,
        request: Request<v1::ConnectNetworkRequest>,
    ) -> Reply<v1::ConnectNetworkResponse> {
        traced("ConnectNetwork", request, async |request| {
            let endpoint = convert::network::endpoint(request.endpoint.unwrap_or_default());
            let endpoint = endpoint.map_err(|fault| error::invalid(&fault))?;
            let connected = self.engine.connect_network(&request.container, endpoint).await;
            connected.map_err(|fault| error::engine(&fault))?;
            Ok(v1::ConnectNetworkResponse {})
        })
        .await
    }

    async fn disconnect_network(
        &self,
        request: Request<v1::DisconnectNetworkRequest>,
    ) -> Reply<v1::DisconnectNetworkResponse> {
        traced("DisconnectNetwork", request, async |request| {
            let disconnected =
                self.engine.disconnect_network(&request.network, &request.container, request.force).await;
            disconnected.map_err(|fault| error::engine(&fault))?;
            Ok(v1::DisconnectNetworkResponse {})
        })
        .await
    }
}

fn admits(filters: &Filters, network: &NetworkInfo) -> bool {
    let spec = &network.spec;
    // Those that are always there were not made.
    let kind = if network.created_at_ms == 0 { "builtin" } else { "custom" };
    let is_dangling = kind == "custom" && network.endpoints.is_empty();
    let scope = if spec.driver == Driver::Overlay { "swarm" } else { "local" };
    filters.admits("driver", |wanted| wanted == spec.driver.name())
        && filters.admits("id", |wanted| matches(wanted, &network.id))
        && filters.admits("name", |wanted| matches(wanted, &spec.name))
        && filters.admits("scope", |wanted| wanted == scope)
        && filters.admits("type", |wanted| wanted == kind)
        && filters.admits("dangling", |wanted| matches!(wanted, "true" | "1") == is_dangling)
        && filters.admits_labels(|key| spec.labels.get(key).cloned())
}

/// An expression as Docker takes it; one that is none matches nothing but itself.
fn matches(expression: &str, text: &str) -> bool {
    let compiled = RegexBuilder::new(expression).size_limit(1 << 20).build();
    expression == text || compiled.is_ok_and(|compiled| compiled.is_match(text))
}

fn prune_filter(given: Vec<v1::Filter>) -> Result<PruneFilter, Status> {
    let mut filter = PruneFilter::default();
    for v1::Filter { key, value } in given {
        match key.as_str() {
            "label" => filter.labels.push(value),
            "label!" => filter.without_labels.push(value),
            "until" => {
                let until = value.parse();
                filter.until_ms = Some(until.map_err(|_| error::invalid_field("until", "expected a time"))?);
            }
            other => {
                let rule = format!("unknown filter {other:?}; expected until, label or label!");
                return Err(error::invalid_field("filter", rule));
            }
        }
    }
    Ok(filter)
}

#[cfg(test)]
mod tests {
    use agent_engine::network::spec::NetworkSpec;

    use super::*;

    #[test]
    fn networks_are_chosen_as_in_docker() {
        let network = |name: &str, created_at_ms| NetworkInfo {
            id: format!("{created_at_ms}{}", "a".repeat(63)),
            spec: NetworkSpec {
                name: name.to_owned(),
                labels: [("part".to_owned(), "db".to_owned())].into(),
                ..NetworkSpec::default()
            },
            created_at_ms,
            endpoints: Vec::new(),
            interface: None,
        };
        let shown = |filters: &[(&str, &str)]| {
            let given =
                filters.iter().map(|(key, value)| v1::Filter { key: (*key).into(), value: (*value).into() });
            let filters = Filters::new(given.collect(), &KEYS).unwrap();
            let all = [network("bridge", 0), network("app", 1), network("app-db", 2)];
            all.into_iter().filter(|one| admits(&filters, one)).map(|one| one.spec.name).collect::<Vec<_>>()
        };
        assert_eq!(shown(&[]), ["bridge", "app", "app-db"]);
        assert_eq!(shown(&[("name", "app")]), ["app", "app-db"]);
        assert_eq!(shown(&[("name", "^app$"), ("driver", "bridge")]), ["app"]);
        assert_eq!(shown(&[("type", "builtin")]), ["bridge"]);
        assert_eq!(shown(&[("dangling", "true"), ("id", "^2")]), ["app-db"]);
        assert_eq!(shown(&[("label", "part=web")]), Vec::<String>::new());
        assert_eq!(shown(&[("scope", "swarm")]), Vec::<String>::new());
    }

    #[test]
    fn what_prunes_no_network_is_refused() {
        let filter = |key: &str, value: &str| vec![v1::Filter { key: key.into(), value: value.into() }];
        assert_eq!(prune_filter(filter("until", "5")).unwrap().until_ms, Some(5));
        assert!(prune_filter(filter("until", "x")).is_err() && prune_filter(filter("name", "x")).is_err());
    }
}
