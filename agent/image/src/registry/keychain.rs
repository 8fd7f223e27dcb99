//! Docker's credential helpers: `docker-credential-NAME get`, the registry on its standard input, JSON on its standard
//! output. A helper is the administrator's own program; it is still bounded in time and output, and what it prints
//! is in no message, since that may be a secret.

use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use serde::Deserialize;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::process::Command;

use super::credentials::Credentials;

const TIMEOUT: Duration = Duration::from_secs(30);
const MAX_OUTPUT: u64 = 64 << 10;
/// JSON objects that are looked at in it.
const MAX_OBJECTS: usize = 64;
/// What helpers print when they have nothing for a registry; it is no failure.
const NONE: &str = "credentials not found";

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Answer {
    #[serde(default)]
    username: String,
    #[serde(default)]
    secret: String,
}

/// Asks the helper `name` for what it has for `registry`.
pub(super) async fn get(name: &str, registry: &str) -> Result<Option<Credentials>, String> {
    let plain = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_' | b'.');
    if !name.bytes().all(plain) {
        return Err(format!("{name:.40?} is not a valid credential helper name"));
    }
    let program = PathBuf::from(format!("docker-credential-{name}"));
    let asking = ask(&program, registry);
    tokio::time::timeout(TIMEOUT, asking)
        .await
        .unwrap_or_else(|_| Err(format!("{} did not answer in {} s", program.display(), TIMEOUT.as_secs())))
}

async fn ask(program: &Path, registry: &str) -> Result<Option<Credentials>, String> {
    let failed = |what: &str| format!("{}: {what}", program.display());
    let mut child = Command::new(program)
        .arg("get")
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .kill_on_drop(true)
        .spawn()
        .map_err(|fault| failed(&fault.to_string()))?;
    if let Some(mut stdin) = child.stdin.take() {
        // One that does not read what it is asked for says so by its answer.
        let _ = stdin.write_all(registry.as_bytes()).await;
    }
    let mut output = Vec::new();
    if let Some(stdout) = child.stdout.take() {
        let reading = stdout.take(MAX_OUTPUT + 1).read_to_end(&mut output).await;
        reading.map_err(|fault| failed(&fault.to_string()))?;
    }
    if output.len() as u64 > MAX_OUTPUT {
        return Err(failed("its output is too long"));
    }
    let status = child.wait().await.map_err(|fault| failed(&fault.to_string()))?;
    if !status.success() {
        let nothing = String::from_utf8_lossy(&output).contains(NONE);
        return if nothing { Ok(None) } else { Err(failed(&format!("it failed ({status})"))) };
    }
    let answer =
        find(&output).ok_or_else(|| failed("its output is not a valid credential helper response"))?;
    Ok(match (answer.username.as_str(), answer.secret.as_str()) {
        (_, "") => None,
        ("<token>", token) => Some(Credentials::identity_token(token)),
        (user, password) => Some(Credentials::password(user, password)),
    })
}

/// The answer in what a helper printed. Some print warnings before it, or after, which may be JSON as well.
fn find(output: &[u8]) -> Option<Answer> {
    let starts = output.iter().enumerate().filter(|(_, byte)| **byte == b'{').map(|(start, _)| start);
    let objects = starts.take(MAX_OBJECTS).filter_map(|start| {
        serde_json::Deserializer::from_slice(output.get(start..)?).into_iter::<Answer>().next()?.ok()
    });
    let mut objects: Vec<Answer> = objects.collect();
    let found = objects.iter().position(|answer| !answer.secret.is_empty()).unwrap_or_default();
    (found < objects.len()).then(|| objects.swap_remove(found))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    async fn run(script: &str) -> Result<Option<Credentials>, String> {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("docker-credential-test");
        std::fs::write(&path, format!("#!/bin/sh\n{script}\n")).unwrap();
        std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o755)).unwrap();
        ask(&path, "r.example").await
    }

    #[tokio::test]
    async fn a_helper_is_asked_by_its_protocol() {
        let script = r#"[ "$1 $(cat)" = "get r.example" ] && echo '{"ServerURL":"r.example","Username":"u","Secret":"p"}'"#;
        assert_eq!(run(script).await, Ok(Some(Credentials::password("u", "p"))));
        let script = r#"echo '{"Username":"<token>","Secret":"t"}'"#;
        assert_eq!(run(script).await, Ok(Some(Credentials::identity_token("t"))));
        assert_eq!(run("echo 'credentials not found in native keychain'; exit 1").await, Ok(None));
        let noisy = r#"echo 'WARNING: {old} version'; echo '{"level":"warn"}'; echo '{"Username":"u","Secret":"p"}'; echo bye"#;
        assert_eq!(run(noisy).await, Ok(Some(Credentials::password("u", "p"))));
    }

    #[tokio::test]
    async fn a_helper_that_misbehaves_is_named_and_not_quoted() {
        for (script, expected) in [
            ("echo hunter2; exit 3", "failed"),
            ("echo hunter2", "not a valid credential helper response"),
            ("yes hunter2", "output is too long"),
        ] {
            let reason = run(script).await.unwrap_err();
            assert!(reason.contains(expected) && !reason.contains("hunter2"), "{reason}");
        }
    }
}
