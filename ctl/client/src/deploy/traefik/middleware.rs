//! Traefik's middlewares as options of a route. A field that is not known here may be a protection, and is refused.

use std::collections::{BTreeSet, VecDeque};

use container_spec::notation;
use container_spec::route::{BasicAuth, ForwardAuth, RateLimit, check_users, network};

use super::Context;
use super::labels::{Fields, is_true, list, local_name};
use super::router::Draft;
use crate::deploy::routes::cluster_name;

/// The most middlewares of one router, with those in chains.
const MAX_MIDDLEWARES: usize = 64;
/// Fields of `headers` whose value is that of a response header.
const HEADERS: [(&str, &str); 7] = [
    ("contentsecuritypolicy", "content-security-policy"),
    ("contentsecuritypolicyreportonly", "content-security-policy-report-only"),
    ("custombrowserxssvalue", "x-xss-protection"),
    ("customframeoptionsvalue", "x-frame-options"),
    ("featurepolicy", "feature-policy"),
    ("permissionspolicy", "permissions-policy"),
    ("referrerpolicy", "referrer-policy"),
];
/// Fields of `headers` that switch a response header on, with its value.
const SWITCHES: [(&str, &str, &str); 3] = [
    ("browserxssfilter", "x-xss-protection", "1; mode=block"),
    ("contenttypenosniff", "x-content-type-options", "nosniff"),
    ("framedeny", "x-frame-options", "DENY"),
];

/// The fields of one middleware, without its kind before them. Reading a field takes it.
struct Middleware {
    name: String,
    kind: String,
    fields: Fields,
}

impl Middleware {
    /// The one definition of this name among the labels of all services.
    fn find(context: &Context<'_>, reference: &str) -> Result<Self, String> {
        let name = local_name(reference);
        let mut defined = context.labels.values().filter_map(|labels| labels.middlewares.get(&name));
        let first = defined.next().ok_or("which this file does not define")?;
        let split = |field: &String| {
            let (kind, rest) = field.split_once('.').unwrap_or((field, ""));
            (kind.replace("ipwhitelist", "ipallowlist"), rest.to_owned())
        };
        let mut kinds: BTreeSet<String> = first.keys().map(|field| split(field).0).collect();
        let kind = kinds.pop_first().filter(|_| kinds.is_empty() && defined.all(|other| other == first));
        let fields = first.iter().map(|(field, value)| (split(field).1, value.clone())).collect();
        Ok(Self { name, kind: kind.ok_or("which is defined in several ways")?, fields })
    }

    fn take(&mut self, field: &str) -> Option<String> {
        self.fields.remove(field).filter(|value| !value.is_empty())
    }

    fn need(&mut self, field: &str) -> Result<String, String> {
        self.take(field).ok_or_else(|| format!("which has no {field}"))
    }

    fn flag(&mut self, field: &str) -> bool {
        self.take(field).is_some_and(|value| is_true(&value))
    }

    fn number<N: std::str::FromStr>(&mut self, field: &str) -> Result<Option<N>, String> {
        self.take(field)
            .map(|text| text.parse().map_err(|_| format!("whose {field} is not a whole number")))
            .transpose()
    }

    /// Takes the fields that start with one of these and need no counterpart.
    fn skip(&mut self, prefixes: &[&str]) {
        self.fields.retain(|field, _| !prefixes.iter().any(|prefix| field.starts_with(prefix)));
    }
}

