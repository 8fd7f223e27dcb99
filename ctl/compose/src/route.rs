//! What this crate reads of `x-route`: its form as a mapping, and the secrets and configs that routes name.

pub(crate) mod mapping;

use container_spec::route::Route;

use crate::node::Node;

/// The route with this host, if it names none: `3000`, or `/api=3000`.
pub fn with_default_host(route: &str, host: &str) -> Option<String> {
    let first = route.split(',').next()?;

    if first.parse::<u64>().is_ok() {
        return Some(format!("{host}={route}"));
    }
    first.starts_with(['/', '=']).then(|| format!("{host}{route}"))
}

/// The entries of `section` that the routes of any service name. They belong to the stack although no container gets them.
/// An invalid route is left for the caller to report.
pub(crate) fn files(model: &Node, section: &str) -> Vec<String> {
    let keys = model.entries_of("services").filter_map(|(_, service)| service.get("x-route"));
    let texts = keys.flat_map(|key| key.items().iter().chain([key])).filter_map(Node::text);
    let texts = texts.map(|text| with_default_host(text, "host.invalid").unwrap_or_else(|| text.to_owned()));
    let routes: Vec<Route> = texts.filter_map(|text| text.parse().ok()).collect();
    match section {
        "secrets" => routes.iter().flat_map(Route::secrets).cloned().collect(),
        "configs" => routes.iter().flat_map(Route::configs).cloned().collect(),
        _ => Vec::new(),
    }
}
