//! Options of a route beyond its address, certificate and headers: who is let in, time limits, TLS to the tasks,
//! compression and maintenance.

use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use super::{IGNORED_HEADERS, MAX_HEADERS, MAX_TEXT, Protocol, invalid, is_printable, is_token};
use crate::{Invalid, ParseError};

/// The most entries of an address list.
const MAX_NETWORKS: usize = 1024;
/// The longest time limit, in milliseconds: a week.
const MAX_TIMEOUT_MS: u32 = 7 * 86_400_000;

/// The default changes nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Options {
    /// Addresses and CIDR ranges, as [`network`] writes them. Unless it is empty, all other clients are refused.
    pub allow_ips: Vec<String>,
    /// Clients that are refused in any case.
    pub deny_ips: Vec<String>,
    /// Asks for a user name and a password.
    pub basic_auth: Option<BasicAuth>,
    /// Asks another server whether each request may pass.
    pub forward_auth: Option<ForwardAuth>,
    /// Time limits that differ from the router's.
    pub timeouts: Timeouts,
    /// How the certificates of tasks are checked, with [`Protocol::Https`].
    pub task_tls: TaskTls,
    /// Compresses responses.
    pub compress: bool,
    /// Answers with 503 instead of asking a task.
    pub maintenance: bool,
    /// The name of a config with the HTML of that 503, and of the one for a service without a task.
    pub maintenance_page: Option<String>,
}

/// HTTP basic authentication.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct BasicAuth {
    /// The name of a secret in the format of htpasswd.
    pub secret: String,
    /// What browsers show; the host by default.
    pub realm: Option<String>,
    /// The header in which tasks get the user's name, in lower case.
    pub user_header: Option<String>,
}

/// A server that decides about each request.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ForwardAuth {
    /// An `http` or `https` URL. A host without a dot is a service of the cluster.
    pub url: String,
    /// Headers of its response that tasks get, in lower case.
    pub headers: Vec<String>,
}

/// In milliseconds. `None` stands for the router's own.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Timeouts {
    /// For a task to accept a connection.
    pub connect_ms: Option<u32>,
    /// For a task to begin its response; 0: no limit.
    pub response_ms: Option<u32>,
    /// For silence in a response that has begun; 0: no limit.
    pub idle_ms: Option<u32>,
    /// For a request to wait while no task accepts connections; 0: it fails at once.
    pub hold_ms: Option<u32>,
}

/// How the certificate of a task is checked.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TaskTls {
    /// The name that it must have; the route's host by default.
    pub server_name: Option<String>,
    /// The name of a secret with the CAs to trust, in PEM; the node's CAs by default.
    pub ca_secret: Option<String>,
    /// Accepts any certificate.
    pub skip_verify: bool,
}

impl Options {
    /// Whether nothing is set.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Whether both let the same clients in.
    #[must_use]
    pub fn protects_like(&self, other: &Self) -> bool {
        self.allow_ips == other.allow_ips
            && self.deny_ips == other.deny_ips
            && self.basic_auth == other.basic_auth
            && self.forward_auth == other.forward_auth
    }

    pub(super) fn check(&self, protocol: Protocol) -> Result<(), Invalid> {
        for list in [&self.allow_ips, &self.deny_ips] {
            if list.len() > MAX_NETWORKS {
                return invalid(format!("an address list has at most {MAX_NETWORKS} entries"));
            }
            for entry in list {
                let written = network(entry).or_else(invalid)?;
                if written != *entry {
                    return invalid(format!("write the address {entry:?} as {written}"));
                }
            }
        }
        let Timeouts { connect_ms, response_ms, idle_ms, hold_ms } = self.timeouts;
        if [connect_ms, response_ms, idle_ms, hold_ms].into_iter().flatten().any(|ms| ms > MAX_TIMEOUT_MS) {
            return invalid(
                "a time limit must be at most 7d; response-timeout and idle-timeout take 0 for none",
            );
        }
        if connect_ms == Some(0) {
            return invalid("connect-timeout must be more than 0");
        }
        self.basic_auth.as_ref().map_or(Ok(()), BasicAuth::check)?;
        self.forward_auth.as_ref().map_or(Ok(()), ForwardAuth::check)?;
        self.task_tls.check(protocol)
    }
}

impl BasicAuth {
    fn check(&self) -> Result<(), Invalid> {
        if self.realm.as_ref().is_some_and(|realm| !is_printable(realm) || realm.contains(['"', '\\'])) {
            return invalid("basic-auth-realm must be printable ASCII without quotes and backslashes");
        }
        self.user_header.as_deref().map_or(Ok(()), check_identity_header)
    }
}

impl ForwardAuth {
    /// Name and port of the service that the URL names; `None` for a server outside the cluster.
    #[must_use]
    pub fn service(&self) -> Option<(&str, u16)> {
        server(&self.url).filter(|(host, _)| !host.contains(['.', '[']))
    }

    /// Makes the URL lead to a service of another name, if it names one.
    pub fn rename_service(&mut self, name: &str) {
        if let Some((old, _)) = self.service() {
            self.url = self.url.replacen(&format!("://{old}"), &format!("://{name}"), 1);
        }
    }

    fn check(&self) -> Result<(), Invalid> {
        if !is_url(&self.url) {
            return invalid(
                "forward-auth must be a URL such as http://SERVICE:9091/verify or https://auth.example.com/verify",
            );
        }
        if self.service().is_some() && !self.url.starts_with("http://") {
            return invalid("forward-auth reaches a service of the cluster by http://, not by https://");
        }
        if self.headers.len() > MAX_HEADERS {
            return invalid(format!("forward-auth-header can be given at most {MAX_HEADERS} times"));
        }
        self.headers.iter().map(String::as_str).try_for_each(check_identity_header)
    }
}

