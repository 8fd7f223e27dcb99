//! The notation of a route, both ways: `HOST[/PATH][=PORT][,KEY=VALUE...]`. A field with a comma is put in double quotes.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use super::{Options, Protocol, RateLimit, Route, Tls, network};
use crate::{Invalid, ParseError, notation};

/// The cookie of `sticky` without a value.
const COOKIE: &str = "roadstead_task";
/// The options of a route.
pub const KEYS: [&str; 29] = [
    "tls",
    "allow-http",
    "strip-prefix",
    "redirect",
    "redirect-status",
    "request-header",
    "response-header",
    "max-body",
    "rate",
    "sticky",
    "weight",
    "protocol",
    "allow-ip",
    "deny-ip",
    "basic-auth",
    "basic-auth-realm",
    "basic-auth-header",
    "forward-auth",
    "forward-auth-header",
    "connect-timeout",
    "response-timeout",
    "idle-timeout",
    "hold-timeout",
    "task-ca",
    "task-server-name",
    "task-skip-verify",
    "compress",
    "maintenance",
    "maintenance-page",
];

/// The port may be missing; [`Route::validate`] asks for it.
impl FromStr for Route {
    type Err = Invalid;

    fn from_str(text: &str) -> Result<Self, Invalid> {
        let route = read(text).map_err(|rule| Invalid::new("route", rule))?;
        route.check_values()?;
        route.check_new()?;
        Ok(route)
    }
}

fn read(text: &str) -> Result<Route, ParseError> {
    let fields = notation::fields(text)?;
    let (address, port) = split(fields.first().map_or("", String::as_str));
    if address.contains("://") {
        return Err(format!("write {address:?} without its scheme, as in shop.example.com=8080").into());
    }
    let (host, path) = address.split_at(address.find('/').unwrap_or(address.len()));
    let mut route = Route {
        host: host.to_ascii_lowercase(),
        path: path.trim_end_matches('/').to_owned(),
        port: port.map(|port| number("the port", port)).transpose()?,
        ..Route::default()
    };
    for field in fields.iter().skip(1) {
        set(&mut route, field)?;
    }
    if route.options.basic_auth.as_ref().is_some_and(|auth| auth.secret.is_empty()) {
        return Err("basic authentication needs basic-auth=SECRET, a secret in the format of htpasswd".into());
    }
    Ok(route)
}

fn split(field: &str) -> (&str, Option<&str>) {
    field.split_once('=').map_or((field, None), |(key, value)| (key, Some(value)))
}

fn set(route: &mut Route, field: &str) -> Result<(), ParseError> {
    let (key, given) = split(field);
    let value = || given.ok_or_else(|| format!("{key} needs a value: {key}=..."));
    let flag = || match given {
        None | Some("true") => Ok(true),
        Some("false") => Ok(false),
        Some(other) => Err(format!("{key} must be true or false, not {other:?}")),
    };
    let text = || value().map(str::to_owned);
    let lower = || value().map(str::to_ascii_lowercase);
    let time = || milliseconds(value()?).map(Some);
    let options = &mut route.options;
    match key {
        "tls" => route.tls = value()?.parse().map_err(|error: Invalid| error.rule)?,
        "allow-http" => route.allow_http = flag()?,
        "strip-prefix" => route.strip_prefix = flag()?,
        "redirect" => route.redirect = Some(value()?.to_owned()),
        "redirect-status" => route.redirect_status = Some(number(key, value()?)?),
        "request-header" => header(&mut route.request_headers, value()?)?,
        "response-header" => header(&mut route.response_headers, value()?)?,
        "max-body" => route.max_body = Some(notation::size(value()?)?),
        "rate" => route.rate_limit = Some(rate(value()?)?),
        "sticky" => {
            route.sticky = flag().map_or(given, |is_on| is_on.then_some(COOKIE)).map(str::to_owned);
        }
        "weight" => route.weight = Some(number(key, value()?.trim_end_matches('%'))?),
        "protocol" => {
            route.protocol = match value()? {
                "http" => Protocol::Http,
                "h2c" => Protocol::H2c,
                "https" => Protocol::Https,
                other => return Err(format!("protocol must be http, h2c or https, not {other:?}").into()),
            };
        }
        "allow-ip" => options.allow_ips.extend(networks(value()?)?),
        "deny-ip" => options.deny_ips.extend(networks(value()?)?),
        "basic-auth" => options.basic_auth.get_or_insert_default().secret = text()?,
        "basic-auth-realm" => options.basic_auth.get_or_insert_default().realm = Some(text()?),
        "basic-auth-header" => options.basic_auth.get_or_insert_default().user_header = Some(lower()?),
        "forward-auth" => options.forward_auth.get_or_insert_default().url = text()?,
        "forward-auth-header" => {
            let headers = &mut options.forward_auth.get_or_insert_default().headers;
            headers.extend(lower()?.split(',').map(|name| name.trim().to_owned()));
        }
        "connect-timeout" => options.timeouts.connect_ms = time()?,
        "response-timeout" => options.timeouts.response_ms = time()?,
        "idle-timeout" => options.timeouts.idle_ms = time()?,
        "hold-timeout" => options.timeouts.hold_ms = time()?,
        "task-ca" => options.task_tls.ca_secret = Some(text()?),
        "task-server-name" => options.task_tls.server_name = Some(lower()?),
        "task-skip-verify" => options.task_tls.skip_verify = flag()?,
        "compress" => options.compress = flag()?,
        "maintenance" => options.maintenance = flag()?,
        "maintenance-page" => options.maintenance_page = Some(text()?),
        _ if network(key.trim()).is_ok() => {
            return Err(format!(
                "repeat allow-ip or deny-ip for each address, as in allow-ip={}",
                key.trim()
            )
            .into());
        }
        _ => return Err(format!("unknown option {key:?}; the options are {}", KEYS.join(", ")).into()),
    }
    Ok(())
}

