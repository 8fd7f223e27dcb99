//! Hands a parsed command line to the command that it names.

use std::ffi::OsString;
use std::process::ExitCode;

use proto::v1::FileKind;

use crate::cli::shortcuts::Shortcut;
use crate::cli::{Cli, Command, Deferred};
use crate::cmd::{
    alert, audit, backup, builder, cluster, completion, container, context, controller, dashboard, dev, env,
    events, image, import, info, inspect, login, network, node, project, registry, route, secret, service,
    stack, status, support, system, top, trust, user, version, volume,
};
use crate::error::{CommandError, Kind};
use crate::global::Global;
use crate::output;

/// Performs the command, which was read from `line`.
pub(crate) async fn run(cli: Cli, line: &[OsString]) -> Result<ExitCode, CommandError> {
    let global = cli.global.clone();
    match run_command(cli, line).await {
        Ok(code) => Ok(code),
        Err(error) => Err(crate::cmd::no_context::explain(&global, error).await),
    }
}

/// Performs a command that Docker has for containers, and Compose for services.
async fn run_shortcut(
    global: &Global,
    command: container::Command,
    line: &[OsString],
) -> Result<ExitCode, CommandError> {
    if let Some(code) = Box::pin(project::shortcut::on_host(global, command)).await? {
        return Ok(code);
    }

    match crate::cli::as_compose(line) {
        Ok((cli, _)) => Box::pin(run_command(cli, line)).await,
        Err(error) => {
            output::misread(&error);
            Err(CommandError::new(
                Kind::Usage,
                "this is about a service, so the options are those of `ctl compose`",
            ))
        }
    }
}

async fn run_command(cli: Cli, line: &[OsString]) -> Result<ExitCode, CommandError> {
    let mut global = cli.global;
    match cli.command {
        Command::Dev(args) => dev::run(args).await,
        Command::Up(args) => Box::pin(stack::up::run(&global, *args)).await,
        Command::Down(args) => Box::pin(stack::remove::down(&global, args)).await,
        Command::Env(Deferred(args)) => Box::pin(env::run(&global, args)).await,
        Command::Compose(Deferred(args)) => Box::pin(project::run(&global, args)).await,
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
        Command::Container(Deferred(group)) => container::run(group.scope(&mut global), group.command).await,
        // Compose's `ls` lists projects.
        Command::Shortcut(Shortcut::Container(group))
            if matches!(group.command, container::Command::Ls(_)) =>
        {
            container::run(group.scope(&mut global), group.command).await
        }
        Command::Shortcut(Shortcut::Container(group)) => {
            run_shortcut(group.scope(&mut global), group.command, line).await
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
            run_shortcut(short.scope(&mut global), container::Command::Ls(short.args), line).await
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
