//! The terminal: takes it, reads keys and draws until the user quits, lends it to shells, and always gives it back.

use std::cell::RefCell;
use std::io::{self, Write};
use std::mem::ManuallyDrop;
use std::path::PathBuf;
use std::process::Stdio;
use std::rc::Rc;
use std::time::{Duration, Instant};

use ctl_client::Target;
use ctl_client::error::{CommandError, Kind};
use ctl_client::view::printable;
use ratatui::DefaultTerminal;
use ratatui::crossterm::event::{self, DisableBracketedPaste, EnableBracketedPaste, Event};
use ratatui::crossterm::terminal::{EnterAlternateScreen, LeaveAlternateScreen, disable_raw_mode};
use ratatui::crossterm::{cursor, execute};
use tokio::sync::watch;
use tokio::task::{JoinHandle, LocalSet, spawn_blocking, spawn_local};

use crate::app::{Action, App};
use crate::draw;
use crate::feed::{self, Update};

/// How long an update may wait to be drawn.
const TICK: Duration = Duration::from_millis(100);
/// Ages on the screen grow without any update.
const REDRAW_INTERVAL: Duration = Duration::from_secs(1);

/// What `ctl top` shows, and what it may do.
#[derive(Debug)]
pub struct Options {
    /// The name of the cluster's context.
    pub context: String,
    /// Disables scale and shell.
    pub is_read_only: bool,
    /// The path of `ctl`, whose `exec` opens shells.
    pub ctl: PathBuf,
}

/// Shows the cluster until the user quits. Dropping the future restores the terminal too.
pub async fn run(options: Options) -> Result<(), CommandError> {
    let target = Target { context: Some(options.context.clone()), ..Target::default() };
    let cluster = feed::Reader::connect(&target).await?.snapshot().await?;
    let app = App::new(options.context.clone(), options.is_read_only, cluster);
    let outcome = LocalSet::new().run_until(interact(&options, &target, Rc::new(RefCell::new(app)))).await;
    outcome.map_err(|error| CommandError::new(Kind::Environment, format!("cannot use the terminal: {error}")))
}

async fn interact(options: &Options, target: &Target, app: Rc<RefCell<App>>) -> io::Result<()> {
    let mut screen = Screen::take()?;
    let sender = || {
        let app = Rc::clone(&app);
        move |update| app.borrow_mut().update(update)
    };
    let (query, queried) = watch::channel(app.borrow().usage_query());
    spawn_local(feed::objects(target.clone(), sender()));
    spawn_local(feed::usage(target.clone(), queried, sender()));
    let mut pager_feed: Option<JoinHandle<()>> = None;
    let mut drawn_at = Instant::now();
    loop {
        if std::mem::take(&mut app.borrow_mut().is_dirty) || drawn_at.elapsed() > REDRAW_INTERVAL {
            drawn_at = Instant::now();
            screen.0.draw(|frame| draw::screen(frame, &mut app.borrow_mut(), drawn_at))?;
            let wanted = app.borrow().usage_query();
            if *query.borrow() != wanted {
                query.send_replace(wanted);
            }
        }
        // No read outlasts this line, so none takes keys away from a shell.
        let Some(event) = spawn_blocking(|| event::poll(TICK)?.then(event::read).transpose()).await?? else {
            continue;
        };
        app.borrow_mut().is_dirty = true;
        let Event::Key(key) = event else { continue };
        let action = app.borrow_mut().press(key);
        if let Some(feed) = pager_feed.take_if(|_| app.borrow().pager.is_none()) {
            feed.abort();
        }
        let target = target.clone();
        match action {
            None => {}
            Some(Action::Quit) => return Ok(()),
            Some(Action::Logs(request)) => {
                pager_feed = Some(spawn_local(feed::logs(target, request, sender())));
            }
            Some(Action::Explain(service)) => {
                pager_feed = Some(spawn_local(feed::explain(target, service, sender())));
            }
            Some(Action::Scale { service, replicas }) => {
                drop(spawn_local(feed::scale(target, service, replicas, sender())));
            }
            Some(Action::Shell { task, name }) => {
                Screen::leave()?;
                write!(io::stdout(), "Shell in {}; exit returns to ctl top.\r\n", printable(&name))?;
                if let Err(reason) = shell(options, &task).await {
                    let error = CommandError::new(Kind::Run, format!("no shell in {name}: {reason}"));
                    app.borrow_mut().update(Update::Done(Err(error)));
                }
                screen.resume()?;
            }
        }
    }
}

async fn shell(options: &Options, task: &str) -> Result<(), String> {
    let mut command = tokio::process::Command::new(&options.ctl);
    command.args(["exec", "-it", "--", task, "sh", "-c", "command -v bash >/dev/null && exec bash; exec sh"]);
    command.env("ROADSTEAD_CONTEXT", &options.context).env_remove("ROADSTEAD_AGENT");
    let ended = async { command.stderr(Stdio::piped()).kill_on_drop(true).spawn()?.wait_with_output().await };
    let output = ended.await.map_err(|error| error.to_string())?;
    // All that the shell writes goes to its terminal, so these are ctl's words.
    match String::from_utf8_lossy(&output.stderr).lines().next() {
        Some(error) if !output.status.success() => Err(error.trim_start_matches("error: ").to_owned()),
        _ => Ok(()),
    }
}

/// The terminal in raw mode, on its alternate screen. ratatui's own `drop` would panic on a terminal that has hung up.
struct Screen(ManuallyDrop<DefaultTerminal>);

impl Screen {
    fn take() -> io::Result<Self> {
        let screen =
            Self(ManuallyDrop::new(ratatui::try_init().inspect_err(|_| drop(ratatui::try_restore()))?));
        // Pasted text must not be taken for keys: "s0" and a line break would stop a service.
        execute!(io::stdout(), EnableBracketedPaste)?;
        Ok(screen)
    }

    /// Raw mode stays on, so that the original mode is restored even if a shell is killed.
    fn leave() -> io::Result<()> {
        execute!(io::stdout(), DisableBracketedPaste, LeaveAlternateScreen, cursor::Show)
    }

    fn resume(&mut self) -> io::Result<()> {
        execute!(io::stdout(), EnterAlternateScreen, EnableBracketedPaste)?;
        // This makes the next draw a full one.
        let size = self.0.size()?;
        self.0.resize(size.into())
    }
}

impl Drop for Screen {
    fn drop(&mut self) {
        // They fail only if the terminal is gone.
        let _ = Self::leave();
        let _ = disable_raw_mode();
    }
}
