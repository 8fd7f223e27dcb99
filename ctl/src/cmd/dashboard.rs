//! `ctl dashboard`: serves the web dashboard on this machine, or prints a link to the one that controllers serve.

mod connection;
mod login;

use std::io::ErrorKind;
use std::net::{Ipv4Addr, Ipv6Addr};
use std::process::ExitCode;
use std::sync::Arc;

use axum::serve::ListenerExt as _;
use proto::v1::CreateLoginLinkRequest;
use proto::v1::dashboard_client::DashboardClient;
use tokio::net::TcpListener;
use tonic::Code;

pub(super) use self::login::launch;
use crate::error::{CommandError, Kind};
use crate::global::Global;
use crate::output::{self, Format};

/// Open the dashboard in a browser, and serve it until Ctrl-C
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Port to listen on, on the loopback interface (default: a free one)
    #[arg(long, short = 'p')]
    port: Option<u16>,
    /// Only print the link, without opening a browser
    #[arg(long)]
    no_open: bool,
    /// Print a one-use login link for the dashboard that the controllers serve, and exit
    #[arg(long, conflicts_with = "port")]
    link: bool,
    /// Create the link for this user instead of yourself (administrators only)
    #[arg(long, value_name = "NAME", requires = "link")]
    user: Option<String>,
}

/// Serves the dashboard, or prints a link.
pub async fn run(global: &Global, args: Args) -> Result<ExitCode, CommandError> {
    if args.link {
        return team_link(global, args.user.unwrap_or_default()).await;
    }
    let connection = Box::pin(connection::open(global)).await?;
    let (port, listeners) = listen(args.port.unwrap_or(0)).await.map_err(|error| {
        CommandError::new(Kind::Environment, format!("cannot listen for the dashboard: {error}"))
            .hint("choose another port with --port")
    })?;
    // Cookies ignore ports: one for `localhost` would also go to every container that publishes a port there.
    let origin =
        format!("http://{}.localhost:{port}", login::random::<8>()?).trim_end_matches(":80").to_owned();
    let site =
        dashboard::Site { origin: origin.clone(), login_command: format!("{} dashboard", connection.ctl) };
    output::note(&format!(
        "serving the dashboard of {} until Ctrl-C; this link works once:",
        connection.name
    ));
    let logins = login::Logins::new(origin, connection, global.output)?;
    let link = logins.link();
    print_link(global.output, &link);
    let opened = (!args.no_open).then(|| tokio::spawn(login::open_browser(link, port)));

    let router = dashboard::router(site, Arc::new(logins));
    for listener in listeners {
        // Without it, keys in the terminal are only echoed later.
        let listener = listener.tap_io(|stream| drop(stream.set_nodelay(true)));
        tokio::spawn(axum::serve(listener, router.clone()).into_future());
    }
    // Without it there is nothing left to do.
    let _ = tokio::signal::ctrl_c().await;
    if let Some(opened) = opened {
        opened.abort();
        // Only so that its file is deleted first.
        let _ = opened.await;
    }
    Ok(ExitCode::SUCCESS)
}

/// Listens on both loopback addresses, since a browser would send the cookie to whoever has the other one.
async fn listen(port: u16) -> std::io::Result<(u16, Vec<TcpListener>)> {
    let ipv4 = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).await?;
    let port = ipv4.local_addr()?.port();
    match TcpListener::bind((Ipv6Addr::LOCALHOST, port)).await {
        Ok(ipv6) => Ok((port, vec![ipv4, ipv6])),
        Err(error) if error.kind() == ErrorKind::AddrInUse => Err(error),
        // This machine has no IPv6.
        Err(_) => Ok((port, vec![ipv4])),
    }
}

async fn team_link(global: &Global, user: String) -> Result<ExitCode, CommandError> {
    let mut client = DashboardClient::new(crate::cmd::controller(global).await?);
    let link =
        client.create_login_link(CreateLoginLinkRequest { user }).await.map_err(|status| {
            match status.code() {
                Code::Unimplemented => {
                    CommandError::new(Kind::Environment, "the controllers are too old to serve the dashboard")
                        .hint("upgrade them, or serve it on this machine:  ctl dashboard")
                }
                _ => status.into(),
            }
        })?;
    print_link(global.output, &link.get_ref().url);
    output::note("the link works once, within a minute");
    Ok(ExitCode::SUCCESS)
}

fn print_link(format: Format, link: &str) {
    match format {
        Format::Table => output::line(link),
        Format::Json => output::line(&serde_json::json!({ "url": link }).to_string()),
    }
}
