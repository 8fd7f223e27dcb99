//! Routes as JSON. A router of an older version skips the fields that it does not know, and would serve a route without
//! its authentication. So such a route is sent inside one without backends, which that router answers with 503.

use std::borrow::Cow;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::{Protocol, Route};

#[derive(Serialize, Deserialize)]
struct Sent<'a> {
    #[serde(flatten)]
    route: Cow<'a, Route>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    restricted: Option<Cow<'a, Route>>,
}

fn is_restricted(route: &Route) -> bool {
    !(route.allow.is_empty() && route.deny.is_empty())
        || route.basic_auth.is_some()
        || route.forward_auth.is_some()
        || route.maintenance
        || route.backends.iter().any(|backend| backend.protocol == Protocol::Https)
}

pub(super) fn serialize<S: Serializer>(routes: &[Route], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_seq(routes.iter().map(|route| {
        if !is_restricted(route) {
            return Sent { route: Cow::Borrowed(route), restricted: None };
        }
        let closed = Route { host: route.host.clone(), path: route.path.clone(), ..Route::default() };
        Sent { route: Cow::Owned(closed), restricted: Some(Cow::Borrowed(route)) }
    }))
}

pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<Route>, D::Error> {
    let routes = Vec::<Sent<'_>>::deserialize(deserializer)?.into_iter();
    Ok(routes.map(|sent| sent.restricted.unwrap_or(sent.route).into_owned()).collect())
}
