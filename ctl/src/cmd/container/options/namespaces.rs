//! Which namespaces a container shares, but for that of its network.

use container_spec::isolation::NamespaceModes;
use proto::v1;

use super::notation;
use super::shared::set;
use crate::error::CommandError;

/// Namespaces.
#[derive(Debug, Clone, Default, clap::Args)]
#[command(next_help_heading = "Namespaces")]
pub(super) struct Namespaces {
    /// PID namespace: host to see the host's processes, or container:NAME to share another container's
    /// processes and user namespace
    #[arg(long, value_name = "MODE")]
    pid: Option<String>,
    /// IPC namespace: private, none (no /dev/shm), shareable, host or container:NAME
    #[arg(long, value_name = "MODE")]
    ipc: Option<String>,
    /// UTS namespace: host to share the host's hostname
    #[arg(long, value_name = "MODE")]
    uts: Option<String>,
    /// Cgroup namespace: private or host
    #[arg(long, value_name = "MODE")]
    cgroupns: Option<String>,
    /// User namespace: private (the default, except with --network host), container:NAME to share another
    /// container's user IDs, or host to make root in the container root on the host
    #[arg(long, value_name = "MODE")]
    userns: Option<String>,
}

impl Namespaces {
    pub(super) fn change(&self, known: &mut NamespaceModes) -> Result<(), CommandError> {
        // The wire has the modes in the words of the flags.
        let mut modes = v1::NamespaceModes::from(known.clone());
        set(&mut modes.pid, self.pid.as_ref());
        set(&mut modes.ipc, self.ipc.as_ref());
        set(&mut modes.uts, self.uts.as_ref());
        set(&mut modes.cgroup, self.cgroupns.as_ref());
        set(&mut modes.user, self.userns.as_ref());
        *known = modes.try_into().map_err(|error| notation::invalid(&error))?;
        Ok(())
    }
}
