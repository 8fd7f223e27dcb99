//! `GET /containers/{name}/top`: processes of a container in the columns of the host's `ps`, whose options clients may give.

use agent_engine::container::top::Process;
use agent_engine::{Engine, EngineError};
use axum::Json;
use axum::extract::{Path, State};
use serde_json::{Value, json};
use tokio::process::Command;

use crate::error::ApiError;
use crate::query::{Params, text};
use crate::state::{Scope, Settings};
use crate::time::rfc3339;

/// As in Docker.
const DEFAULT_PS_ARGS: &str = "-ef";
/// All that a read-only socket takes. Other options could show environments, with their secrets, or the host's processes.
const READ_ONLY_PS_ARGS: [&str; 4] = [DEFAULT_PS_ARGS, "aux", "waux", "auxww"];

/// `GET /containers/{name}/top`.
pub(crate) async fn top(
    State(engine): State<Engine>,
    State(settings): State<Settings>,
    Path(name): Path<String>,
    params: Params,
) -> Result<Json<Value>, ApiError> {
    let asked = text(&params, "ps_args").map(str::trim).filter(|text| !text.is_empty());
    if settings.scope == Scope::Read && asked.is_some_and(|asked| !READ_ONLY_PS_ARGS.contains(&asked)) {
        let allowed = READ_ONLY_PS_ARGS.join(", ");
        return Err(ApiError::Forbidden(format!(
            "this socket is read-only; ps_args must be one of {allowed}"
        )));
    }
    let processes = engine.top(name.trim_start_matches('/')).await?;
    let pids: Vec<String> = processes.iter().map(|process| process.pid.to_string()).collect();
    let options = || asked.unwrap_or(DEFAULT_PS_ARGS).split_whitespace();
    let mut output = Command::new("ps").args(options()).arg(format!("-q{}", pids.join(","))).output().await;
    // Some options of `ps` cannot be combined with `-q`.
    if output.as_ref().is_ok_and(|output| !output.status.success()) {
        output = Command::new("ps").args(options()).output().await;
    }
    let output = match output {
        Ok(output) => output,
        // Not every host has `ps`.
        Err(_) if asked.is_none_or(|asked| asked == DEFAULT_PS_ARGS) => {
            return Ok(Json(without_ps(&processes)));
        }
        Err(source) => {
            return Err(EngineError::File { action: "run", path: "ps".into(), source }.into());
        }
    };
    if !output.status.success() {
        let stderr = String::from_utf8_lossy(&output.stderr);
        return Err(ApiError::BadRequest(format!("ps: {}", stderr.lines().next().unwrap_or_default())));
    }
    Ok(Json(rows(&String::from_utf8_lossy(&output.stdout), &pids)?))
}

/// The heading and the lines of these processes. The last column has the spaces of its text.
fn rows(printed: &str, pids: &[String]) -> Result<Value, ApiError> {
    let mut lines = printed.lines();
    let titles: Vec<&str> = lines.next().unwrap_or_default().split_whitespace().collect();
    let missing = || ApiError::BadRequest("Couldn't find PID field in ps output".to_owned());
    let place = titles.iter().position(|title| *title == "PID").ok_or_else(missing)?;
    let row = |line: &str| {
        let words: Vec<&str> = line.split_whitespace().collect();
        let is_ours = words.get(place).is_some_and(|pid| pids.iter().any(|ours| ours == pid));
        let last = titles.len() - 1;
        is_ours.then(|| {
            let mut cells: Vec<String> = words.iter().take(last).map(|word| (*word).to_owned()).collect();
            cells.push(words.get(last..).unwrap_or_default().join(" "));
            cells
        })
    };
    let processes: Vec<Vec<String>> = lines.filter_map(row).collect();
    Ok(json!({ "Titles": titles, "Processes": processes }))
}

/// The columns of `ps -ef`, for a host without `ps`.
fn without_ps(processes: &[Process]) -> Value {
    let row = |process: &Process| {
        let seconds = process.cpu_ms / 1000;
        let spent = format!("{:02}:{:02}:{:02}", seconds / 3600, seconds / 60 % 60, seconds % 60);
        let started = rfc3339(process.started_at_ms);
        let started = started.get(11..16).unwrap_or_default().to_owned();
        let user = process.user.to_string();
        let pid = process.pid.to_string();
        let parent = process.parent.to_string();
        let share = "0".to_owned();
        let terminal = "?".to_owned();
        [user, pid, parent, share, started, terminal, spent, process.command.clone()]
    };
    let rows: Vec<_> = processes.iter().map(row).collect();
    json!({ "Titles": ["UID", "PID", "PPID", "C", "STIME", "TTY", "TIME", "CMD"], "Processes": rows })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_of_other_processes_are_left_out() {
        let printed = "USER  PID  COMMAND\nroot    1  init\n100000 77  sh -c  sleep 5\n";
        let shown = rows(printed, &["77".to_owned()]).unwrap();
        assert_eq!(shown["Titles"], json!(["USER", "PID", "COMMAND"]));
        assert_eq!(shown["Processes"], json!([["100000", "77", "sh -c sleep 5"]]));
        assert!(rows("USER\nroot\n", &[]).is_err());
    }
}