/// Applies the middlewares that a router lists.
pub(super) fn apply_all(context: &Context<'_>, draft: &mut Draft, names: &str) {
    let mut waiting: VecDeque<String> = list(names).map(str::to_owned).collect();
    let mut kinds = BTreeSet::new();
    for _ in 0..MAX_MIDDLEWARES {
        let Some(name) = waiting.pop_front() else { return };
        let applied = Middleware::find(context, &name).and_then(|mut found| {
            let may_repeat = ["chain", "headers", "compress", "redirectregex", "redirectscheme"];
            if !kinds.insert(found.kind.clone()) && !may_repeat.contains(&found.kind.as_str()) {
                return Err(format!("which is its second {}", found.kind));
            }
            if found.kind == "chain" {
                let inner = found.need("middlewares")?;
                waiting = list(&inner).map(str::to_owned).chain(waiting.drain(..)).collect();
            } else {
                apply(context, draft, &mut found)?;
            }
            found
                .fields
                .keys()
                .next()
                .map_or(Ok(()), |field| Err(format!("which has {}.{field}", found.kind)))
        });
        if let Err(why) = applied {
            draft.has_unknown_middleware = true;
            draft.refuse(format!("has the middleware {name}, {why}"));
        }
    }
    if !waiting.is_empty() {
        draft.refuse(format!("has more than {MAX_MIDDLEWARES} middlewares"));
    }
}

fn apply(context: &Context<'_>, draft: &mut Draft, found: &mut Middleware) -> Result<(), String> {
    let route = &mut draft.route;
    match found.kind.clone().as_str() {
        "basicauth" => return basic_auth(context, draft, found),
        "forwardauth" => route.options.forward_auth = Some(forward_auth(context, found)?),
        "ipallowlist" => {
            let ranges: Result<Vec<_>, _> = list(&found.need("sourcerange")?).map(network).collect();
            let ranges = ranges.map_err(|why| format!("in which {why}"))?;
            if ranges.is_empty() {
                return Err("which allows no address".to_owned());
            }
            route.options.allow_ips = ranges;
        }
        "compress" => {
            route.options.compress = found.take("").is_none_or(|flag| is_true(&flag));
            found.fields.clear();
        }
        // Routers repeat by themselves what is safe to repeat.
        "retry" => found.fields.clear(),
        "redirectscheme" => {
            found.skip(&["permanent", "port"]);
            if found.need("scheme")? != "https" {
                return Err("which does not redirect to https".to_owned());
            }
            draft.wants_https = true;
        }
        "redirectregex" => redirect(draft, found)?,
        "stripprefix" => {
            found.skip(&["forceslash"]);
            let prefixes = found.need("prefixes")?;
            let applies = |prefix: &&str| route.path.starts_with(prefix) || prefix.starts_with(&route.path);
            match list(&prefixes).map(|prefix| prefix.trim_end_matches('/')).find(applies) {
                Some(prefix) if prefix == route.path => route.strip_prefix = !prefix.is_empty(),
                Some(prefix) => {
                    return Err(format!("which strips {prefix}, and a route can only strip its own path"));
                }
                None => {}
            }
        }
        "ratelimit" => {
            found.skip(&["burst"]);
            let period = found.take("period").unwrap_or_else(|| "1".to_owned());
            let period = notation::duration(&period).or_else(|_| notation::duration(&format!("{period}s")));
            let seconds = period.ok().and_then(|period| u32::try_from(period.as_secs()).ok());
            let seconds = seconds.ok_or("whose period cannot be read")?;
            let requests = found.number("average")?.filter(|requests| *requests != 0);
            route.rate_limit = requests.map(|requests| RateLimit { requests, seconds });
        }
        "buffering" => {
            found.skip(&["mem", "retryexpression", "maxresponsebodybytes"]);
            route.max_body = found.number("maxrequestbodybytes")?.filter(|bytes| *bytes != 0);
        }
        "headers" => headers(draft, found)?,
        kind => return Err(format!("and routes have no {kind}")),
    }
    Ok(())
}

/// The users become a secret of the stack.
fn basic_auth(context: &Context<'_>, draft: &mut Draft, found: &mut Middleware) -> Result<(), String> {
    found.skip(&["removeheader"]);
    draft.route.options.basic_auth = Some(BasicAuth {
        secret: format!("{}_traefik-{}", context.project.name(), found.name),
        realm: found.take("realm"),
        user_header: found.take("headerfield").map(|name| name.to_ascii_lowercase()),
    });
    if found.take("usersfile").is_some() {
        return Err("whose usersfile has to become a secret".to_owned());
    }
    let users: String = list(&found.need("users")?).flat_map(|user| [user, "\n"]).collect();
    check_users(&users).map_err(|why| format!("whose users cannot be used ({why})"))?;
    draft.users = Some(users);
    Ok(())
}

