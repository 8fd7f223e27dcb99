//! DNS-01 through the administrator's program: `HOOK present|cleanup NAME VALUE`.

use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use tokio::io::AsyncReadExt as _;

use super::Error;

/// How long the hook may take. It is to wait until the record is visible.
const TIMEOUT: Duration = Duration::from_secs(600);
/// How much of its standard error is reported, in bytes.
const MAX_OUTPUT: u64 = 512;

/// A TXT record. Dropping it has the hook remove it, also when its order is cancelled.
pub(super) struct Record {
    hook: PathBuf,
    name: String,
    value: String,
}

impl Record {
    /// Has the hook publish the answer for `host`.
    pub(super) async fn present(hook: &Path, host: &str, value: String) -> Result<Self, Error> {
        let name = format!("_acme-challenge.{}.", host.trim_start_matches("*."));
        let record = Self { hook: hook.to_owned(), name, value };
        call(hook, ["present", &record.name, &record.value]).await?;
        Ok(record)
    }
}

impl Drop for Record {
    fn drop(&mut self) {
        let hook = self.hook.clone();
        let name = self.name.clone();
        let value = self.value.clone();
        let Ok(runtime) = tokio::runtime::Handle::try_current() else { return };
        runtime.spawn(async move {
            if let Err(error) = call(&hook, ["cleanup", &name, &value]).await {
                tracing::warn!(name, %error, "a TXT record of an ACME challenge may be left");
            }
        });
    }
}

async fn call(hook: &Path, arguments: [&str; 3]) -> Result<(), Error> {
    let failed = |why: String| Error::Other(format!("the DNS hook {} failed: {why}", hook.display()));
    let mut command = tokio::process::Command::new(hook);
    command.args(arguments).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::piped());
    let mut child = command.kill_on_drop(true).spawn().map_err(|error| failed(error.to_string()))?;
    let mut output = Vec::new();
    let ended = async {
        if let Some(mut stderr) = child.stderr.take() {
            (&mut stderr).take(MAX_OUTPUT).read_to_end(&mut output).await?;
            tokio::io::copy(&mut stderr, &mut tokio::io::sink()).await?;
        }
        child.wait().await
    };
    match tokio::time::timeout(TIMEOUT, ended).await {
        Ok(Ok(status)) if status.success() => Ok(()),
        Ok(Ok(status)) => Err(failed(format!("{status}: {}", String::from_utf8_lossy(&output).trim()))),
        Ok(Err(error)) => Err(failed(error.to_string())),
        Err(_) => Err(failed(format!("it did not exit within {} s", TIMEOUT.as_secs()))),
    }
}
