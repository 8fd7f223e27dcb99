//! The Compose key `x-route`: one route or a list of them, written as for `ctl service create --route`. The `compose`
//! crate has brought mappings into that form.

use compose::{Translated, with_default_host};
use container_spec::route::{Route, Tls, host_below};
use proto::v1::ServiceSpec;

use crate::error::{CommandError, Kind};
use crate::project::Project;
use crate::project::model::{Model, Routes, Service};

/// Gives the services their routes. `deployed` are the services that the stack has now.
pub(super) fn add(
    project: &Project,
    stack: &mut Translated,
    deployed: &[ServiceSpec],
) -> Result<(), CommandError> {
    let default_hosts = DefaultHosts::new(project, stack, deployed);

    for (key, name) in &stack.names.clone() {
        let Some(service) = project.model.services.get(key) else { continue };
        let routes = of_service(&project.model, stack, service, |text| default_hosts.complete(key, text))
            .map_err(|why| project.locate(key, "x-route", CommandError::new(Kind::Invalid, why)))?;
        let mut specs = stack.spec.services.iter_mut().filter_map(|service| service.spec.as_mut());
        if let Some(spec) = specs.find(|spec| spec.name == *name) {
            spec.routes = routes.into_iter().map(Into::into).collect();
        }
    }
    Ok(())
}

/// The hosts of routes that name none: `STACK.DOMAIN` for the main service and for routes with a path, and
/// `SERVICE-STACK.DOMAIN` for others. A preview starts with the hosts of its stack, and gets its own later.
struct DefaultHosts<'a> {
    stack: &'a str,
    domain: &'a str,
    main_service: Option<&'a String>,
}

impl<'a> DefaultHosts<'a> {
    fn new(project: &'a Project, stack: &Translated, deployed: &[ServiceSpec]) -> Self {
        let name = project.files.preview().map_or(project.name(), |preview| &preview.of);
        let domain = &project.of_cluster.default_domain;
        let main_host = host_below(name, domain);

        let needs_own_host = |service: &Service| {
            let texts = service.routes.iter().flat_map(Routes::texts).flatten();
            texts.filter(|text| !text.starts_with('/')).any(|text| with_default_host(text, "").is_some())
        };
        // The service that has the address keeps it, wherever another one is added to the file.
        let has_main_host = |key: &String| {
            let live = deployed.iter().filter(|spec| Some(&spec.name) == stack.names.get(key));
            live.flat_map(|spec| &spec.routes).any(|route| route.host == main_host && route.path.is_empty())
        };
        let candidates = project.model.services.iter().filter(|(_, service)| needs_own_host(service));
        let main_service = candidates
            .map(|(key, _)| key)
            .min_by_key(|key| (!has_main_host(key), project.files.position(&["services", key])));

        Self { stack: name, domain, main_service }
    }

    /// The route, with a host if it has none.
    fn complete(&self, service: &String, route: &str) -> Result<String, String> {
        let is_main = route.starts_with('/') || self.main_service == Some(service);
        let name = if is_main { self.stack.to_owned() } else { format!("{service}-{}", self.stack) };

        match with_default_host(route, &host_below(&name, self.domain)) {
            None => Ok(route.to_owned()),
            Some(_) if self.domain.is_empty() => {
                Err("it names no host, and the cluster has no default domain; write \
                 HOST=PORT, or set one:  ctl route update --default-domain apps.example.com"
                    .to_owned())
            }
            Some(completed) => Ok(completed),
        }
    }
}

fn of_service(
    model: &Model,
    stack: &Translated,
    service: &Service,
    complete: impl Fn(&str) -> Result<String, String>,
) -> Result<Vec<Route>, String> {
    let Some(routes) = &service.routes else { return Ok(Vec::new()) };
    let entries = routes
        .texts()
        .ok_or("expected a port, a text such as shop.example.com=8080, a mapping, or a list of them")?;

    let read = |text: &String| {
        let mut route = complete(text)?.parse::<Route>().map_err(|error| error.to_string())?;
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
        of_service(&project.model, &project.translate().unwrap(), &project.model.services["web"], |text| {
            Ok(text.to_owned())
        })
    }

    /// The routes of all services, in the order of their names.
    fn with_domain(
        domain: &str,
        services: &str,
        deployed: &[ServiceSpec],
    ) -> Result<Vec<ServiceSpec>, String> {
        let directory = tempfile::tempdir().unwrap();
        let mut project = crate::project::tests::load(directory.path(), &format!("services: {services}"));
        project.of_cluster.default_domain = domain.to_owned();

        let mut stack = project.translate().unwrap();
        add(&project, &mut stack, deployed).map_err(|error| error.message)?;
        Ok(stack.spec.services.into_iter().flat_map(|service| service.spec).collect())
    }

    fn address(specs: &[ServiceSpec], service: &str) -> String {
        let route = &specs.iter().find(|spec| spec.name == service).unwrap().routes[0];
        format!("{}{}", route.host, route.path)
    }

    #[test]
    fn a_port_alone_gets_a_host_below_the_default_domain() {
        let services = "{web: {image: a, x-route: 3000},\n admin: {image: a, x-route: 81},\n api: {image: a, x-route: /api=82}}";
        let specs = with_domain("apps.example", services, &[]).unwrap();

        assert_eq!(address(&specs, "shop_web"), "shop.apps.example");
        assert_eq!(address(&specs, "shop_admin"), "admin-shop.apps.example");
        assert_eq!(address(&specs, "shop_api"), "shop.apps.example/api");
        assert!(with_domain("", services, &[]).unwrap_err().contains("ctl route update --default-domain"));
    }

    #[test]
    fn a_service_keeps_the_main_host_when_another_is_added_above_it() {
        let deployed = with_domain("apps.example", "{web: {image: a, x-route: 80}}", &[]).unwrap();
        let specs = with_domain(
            "apps.example",
            "{new: {image: a, x-route: 80},\n web: {image: a, x-route: 80}}",
            &deployed,
        )
        .unwrap();

        assert_eq!(address(&specs, "shop_web"), "shop.apps.example");
        assert_eq!(address(&specs, "shop_new"), "new-shop.apps.example");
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
        assert!(port("x-route: true").unwrap_err().starts_with("expected a port"));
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
