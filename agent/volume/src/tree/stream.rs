//! A snapshot as a stream of changes, which any file system can send and receive.
//!
//! Each [`Frame`] is a line of JSON, and the bytes of a `data` frame follow its line. The last frame has a checksum of all
//! before it, so a stream that was cut or damaged is never taken for a snapshot.

use std::fs::File;
use std::io::{self, BufRead, BufReader, BufWriter, Read, Write};
use std::os::unix::fs::FileExt;

use serde::{Deserialize, Serialize};

use super::blocks::{self, Edit};
use super::replica::Writer;
use super::steps::{self, Step};
use super::{Entry, Kind, Listed, Listing, Root};

const MAX_LINE_BYTES: u64 = 16 << 20;
const MAX_DATA_BYTES: u64 = 1 << 20;
/// About what a frame takes, without its data.
const FRAME_BYTES: u64 = 100;

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Frame {
    Remove {
        path: Vec<u8>,
    },
    Create {
        path: Vec<u8>,
        kind: Kind,
    },
    /// Sets the length of a file. The next `data` and `hole` frames are of that file.
    Open {
        path: Vec<u8>,
        length: u64,
    },
    Data {
        start: u64,
        end: u64,
    },
    Hole {
        start: u64,
        end: u64,
    },
    Attributes {
        path: Vec<u8>,
        entry: Entry,
    },
    End {
        crc32: u32,
    },
}

/// Takes the frames, each with the file that has its data.
type Emit<'a> = &'a mut dyn FnMut(Frame, Option<&File>) -> io::Result<()>;

/// Writes what turns `parent` into `snapshot`; without a parent, all of it.
pub(crate) fn write(parent: Option<&Root>, snapshot: &Root, output: impl Write) -> io::Result<()> {
    let mut output = BufWriter::new(output);
    let mut checksum = crc32fast::Hasher::new();
    let mut data = Vec::new();

    frames(parent, snapshot, &mut |frame, file| {
        let line = line(&frame)?;
        data.clear();
        if let (Frame::Data { start, end }, Some(file)) = (frame, file) {
            data.resize(data_length(start, end)?, 0);
            file.read_exact_at(&mut data, start)?;
        }

        checksum.update(&line);
        checksum.update(&data);
        output.write_all(&line)?;
        output.write_all(&data)
    })?;

    output.write_all(&line(&Frame::End { crc32: checksum.finalize() })?)?;
    output.flush()
}

/// About how long that stream would be, in bytes; 0 if nothing has changed. It reads no data.
pub(crate) fn length(parent: Option<&Root>, snapshot: &Root) -> io::Result<u64> {
    let mut bytes = 0;
    frames(parent, snapshot, &mut |frame, _| {
        bytes += FRAME_BYTES;
        if let Frame::Data { start, end } = frame {
            bytes += end - start;
        }
        Ok(())
    })?;
    Ok(bytes)
}

fn line(frame: &Frame) -> io::Result<Vec<u8>> {
    let mut line = serde_json::to_vec(frame)?;
    line.push(b'\n');
    Ok(line)
}

fn data_length(start: u64, end: u64) -> io::Result<usize> {
    let length = end.checked_sub(start).filter(|length| *length <= MAX_DATA_BYTES);
    length.and_then(|length| usize::try_from(length).ok()).ok_or_else(|| invalid("a frame is too long"))
}

fn invalid(why: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, why)
}

fn frames(parent: Option<&Root>, snapshot: &Root, emit: Emit<'_>) -> io::Result<()> {
    let nothing = Listing::default();
    let old = parent.map(|parent| Listing::read(parent, &nothing)).transpose()?.unwrap_or_default();
    let new = Listing::read(snapshot, &nothing)?;

    for step in steps::between(&old, &new) {
        match step {
            Step::Remove(path) => emit(Frame::Remove { path: path.to_vec() }, None)?,
            Step::Create(path, listed) => {
                emit(Frame::Create { path: path.to_vec(), kind: listed.entry.kind.clone() }, None)?;
            }
            Step::SetAttributes(path, listed) => emit(attributes(path, listed), None)?,
            Step::File { path, listed, before } => {
                let file = snapshot.read(path)?;
                let earlier = before.and(parent).map(|parent| parent.read(path)).transpose()?;
                let edits = blocks::edits(earlier.as_ref(), &file, listed.entry.size)?;
                if edits.is_empty() && before.is_some_and(|before| before.entry == listed.entry) {
                    continue;
                }

                emit(Frame::Open { path: path.to_vec(), length: listed.entry.size }, None)?;
                for edit in edits {
                    emit_edit(edit, &file, emit)?;
                }
                emit(attributes(path, listed), None)?;
            }
        }
    }
    Ok(())
}

fn attributes(path: &[u8], listed: &Listed) -> Frame {
    Frame::Attributes { path: path.to_vec(), entry: listed.entry.clone() }
}

fn emit_edit(Edit { mut start, end, is_hole }: Edit, file: &File, emit: Emit<'_>) -> io::Result<()> {
    if is_hole {
        return emit(Frame::Hole { start, end }, None);
    }

    while start < end {
        let next = end.min(start + MAX_DATA_BYTES);
        emit(Frame::Data { start, end: next }, Some(file))?;
        start = next;
    }
    Ok(())
}

/// Applies a stream to a clone of its parent, or to an empty directory. After an error the tree is of no use.
pub(crate) fn apply(input: impl Read, tree: &Root) -> io::Result<()> {
    let mut input = BufReader::new(input);
    let mut writer = Writer::new(tree);
    let mut checksum = crc32fast::Hasher::new();
    let mut buffer = Vec::new();
    let mut file = None;

    loop {
        buffer.clear();
        input.by_ref().take(MAX_LINE_BYTES).read_until(b'\n', &mut buffer)?;
        let frame = serde_json::from_slice(&buffer).map_err(|_| invalid("the stream was cut or damaged"))?;
        let before = checksum.clone().finalize();
        checksum.update(&buffer);

        match (frame, &file) {
            (Frame::Remove { path }, _) => writer.remove(&path)?,
            (Frame::Create { path, kind }, _) => writer.create(&path, &kind)?,
            (Frame::Attributes { path, entry }, _) => writer.set_attributes(&path, &entry)?,
            (Frame::Open { path, length }, _) => file.insert(writer.open(&path)?).set_len(length)?,
            (Frame::Hole { start, end }, Some(file)) => blocks::punch_hole(file, start, end)?,
            (Frame::Data { start, end }, Some(file)) => {
                buffer.resize(data_length(start, end)?, 0);
                input.read_exact(&mut buffer)?;
                checksum.update(&buffer);
                file.write_all_at(&buffer, start)?;
            }
            (Frame::End { crc32 }, _) if crc32 == before => return Ok(()),
            _ => return Err(invalid("the stream was damaged")),
        }
    }
}
