//! Logging a browser in to the dashboard on this machine, whose port its other users can reach too.

use std::io::Write as _;
use std::process::Stdio;
use std::time::Duration;

use dashboard::{Connection, Sessions};
use parking_lot::Mutex;
use ring::digest::{SHA256, digest};
use ring::rand::{SecureRandom as _, SystemRandom};
use tonic::Status;

use crate::error::CommandError;
use crate::output::{self, Format};

/// For a browser to start and read the file that leads to the link.
const BROWSER_START_TIME: Duration = Duration::from_secs(30);

/// So many random bytes, in hexadecimal.
pub(super) fn random<const BYTES: usize>() -> Result<String, CommandError> {
    let mut bytes = [0; BYTES];
    SystemRandom::new()
        .fill(&mut bytes)
        .map_err(|_| CommandError::internal("the system gives no random numbers"))?;
    Ok(bytes.map(|byte| format!("{byte:02x}")).concat())
}

/// Compares digests, so that the time it takes says nothing about the secret.
fn is_equal(given: &str, secret: &str) -> bool {
    digest(&SHA256, given.as_bytes()).as_ref() == digest(&SHA256, secret.as_bytes()).as_ref()
}

/// One code is valid at a time. When it is used, a link with the next one is printed.
pub(super) struct Logins {
    origin: String,
    connection: Connection,
    format: Format,
    code: Mutex<String>,
    /// One for each browser that is logged in.
    cookies: Mutex<Vec<String>>,
}

impl Logins {
    pub(super) fn new(origin: String, connection: Connection, format: Format) -> Result<Self, CommandError> {
        Ok(Self { origin, connection, format, code: random::<16>()?.into(), cookies: Mutex::default() })
    }

    pub(super) fn link(&self) -> String {
        format!("{}/login#{}", self.origin, self.code.lock())
    }
}

#[tonic::async_trait]
impl Sessions for Logins {
    async fn log_in(&self, given: &str) -> Result<String, Status> {
        let mut code = self.code.lock();
        if !is_equal(given, &code) {
            return Err(Status::unauthenticated(
                "this link is used up. Open the last one that ctl dashboard printed",
            ));
        }
        *code = random::<16>().map_err(|error| Status::internal(error.message))?;
        drop(code);
        output::note("a browser has logged in; for another one:");
        super::print_link(self.format, &self.link());
        let cookie = random::<32>().map_err(|error| Status::internal(error.message))?;
        self.cookies.lock().push(cookie.clone());
        Ok(cookie)
    }

    async fn log_out(&self, cookie: &str) -> Result<(), Status> {
        self.cookies.lock().retain(|known| !is_equal(cookie, known));
        Ok(())
    }

    async fn connect(&self, cookie: &str) -> Option<Connection> {
        self.cookies.lock().iter().any(|known| is_equal(cookie, known)).then(|| self.connection.clone())
    }
}

/// Opens the link, or says how to.
pub(super) async fn open_browser(link: String, port: u16) {
    if let Err(error) = launch(&link).await {
        output::note(&format!("cannot open a browser ({error}), so open the link yourself"));
        output::note(&format!(
            "  from another machine, first run there:  ssh -L {port}:localhost:{port} THIS_HOST"
        ));
    }
}

/// Every user can read a command line, so the browser gets a private file that leads to the link. It is in the home
/// directory, because a browser in a snap has a `/tmp` of its own.
pub(in crate::cmd) async fn launch(link: &str) -> std::io::Result<()> {
    let variable = |name| std::env::var_os(name).filter(|value| !value.is_empty());
    let program = match variable("BROWSER") {
        Some(program) => program,
        None if cfg!(target_os = "macos") => "open".into(),
        None if cfg!(windows) => "rundll32".into(),
        None if variable("DISPLAY").or(variable("WAYLAND_DISPLAY")).is_some() => "xdg-open".into(),
        None => return Err(std::io::Error::other("there is no display")),
    };
    let directory = std::env::home_dir().unwrap_or_else(std::env::temp_dir);
    let mut file =
        tempfile::Builder::new().prefix("roadstead-login-").suffix(".html").tempfile_in(directory)?;
    let link = link.replace('&', "&amp;");
    writeln!(file, "<!DOCTYPE html><meta http-equiv=\"refresh\" content=\"0; url={link}\">")?;
    let mut command = tokio::process::Command::new(&program);
    // In a group of its own, Ctrl-C does not end the browser.
    #[cfg(unix)]
    command.process_group(0);
    command
        .args((program == "rundll32").then_some("url.dll,FileProtocolHandler"))
        .arg(file.path())
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null());
    let mut child = command.spawn()?;
    let failed = async { child.wait().await.ok().filter(|status| !status.success()) };
    tokio::select! {
        Some(status) = failed => Err(std::io::Error::other(format!("{}: {status}", program.display()))),
        () = tokio::time::sleep(BROWSER_START_TIME) => Ok(()),
    }
}
