//! A person's part of a login: sends a browser to the provider, and waits for its return to a port of this machine. If
//! the browser is on another machine, its last address can be pasted instead.

use std::io::{BufRead as _, Read as _};
use std::net::Ipv4Addr;
use std::time::Duration;

use axum::extract::RawQuery;
use proto::v1;
use proto::v1::sign_on_client::SignOnClient;
use tokio::net::TcpListener;
use tokio::sync::mpsc;

use crate::error::{CommandError, Kind};
use crate::output;

/// Fixed, because many providers accept only a redirect URL that is registered exactly.
pub(in crate::cmd) const DEFAULT_PORT: u16 = 7481;
const TIMEOUT: Duration = Duration::from_secs(600);
const MAX_INPUT_BYTES: u64 = 1 << 20;

pub(in crate::cmd) fn redirect_url(port: u16) -> String {
    format!("http://127.0.0.1:{port}/callback")
}

pub(super) async fn authenticate(
    cluster: &mut SignOnClient,
    issuer: String,
    port: u16,
) -> Result<v1::LogInRequest, CommandError> {
    let unusable = |error| {
        CommandError::new(Kind::Environment, format!("cannot listen on 127.0.0.1:{port}: {error}"))
            .hint("end the other login, or give a --port that the provider accepts")
    };
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).await.map_err(unusable)?;
    let redirect_url = redirect_url(listener.local_addr().map_err(unusable)?.port());
    let begun = cluster.begin_login(v1::BeginLoginRequest { issuer, redirect_url }).await?.into_inner();
    let url = reqwest::Url::parse(&begun.url).ok().filter(|url| ["http", "https"].contains(&url.scheme()));
    let url = url.ok_or_else(|| CommandError::internal("the controller's login link is no web address"))?;
    output::note(&format!("log in at:  {url}"));
    output::note("if your browser is on another machine, paste here the address at which it ends");

    let (sender, mut queries) = mpsc::channel(1);
    read_pasted(sender.clone());
    let callback = move |RawQuery(query): RawQuery| async move {
        let _ = sender.send(query.unwrap_or_default()).await;
        "You can close this tab. The terminal says whether you are logged in.\n"
    };
    tokio::spawn(
        axum::serve(listener, axum::Router::new().route("/callback", axum::routing::get(callback)))
            .into_future(),
    );
    let state = url.query().unwrap_or_default().split('&').find(|pair| pair.starts_with("state="));
    let returned = async {
        while let Some(query) = queries.recv().await {
            if query.split('&').any(|pair| Some(pair) == state) {
                return Some(query);
            }
            output::note("that address is not the answer to this login; still waiting");
        }
        None
    };
    let expired = async {
        // Without a browser, the link above is the way.
        let _ = crate::cmd::dashboard::launch(url.as_str()).await;
        tokio::time::sleep(TIMEOUT).await;
    };
    tokio::select! {
        Some(redirect_query) = returned => Ok(v1::LogInRequest { ticket: begun.ticket, redirect_query, ..Default::default() }),
        () = expired => Err(CommandError::new(Kind::Unavailable, "nobody has logged in within ten minutes")),
    }
}

/// On a thread of its own, which does not keep the program from ending.
fn read_pasted(queries: mpsc::Sender<String>) {
    std::thread::spawn(move || {
        for line in std::io::stdin().lock().take(MAX_INPUT_BYTES).lines().map_while(Result::ok) {
            let query = line.trim().split_once('?').and_then(|(_, rest)| rest.split('#').next());
            let _ = queries.blocking_send(query.unwrap_or_default().to_owned());
        }
    });
}
