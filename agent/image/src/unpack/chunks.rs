//! Bytes from one thread to the next, in pieces and without copying: a bounded channel that reads as a stream. The digest
//! of all of them is computed on this side, because decompressing alone keeps the other thread busy.

use std::io::{self, BufRead, Read};
use std::sync::mpsc::{Receiver, SyncSender};

use crate::content::{Digest, Hasher};

/// The reading end. It ends when the sender is gone; whether that was the whole is for others to know.
#[derive(Debug)]
pub(super) struct Chunks {
    pieces: Receiver<Vec<u8>>,
    current: Vec<u8>,
    used: usize,
    /// Where pieces go once they are read, to be filled again.
    emptied: SyncSender<Vec<u8>>,
    hasher: Option<Hasher>,
}

impl Chunks {
    /// Hands pieces back through `emptied` as far as there is room.
    pub(super) fn new(
        pieces: Receiver<Vec<u8>>,
        emptied: SyncSender<Vec<u8>>,
        hasher: Option<Hasher>,
    ) -> Self {
        Self { pieces, current: Vec::new(), used: 0, emptied, hasher }
    }

    /// Reads to the end; answers the digest of everything that came, if there is a hasher.
    pub(super) fn finish(mut self) -> io::Result<Option<Digest>> {
        io::copy(&mut self, &mut io::sink())?;
        Ok(self.hasher.map(Hasher::finish))
    }
}

impl BufRead for Chunks {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        while self.used >= self.current.len() {
            let Ok(next) = self.pieces.recv() else { return Ok(&[]) };
            if let Some(hasher) = &mut self.hasher {
                hasher.update(&next);
            }
            // No room: the buffer is freed instead.
            let _ = self.emptied.try_send(std::mem::replace(&mut self.current, next));
            self.used = 0;
        }
        Ok(self.current.get(self.used..).unwrap_or_default())
    }

    fn consume(&mut self, amount: usize) {
        self.used += amount;
    }
}

impl Read for Chunks {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let mut available = self.fill_buf()?;
        let amount = available.read(buffer)?;
        self.consume(amount);
        Ok(amount)
    }
}
