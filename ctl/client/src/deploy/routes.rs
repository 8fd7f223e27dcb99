//! The Compose key `x-route`: one route or a list of them, written as for `ctl service create --route`. The `compose`
//! crate has brought mappings into that form.

use compose::Translated;
use container_spec::route::{Route, Tls};
use proto::v1::ServiceSpec;

use crate::error::{CommandError, Kind};
use crate::project::Project;
use crate::project::model::{Model, Routes, Service};

/// Gives the services their routes.
pub(super) fn add(project: &Project, stack: &mut Translated) -> Result<(), CommandError> {
    for (key, name) in &stack.names.clone() {
        let Some(service) = project.model.services.get(key) else { continue };
        let routes = of_service(&project.model, stack, service)
            .map_err(|why| project.locate(key, "x-route", CommandError::new(Kind::Invalid, why)))?;
        let mut specs = stack.spec.services.iter_mut().filter_map(|service| service.spec.as_mut());
        if let Some(spec) = specs.find(|spec| spec.name == *name) {
            spec.routes = routes.into_iter().map(Into::into).collect();
        }
    }
    Ok(())
}

fn of_service(model: &Model, stack: &Translated, service: &Service) -> Result<Vec<Route>, String> {
    let entries = match &service.routes {
        None => &[],
        Some(Routes::Many(entries)) => entries.as_slice(),
        Some(Routes::One(entry)) => std::slice::from_ref(entry),
        Some(Routes::Invalid(_)) => {
            return Err(
                "expected a text such as shop.example.com=8080, a mapping, or a list of them".to_owned()
            );
        }
    };
    let read = |text: &String| {
        let mut route = text.parse::<Route>().map_err(|error| error.to_string())?;
        if route.redirect.is_none() {
            route.port = route.port.or_else(|| only_port(service));
        }
        use_cluster_names(&mut route, model, stack);
        route.validate().map_err(|error| error.to_string())?;
        Ok(route)
    };
    entries.iter().map(read).collect()
}

/// Replaces the file's names of secrets, configs and services. Any other name is one in the cluster.
fn use_cluster_names(route: &mut Route, model: &Model, stack: &Translated) {
    let options = &mut route.options;
    let mut secrets = Vec::from_iter(options.basic_auth.as_mut().map(|auth| &mut auth.secret));
    secrets.extend(&mut options.task_tls.ca_secret);
    if let Tls::Secret { certificate, key } = &mut route.tls {
        secrets.extend([certificate, key]);
    }
    for secret in secrets {
        if let Some(declared) = model.secrets.get(secret.as_str()) {
            secret.clone_from(&declared.name);
        }
    }
    if let Some(declared) = options.maintenance_page.as_ref().and_then(|page| model.configs.get(page)) {
        options.maintenance_page = Some(declared.name.clone());
    }
    if let Some(auth) = &mut options.forward_auth
        && let Some(name) = auth.service().and_then(|(host, _)| cluster_name(stack, host))
    {
        auth.rename_service(name);
    }
}

/// The name in the cluster of the stack's service that its containers reach as `host`.
pub(super) fn cluster_name<'a>(stack: &'a Translated, host: &str) -> Option<&'a String> {
    let mut specs = stack.spec.services.iter().flat_map(|service| &service.spec);
    let has_alias = |spec: &&ServiceSpec| {
        spec.name == host
            || spec.networks.iter().flat_map(|network| &network.aliases).any(|alias| alias == host)
    };
    stack.names.get(host).or_else(|| specs.find(has_alias).map(|spec| &spec.name))
}

/// The container's TCP port, if `expose` and `ports` name exactly one.
pub(super) fn only_port(service: &Service) -> Option<u16> {
    let exposed = service.expose.iter().filter_map(|port| port.trim_end_matches("/tcp").parse().ok());
    let published = service.ports.iter().filter(|port| port.protocol == "tcp");
    let mut ports = exposed.chain(published.filter_map(|port| u16::try_from(port.target).ok()));
    let first = ports.next()?;
    ports.all(|port| port == first).then_some(first)
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILES: &str = "secrets: {cert: {environment: TOKEN}}\nconfigs: {page: {content: soon}}";

    fn routes(keys: &str) -> Result<Vec<Route>, String> {
        let directory = tempfile::tempdir().unwrap();
        let yaml = format!("services: {{web: {{image: a, {keys}}}, auth: {{image: b}}}}\n{FILES}");
        let project = crate::project::tests::load(directory.path(), &yaml);
        of_service(&project.model, &project.translate().unwrap(), &project.model.services["web"])
    }

    #[test]
    fn a_route_without_a_port_takes_the_only_one_of_its_service() {
        let port = |keys| routes(keys).map(|routes| routes[0].port);
        assert_eq!(port("x-route: a.example, expose: [80]"), Ok(Some(80)));
        assert_eq!(port("x-route: [a.example], ports: ['8081:81', '53:53/udp']"), Ok(Some(81)));
        assert_eq!(port("x-route: a.example=82, expose: [80]"), Ok(Some(82)));
        for keys in ["x-route: a.example", "x-route: a.example, expose: [80, 81]"] {
            assert!(port(keys).unwrap_err().contains("needs the port"));
        }
        assert_eq!(port("x-route: {host: a.example}, expose: [80]"), Ok(Some(80)));
        assert!(port("x-route: 80").unwrap_err().starts_with("expected a text"));
    }

    #[test]
    fn a_certificate_is_named_as_the_file_names_its_secret() {
        let route = routes("x-route: 'a.example=80,tls=secret:cert'").unwrap().remove(0);
        assert_eq!(route.secrets().collect::<Vec<_>>(), ["shop_cert", "shop_cert"]);
    }

    #[test]
    fn options_name_secrets_configs_and_services_as_the_file_does() {
        let keys =
            "x-route: 'a.example=80,basic-auth=cert,maintenance-page=page,forward-auth=http://auth:1/auth'";
        assert_eq!(
            routes(keys).unwrap()[0].to_string(),
            "a.example=80,basic-auth=shop_cert,maintenance-page=shop_page,forward-auth=http://shop_auth:1/auth"
        );
    }
}
