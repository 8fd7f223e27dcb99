//! Docker's credential helpers: `docker-credential-NAME get|store|erase`, with the request on standard input and JSON on
//! standard output. A run is bounded in time and output. The output may be a secret, so no error quotes it.

use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use serde::Deserialize;
use serde_json::json;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::process::Command;

use crate::{Error, Login};

const MAX_OUTPUT_BYTES: u64 = 64 << 10;
/// How many JSON objects in the output are tried as the response.
const MAX_OBJECTS: usize = 64;
/// The protocol has no exit code for "no such login": a helper prints this and fails.
const NOT_FOUND: &str = "credentials not found";
/// The user name that marks a secret as an identity token.
const TOKEN_USER: &str = "<token>";

/// Whether a person is there to answer a credential helper.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Interaction {
    /// The helper may ask for a passphrase or a touch: it gets our standard error and two minutes.
    Interactive,
    /// In a daemon: the helper's standard error is discarded, and it gets 30 seconds.
    Unattended,
}

/// How a credential helper failed.
#[derive(Debug, thiserror::Error)]
pub enum HelperError {
    /// The name could lead to a program outside of `PATH`.
    #[error("that is not a valid credential helper name")]
    Name,
    /// It could not be started or read from.
    #[error(transparent)]
    Io(#[from] std::io::Error),
    /// It was killed after this time.
    #[error("it did not answer in {} s", .0.as_secs())]
    Timeout(Duration),
    /// It printed more than any response needs.
    #[error("its output is too long")]
    TooLong,
    /// It printed no response.
    #[error("its output is not a valid credential helper response")]
    Malformed,
    /// It ended with an error.
    #[error("{0} failed ({1})")]
    Failed(&'static str, ExitStatus),
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Response {
    #[serde(default)]
    username: String,
    #[serde(default)]
    secret: String,
}

pub(crate) struct Helper {
    pub(crate) name: String,
    program: String,
    timeout: Duration,
    stderr: fn() -> Stdio,
}

impl Helper {
    pub(crate) fn new(name: &str, interaction: Interaction) -> Result<Self, Error> {
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_' | b'.');
        let name = name.to_owned();
        if !name.bytes().all(is_plain) {
            return Err(Error::Helper { name, cause: HelperError::Name });
        }
        let program = format!("docker-credential-{name}");
        Ok(match interaction {
            Interaction::Interactive => {
                Self { name, program, timeout: Duration::from_secs(120), stderr: Stdio::inherit }
            }
            Interaction::Unattended => {
                Self { name, program, timeout: Duration::from_secs(30), stderr: Stdio::null }
            }
        })
    }

    pub(crate) async fn get(&self, key: &str) -> Result<Option<Login>, Error> {
        let Some(output) = self.run("get", key).await? else { return Ok(None) };
        let response = response(&output).ok_or_else(|| self.error(HelperError::Malformed))?;
        Ok(match (response.username.as_str(), response.secret.as_str()) {
            (_, "") => None,
            (TOKEN_USER, token) => Some(Login { identity_token: token.to_owned(), ..Login::default() }),
            (username, password) => Some(Login::password(username, password)),
        })
    }

    pub(crate) async fn store(&self, key: &str, login: &Login) -> Result<(), Error> {
        let request = match login.identity_token.as_str() {
            "" => json!({ "ServerURL": key, "Username": login.username, "Secret": login.password }),
            token => json!({ "ServerURL": key, "Username": TOKEN_USER, "Secret": token }),
        };
        self.run("store", &request.to_string()).await.map(drop)
    }

    pub(crate) async fn erase(&self, key: &str) -> Result<(), Error> {
        self.run("erase", key).await.map(drop)
    }

    fn error(&self, cause: HelperError) -> Error {
        Error::Helper { name: self.name.clone(), cause }
    }

    /// The helper's output; `None` if it has no such login.
    async fn run(&self, verb: &'static str, input: &str) -> Result<Option<Vec<u8>>, Error> {
        let outcome = tokio::time::timeout(self.timeout, self.exchange(verb, input)).await;
        outcome.unwrap_or(Err(HelperError::Timeout(self.timeout))).map_err(|cause| self.error(cause))
    }

    async fn exchange(&self, verb: &'static str, input: &str) -> Result<Option<Vec<u8>>, HelperError> {
        let mut child = Command::new(&self.program)
            .arg(verb)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr((self.stderr)())
            .kill_on_drop(true)
            .spawn()?;
        if let Some(mut stdin) = child.stdin.take() {
            // A helper may exit without reading its input; its output and status decide.
            let _ = stdin.write_all(input.as_bytes()).await;
        }
        let mut output = Vec::new();
        if let Some(stdout) = child.stdout.take() {
            stdout.take(MAX_OUTPUT_BYTES + 1).read_to_end(&mut output).await?;
        }
        if output.len() as u64 > MAX_OUTPUT_BYTES {
            return Err(HelperError::TooLong);
        }
        match child.wait().await? {
            status if status.success() => Ok(Some(output)),
            _ if verb != "store" && String::from_utf8_lossy(&output).contains(NOT_FOUND) => Ok(None),
            status => Err(HelperError::Failed(verb, status)),
        }
    }
}

/// The response in a helper's output. Some helpers print warnings around it, and those may be JSON too.
fn response(output: &[u8]) -> Option<Response> {
    let starts = output.iter().enumerate().filter(|(_, byte)| **byte == b'{').map(|(start, _)| start);
    let objects = starts.take(MAX_OBJECTS).filter_map(|start| {
        serde_json::Deserializer::from_slice(output.get(start..)?).into_iter::<Response>().next()?.ok()
    });
    // The first one with a secret, or else the first one.
    objects.min_by_key(|response| response.secret.is_empty())
}

#[cfg(unix)]
#[cfg(test)]
mod tests {
    use super::*;

    /// A helper that is this shell script. Another process writes it: a file that this one has open for writing while
    /// another test forks could not be executed.
    fn helper(directory: &tempfile::TempDir, script: &str) -> Helper {
        let program = directory.path().join("helper").display().to_string();
        let write = r#"printf '#!/bin/sh\n%s\n' "$1" > "$0" && chmod +x "$0""#;
        let written = std::process::Command::new("sh").args(["-c", write, &program, script]).status();
        assert!(written.unwrap().success());
        Helper { program, ..Helper::new("test", Interaction::Unattended).unwrap() }
    }

    async fn get(script: &str) -> Result<Option<Login>, Error> {
        helper(&tempfile::tempdir().unwrap(), script).get("r.example").await
    }

    #[tokio::test]
    async fn responses_are_read_among_warnings() {
        let login = Some(Login::password("u", "p"));
        let plain = r#"[ "$1 $(cat)" = "get r.example" ] && echo '{"Username":"u","Secret":"p"}'"#;
        assert_eq!(get(plain).await.unwrap(), login);
        let noisy = r#"echo 'WARNING: {old}'; echo '{"level":"warn"}'; echo '{"Username":"u","Secret":"p"}'; echo bye"#;
        assert_eq!(get(noisy).await.unwrap(), login);
        assert_eq!(get("echo 'credentials not found in native keychain'; exit 1").await.unwrap(), None);
    }

    #[tokio::test]
    async fn passwords_and_tokens_are_stored_and_erased() {
        let directory = tempfile::tempdir().unwrap();
        let script = r#"case $1 in
            store) cat > "$0.json";;
            erase) rm "$0.json";;
            get) cat "$0.json" || { echo credentials not found; exit 1; };;
        esac"#;
        let helper = helper(&directory, script);
        for login in [Login::password("u", "p"), Login { identity_token: "t".into(), ..Login::default() }] {
            helper.store("r.example", &login).await.unwrap();
            assert_eq!(helper.get("r.example").await.unwrap(), Some(login));
            helper.erase("r.example").await.unwrap();
            assert_eq!(helper.get("r.example").await.unwrap(), None);
        }
    }

    #[tokio::test]
    async fn a_failure_names_the_helper_and_does_not_quote_it() {
        for (script, expected) in [
            ("echo hunter2; exit 3", "docker-credential-test: get failed"),
            ("echo hunter2", "not a valid credential helper response"),
            ("yes hunter2", "output is too long"),
        ] {
            let message = get(script).await.unwrap_err().to_string();
            assert!(message.contains(expected) && !message.contains("hunter2"), "{message}");
        }
    }

    #[tokio::test]
    async fn a_helper_that_hangs_times_out() {
        let directory = tempfile::tempdir().unwrap();
        let helper = Helper { timeout: Duration::from_millis(50), ..helper(&directory, "exec sleep 600") };
        let outcome = helper.get("r.example").await;
        assert!(matches!(outcome, Err(Error::Helper { cause: HelperError::Timeout(_), .. })), "{outcome:?}");
    }
}