fn number<N: FromStr>(what: &str, text: &str) -> Result<N, ParseError> {
    text.parse().map_err(|_| format!("{what} cannot be {text:?}: it is not a number, or too large").into())
}

/// Rounded up, so that only 0 means no limit.
fn milliseconds(text: &str) -> Result<u32, ParseError> {
    let count = notation::duration(text)?.as_nanos().div_ceil(1_000_000);
    Ok(u32::try_from(count).unwrap_or(u32::MAX))
}

/// Several can be in a field that is in quotes.
fn networks(text: &str) -> Result<Vec<String>, ParseError> {
    text.split(',').map(|entry| network(entry.trim())).collect()
}

fn header(headers: &mut BTreeMap<String, String>, text: &str) -> Result<(), ParseError> {
    let (name, value) = text.split_once(':').ok_or_else(|| format!("{text:?} is not NAME:VALUE"))?;
    headers.insert(name.trim().to_ascii_lowercase(), value.trim().to_owned());
    Ok(())
}

/// `100/s`, `600/m`, `5/10s`.
fn rate(text: &str) -> Result<RateLimit, ParseError> {
    let wrong = || format!("{text:?} is not a rate; expected for example 100/s, 600/m or 5/10s");
    let (requests, period) = text.split_once('/').ok_or_else(wrong)?;
    let period = if ["s", "m", "h"].contains(&period) { format!("1{period}") } else { period.to_owned() };
    let period = notation::duration(&period).ok().filter(|period| period.subsec_nanos() == 0);
    let seconds = period.and_then(|period| u32::try_from(period.as_secs()).ok()).ok_or_else(wrong)?;
    Ok(RateLimit { requests: requests.parse().map_err(|_| wrong())?, seconds })
}

/// `acme`, `internal`, `off` or `secret:CERTIFICATE[:KEY]`.
impl FromStr for Tls {
    type Err = Invalid;

    fn from_str(text: &str) -> Result<Self, Invalid> {
        match (text, text.strip_prefix("secret:")) {
            ("acme", _) => Ok(Self::Acme),
            ("internal", _) => Ok(Self::Internal),
            ("off", _) => Ok(Self::Off),
            (_, Some(names)) => {
                let (certificate, key) = names.split_once(':').unwrap_or((names, names));
                Ok(Self::Secret { certificate: certificate.to_owned(), key: key.to_owned() })
            }
            _ => super::invalid(format!(
                "tls must be acme, internal, off or secret:CERTIFICATE[:KEY], not {text:?}"
            )),
        }
    }
}

impl fmt::Display for Tls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Acme => f.write_str("acme"),
            Self::Internal => f.write_str("internal"),
            Self::Off => f.write_str("off"),
            Self::Secret { certificate, key } if certificate == key => write!(f, "secret:{certificate}"),
            Self::Secret { certificate, key } => write!(f, "secret:{certificate}:{key}"),
        }
    }
}