impl TaskTls {
    fn check(&self, protocol: Protocol) -> Result<(), Invalid> {
        if *self != Self::default() && protocol != Protocol::Https {
            return invalid("task-ca, task-server-name and task-skip-verify need protocol=https");
        }
        if self.skip_verify && self.ca_secret.is_some() {
            return invalid("task-skip-verify would ignore task-ca; give only one of them");
        }
        match &self.server_name {
            Some(name) if name.starts_with('*') => invalid("task-server-name cannot be a wildcard"),
            Some(name) => super::check_host(name),
            None => Ok(()),
        }
    }
}

/// Host and port of an `http` or `https` URL.
fn server(url: &str) -> Option<(&str, u16)> {
    let plain = url.strip_prefix("http://").map(|rest| (rest, 80));
    let (rest, default) = plain.or_else(|| url.strip_prefix("https://").map(|rest| (rest, 443)))?;
    let authority = rest.split(['/', '?']).next()?;
    match authority.rsplit_once(':').filter(|_| !authority.ends_with(']')) {
        Some((host, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) => {
            Some((host, port.parse().ok().filter(|port| *port != 0)?))
        }
        Some(_) => None,
        None => Some((authority, default)),
    }
}

/// Whether routers can read it.
pub(super) fn is_url(url: &str) -> bool {
    let is_host = |host: &str| match host.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')) {
        Some(address) => address.parse::<std::net::Ipv6Addr>().is_ok(),
        None => is_token(host),
    };
    let is_plain = url.bytes().all(|byte| byte.is_ascii_graphic() && !b"#\"\\<>`".contains(&byte));
    is_plain && url.len() <= MAX_TEXT && server(url).is_some_and(|(host, _)| is_host(host))
}

/// A header that tells tasks who the user is.
fn check_identity_header(name: &str) -> Result<(), Invalid> {
    if name == "host" || IGNORED_HEADERS.contains(&name) {
        return super::reserved(name);
    }
    super::check_header_name(name)
}

/// Reads an IP address or CIDR range, and writes it in its usual form.
pub fn network(text: &str) -> Result<String, ParseError> {
    let wrong = || {
        let shown: String = text.chars().take(80).collect();
        format!("{shown:?} is not an IP address or a range such as 10.0.0.0/8")
    };
    let (address, length) =
        text.split_once('/').map_or((text, None), |(address, bits)| (address, Some(bits)));
    let address: IpAddr = address.parse().map_err(|_| wrong())?;
    let Some(length) = length else { return Ok(address.to_string()) };
    let longest = if address.is_ipv4() { 32 } else { 128 };
    let length = length.parse::<u8>().ok().filter(|length| *length <= longest).ok_or_else(wrong)?;
    Ok(format!("{address}/{length}"))
}

/// Checks the content of an htpasswd file. An error does not quote it.
pub fn check_users(text: &str) -> Result<(), ParseError> {
    let is_bcrypt = |hash: &str| {
        let cost = hash.get(4..6).and_then(|cost| cost.parse::<u8>().ok());
        ["$2a$", "$2b$", "$2x$", "$2y$"].iter().any(|prefix| hash.starts_with(prefix))
            && cost.is_some_and(|cost| (4..=14).contains(&cost))
            && hash.len() == 60
    };
    let is_md5 = |hash: &str| {
        let rest = hash.strip_prefix("$apr1$").or_else(|| hash.strip_prefix("$1$"));
        rest.and_then(|rest| rest.split_once('$')).is_some_and(|(_, digest)| digest.len() == 22)
    };
    let is_sha1 = |hash: &str| hash.strip_prefix("{SHA}").is_some_and(|digest| digest.len() == 28);
    let mut users = 0;
    for (index, line) in text.lines().map(str::trim).enumerate() {
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let hash = line.split_once(':').filter(|(user, _)| !user.is_empty()).map_or("", |(_, hash)| hash);
        if !is_bcrypt(hash) && !is_md5(hash) && !is_sha1(hash) {
            return Err(format!(
                "line {} is not USER:HASH with bcrypt (cost 4 to 14), apr1 or SHA-1; make it with htpasswd -nB USER, \
                 and write each $ as $$ in a Compose file",
                index + 1
            ).into());
        }
        users += 1;
    }
    if users == 0 { Err("it has no user; add one with htpasswd -nB USER".into()) } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_without_a_dot_is_a_service() {
        for (url, expected) in [
            ("http://auth:9091/verify?rd=https://a.test:1/", Some(("auth", 9091))),
            ("http://shop_auth?x", Some(("shop_auth", 80))),
            ("https://auth.example.com/verify", None),
            ("http://[2001:db8::1]/", None),
            ("http://[2001:db8::1]:81", None),
        ] {
            let auth = ForwardAuth { url: url.to_owned(), ..ForwardAuth::default() };
            assert_eq!(auth.check(), Ok(()), "{url}");
            assert_eq!(auth.service(), expected, "{url}");
        }
    }

    #[test]
    fn a_file_of_users_has_hashes_that_routers_know() {
        let bcrypt = |cost: &str| format!("ann:$2y${cost}${}", "a".repeat(53));
        let good = format!("# staff\r\n{}\r\n\r\nbob:$apr1$salt${}\n", bcrypt("05"), "b".repeat(22));
        assert_eq!(check_users(&good), Ok(()));
        for bad in ["", "# nobody", "ann:hunter2", "ann", "ann:$$apr1$$salt$$b", &bcrypt("15")] {
            assert!(!check_users(bad).unwrap_err().to_string().contains("hunter2"), "{bad}");
        }
    }
}
