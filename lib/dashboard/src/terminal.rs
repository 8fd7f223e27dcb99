//! A shell in a container. Binary messages carry input and output; text is `[ROWS, COLUMNS]` up and the reason for the end down.

use std::sync::Arc;

use axum::extract::ws::{Message, WebSocket};
use futures::{SinkExt as _, StreamExt as _};
use maud::{Html, html};
use proto::v1::exec_client::ExecClient;
use proto::v1::exec_session_request::Message as Input;
use proto::v1::exec_session_response::Message as Output;
use proto::v1::{ExecSessionRequest, ExecSpec, KillExecRequest, WindowSize};

use crate::shell::{command, shell};
use crate::url::Url;
use crate::view::View;
use crate::{Connection, Result, assets, layout, ui};

const SIGHUP: i32 = 1;

pub(crate) async fn page(view: &View) -> Html {
    let found = view.container(view.url.get("node"), &view.url.object).await;
    let name =
        found.ok().and_then(|found| found.container).map_or_else(|| view.url.object.clone(), |it| it.name);
    let script = if assets::HAS_TERMINAL { "terminal.js" } else { "dom.js" };
    layout::bare(
        &format!("Terminal of {name}"),
        script,
        &html! {
            main.console {
                header {
                    h1 { (name) } span #state.muted role="status" {} (ui::command(&command(view, &view.url.object)))
                }
                @if assets::HAS_TERMINAL {
                    link rel="stylesheet" href=(assets::url("xterm.css"));
                    #terminal {}
                } @else {
                    (ui::empty("This program was built without xterm.js, so it has no terminal. Use the command above.", ""))
                }
            }
        },
    )
}

/// Sends SIGHUP to a shell when it is dropped: a process outlives its call.
struct HangUp {
    client: ExecClient,
    id: Option<String>,
}

impl Drop for HangUp {
    fn drop(&mut self) {
        if let Some(id) = self.id.take() {
            let mut client = self.client.clone();
            tokio::spawn(async move { client.kill(KillExecRequest { id, signal: SIGHUP }).await });
        }
    }
}

pub(crate) async fn serve(socket: &mut WebSocket, connection: Connection, url: Url) {
    let view = View::load(connection, url, Arc::default()).await;
    let end = match relay(socket, &view).await {
        Ok(Some(code)) => format!("The shell exited with code {code}."),
        Ok(None) => return,
        Err(status) => ui::reason(&status),
    };
    // The browser may be gone.
    let _ = socket.send(Message::text(end)).await;
}

/// Returns the exit code, unless either side hung up before there was one.
async fn relay(socket: &mut WebSocket, view: &View) -> Result<Option<i32>> {
    let start = Input::Start(ExecSpec {
        container: view.url.object.clone(),
        command: vec![shell(&view.url).to_owned()],
        env: vec!["TERM=xterm-256color".to_owned()],
        terminal: true,
        ..ExecSpec::default()
    });
    let (mut inputs, queued) = futures::channel::mpsc::channel(16);
    let request = |input| ExecSessionRequest { message: Some(input) };
    let mut shell = HangUp { client: ExecClient::new(view.agent(view.url.get("node"))), id: None };
    let mut outputs =
        shell.client.session(futures::stream::iter([request(start)]).chain(queued)).await?.into_inner();
    if let Some(Output::Started(started)) = outputs.message().await?.and_then(|first| first.message) {
        shell.id = Some(started.id);
    }
    let (mut screen, mut keyboard) = socket.split();
    let up = async {
        while let Some(Ok(message)) = keyboard.next().await {
            let input = match message {
                Message::Binary(data) => Input::Stdin(data.into()),
                Message::Text(text) => match serde_json::from_str::<[u32; 2]>(&text) {
                    Ok([rows, columns]) => Input::Resize(WindowSize { rows, columns }),
                    Err(_) => break,
                },
                _ => continue,
            };
            // If the call has ended, its output says why.
            let _ = inputs.send(request(input)).await;
        }
    };
    let down = async {
        while let Some(response) = outputs.message().await? {
            match response.message {
                Some(Output::Output(output)) => {
                    let Ok(()) = screen.send(Message::binary(output.data)).await else { break };
                }
                Some(Output::Exited(exited)) => {
                    shell.id = None;
                    return Ok(Some(exited.exit_code));
                }
                _ => {}
            }
        }
        Ok(None)
    };
    tokio::select! {
        () = up => Ok(None),
        end = down => end,
    }
}
