//! The history of one object: a file of fixed size with a ring of points for each tier.
//!
//! ```text
//!   file:    "RSUSAGE1", kind (u8), length of the name (u16), name, the records of each tier
//!   record:  CRC-32 of the rest, time / step (u32), then mean and maximum (f32) of each figure that the kind has
//! ```
//!
//! Numbers are little-endian. A record's place follows from its time, so there is no cursor to keep. Nothing is synced:
//! a record that is torn, unwritten or from an earlier lap reads as a gap. A coarse point is written once, when its step
//! is over; until then it is computed from the finer tier.

use std::fs::File;
use std::io::{self, Read as _};
use std::ops::Range;
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use bytes::{Buf as _, BufMut as _};
use proto::v1::UsageKind;

use super::Key;
use super::figures::{COUNT, DISK, DISK_LIMIT, Figures, Point, REQUESTS, TASKS};
use super::query::{HOUR_MS, TIERS};

const MAGIC: &[u8] = b"RSUSAGE1";
const NAME_OFFSET: usize = MAGIC.len() + 3;

/// The figures that are stored of a kind.
fn columns(kind: UsageKind) -> impl Iterator<Item = usize> {
    (0..COUNT).filter(move |figure| match kind {
        UsageKind::Service | UsageKind::Task => !matches!(*figure, DISK | DISK_LIMIT),
        UsageKind::Node => !(REQUESTS..TASKS).contains(figure),
        UsageKind::Volume => matches!(*figure, DISK | DISK_LIMIT),
        UsageKind::Route => (REQUESTS..TASKS).contains(figure),
        UsageKind::Cluster => true,
    })
}

fn record_bytes(kind: UsageKind) -> usize {
    8 + 8 * columns(kind).count()
}

fn offset(key: &Key, tier: usize, slot: u64) -> u64 {
    let records = TIERS[..tier].iter().map(|tier| tier.slots()).sum::<u64>() + slot;
    (NAME_OFFSET + key.name.len()) as u64 + records * record_bytes(key.kind) as u64
}

pub(super) fn file_bytes(key: &Key) -> u64 {
    offset(key, TIERS.len(), 0)
}

/// An open file.
#[derive(Debug)]
pub(super) struct Ring {
    file: File,
    pub(super) key: Key,
    /// The time of the latest point. The coarse steps that it is in have not been written yet.
    pub(super) latest_ms: u64,
}

impl Ring {
    pub(super) fn create(path: &Path, key: &Key) -> io::Result<Self> {
        let mut header = MAGIC.to_vec();
        header.put_u8(key.kind as u8);
        header.put_u16_le(key.name.len().try_into().map_err(io::Error::other)?);
        header.put_slice(key.name.as_bytes());
        std::fs::write(path, header)?;
        let ring = Self::open(path, key, 0)?;
        ring.file.set_len(file_bytes(key))?;
        Ok(ring)
    }

    /// Opens a file that was created or checked before.
    pub(super) fn open(path: &Path, key: &Key, latest_ms: u64) -> io::Result<Self> {
        Ok(Self { file: File::options().read(true).write(true).open(path)?, key: key.clone(), latest_ms })
    }

    /// Finds out whose file it is and where it ends. Damage is `InvalidData` or `UnexpectedEof`.
    pub(super) fn check(path: &Path, now_ms: u64) -> io::Result<Self> {
        let damaged = io::ErrorKind::InvalidData;
        let mut file = File::open(path)?;
        let mut header = [0; NAME_OFFSET];
        file.read_exact(&mut header)?;
        let mut rest = header.strip_prefix(MAGIC).ok_or(damaged)?;
        let kind = UsageKind::try_from(i32::from(rest.get_u8())).map_err(|_| damaged)?;
        let mut name = vec![0; rest.get_u16_le().into()];
        file.read_exact(&mut name)?;
        let key = Key { kind, name: String::from_utf8(name).map_err(|_| damaged)? };
        if file.metadata()?.len() != file_bytes(&key) {
            return Err(damaged.into());
        }
        let ring = Self { file, key, latest_ms: 0 };
        let mut times = Vec::new();
        for tier in 0..TIERS.len() {
            times.extend(ring.stored(tier, &(0..u64::MAX))?.iter().map(|point| point.at_ms));
        }
        // Points from the future were written while a clock was wrong.
        let latest = times.into_iter().max_by_key(|at_ms| (*at_ms <= now_ms + HOUR_MS, *at_ms));
        Ok(Self { latest_ms: latest.unwrap_or(0), ..ring })
    }

