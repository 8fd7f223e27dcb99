//! Whoever waits for a piece of work, as that work sees them. A thread cannot be stopped from outside: it asks now and then
//! whether somebody still waits, and takes back what it did if nobody does.

use std::convert::Infallible;
use std::io;

use tokio::sync::mpsc;

/// The work's end. While one of these is left, the work has not ended.
#[derive(Debug, Clone)]
pub struct Caller(mpsc::Sender<Infallible>);

/// The caller's end: when it goes, nobody waits any more.
#[derive(Debug)]
pub struct Waiting(mpsc::Receiver<Infallible>);

impl Caller {
    /// Both ends.
    pub fn new() -> (Self, Waiting) {
        let (work, waiting) = mpsc::channel(1);
        (Self(work), Waiting(waiting))
    }

    /// Whether nobody waits any more.
    pub fn has_gone(&self) -> bool {
        self.0.is_closed()
    }

    /// Fails when nobody waits any more.
    pub fn check(&self) -> io::Result<()> {
        if self.has_gone() { Err(io::Error::other("whoever asked for it has gone")) } else { Ok(()) }
    }
}

impl Waiting {
    /// Gives up, and waits until the work has ended.
    pub async fn give_up(mut self) {
        self.0.close();
        self.0.recv().await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn work_hears_that_nobody_waits_and_is_waited_for() {
        let (caller, waiting) = Caller::new();
        assert!(caller.check().is_ok());
        let work = tokio::task::spawn_blocking(move || while caller.check().is_ok() {});
        waiting.give_up().await;
        work.await.unwrap();
        let (caller, waiting) = Caller::new();
        drop(waiting);
        assert!(caller.clone().has_gone());
    }
}
