//! Names a container finds in its files: `/etc/hosts`, `/etc/resolv.conf`, and its NIS domain.

use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use super::bounded;
use crate::{Invalid, ParseError};

/// Stands for an address of this host that the container reaches.
const HOST_GATEWAY: &str = "host-gateway";

/// What is written for it; all empty: what the host has.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Names {
    /// NIS domain name.
    pub domainname: String,
    /// Names and addresses for `/etc/hosts`; `host-gateway` as an address is this host.
    pub hosts: Vec<(String, String)>,
    /// Name servers instead of the host's.
    pub dns: Vec<IpAddr>,
    /// Domains searched instead of the host's; `.` alone is none.
    pub dns_search: Vec<String>,
    /// Options of the resolver instead of the host's.
    pub dns_options: Vec<String>,
    /// Other containers by a name that only this one has for them: the container's name, and that one.
    pub links: Vec<(String, String)>,
}

impl Names {
    /// Reads `NAME:ADDRESS` or `NAME=ADDRESS`; an IPv6 address may stand in brackets.
    pub fn parse_host(text: &str) -> Result<(String, String), ParseError> {
        let at = text.find([':', '=']).filter(|at| *at > 0);
        let (name, address) = at.map(|at| (&text[..at], &text[at + 1..])).unwrap_or_default();
        let address = address.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(address);
        if name.is_empty() || address.is_empty() {
            return Err(format!("{text:?} is not NAME:ADDRESS; expected for example db:10.0.0.5").into());
        }
        Ok((name.to_owned(), address.to_owned()))
    }

    /// Reads the address of a DNS server.
    pub fn parse_server(text: &str) -> Result<IpAddr, Invalid> {
        text.parse().map_err(|_| Invalid::new("dns", format!("{text:?} is not an IP address")))
    }

    pub(super) fn validate(&self) -> Result<(), Invalid> {
        for (field, count) in [
            ("add-host", self.hosts.len()),
            ("dns", self.dns.len()),
            ("dns-search", self.dns_search.len()),
            ("dns-option", self.dns_options.len()),
            ("link", self.links.len()),
        ] {
            bounded(field, count)?;
        }
        if let Some((_, alias)) = self.links.iter().find(|(_, alias)| !is_name(alias, 253)) {
            return Err(Invalid::new("link", format!("{alias:?} is not a host name")));
        }
        if !is_name(&self.domainname, 64) && !self.domainname.is_empty() {
            return Err(Invalid::new(
                "domainname",
                format!("{:?} is not a domain name of at most 64 characters", self.domainname),
            ));
        }
        for (name, address) in &self.hosts {
            if !is_name(name, 253) {
                return Err(Invalid::new("add-host", format!("{name:?} is not a host name")));
            }
            if address != HOST_GATEWAY && address.parse::<IpAddr>().is_err() {
                let rule = format!("{address:?} is neither an IP address nor {HOST_GATEWAY}");
                return Err(Invalid::new("add-host", rule));
            }
        }
        if let Some(bad) = self.dns_search.iter().find(|name| *name != "." && !is_name(name, 253)) {
            return Err(Invalid::new("dns-search", format!("{bad:?} is not a domain")));
        }
        let is_option = |text: &String| {
            !text.is_empty()
                && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_:.".contains(&byte))
        };
        match self.dns_options.iter().find(|option| !is_option(option)) {
            Some(bad) => {
                Err(Invalid::new("dns-option", format!("{bad:?} is not a resolver option such as ndots:2")))
            }
            None => Ok(()),
        }
    }

    /// Lines to add to `/etc/hosts`.
    pub fn hosts_lines(&self, gateway: Option<IpAddr>) -> String {
        let line = |(name, address): &(String, String)| {
            let address = if address == HOST_GATEWAY { gateway?.to_string() } else { address.clone() };
            Some(format!("{address}\t{name}\n"))
        };
        self.hosts.iter().filter_map(line).collect()
    }

    /// A host name with the domain behind it, if that is not in it.
    pub fn full(&self, hostname: &str) -> String {
        match self.domainname.as_str() {
            "" => hostname.to_owned(),
            domain => format!("{hostname}.{domain}"),
        }
    }

    /// By which names a container is in its own `/etc/hosts`: the full one, and its first word.
    pub fn own(&self, hostname: &str) -> String {
        let full = self.full(hostname);
        match full.split_once('.') {
            Some((first, _)) => format!("{full} {first}"),
            None => full,
        }
    }

    /// Domains that were asked for; `None`: the host's.
    pub fn search(&self) -> Option<Vec<String>> {
        let domains = self.dns_search.iter().filter(|name| *name != ".").cloned().collect();
        (!self.dns_search.is_empty()).then_some(domains)
    }

    /// `/etc/resolv.conf` with this one name server, which asks those that were given. A name is asked for as it is first, for it
    /// may be a container's; the server itself looks for it in the domains. What the host says of that is for its own names: in
    /// Kubernetes five dots, and every name would be a Service's first.
    pub fn asking(&self, resolver: IpAddr, host: &str) -> String {
        const DOTS: &str = "ndots:";
        let mut names = Names { dns: vec![resolver], ..self.clone() };
        if names.dns_options.is_empty() {
            let options = host.lines().filter_map(|line| line.trim_start().strip_prefix("options"));
            let options =
                options.flat_map(str::split_ascii_whitespace).filter(|text| !text.starts_with(DOTS));
            names.dns_options.extend(options.map(str::to_owned));
        }
        if !names.dns_options.iter().any(|option| option.starts_with(DOTS)) {
            names.dns_options.push(format!("{DOTS}0"));
        }
        names.resolv_conf(host)
    }

