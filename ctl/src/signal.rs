//! Signals to this process; on Windows, the events of its console that mean the same.

use crate::error::CommandError;

/// A signal, with its number on Linux.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Signal {
    Hangup = 1,
    Interrupt = 2,
    Quit = 3,
    Terminate = 15,
    /// The terminal has another size.
    Resize = 28,
}

impl Signal {
    /// The exit code of a process that it has killed.
    pub(crate) fn exit_code(self) -> u8 {
        128 + self as u8
    }

    /// From now on the signal does not end the process, but is reported.
    pub(crate) fn listen(self) -> Result<Listener, CommandError> {
        Listener::new(self).map_err(|error| CommandError::internal(format!("cannot handle signals: {error}")))
    }
}

/// Reports one kind of signal.
#[cfg(unix)]
#[derive(Debug)]
pub(crate) struct Listener(tokio::signal::unix::Signal);

#[cfg(unix)]
impl Listener {
    fn new(signal: Signal) -> std::io::Result<Self> {
        use tokio::signal::unix::SignalKind;
        let kind = match signal {
            Signal::Hangup => SignalKind::hangup(),
            Signal::Interrupt => SignalKind::interrupt(),
            Signal::Quit => SignalKind::quit(),
            Signal::Terminate => SignalKind::terminate(),
            Signal::Resize => SignalKind::window_change(),
        };
        tokio::signal::unix::signal(kind).map(Self)
    }

    /// Waits for the next one.
    pub(crate) async fn recv(&mut self) {
        self.0.recv().await;
    }
}

/// Reports one kind of event.
#[cfg(windows)]
#[derive(Debug)]
pub(crate) enum Listener {
    Close(tokio::signal::windows::CtrlClose),
    CtrlC(tokio::signal::windows::CtrlC),
    Break(tokio::signal::windows::CtrlBreak),
    Shutdown(tokio::signal::windows::CtrlShutdown),
    /// The last size. A new one is an event among the keys, which are read as text, so it is polled.
    Size(Option<(u16, u16)>, tokio::time::Interval),
}

#[cfg(windows)]
impl Listener {
    fn new(signal: Signal) -> std::io::Result<Self> {
        use tokio::signal::windows::{ctrl_break, ctrl_c, ctrl_close, ctrl_shutdown};
        Ok(match signal {
            Signal::Hangup => Self::Close(ctrl_close()?),
            Signal::Interrupt => Self::CtrlC(ctrl_c()?),
            Signal::Quit => Self::Break(ctrl_break()?),
            Signal::Terminate => Self::Shutdown(ctrl_shutdown()?),
            Signal::Resize => Self::Size(
                crate::terminal::size(),
                tokio::time::interval(std::time::Duration::from_millis(250)),
            ),
        })
    }

    /// Waits for the next one.
    pub(crate) async fn recv(&mut self) {
        match self {
            Self::Close(events) => _ = events.recv().await,
            Self::CtrlC(events) => _ = events.recv().await,
            Self::Break(events) => _ = events.recv().await,
            Self::Shutdown(events) => _ = events.recv().await,
            Self::Size(last, polls) => {
                while crate::terminal::size() == *last {
                    polls.tick().await;
                }
                *last = crate::terminal::size();
            }
        }
    }
}
