//! How a container is named and reached on the network, and what it finds there.

use proto::v1::{CreateContainerRequest, PublishedPort};

use super::notation;
use super::publish;
use crate::error::CommandError;

/// The container on the network.
#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Network")]
pub(super) struct Network {
    /// Publish a port or port range on the host: [[ADDRESS:]PUBLISHED:]TARGET[/udp]
    #[arg(long, short = 'p', value_name = "PORTS", value_parser = publish::read)]
    publish: Vec<PublishedPort>,
    /// Publish all exposed ports on free host ports
    #[arg(long, short = 'P')]
    publish_all: bool,
    /// Expose a port in addition to those that the image exposes: PORT[/udp]
    #[arg(long, value_name = "PORT")]
    expose: Vec<String>,
    /// Hostname of the container
    #[arg(long, short = 'h', default_value = "", hide_default_value = true)]
    hostname: String,
    /// NIS domain name of the container
    #[arg(long, value_name = "NAME", default_value = "", hide_default_value = true)]
    domainname: String,
    /// Add an entry to /etc/hosts: NAME:ADDRESS; the address host-gateway stands for the host
    #[arg(long, value_name = "HOST", value_parser = notation::extra_host)]
    add_host: Vec<String>,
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

impl Network {
    pub(super) fn fill(self, request: &mut CreateContainerRequest) -> Result<(), CommandError> {
        request.ports = self.publish;
        super::spec(request).hostname = self.hostname;
        let isolation = super::isolation(request);
        isolation.publish_all = self.publish_all;
        isolation.expose = self.expose;
        isolation.domainname = self.domainname;
        isolation.extra_hosts = self.add_host;
        isolation.dns = self.dns.iter().map(ToString::to_string).collect();
        isolation.dns_search = self.dns_search;
        isolation.dns_options = self.dns_option;
        Ok(())
    }
}
