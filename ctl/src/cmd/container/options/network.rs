//! How a container is named and reached on the network.

use container_spec::port::PortMapping;

/// The container on the network.
#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Network")]
pub(super) struct Network {
    /// Publish a port or port range on the host: [[ADDRESS:]PUBLISHED:]TARGET[/udp]
    #[arg(long, short = 'p', value_name = "PORTS")]
    pub(super) publish: Vec<PortMapping>,
    /// Publish all exposed ports on free host ports
    #[arg(long, short = 'P')]
    pub(super) publish_all: bool,
    /// Hostname of the container
    #[arg(long, short = 'h', default_value = "", hide_default_value = true)]
    pub(super) hostname: String,
}
