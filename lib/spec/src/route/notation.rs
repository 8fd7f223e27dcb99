//! The notation of a route, both ways: `HOST[/PATH][=PORT][,KEY=VALUE...]`. A field with a comma is put in double quotes.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use super::{Protocol, RateLimit, Route, Tls};
use crate::{Invalid, notation};

/// The cookie of `sticky` without a value.
const COOKIE: &str = "roadstead_task";
const KEYS: &str = "tls, allow-http, strip-prefix, redirect, redirect-status, request-header, response-header, \
                    max-body, rate, sticky, weight and protocol";

/// The port may be missing; [`Route::validate`] asks for it.
impl FromStr for Route {
    type Err = Invalid;

    fn from_str(text: &str) -> Result<Self, Invalid> {
        let route = read(text).map_err(|rule| Invalid::new("route", rule))?;
        route.check_values()?;
        Ok(route)
    }
}

fn read(text: &str) -> Result<Route, String> {
    let fields = notation::fields(text)?;
    let (address, port) = split(fields.first().map_or("", String::as_str));
    if address.contains("://") {
        return Err(format!("write {address:?} without its scheme, as in shop.example.com=8080"));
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
    Ok(route)
}

fn split(field: &str) -> (&str, Option<&str>) {
    field.split_once('=').map_or((field, None), |(key, value)| (key, Some(value)))
}

fn set(route: &mut Route, field: &str) -> Result<(), String> {
    let (key, given) = split(field);
    let value = || given.ok_or_else(|| format!("{key} needs a value: {key}=..."));
    let flag = || match given {
        None | Some("true") => Ok(true),
        Some("false") => Ok(false),
        Some(other) => Err(format!("{key} must be true or false, not {other:?}")),
    };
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
                other => return Err(format!("protocol must be http or h2c, not {other:?}")),
            };
        }
        _ => return Err(format!("unknown option {key:?}; the options are {KEYS}")),
    }
    Ok(())
}

fn number<N: FromStr>(what: &str, text: &str) -> Result<N, String> {
    text.parse().map_err(|_| format!("{what} cannot be {text:?}: it is not a number, or too large"))
}

fn header(headers: &mut BTreeMap<String, String>, text: &str) -> Result<(), String> {
    let (name, value) = text.split_once(':').ok_or_else(|| format!("{text:?} is not NAME:VALUE"))?;
    headers.insert(name.trim().to_ascii_lowercase(), value.trim().to_owned());
    Ok(())
}

/// `100/s`, `600/m`, `5/10s`.
fn rate(text: &str) -> Result<RateLimit, String> {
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
        ];
        let request =
            self.request_headers.iter().map(|(name, value)| format!("request-header={name}:{value}"));
        let response =
            self.response_headers.iter().map(|(name, value)| format!("response-header={name}:{value}"));
        for option in options.into_iter().flatten().chain(request).chain(response) {
            if option.contains([',', '"']) {
                write!(f, ",\"{}\"", option.replace('"', "\"\""))?;
            } else {
                write!(f, ",{option}")?;
            }
        }
        Ok(())
    }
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
            text in "[a*é]\\.test(/[a./]{0,3})?(=[0-9]{0,5})?(,\"?(tls|sticky|rate|weight|request-header|redirect)(=(secret:|http://|5/|a:)?[a-s0-9:,\" é]{0,4})?\"?){0,2}"
        ) {
            if let Ok(route) = text.parse::<Route>() {
                prop_assert_eq!(route.to_string().parse(), Ok(route));
            }
        }
    }
}
