//! `/build`: images from Dockerfiles, as clients without BuildKit ask for them. The body is an archive of the context; the answer is
//! a stream of lines, in which also what fails is told, since the status has gone out by then.

use std::collections::BTreeMap;

use agent_build::{BuildError, Built, Outcome, Progress, Remote, Reporter, Request, fetch_context};
use agent_engine::container::Limits;
use agent_engine::content::Digest;
use agent_engine::image::Reference;
use agent_engine::{Building, Engine};
use axum::body::Body;
use axum::extract::State;
use axum::http::HeaderMap;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use dockerignore::Patterns;
use futures::stream;
use serde_json::{Value, json};
use tokio::sync::mpsc;

use crate::buildkit::{BuildKit, older};
use crate::credentials;
use crate::error::ApiError;
use crate::image::archive::fed;
use crate::image::one::platform;
use crate::query::{Params, flag, text};
use crate::server::discard;

/// Longest Dockerfile, in bytes.
const MOST: u64 = 4 << 20;
/// Lines that wait for a slow client.
const WAITING: usize = 64;

/// `POST /build`.
pub(crate) async fn build(
    State(engine): State<Engine>,
    kit: State<BuildKit>,
    params: Params,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, ApiError> {
    if text(&params, "version") == Some("2") {
        discard(body.into_data_stream()).await;
        return older::build(kit, &params).await;
    }
    let request = match request(&params, &headers) {
        Ok(request) => request,
        Err(refusal) => {
            discard(body.into_data_stream()).await;
            return Err(refusal);
        }
    };
    let building = engine.building();
    let remote = text(&params, "remote").unwrap_or_default();
    let (context, dockerfile) = match remote {
        "" => (Some(fed(body, async |archive| building.take_in(archive).await).await?), None),
        address => match fetch_context(&engine, &building, address, None).await? {
            Remote::Files(tree) => (Some(tree), None),
            Remote::Dockerfile(text) => (None, Some(text)),
        },
    };
    let dockerfile = match (dockerfile, &context) {
        (Some(text), _) => text,
        (None, context) => {
            find(&building, context.as_ref(), text(&params, "dockerfile").unwrap_or_default()).await?
        }
    };
    if let Some(context) = &context {
        hide(&building, context, text(&params, "dockerfile").unwrap_or_default()).await?;
    }
    let request = Request { context, dockerfile, ..request };
    let quiet = flag(&params, "q");
    let (lines, received) = mpsc::channel::<Value>(WAITING);
    tokio::spawn(async move {
        let names = request.names.clone();
        let (reporter, progress) = Reporter::new();
        let telling = tell(progress, if quiet { None } else { Some(lines.clone()) });
        // A client that leaves during a silent step ends the build, too.
        let telling = async {
            tokio::select! { () = telling => {}, () = lines.closed() => {} }
        };
        let (built, ()) = tokio::join!(agent_build::build(&engine, building, request, reporter), telling);
        for line in last(built, &names, quiet) {
            // The client may have gone.
            let _ = lines.send(line).await;
        }
    });
    let lines = stream::unfold(received, |mut received| async {
        let line = received.recv().await?;
        Some((Ok::<_, std::convert::Infallible>(format!("{line}\r\n")), received))
    });
    Ok(([(CONTENT_TYPE, "application/json")], Body::from_stream(lines)).into_response())
}

/// `POST /build/cancel`: a build ends with its connection.
pub(crate) async fn cancel() {}

/// What is asked for, but for the context.
fn request(params: &Params, headers: &HeaderMap) -> Result<Request, ApiError> {
    let map = |name: &str| -> Result<BTreeMap<String, Option<String>>, ApiError> {
        let Some(text) = text(params, name).filter(|text| !text.trim().is_empty()) else {
            return Ok(BTreeMap::new());
        };
        let read: Option<BTreeMap<String, Option<String>>> =
            serde_json::from_str(text).map_err(|error| ApiError::BadRequest(format!("{name}: {error}")))?;
        Ok(read.unwrap_or_default())
    };
    let given = |map: BTreeMap<String, Option<String>>| -> BTreeMap<String, String> {
        map.into_iter().filter_map(|(name, value)| Some((name, value?))).collect()
    };
    let names = params.iter().filter(|(key, value)| key == "t" && !value.is_empty()).map(|(_, name)| {
        let name = name.parse::<Reference>();
        name.map_err(|fault| ApiError::BadRequest(format!("invalid reference format: {fault}")))
    });
    let hosts = params.iter().filter(|(key, _)| key == "extrahosts").flat_map(|(_, value)| {
        let list = serde_json::from_str::<Vec<String>>(value).unwrap_or_else(|_| vec![value.clone()]);
        list.into_iter()
            .filter_map(|host| host.split_once([':', '=']).map(|(name, ip)| (name.to_owned(), ip.to_owned())))
    });
    let number = |name: &str| text(params, name)?.parse::<u64>().ok().filter(|number| *number > 0);
    let cpus = number("cpuquota")
        .map(|quota| quota.saturating_mul(1_000_000_000) / number("cpuperiod").unwrap_or(100_000));
    Ok(Request {
        names: names.collect::<Result<_, _>>()?,
        arguments: given(map("buildargs")?),
        labels: given(map("labels")?),
        target: text(params, "target").unwrap_or_default().to_owned(),
        platforms: platform(params)?.into_iter().collect(),
        pull: flag(params, "pull"),
        no_cache: flag(params, "nocache"),
        network: text(params, "networkmode").unwrap_or_default().to_owned(),
        hosts: hosts.collect(),
        shm_size: number("shmsize"),
        limits: Limits { memory_bytes: number("memory"), nano_cpus: cpus, pids: None },
        logins: credentials::of_builds(headers),
        // Lines of several stages would be taken for those of one.
        parallel: false,
        ..Request::default()
    })
}

/// The Dockerfile in the context.
async fn find(building: &Building, context: Option<&Digest>, path: &str) -> Result<String, ApiError> {
    let path = if path.is_empty() { "Dockerfile" } else { path };
    let missing = || ApiError::BadRequest(format!("Cannot locate specified Dockerfile: {path}"));
    let tree =
        building.tree(context.map(std::slice::from_ref).unwrap_or_default()).await?.ok_or_else(missing)?;
    let read = |path: &str| tree.read(path.as_bytes(), MOST).map_err(agent_engine::EngineError::from);
    let bytes = match read(path)? {
        Some(bytes) => bytes,
        None if path == "Dockerfile" => read("dockerfile")?.ok_or_else(missing)?,
        None => return Err(missing()),
    };
    String::from_utf8(bytes).map_err(|_| ApiError::BadRequest(format!("{path} is no text in UTF-8")))
}

/// Clients send the Dockerfile and `.dockerignore` even if that leaves them out; the build must not see them then.
async fn hide(building: &Building, context: &Digest, dockerfile: &str) -> Result<(), ApiError> {
    let Some(tree) = building.tree(std::slice::from_ref(context)).await? else { return Ok(()) };
    let read = tree.read(b".dockerignore", MOST).map_err(agent_engine::EngineError::from)?;
    let text = String::from_utf8(read.unwrap_or_default()).unwrap_or_default();
    // A pattern that is none was the client's to refuse.
    let ignored = Patterns::parse(&text).unwrap_or_default();
    let dockerfile = if dockerfile.is_empty() { "Dockerfile" } else { dockerfile };
    let hidden = [dockerfile, ".dockerignore"].into_iter().filter(|path| ignored.exclude(path));
    let hidden: Vec<Vec<u8>> = hidden.map(|path| path.as_bytes().to_vec()).collect();
    if !hidden.is_empty() {
        building.amend(context, hidden, None).await?;
    }
    Ok(())
}

/// Passes on what happens, in the words of Docker's own builder.
async fn tell(mut progress: mpsc::Receiver<Progress>, lines: Option<mpsc::Sender<Value>>) {
    while let Some(event) = progress.recv().await {
        let text = match event {
            Progress::Started { step, steps, instruction, .. } => {
                format!("Step {step}/{steps} : {instruction}\n")
            }
            Progress::Note { text, .. } => format!("{text}\n"),
            Progress::Output { data, stderr: true, .. } => {
                format!("\x1b[91m{}\x1b[0m", String::from_utf8_lossy(&data))
            }
            Progress::Output { data, .. } => String::from_utf8_lossy(&data).into_owned(),
            Progress::Ended { outcome: Outcome::Done(id), .. } => format!(" ---> {id}\n"),
            Progress::Ended { outcome: Outcome::Cached(id), .. } => {
                format!(" ---> Using cache\n ---> {id}\n")
            }
            // It is told once, at the end.
            Progress::Ended { outcome: Outcome::Failed(_), .. } => continue,
        };
        if let Some(lines) = &lines
            && lines.send(json!({ "stream": text })).await.is_err()
        {
            // The client has gone: the build hears it from here.
            return;
        }
    }
}

fn last(built: Result<Built, BuildError>, names: &[Reference], quiet: bool) -> Vec<Value> {
    let stream = |text: String| json!({ "stream": text });
    match built {
        Ok(built) if quiet => vec![stream(format!("{}\n", built.id))],
        Ok(built) => {
            let short: String = built.id.hex().chars().take(12).collect();
            let tagged = names.iter().map(|name| stream(format!("Successfully tagged {name}\n")));
            let id = json!({ "aux": { "ID": built.id.to_string() } });
            [id, stream(format!("Successfully built {short}\n"))].into_iter().chain(tagged).collect()
        }
        Err(error) => {
            let code = if let BuildError::Command { code, .. } = &error { Some(*code) } else { None };
            let message = error.to_string();
            let detail = match code {
                Some(code) => json!({ "code": code, "message": message }),
                None => json!({ "message": message }),
            };
            vec![json!({ "errorDetail": detail, "error": message })]
        }
    }
}
