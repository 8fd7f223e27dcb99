//! `ctl container update`: what a container may use, and when it is started again.

use std::process::ExitCode;

use proto::v1::UpdateContainerRequest;

use super::options::notation;
use super::options::refused::{OfUpdate, Refused};
use super::several::{Containers, each};
use crate::cmd::service::spec;
use crate::error::{CommandError, Kind};
use crate::global::Global;

/// Change the resource limits or restart policy of containers, with immediate effect
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Memory limit, such as 64m; 0 for no limit
    #[arg(long, short = 'm', value_name = "SIZE", value_parser = spec::size)]
    memory: Option<u64>,
    /// Limit on memory plus swap, or -1 for unlimited swap
    #[arg(long, value_name = "SIZE", value_parser = notation::size_or_unlimited, allow_hyphen_values = true)]
    memory_swap: Option<i64>,
    /// Soft memory limit: the amount the container keeps when the host is low on memory; 0 for none
    #[arg(long, value_name = "SIZE", value_parser = spec::size)]
    memory_reservation: Option<u64>,
    /// CPU limit in cores, such as 0.5
    #[arg(long, value_name = "CORES", value_parser = spec::cpus)]
    cpus: Option<u64>,
    /// CPU weight relative to other containers; 0 for the default, 1024
    #[arg(long, short = 'c', value_name = "WEIGHT")]
    cpu_shares: Option<u64>,
    /// Length of the period for --cpu-quota, in microseconds
    #[arg(long, value_name = "MICROSECONDS")]
    cpu_period: Option<u64>,
    /// CPU time allowed per --cpu-period, in microseconds; -1 for no limit
    #[arg(long, value_name = "MICROSECONDS", allow_hyphen_values = true)]
    cpu_quota: Option<i64>,
    /// CPU time allowed for real-time processes per --cpu-rt-period, in microseconds; 0 for none (cgroup v1)
    #[arg(long, value_name = "MICROSECONDS")]
    cpu_rt_runtime: Option<u64>,
    /// Length of the period for --cpu-rt-runtime, in microseconds; 0 for the default, 1000000
    #[arg(long, value_name = "MICROSECONDS")]
    cpu_rt_period: Option<u64>,
    /// Block I/O weight relative to other containers, 10 to 1000; 0 for the default
    #[arg(long, value_name = "WEIGHT")]
    blkio_weight: Option<u32>,
    /// CPUs the container may run on, such as 0-3,7
    #[arg(long, value_name = "LIST")]
    cpuset_cpus: Option<String>,
    /// NUMA memory nodes the container may use
    #[arg(long, value_name = "LIST")]
    cpuset_mems: Option<String>,
    /// Maximum number of processes and threads; -1 for no limit, 0 for the default
    #[arg(long, value_name = "COUNT", allow_hyphen_values = true)]
    pids_limit: Option<i64>,
    /// Restart policy for when the container exits: no, on-failure[:TIMES], always or unless-stopped
    #[arg(long, value_name = "POLICY")]
    restart: Option<String>,
    /// What is known and not taken.
    #[command(flatten)]
    refused: Refused<OfUpdate>,
    /// Which containers.
    #[command(flatten)]
    containers: Containers,
}

/// Changes each container; one that is refused stays as it was.
///
/// # Errors
/// When there is no such container, or the change makes no sense or does not fit what it uses.
pub(super) async fn run(global: &Global, args: Args) -> Result<ExitCode, CommandError> {
    args.refused.check()?;
    let request = UpdateContainerRequest {
        container: String::new(),
        memory_bytes: args.memory,
        memory_swap_bytes: args.memory_swap,
        memory_reservation_bytes: args.memory_reservation,
        nano_cpus: args.cpus,
        cpu_shares: args.cpu_shares,
        cpu_period_us: args.cpu_period,
        cpu_quota_us: args.cpu_quota,
        cpuset_cpus: args.cpuset_cpus,
        cpuset_mems: args.cpuset_mems,
        pids: args.pids_limit,
        cpu_rt_runtime_us: args.cpu_rt_runtime,
        cpu_rt_period_us: args.cpu_rt_period,
        blkio_weight: args.blkio_weight,
        restart: args.restart,
    };
    if request == UpdateContainerRequest::default() {
        return Err(CommandError::new(Kind::Usage, "nothing to update")
            .hint("give an option, for example --memory 128m; all options:  ctl container update --help"));
    }
    let agent = crate::cmd::agent(global).await?;
    each(args.containers.containers, async |container| {
        let request = UpdateContainerRequest { container, ..request.clone() };
        agent.clone().update_container(request).await.map(drop)
    })
    .await
}
