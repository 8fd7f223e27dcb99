//! The name of a container's port on a bridge, before that port exists.

use super::entry::Entry;
use super::spec::Driver;
use super::{interface, name};

impl Entry {
    /// What the host's end of a container's interface on this network is called, if the network is a bridge.
    pub fn bridge_port(&self, container: &str) -> Option<String> {
        (self.driver() == Driver::Bridge).then(|| match self.is_permanent() {
            true => name::host_end(container),
            false => interface::host_end(container, &self.id),
        })
    }
}
