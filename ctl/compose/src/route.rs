//! The one thing that this crate reads of `x-route`: the secrets that hold certificates.

use container_spec::route::Route;

use crate::node::Node;

/// The secrets that the routes of any service name. They belong to the stack although no container gets them. An invalid
/// route is left for the caller to report.
pub(crate) fn secrets(model: &Node) -> Vec<String> {
    let keys = model.entries_of("services").filter_map(|(_, service)| service.get("x-route"));
    let texts = keys.flat_map(|key| key.items().iter().chain([key])).filter_map(Node::text);
    let routes: Vec<Route> = texts.filter_map(|text| text.parse().ok()).collect();
    routes.iter().flat_map(Route::secrets).cloned().collect()
}
