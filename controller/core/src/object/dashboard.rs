//! Where controllers serve the dashboard. Such a host name gets a certificate as a route's does, and no service can have it.

use std::fmt;
use std::str::FromStr;

use container_spec::route::Route;
use serde::{Deserialize, Serialize};

/// `https://HOST:PORT`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DashboardUrl {
    /// A DNS name in lower case.
    pub host: String,
    /// Not one of the routers'.
    pub port: u16,
}

impl DashboardUrl {
    /// The first generation that knows it.
    pub const GENERATION: u32 = 9;
    const DEFAULT_PORT: u16 = 7480;

    /// What routers serve under its host name: a redirect to its port. That also takes the name from a wildcard route.
    #[must_use]
    pub fn route(&self) -> Route {
        Route {
            host: self.host.clone(),
            redirect: Some(self.to_string()),
            redirect_status: Some(307),
            ..Route::default()
        }
    }
}

impl fmt::Display for DashboardUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "https://{}:{}", self.host, self.port)
    }
}

impl FromStr for DashboardUrl {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        const EXPECTED: &str = "expected https://HOST[:PORT], with a DNS name and without a path";
        let text = text.trim().to_ascii_lowercase();
        let authority = text.strip_prefix("https://").unwrap_or(&text).trim_end_matches('/');
        let url = match authority.split_once(':') {
            Some((host, port)) => Self { host: host.to_owned(), port: port.parse().map_err(|_| EXPECTED)? },
            None => Self { host: authority.to_owned(), port: Self::DEFAULT_PORT },
        };
        let is_address = url.host.parse::<core::net::IpAddr>().is_ok();
        match url.port {
            port if port == 0 || is_address || url.host.contains('*') || url.route().validate().is_err() => {
                Err(EXPECTED)
            }
            80 | 443 => Err(
                "ports 80 and 443 are the routers', which redirect to the dashboard; choose another, or none",
            ),
            _ => Ok(url),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_is_read_as_people_write_it() {
        for text in ["ops.example.com", "HTTPS://Ops.Example.com/", " ops.example.com:7480\r\n"] {
            assert_eq!(text.parse::<DashboardUrl>().unwrap().to_string(), "https://ops.example.com:7480");
        }
        for text in [
            "",
            "http://a.test",
            "a.test/x",
            "a.test:443",
            "a.test:70000",
            "192.0.2.1",
            "*.a.test",
            "[::1]:1",
        ] {
            assert!(text.parse::<DashboardUrl>().is_err(), "{text}");
        }
    }
}
