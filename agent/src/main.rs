//! The program `agent`: the daemon, with the first argument `keeper` the
//! process that owns the containers of this host, with `router` the one that
//! serves routes, with `files` the one that copies files of one container and
//! ends, with `unpack` the one that unpacks a
//! layer and ends, with `trial` the one that tries what the data directory can
//! and ends, with `oci` (or by the name `agent-oci`) the command line of an OCI
//! runtime, with `holder` the one that owns a rootless agent's namespaces, with `tunnel`
//! WireGuard for a kernel that has none.
//!
//! Exit codes of the daemon, each with one line on standard error:
//!
//! | code | meaning |
//! |---|---|
//! | 0 | ended as told |
//! | 1 | something that nobody foresaw |
//! | 2 | the command line or the file of registries makes no sense |
//! | 10 | not root, and something is missing to run without |
//! | 11 | no overlayfs, or not in the data directory |
//! | 12 | no cgroups |
//! | 13 | data or run directory not writable |
//! | 14 | data or run directory in use by another agent |
//! | 15 | the address to listen on is taken |
//! | 16 | the node's identity is damaged or cannot be kept |
//! | 17 | the cluster refused this node, or is not the token's |
//! | 18 | the container engine cannot run here |
//! | 19 | the node's API cannot be served |
//! | 20 | the data directory has the format of a newer agent |
#![forbid(unsafe_code)]

use std::io::Write;
use std::process::ExitCode;
use std::time::Duration;

use agent::config::{Command, Config};
use agent::failure::Failure;
use agent::preflight::Obstacle;
use agent::{daemon, halt, rootless};
use agent_node::{error, telemetry};
use agent_routes::router;
use anyhow::Context;
use clap::{ArgMatches, CommandFactory, FromArgMatches};

#[cfg(target_env = "musl")]
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

fn main() -> ExitCode {
    // Before any thread exists: the keeper forks.
    if std::env::args_os().nth(1).is_some_and(|argument| argument == "keeper") {
        return agent_engine::keeper_main();
    }
    if std::env::args_os().nth(1).is_some_and(|argument| argument == "files") {
        return agent_engine::helper_main();
    }
    if std::env::args_os().nth(1).is_some_and(|argument| argument == "unpack") {
        return agent_engine::unpack_main();
    }
    if std::env::args_os().nth(1).is_some_and(|argument| argument == "trial") {
        return agent_engine::trial_main();
    }
    if std::env::args_os().nth(1).is_some_and(|argument| argument == "router") {
        agent_engine::oom::protect_agent();
        return router::main();
    }
    if std::env::args_os().nth(1).is_some_and(|argument| argument == "tunnel") {
        return agent_engine::network::tunnel::process::main();
    }
    if std::env::args_os().nth(1).is_some_and(|argument| argument == "holder") {
        return rootless::holder::main();
    }
    let arguments: Vec<_> = std::env::args_os().collect();
    if agent_oci::is_meant(&arguments) {
        return agent_oci::main(arguments);
    }
    let matches = Config::command().long_version(version::with_commit!()).get_matches();
    let config = Config::from_arg_matches(&matches).unwrap_or_else(|error| error.exit());
    agent_engine::share_arenas();
    match run(config, &matches) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            // Standard error may be closed; the exit code says it too.
            let _ = writeln!(std::io::stderr(), "agent: {}", error::describe(error.as_ref()));
            ExitCode::from(error.downcast_ref::<Failure>().map_or(1, Failure::exit_code))
        }
    }
}

fn run(mut config: Config, matches: &ArgMatches) -> anyhow::Result<()> {
    let refused = |error| Failure::from(Obstacle::Rootless(error));
    if let Some(Command::Unshare { program, arguments }) = &config.command {
        return Err(refused(rootless::unshare(program, arguments)).into());
    }
    let _namespaces = if rustix::process::geteuid().is_root() {
        None
    } else {
        rootless::set_defaults(&mut config, matches).map_err(refused)?;
        Some(rootless::enter(&config).map_err(refused)?)
    };
    agent_engine::oom::protect_agent();
    tls_provider::install();
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()
        .context("cannot start the async runtime")?;
    let result = runtime.block_on(async {
        let telemetry = telemetry::start();
        let result = match config.command {
            Some(Command::Shutdown) => {
                let halted = halt::run(&config).await;
                router::stop(&config.run_dir).await;
                agent_membership::controller::Controller::new(&config.membership()).stop().await;
                halted
            }
            _ => daemon::run(config).await,
        };
        telemetry.finish();
        result.map_err(anyhow::Error::from)
    });
    runtime.shutdown_timeout(Duration::from_secs(1));
    result
}