impl fmt::Display for Route {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.address())?;
        if let Some(port) = self.port {
            write!(f, "={port}")?;
        }
        let options = [
            (self.tls != Tls::Acme).then(|| format!("tls={}", self.tls)),
            self.allow_http.then(|| "allow-http".to_owned()),
            self.strip_prefix.then(|| "strip-prefix".to_owned()),
            self.redirect.as_ref().map(|url| format!("redirect={url}")),
            self.redirect_status.map(|status| format!("redirect-status={status}")),
            self.max_body.map(|bytes| format!("max-body={bytes}")),
            self.rate_limit.map(|rate| format!("rate={}/{}s", rate.requests, rate.seconds)),
            self.sticky.as_ref().map(|cookie| format!("sticky={cookie}")),
            self.weight.map(|weight| format!("weight={weight}")),
            (self.protocol == Protocol::H2c).then(|| "protocol=h2c".to_owned()),
            (self.protocol == Protocol::Https).then(|| "protocol=https".to_owned()),
        ];
        let request =
            self.request_headers.iter().map(|(name, value)| format!("request-header={name}:{value}"));
        let response =
            self.response_headers.iter().map(|(name, value)| format!("response-header={name}:{value}"));
        for option in
            options.into_iter().flatten().chain(fields(&self.options)).chain(request).chain(response)
        {
            if option.contains([',', '"']) {
                write!(f, ",\"{}\"", option.replace('"', "\"\""))?;
            } else {
                write!(f, ",{option}")?;
            }
        }
        Ok(())
    }
}

