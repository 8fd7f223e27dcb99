//! Which namespaces a container shares, but for that of its network. Names are passed on as they are: the agent knows what there is.

use proto::v1::CreateContainerRequest;

use crate::error::CommandError;

/// Namespaces.
#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Namespaces")]
pub(super) struct Namespaces {
    /// PID namespace: host to see the host's processes, or container:NAME to share another container's
    /// processes and user namespace
    #[arg(long, value_name = "MODE", default_value = "", hide_default_value = true)]
    pid: String,
    /// IPC namespace: private, none (no /dev/shm), shareable, host or container:NAME
    #[arg(long, value_name = "MODE", default_value = "", hide_default_value = true)]
    ipc: String,
    /// UTS namespace: host to share the host's hostname
    #[arg(long, value_name = "MODE", default_value = "", hide_default_value = true)]
    uts: String,
    /// Cgroup namespace: private or host
    #[arg(long, value_name = "MODE", default_value = "", hide_default_value = true)]
    cgroupns: String,
    /// User namespace: private (the default, except with --network host), container:NAME to share another
    /// container's user IDs, or host to make root in the container root on the host
    #[arg(long, value_name = "MODE", default_value = "", hide_default_value = true)]
    userns: String,
}

impl Namespaces {
    pub(super) fn fill(self, request: &mut CreateContainerRequest) -> Result<(), CommandError> {
        let modes = super::isolation(request).namespaces.get_or_insert_default();
        modes.pid = self.pid;
        modes.ipc = self.ipc;
        modes.uts = self.uts;
        modes.cgroup = self.cgroupns;
        modes.user = self.userns;
        Ok(())
    }
}
