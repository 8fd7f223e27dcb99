//! The grammar, word for word what callers of `runc` say.

use std::path::PathBuf;

use clap::{Args, Parser, Subcommand, ValueEnum};

/// Run containers from OCI bundles.
#[derive(Debug, Parser)]
#[command(name = "agent-oci", version = concat!(env!("CARGO_PKG_VERSION"), "\nspec: 1.2.0"))]
pub(crate) struct Cli {
    /// Directory for container state
    #[arg(long, global = true, value_name = "DIR", default_value = "/run/agent-oci")]
    pub(super) root: PathBuf,
    /// Also append errors and warnings to this log file
    #[arg(long, global = true, value_name = "FILE")]
    pub(super) log: Option<PathBuf>,
    /// Format of the log file
    #[arg(long, global = true, value_parser = ["text", "json"], value_name = "FORMAT")]
    pub(super) log_format: Option<String>,
    /// Include debug messages in the log
    #[arg(long, global = true)]
    pub(super) debug: bool,
    /// Not supported: cgroups are managed directly through the cgroup file system
    #[arg(long, global = true)]
    pub(super) systemd_cgroup: bool,
    /// Ignored: the bundle determines whether a user namespace is used
    #[arg(long, global = true, value_name = "auto|true|false", num_args = 1, hide = true)]
    pub(super) rootless: Option<String>,
    #[command(subcommand)]
    pub(super) verb: Verb,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Verb {
    /// Create a container from a bundle; its process does not run until `start`
    Create(Making),
    /// Start the process of a created container
    Start {
        /// Container ID
        id: String,
    },
    /// Print a container's state
    State {
        /// Container ID
        id: String,
    },
    /// Send a signal to a container's process
    Kill {
        /// Container ID
        id: String,
        /// Signal name or number
        #[arg(default_value = "TERM")]
        signal: String,
        /// Send the signal to all processes in the container
        #[arg(long, short)]
        all: bool,
    },
    /// Remove a stopped container
    Delete {
        /// Container ID
        id: String,
        /// Kill the container first if it is running, and succeed if it does not exist
        #[arg(long, short)]
        force: bool,
    },
    /// Create and start a container, wait for it to exit, then remove it
    Run(Running),
    /// Run an additional process in a container
    Exec(Executing),
    /// List containers
    List {
        /// Output format
        #[arg(long, short, value_enum, default_value = "table")]
        format: Format,
        /// Print only IDs
        #[arg(long, short)]
        quiet: bool,
    },
    /// List a container's processes
    Ps {
        /// Container ID
        id: String,
        /// Output format
        #[arg(long, short, value_enum, default_value = "table")]
        format: Format,
    },
    /// Pause all processes in a container
    Pause {
        /// Container ID
        id: String,
    },
    /// Resume all processes in a paused container
    Resume {
        /// Container ID
        id: String,
    },
    /// Change the resource limits of a container
    Update(Updating),
    /// Print the features that this runtime supports
    Features,
    /// Write a default config.json for a bundle
    Spec {
        /// Bundle directory to write config.json to
        #[arg(long, short, value_name = "DIR")]
        bundle: Option<PathBuf>,
    },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Format {
    Table,
    Json,
}

#[derive(Debug, Args)]
pub(crate) struct Making {
    /// ID for the new container
    pub(super) id: String,
    /// Path of the bundle directory
    #[arg(long, short, value_name = "DIR", default_value = ".")]
    pub(super) bundle: PathBuf,
    /// Unix socket that receives the master end of the container's pseudo-terminal
    #[arg(long, value_name = "SOCKET")]
    pub(super) console_socket: Option<PathBuf>,
    /// Write the process ID to this file
    #[arg(long, value_name = "FILE")]
    pub(super) pid_file: Option<PathBuf>,
    /// Number of extra file descriptors to pass to the process, starting at 3
    #[arg(long, value_name = "N", default_value_t = 0)]
    pub(super) preserve_fds: u32,
    /// Not supported: without pivot_root, processes could escape the root file system
    #[arg(long)]
    pub(super) no_pivot: bool,
    /// Ignored: a session keyring is never created
    #[arg(long)]
    pub(super) no_new_keyring: bool,
}

#[derive(Debug, Args)]
pub(crate) struct Running {
    #[command(flatten)]
    pub(super) making: Making,
    /// Run the container in the background
    #[arg(long, short)]
    pub(super) detach: bool,
    /// Do not remove the container after it exits
    #[arg(long)]
    pub(super) keep: bool,
}

#[derive(Debug, Args)]
pub(crate) struct Executing {
    /// Container ID
    pub(super) id: String,
    /// Command and arguments, unless --process is given
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    pub(super) args: Vec<String>,
    /// JSON file with the `process` object of an OCI configuration
    #[arg(long, short, value_name = "FILE")]
    pub(super) process: Option<PathBuf>,
    /// Run the process in the background
    #[arg(long, short)]
    pub(super) detach: bool,
    /// Allocate a pseudo-terminal (TTY)
    #[arg(long, short)]
    pub(super) tty: bool,
    /// Unix socket that receives the master end of the container's pseudo-terminal
    #[arg(long, value_name = "SOCKET")]
    pub(super) console_socket: Option<PathBuf>,
    /// Write the process ID to this file
    #[arg(long, value_name = "FILE")]
    pub(super) pid_file: Option<PathBuf>,
    /// Working directory inside the container
    #[arg(long, value_name = "DIR")]
    pub(super) cwd: Option<PathBuf>,
    /// Set an environment variable; may be repeated
    #[arg(long, short, value_name = "NAME=VALUE")]
    pub(super) env: Vec<String>,
    /// Run as this numeric user ID and, optionally, group ID
    #[arg(long, short, value_name = "UID[:GID]")]
    pub(super) user: Option<String>,
    /// Add a supplementary group ID; may be repeated
    #[arg(long, short = 'g', value_name = "GID")]
    pub(super) additional_gids: Vec<u32>,
    /// Stop the process from gaining new privileges
    #[arg(long)]
    pub(super) no_new_privs: bool,
    /// Number of extra file descriptors to pass to the process, starting at 3
    #[arg(long, value_name = "N", default_value_t = 0)]
    pub(super) preserve_fds: u32,
}

#[derive(Debug, Args)]
pub(crate) struct Updating {
    /// Container ID
    pub(super) id: String,
    /// JSON file with the `linux.resources` object of an OCI configuration, or `-` for standard input
    #[arg(long, short, value_name = "FILE")]
    pub(super) resources: Option<PathBuf>,
    /// Memory limit, in bytes
    #[arg(long, value_name = "BYTES", allow_hyphen_values = true)]
    pub(super) memory: Option<i64>,
    /// Limit on memory plus swap, in bytes
    #[arg(long, value_name = "BYTES", allow_hyphen_values = true)]
    pub(super) memory_swap: Option<i64>,
    /// Soft memory limit, in bytes: the amount the container keeps when the host is low on memory
    #[arg(long, value_name = "BYTES", allow_hyphen_values = true)]
    pub(super) memory_reservation: Option<i64>,
    /// CPU weight relative to other containers
    #[arg(long, alias = "cpu-share", value_name = "SHARES")]
    pub(super) cpu_shares: Option<u64>,
    /// CPU time allowed per --cpu-period, in microseconds
    #[arg(long, value_name = "US", allow_hyphen_values = true)]
    pub(super) cpu_quota: Option<i64>,
    /// Length of the period for --cpu-quota, in microseconds
    #[arg(long, value_name = "US")]
    pub(super) cpu_period: Option<u64>,
    /// CPUs the container may run on
    #[arg(long, value_name = "LIST")]
    pub(super) cpuset_cpus: Option<String>,
    /// NUMA memory nodes the container may use
    #[arg(long, value_name = "LIST")]
    pub(super) cpuset_mems: Option<String>,
    /// Maximum number of processes
    #[arg(long, value_name = "N", allow_hyphen_values = true)]
    pub(super) pids_limit: Option<i64>,
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_reference_is_current() {
        cli_reference::check(<super::Cli as clap::CommandFactory>::command(), cli_reference::Layout::OnePage);
    }
}
