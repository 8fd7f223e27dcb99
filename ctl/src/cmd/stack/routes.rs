//! The Compose key `x-route`: one route or a list of them, written as for `ctl service create --route`.

use compose::{Project, Translated};
use container_spec::route::{Route, Tls};
use serde_json::Value;

use super::project::located;
use crate::error::{CommandError, Kind};

const KEY: &str = "x-route";

/// Gives the services their routes.
///
/// # Errors
/// What is wrong with one, with its file and line.
pub(super) fn add(project: &Project, stack: &mut Translated) -> Result<(), CommandError> {
    let model = project.to_json();
    for (key, name) in &stack.names {
        let routes = of_service(&model, key).map_err(|why| {
            located(project, &["services", key, KEY], CommandError::new(Kind::Invalid, why))
        })?;
        let mut specs = stack.spec.services.iter_mut().filter_map(|service| service.spec.as_mut());
        if let Some(spec) = specs.find(|spec| spec.name == *name) {
            spec.routes = routes.into_iter().map(Into::into).collect();
        }
    }
    Ok(())
}

fn of_service(model: &Value, key: &str) -> Result<Vec<Route>, String> {
    let service = &model["services"][key];
    let entries = match &service[KEY] {
        Value::Null => &[],
        Value::Array(entries) => entries.as_slice(),
        one => std::slice::from_ref(one),
    };
    let read = |entry: &Value| {
        let text =
            entry.as_str().ok_or("expected a text such as shop.example.com=8080, or a list of them")?;
        let mut route = text.parse::<Route>().map_err(|error| error.to_string())?;
        if route.redirect.is_none() {
            route.port = route.port.or_else(|| only_port(service));
        }
        if let Tls::Secret { certificate, key } = &mut route.tls {
            for secret in [certificate, key] {
                if let Some(name) = model["secrets"][secret.as_str()]["name"].as_str() {
                    name.clone_into(secret);
                }
            }
        }
        route.validate().map_err(|error| error.to_string())?;
        Ok(route)
    };
    entries.iter().map(read).collect()
}

/// The container's TCP port, if `expose` and `ports` name exactly one.
fn only_port(service: &Value) -> Option<u16> {
    let entries = |key: &str| service[key].as_array().into_iter().flatten();
    let exposed = entries("expose").filter_map(|port| port.as_str()?.trim_end_matches("/tcp").parse().ok());
    let published = entries("ports").filter(|port| port["protocol"] == "tcp");
    let mut ports = exposed.chain(published.filter_map(|port| u16::try_from(port["target"].as_u64()?).ok()));
    let first = ports.next()?;
    ports.all(|port| port == first).then_some(first)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn routes(service: &Value) -> Result<Vec<Route>, String> {
        of_service(&json!({"services": {"web": service}, "secrets": {"cert": {"name": "shop_cert"}}}), "web")
    }

    #[test]
    fn a_route_without_a_port_takes_the_only_one_of_its_service() {
        let port = |service| routes(&service).map(|routes| routes[0].port);
        assert_eq!(port(json!({KEY: "a.example", "expose": ["80"]})), Ok(Some(80)));
        assert_eq!(
            port(json!({KEY: ["a.example"], "ports": [{"target": 81, "protocol": "tcp"}]})),
            Ok(Some(81))
        );
        assert_eq!(port(json!({KEY: "a.example=82", "expose": ["80"]})), Ok(Some(82)));
        for service in [json!({KEY: "a.example"}), json!({KEY: "a.example", "expose": ["80", "81"]})] {
            assert!(port(service).unwrap_err().contains("needs the port"));
        }
        assert!(port(json!({KEY: {"host": "a.example"}})).unwrap_err().starts_with("expected a text"));
    }

    #[test]
    fn a_certificate_is_named_as_the_file_names_its_secret() {
        let route = routes(&json!({KEY: "a.example=80,tls=secret:cert"})).unwrap().remove(0);
        assert_eq!(route.secrets().collect::<Vec<_>>(), ["shop_cert", "shop_cert"]);
    }
}