    /// Adds a sample, whose time may be earlier than the last one's if a clock was set.
    pub(super) fn append(&mut self, at_ms: u64, figures: Figures) -> io::Result<()> {
        self.advance(at_ms)?;
        self.write(0, &Point::new(at_ms, figures))
    }

    /// Adds sorted points of another controller. Of a step that both have, each may have seen only a part.
    pub(super) fn import(&mut self, tier: usize, points: &[Point]) -> io::Result<()> {
        let Some(last) = points.last() else { return Ok(()) };
        self.advance(self.latest_ms.max(last.at_ms))?;
        for point in points {
            let mut both = self.stored(tier, &TIERS[tier].step_at(point.at_ms))?;
            both.push(*point);
            self.write(tier, &Point::merge(point.at_ms, &both))?;
        }
        Ok(())
    }

    /// The points of a tier that begin within `range`, the oldest first.
    pub(super) fn read(&self, tier: usize, range: &Range<u64>) -> io::Result<Vec<Point>> {
        let mut points = self.stored(tier, range)?;
        let open = TIERS[tier].step_at(self.latest_ms);
        if tier > 0 && range.contains(&open.start) {
            let finer = self.read(tier - 1, &open)?;
            if !finer.is_empty() {
                points.retain(|point| point.at_ms != open.start);
                points.push(Point::merge(open.start, &finer));
            }
        }
        points.sort_by_key(|point| point.at_ms);
        Ok(points)
    }

    /// Writes the coarse points whose steps are over at `at_ms`.
    fn advance(&mut self, at_ms: u64) -> io::Result<()> {
        for (index, tier) in TIERS.iter().enumerate().skip(1) {
            let open = tier.step_at(self.latest_ms);
            if !open.contains(&at_ms) {
                self.read(index, &open)?.iter().try_for_each(|point| self.write(index, point))?;
            }
        }
        self.latest_ms = at_ms;
        Ok(())
    }

    fn write(&self, tier: usize, point: &Point) -> io::Result<()> {
        let step = point.at_ms / TIERS[tier].step_ms;
        let mut body = Vec::new();
        body.put_u32_le(step.try_into().map_err(io::Error::other)?);
        for figure in columns(self.key.kind) {
            body.put_f32_le(point.mean.0[figure]);
            body.put_f32_le(point.max.0[figure]);
        }
        let record = [&crc32fast::hash(&body).to_le_bytes(), body.as_slice()].concat();
        self.file.write_all_at(&record, offset(&self.key, tier, step % TIERS[tier].slots()))
    }

    /// The valid records within `range`, in the order of the file.
    fn stored(&self, tier: usize, range: &Range<u64>) -> io::Result<Vec<Point>> {
        let step_ms = TIERS[tier].step_ms;
        let size = record_bytes(self.key.kind);
        let first = range.start.div_ceil(step_ms) % TIERS[tier].slots();
        let mut slots = first..first + range.end.saturating_sub(range.start).div_ceil(step_ms);
        if slots.end > TIERS[tier].slots() {
            slots = 0..TIERS[tier].slots();
        }
        let mut bytes = vec![0; slots.clone().count() * size];
        self.file.read_exact_at(&mut bytes, offset(&self.key, tier, slots.start))?;
        let decode = |mut record: &[u8]| {
            let checksum = record.get_u32_le();
            let body = record;
            let at_ms = u64::from(record.get_u32_le()) * step_ms;
            (range.contains(&at_ms) && checksum == crc32fast::hash(body)).then(|| {
                let mut point = Point::new(at_ms, Figures::default());
                for figure in columns(self.key.kind) {
                    point.mean.0[figure] = record.get_f32_le();
                    point.max.0[figure] = record.get_f32_le();
                }
                point
            })
        };
        Ok(bytes.chunks_exact(size).filter_map(decode).collect())
    }
}
