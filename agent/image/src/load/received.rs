//! An archive that comes from a client, as a stream to read; and that stream without its compression, which may grow by no
//! more than a layer may.

use std::cell::Cell;
use std::io::{self, BufRead, BufReader, Read};
use std::rc::Rc;

use bytes::{Buf, Bytes};
use bzip2::bufread::MultiBzDecoder;
use flate2::bufread::GzDecoder;
use lzma_rust2::XzReader;
use tokio::sync::mpsc;

use crate::unpack::Limits;

/// Bytes read from a decompressor at a time.
const PIECE: usize = 256 << 10;
/// What an xz dictionary may take, in KiB: `xz -9` needs 64 MiB.
const XZ_MEMORY_KIB: u32 = 68 << 10;

/// The pieces of an archive as one stream. `None` among them says that it broke off.
#[derive(Debug)]
pub(crate) struct Received {
    pieces: mpsc::Receiver<Option<Bytes>>,
    current: Bytes,
    is_over: bool,
}

impl Received {
    pub(crate) fn new(pieces: mpsc::Receiver<Option<Bytes>>) -> Self {
        Self { pieces, current: Bytes::new(), is_over: false }
    }
}

impl BufRead for Received {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        while self.current.is_empty() && !self.is_over {
            match self.pieces.blocking_recv() {
                Some(Some(piece)) => self.current = piece,
                Some(None) => {
                    return Err(io::Error::new(io::ErrorKind::UnexpectedEof, "the transfer was interrupted"));
                }
                None => self.is_over = true,
            }
        }
        Ok(&self.current)
    }

    fn consume(&mut self, amount: usize) {
        self.current.advance(amount.min(self.current.len()));
    }
}

impl Read for Received {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let mut available = self.fill_buf()?;
        let amount = available.read(buffer)?;
        self.consume(amount);
        Ok(amount)
    }
}

/// Counts what a decompressor takes.
struct Counted {
    source: Received,
    taken: Rc<Cell<u64>>,
}

impl BufRead for Counted {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        self.source.fill_buf()
    }

    fn consume(&mut self, amount: usize) {
        self.taken.set(self.taken.get() + amount as u64);
        self.source.consume(amount);
    }
}

impl Read for Counted {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let mut available = self.fill_buf()?;
        let amount = available.read(buffer)?;
        self.consume(amount);
        Ok(amount)
    }
}

/// What `gzip` reads: one part after the other, and nothing of what a tape or a copy has put behind them.
struct Gunzip(Option<GzDecoder<Counted>>);

impl Read for Gunzip {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while let Some(decoder) = &mut self.0 {
            let length = decoder.read(buffer)?;
            if length > 0 || buffer.is_empty() {
                return Ok(length);
            }
            let Some(mut source) = self.0.take().map(GzDecoder::into_inner) else { break };
            if source.fill_buf()?.first() == Some(&0x1f) {
                self.0 = Some(GzDecoder::new(source));
            } else {
                io::copy(&mut source, &mut io::sink())?;
            }
        }
        Ok(0)
    }
}

/// Decompresses, and ends where that grows beyond all measure.
struct Inflated<R> {
    source: R,
    taken: Rc<Cell<u64>>,
    bytes: u64,
    limits: Limits,
}

impl<R: Read> Read for Inflated<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.source.read(buffer)?;
        self.bytes += length as u64;
        if self.limits.may_inflate(self.taken.get(), self.bytes) {
            return Ok(length);
        }
        Err(io::Error::other(format!("it inflates to more than {} times its size", self.limits.ratio)))
    }
}

/// The stream without its compression, which its first bytes tell.
pub(crate) fn plain(mut source: Received, limits: &Limits) -> Result<Box<dyn BufRead>, String> {
    let start = source.fill_buf().map_err(|fault| fault.to_string())?;
    let start =
        [start.first().copied(), start.get(1).copied(), start.get(2).copied()].map(Option::unwrap_or_default);
    let taken = Rc::new(Cell::new(0));
    let packed = |source| Counted { source, taken: Rc::clone(&taken) };
    Ok(match start {
        [0x1f, 0x8b, _] => inflated(Gunzip(Some(GzDecoder::new(packed(source)))), &taken, limits),
        [b'B', b'Z', b'h'] => inflated(MultiBzDecoder::new(packed(source)), &taken, limits),
        [0xfd, b'7', b'z'] => {
            inflated(XzReader::new_mem_limit(packed(source), true, XZ_MEMORY_KIB), &taken, limits)
        }
        [0x28, 0xb5, 0x2f] => return Err("it is compressed with zstd: decompress it first".to_owned()),
        _ => Box::new(source),
    })
}

fn inflated(source: impl Read + 'static, taken: &Rc<Cell<u64>>, limits: &Limits) -> Box<dyn BufRead> {
    let source = Inflated { source, taken: Rc::clone(taken), bytes: 0, limits: limits.clone() };
    Box::new(BufReader::with_capacity(PIECE, source))
}
