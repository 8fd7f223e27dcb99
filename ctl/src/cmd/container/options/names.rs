//! The names that a container resolves, and the ports that it exposes.

use container_spec::isolation::{self, Isolation};
use container_spec::port;

use super::shared::{replace, set};
use crate::error::{CommandError, Kind};

/// Name resolution.
#[derive(Debug, Clone, Default, clap::Args)]
#[command(next_help_heading = "Network")]
pub(super) struct Names {
    /// Expose a port in addition to those that the image exposes: PORT[/udp]
    #[arg(long, value_name = "PORT")]
    expose: Vec<String>,
    /// NIS domain name of the container
    #[arg(long, value_name = "NAME")]
    domainname: Option<String>,
    /// Add an entry to /etc/hosts: NAME:ADDRESS; the address host-gateway stands for the host
    #[arg(long, value_name = "HOST", value_parser = isolation::Names::parse_host)]
    add_host: Vec<(String, String)>,
    /// Use this DNS server instead of the host's
    #[arg(long, value_name = "ADDRESS")]
    dns: Vec<std::net::IpAddr>,
    /// Use this DNS search domain instead of the host's; "." for none
    #[arg(long, value_name = "DOMAIN")]
    dns_search: Vec<String>,
    /// Add a DNS resolver option to /etc/resolv.conf
    #[arg(long, value_name = "OPTION", visible_alias = "dns-opt")]
    dns_option: Vec<String>,
}

impl Names {
    pub(super) fn change(&self, isolation: &mut Isolation) -> Result<(), CommandError> {
        let exposed: Result<Vec<_>, _> = self.expose.iter().map(|text| port::exposed(text)).collect();
        let exposed = exposed.map_err(|rule| CommandError::new(Kind::Invalid, format!("expose: {rule}")))?;
        replace(&mut isolation.expose, &exposed, Clone::clone);
        let names = &mut isolation.names;
        set(&mut names.domainname, self.domainname.as_ref());
        replace(&mut names.hosts, &self.add_host, Clone::clone);
        replace(&mut names.dns, &self.dns, Clone::clone);
        replace(&mut names.dns_search, &self.dns_search, Clone::clone);
        replace(&mut names.dns_options, &self.dns_option, Clone::clone);
        Ok(())
    }
}
