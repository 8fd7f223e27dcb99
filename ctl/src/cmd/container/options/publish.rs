//! `--publish`, in Docker's notation.

use container_spec::port::PortMapping;
use proto::v1::PublishedPort;

/// Reads `[[ADDRESS:]PUBLISHED:]TARGET[/PROTOCOL]`.
pub(super) fn read(text: &str) -> Result<PublishedPort, String> {
    Ok((&text.parse::<PortMapping>()?).into())
}