    /// `/etc/resolv.conf`, made of the host's where nothing is said.
    pub fn resolv_conf(&self, host: &str) -> String {
        let given = [
            ("nameserver", !self.dns.is_empty()),
            ("search", !self.dns_search.is_empty()),
            ("domain", !self.dns_search.is_empty()),
            ("options", !self.dns_options.is_empty()),
        ];
        let replaced = |line: &&str| {
            let first = line.split_ascii_whitespace().next().unwrap_or_default();
            given.iter().any(|(key, given)| *given && *key == first)
        };
        let mut text: String =
            host.lines().filter(|line| !replaced(line)).map(|line| format!("{line}\n")).collect();
        for server in &self.dns {
            text.push_str(&format!("nameserver {server}\n"));
        }
        let search: Vec<&str> =
            self.dns_search.iter().map(String::as_str).filter(|name| *name != ".").collect();
        if !search.is_empty() {
            text.push_str(&format!("search {}\n", search.join(" ")));
        }
        if !self.dns_options.is_empty() {
            text.push_str(&format!("options {}\n", self.dns_options.join(" ")));
        }
        text
    }
}

/// Letters, digits and what host names have between them; nothing that could start another field or line.
fn is_name(text: &str, most: usize) -> bool {
    let good = |byte: u8| byte.is_ascii_alphanumeric() || b"-._".contains(&byte);
    !text.is_empty() && text.len() <= most && text.bytes().all(good)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn strings(list: &[&str]) -> Vec<String> {
        list.iter().map(|text| (*text).to_owned()).collect()
    }

    #[test]
    fn what_is_given_replaces_the_hosts_and_the_rest_stays() {
        let host = "nameserver 10.0.0.1\nsearch example.org\noptions ndots:2\n";
        let names = Names { dns: vec!["1.1.1.1".parse().unwrap()], ..Names::default() };
        assert_eq!(names.resolv_conf(host), "search example.org\noptions ndots:2\nnameserver 1.1.1.1\n");
        let names =
            Names { dns_search: strings(&["."]), dns_options: strings(&["rotate"]), ..Names::default() };
        assert_eq!(names.resolv_conf(host), "nameserver 10.0.0.1\noptions rotate\n");
        assert_eq!(Names::default().resolv_conf(host), host);
        let names = Names { dns: vec!["1.1.1.1".parse().unwrap()], ..Names::default() };
        let asked = names.asking("10.0.0.9".parse().unwrap(), "nameserver 10.0.0.1\nsearch example.org\n");
        assert_eq!(asked, "search example.org\nnameserver 10.0.0.9\noptions ndots:0\n");
        let pod = "nameserver 10.96.0.10\nsearch apps.svc.cluster.local\noptions ndots:5 edns0\n";
        let asked = names.asking("10.0.0.9".parse().unwrap(), pod);
        assert!(asked.ends_with("options edns0 ndots:0\n"), "{asked}");
        let names = Names { dns_options: strings(&["ndots:3"]), ..Names::default() };
        assert!(names.asking("10.0.0.9".parse().unwrap(), pod).ends_with("options ndots:3\n"));
    }

    #[test]
    fn a_container_finds_itself_by_its_full_name_and_its_first_word() {
        let own = |domain: &str, host| Names { domainname: domain.into(), ..Names::default() }.own(host);
        assert_eq!(own("", "box"), "box");
        assert_eq!(own("", "box.corp.example"), "box.corp.example box");
        assert_eq!(own("corp.example", "two"), "two.corp.example two");
    }

    #[test]
    fn a_line_cannot_be_smuggled_into_a_file() {
        let host = |name: &str, address: &str| Names {
            hosts: vec![(name.to_owned(), address.to_owned())],
            ..Names::default()
        };
        for (name, address) in
            [("a b", "10.0.0.1"), ("a\n10.0.0.1 b", "10.0.0.1"), ("", "10.0.0.1"), ("a", "x"), ("a", "")]
        {
            assert!(host(name, address).validate().is_err(), "{name:?} {address:?}");
        }
        host("db", HOST_GATEWAY).validate().expect("a name of the host");
        assert!(
            Names { dns_options: strings(&["a\nnameserver 1.2.3.4"]), ..Names::default() }
                .validate()
                .is_err()
        );
        assert!(Names { dns_search: strings(&["a b"]), ..Names::default() }.validate().is_err());
        assert!(Names { domainname: "a\0".into(), ..Names::default() }.validate().is_err());
    }

    #[test]
    fn hosts_may_have_ipv6_addresses() {
        for (text, address) in
            [("db:10.0.0.5", "10.0.0.5"), ("db=::1", "::1"), ("db:::1", "::1"), ("db:[fe80::1]", "fe80::1")]
        {
            assert_eq!(Names::parse_host(text), Ok(("db".into(), address.into())));
        }
        for bad in ["db", ":1.2.3.4", "db:", ""] {
            assert!(Names::parse_host(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn the_host_is_found_by_its_gateway() {
        let names = Names {
            hosts: vec![("me".into(), HOST_GATEWAY.into()), ("v6".into(), "::1".into())],
            ..Names::default()
        };
        assert_eq!(names.hosts_lines(Some("10.2.0.1".parse().unwrap())), "10.2.0.1\tme\n::1\tv6\n");
        assert_eq!(names.hosts_lines(None), "::1\tv6\n");
    }
}