fn forward_auth(context: &Context<'_>, found: &mut Middleware) -> Result<ForwardAuth, String> {
    found.skip(&[
        "trustforwardheader",
        "authrequestheaders",
        "maxresponsebodysize",
        "preservelocationheader",
    ]);
    let headers = found.take("authresponseheaders").unwrap_or_default().to_ascii_lowercase();
    let mut auth =
        ForwardAuth { url: found.need("address")?, headers: list(&headers).map(str::to_owned).collect() };
    let Some((host, _)) = auth.service() else { return Ok(auth) };
    match cluster_name(context.stack, host) {
        Some(name) => auth.rename_service(name),
        None if context.others.iter().any(|other| other.name == host) => {}
        None => {
            return Err(format!(
                "which asks {host}, and that is no service; forward-auth needs its name in the cluster"
            ));
        }
    }
    Ok(auth)
}

fn headers(draft: &mut Draft, found: &mut Middleware) -> Result<(), String> {
    found.skip(&["forcestsheader", "sslproxyheaders."]);
    draft.wants_https |= found.flag("sslredirect");
    let route = &mut draft.route;
    for (field, name, value) in SWITCHES {
        route.response_headers.extend(found.flag(field).then(|| (name.to_owned(), value.to_owned())));
    }
    for (field, name) in HEADERS {
        route.response_headers.extend(found.take(field).map(|value| (name.to_owned(), value)));
    }
    let subdomains = if found.flag("stsincludesubdomains") { "; includeSubDomains" } else { "" };
    let preload = if found.flag("stspreload") { "; preload" } else { "" };
    if let Some(seconds) = found.number::<u64>("stsseconds")?.filter(|seconds| *seconds != 0) {
        let value = format!("max-age={seconds}{subdomains}{preload}");
        route.response_headers.insert("strict-transport-security".to_owned(), value);
    }
    let custom = [
        ("customrequestheaders.", &mut route.request_headers),
        ("customresponseheaders.", &mut route.response_headers),
    ];
    for (prefix, headers) in custom {
        let named =
            found.fields.iter().filter_map(|(field, value)| Some((field.strip_prefix(prefix)?, value)));
        headers.extend(named.map(|(name, value)| (name.to_owned(), value.clone())));
        found.skip(&[prefix]);
    }
    Ok(())
}

/// Takes the expressions that move a whole host, such as `^https?://www\.(.*)` to `https://${1}`.
fn redirect(draft: &mut Draft, found: &mut Middleware) -> Result<(), String> {
    let wrong = "whose regex does more than to move a host";
    let status = if found.flag("permanent") { 308 } else { 307 };
    let regex = found.need("regex")?.replace('\\', "");
    let replacement = found.need("replacement")?;
    let regex = regex.trim_start_matches('^').trim_end_matches('$');
    let from = ["https?://", "https://"].iter().find_map(|scheme| regex.strip_prefix(scheme));
    let from = from.and_then(|from| from.strip_suffix("(.*)").or_else(|| from.strip_suffix("(.+)")));
    let from =
        from.filter(|from| from.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-./".contains(&byte)));
    let to = replacement.strip_suffix("${1}").or_else(|| replacement.strip_suffix("$1"));
    let (from, to) = from.zip(to.filter(|to| !to.contains('$'))).ok_or(wrong)?;
    let route = &mut draft.route;
    let own = format!("{}/", route.host);
    match own.strip_prefix(from) {
        Some(rest) if route.redirect.is_none() => {
            route.redirect = Some(format!("{to}{rest}").trim_end_matches('/').to_owned());
            route.redirect_status = Some(status);
        }
        None if from.starts_with(&own) => return Err(wrong.to_owned()),
        _ => {}
    }
    Ok(())
}
