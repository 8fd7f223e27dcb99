//! Hands a parsed command line to the command that it names.

use std::process::ExitCode;

use proto::v1::FileKind;

use crate::cli::shortcuts::Shortcut;
use crate::cli::{Cli, Command, Deferred};
use crate::cmd::{
    alert, audit, backup, builder, cluster, completion, container, context, controller, dashboard, dev,
    events, image, import, info, inspect, login, network, node, registry, route, secret, service, stack,
    status, support, system, top, trust, user, version, volume,
};
use crate::error::CommandError;

/// Performs the command.
pub(crate) async fn run(cli: Cli) -> Result<ExitCode, CommandError> {
    let global = cli.global.clone();
    match run_command(cli).await {
        Ok(code) => Ok(code),
        Err(error) => Err(crate::cmd::no_context::explain(&global, error).await),
    }
}

async fn run_command(cli: Cli) -> Result<ExitCode, CommandError> {
    let mut global = cli.global;
    match cli.command {
        Command::Dev(args) => dev::run(args).await,
        Command::Deploy(args) => Box::pin(stack::deploy::run(&global, args)).await,
        Command::Stack(command) => Box::pin(stack::run(&global, command)).await,
        Command::Service(Deferred(command)) => Box::pin(service::run(&global, command)).await,
        Command::Route(command) => route::run(&global, command).await,
        Command::Node(command) => node::run(&global, command).await,
        Command::Secret(command) => secret::run(&global, FileKind::Secret, command).await,
        Command::Config(command) => secret::run(&global, FileKind::Config, command).await,
        Command::User(command) => user::run(&global, command).await,
        Command::Audit(command) => audit::run(&global, command).await,
        Command::Cluster(command) => cluster::run(&global, command).await,
        Command::Context(command) => context::run(&global, command).await,
        Command::Issuer(command) => crate::cmd::issuer::run(&global, command).await,
        Command::Controller(command) => controller::run(&global, command).await,
        Command::Container(Deferred(group)) | Command::Shortcut(Shortcut::Container(group)) => {
            container::run(group.scope(&mut global), group.command).await
        }
        Command::Image(Deferred(group)) | Command::Shortcut(Shortcut::Image(group)) => {
            image::run(group.scope(&mut global), group.command).await
        }
        Command::Volume(group) => volume::run(group.scope(&mut global), group.command).await,
        Command::Network(group) => network::run(group.scope(&mut global), group.command).await,
        Command::Builder(Deferred(group)) => builder::run(group.scope(&mut global), group.command).await,
        Command::System(group) => system::run(group.scope(&mut global), group.command).await,
        Command::Images(short) => image::run(short.scope(&mut global), image::Command::Ls(short.args)).await,
        Command::Rmi(short) => image::run(short.scope(&mut global), image::Command::Rm(short.args)).await,
        Command::Ps(short) => {
            container::run(short.scope(&mut global), container::Command::Ls(short.args)).await
        }
        Command::Events(short) => events::run(short.scope(&mut global), short.args).await,
        Command::Status(args) => status::run(&global, args).await,
        Command::Alert(command) => alert::run(&global, command).await,
        Command::Registry(command) => Box::pin(registry::run(&global, command)).await,
        Command::Backup(command) => backup::run(&global, command).await,
        Command::Trust(command) => trust::run(&global, command).await,
        Command::Top(short) => Box::pin(top::run(short.scope(&mut global), short.args)).await,
        Command::Dashboard(args) => Box::pin(dashboard::run(&global, args)).await,
        Command::Support(args) => Box::pin(support::run(&global, args)).await,
        Command::Inspect(short) => inspect::run(short.scope(&mut global), short.args).await,
        Command::Version(short) => version::run(short.scope(&mut global), short.args).await,
        Command::Info(short) => info::run(short.scope(&mut global), short.args).await,
        Command::Login(short) => login::login(short.scope(&mut global), short.args).await,
        Command::Logout(args) => login::logout(args).await,
        Command::Import(short) => import::run(short.scope(&mut global), short.args).await,
        Command::Completion(args) => completion::run(&args),
    }
}