fn fields(options: &Options) -> Vec<String> {
    let Options {
        allow_ips,
        deny_ips,
        basic_auth,
        forward_auth,
        timeouts,
        task_tls,
        compress,
        maintenance,
        maintenance_page,
    } = options;
    let time = |limit: Option<u32>| {
        limit.map(|ms| if ms % 1000 == 0 { format!("{}s", ms / 1000) } else { format!("{ms}ms") })
    };
    let basic = basic_auth.as_ref();
    let single = [
        ("basic-auth", basic.map(|auth| auth.secret.clone())),
        ("basic-auth-realm", basic.and_then(|auth| auth.realm.clone())),
        ("basic-auth-header", basic.and_then(|auth| auth.user_header.clone())),
        ("connect-timeout", time(timeouts.connect_ms)),
        ("response-timeout", time(timeouts.response_ms)),
        ("idle-timeout", time(timeouts.idle_ms)),
        ("hold-timeout", time(timeouts.hold_ms)),
        ("task-ca", task_tls.ca_secret.clone()),
        ("task-server-name", task_tls.server_name.clone()),
        ("maintenance-page", maintenance_page.clone()),
        ("forward-auth", forward_auth.as_ref().map(|auth| auth.url.clone())),
    ];
    let headers = forward_auth.iter().flat_map(|auth| &auth.headers);
    let flags =
        [("task-skip-verify", task_tls.skip_verify), ("compress", *compress), ("maintenance", *maintenance)];
    let mut fields: Vec<String> = allow_ips.iter().map(|entry| format!("allow-ip={entry}")).collect();
    fields.extend(deny_ips.iter().map(|entry| format!("deny-ip={entry}")));
    fields.extend(single.into_iter().filter_map(|(key, value)| Some(format!("{key}={}", value?))));
    fields.extend(headers.map(|name| format!("forward-auth-header={name}")));
    fields.extend(flags.into_iter().filter(|(_, is_on)| *is_on).map(|(key, _)| key.to_owned()));
    fields
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn every_option_is_read() {
        let text = "Shop.Example.com/api/=8080,tls=secret:crt:key,strip-prefix,max-body=1m,rate=600/m,sticky,\
                    weight=5%,protocol=h2c,\"response-header=Cache-Control: no-store, private\"";
        let route: Route = text.parse().unwrap();
        assert_eq!(
            route.to_string(),
            "shop.example.com/api=8080,tls=secret:crt:key,strip-prefix,max-body=1048576,rate=600/60s,\
             sticky=roadstead_task,weight=5,protocol=h2c,\"response-header=cache-control:no-store, private\""
        );
        assert_eq!(route.validate(), Ok(()));
    }

    #[test]
    fn options_of_access_time_and_tasks_are_read() {
        let text = "a.test=443,protocol=https,task-ca=ca,task-server-name=App.test,compress,maintenance,\
                    maintenance-page=page,\"allow-ip=10.0.0.0/8, 2001:DB8::/32\",deny-ip=10.0.0.9,basic-auth=users,\
                    basic-auth-realm=Staff only,basic-auth-header=X-User,forward-auth=http://auth:9091/check?a=b,\
                    forward-auth-header=Remote-User,connect-timeout=1.5s,response-timeout=1h,idle-timeout=0,\
                    hold-timeout=1m";
        let route: Route = text.parse().unwrap();
        let written = "a.test=443,protocol=https,allow-ip=10.0.0.0/8,allow-ip=2001:db8::/32,deny-ip=10.0.0.9,\
                       basic-auth=users,basic-auth-realm=Staff only,basic-auth-header=x-user,connect-timeout=1500ms,\
                       response-timeout=3600s,idle-timeout=0s,hold-timeout=60s,task-ca=ca,task-server-name=app.test,\
                       maintenance-page=page,forward-auth=http://auth:9091/check?a=b,\
                       forward-auth-header=remote-user,compress,maintenance";
        assert_eq!(route.to_string(), written);
        assert_eq!(route.secrets().collect::<Vec<_>>(), ["users", "ca"]);
        assert_eq!(written.parse(), Ok(route));
    }

    #[test]
    fn an_option_that_would_do_nothing_or_less_than_it_says_is_refused() {
        for option in [
            "allow-ip=",
            "allow-ip=10.0.0.0/33",
            "allow-ip=office",
            "allow-ip=10.0.0.1,10.0.0.2",
            "basic-auth=",
            "basic-auth-realm=staff",
            "basic-auth=users,basic-auth-header=host",
            "forward-auth=",
            "forward-auth=auth:9091",
            "forward-auth=https://auth",
            "forward-auth=http://ann@auth.test",
            "forward-auth-header=remote-user",
            "task-skip-verify",
            "protocol=https,task-skip-verify,task-ca=ca",
            "connect-timeout=0",
            "response-timeout=30",
            "idle-timeout=8w",
            "redirect=https://b.test:1:2",
            "request-header=Proxy-Connection:close",
        ] {
            assert!(format!("a.test=80,{option}").parse::<Route>().is_err(), "{option}");
        }
    }

    #[test]
    fn a_route_without_new_options_is_stored_as_before() {
        let route: Route = "a.test=80".parse().unwrap();
        assert!(serde_json::to_value(&route).unwrap().get("options").is_none());
    }

    #[test]
    fn only_a_redirect_is_served_without_a_port() {
        assert!("a.test".parse::<Route>().unwrap().validate().is_err());
        assert_eq!("a.test,redirect=https://b.test".parse::<Route>().unwrap().validate(), Ok(()));
    }

    #[test]
    fn mistakes_are_refused() {
        let hosts =
            ["", "https://a.test", "a.test:80", "10.0.0.1", "*", "a.*.test", "a..test", "a.test/../x"];
        let options = ["=0", "=65536", ",tls=on", ",tls=secret:", ",weight=101", ",rate=0/s", ",colour=red"];
        let headers = [",request-header=a:b\r\nc:d", ",response-header=content-length:1", ",redirect=b.test"];
        let options = options.into_iter().chain(headers).map(|option| format!("a.test{option}"));
        for text in hosts.into_iter().map(str::to_owned).chain(options) {
            assert!(text.parse::<Route>().is_err(), "{text}");
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: proptest::test_runner::RngSeed::Fixed(19), ..ProptestConfig::default() })]

        #[test]
        fn what_is_read_is_written_and_read_again(
            text in "[a*é]\\.test(/[a./]{0,3})?(=[0-9]{0,5})?(,\"?(tls|sticky|rate|weight|request-header|redirect|allow-ip|basic-auth|basic-auth-realm|forward-auth|forward-auth-header|idle-timeout|compress)(=(secret:|http://|5/|a:|::)?[a-s0-9:,\" é]{0,4})?\"?){0,2}"
        ) {
            if let Ok(route) = text.parse::<Route>() {
                prop_assert_eq!(route.to_string().parse(), Ok(route));
            }
        }
    }
}
