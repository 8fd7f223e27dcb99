//! The tar reader under libFuzzer: no archive may make it panic, and what it takes must look the same to GNU tar, busybox,
//! tarfile and libarchive. Archives are judged many at a time, since the others are processes; those that differ are
//! written to files, whose names are told.
#![no_main]
#![expect(dead_code, reason = "the reader's sources have more than is used here")]

use std::sync::Mutex;

use libfuzzer_sys::{fuzz_mutator, fuzz_target, fuzzer_mutate};

use unpack::differential;

#[path = "../../src/unpack"]
mod unpack {
    pub(crate) use error::UnpackError;
    pub(crate) use limits::Limits;

    mod archive;
    pub(crate) mod differential;
    mod error;
    mod header;
    mod limits;
    mod name;
    mod pax;
    mod sparse;
}

/// Archives that our reader took and nobody has judged yet.
static WAITING: Mutex<Vec<Vec<u8>>> = Mutex::new(Vec::new());

/// So many are judged together.
const BATCH: usize = 1000;

fuzz_target!(|data: &[u8]| {
    // An empty file is an empty archive to some and none to others, which comes to the same.
    if data.is_empty() || !differential::is_taken(data) {
        return;
    }
    let Ok(mut waiting) = WAITING.lock() else { return };
    waiting.push(data.to_vec());
    if waiting.len() < BATCH {
        return;
    }
    let archives = std::mem::take(&mut *waiting);
    let (_, found) = differential::compare(&archives);
    for difference in &found {
        let path = format!("difference-{}.tar", difference.archive);
        std::fs::write(&path, &archives[difference.archive]).expect("a writable directory");
        eprintln!("{path}: {difference}");
    }
    assert!(found.is_empty(), "{} archives are read differently", found.len());
});

// Mostly what libFuzzer makes of an archive, with checksums that are right again; sometimes a new archive.
fuzz_mutator!(|data: &mut [u8], size: usize, max_size: usize, seed: u32| {
    let new = differential::archive(u64::from(seed));
    if (size < 512 || seed % 16 == 0) && new.len() <= max_size.min(data.len()) {
        data[..new.len()].copy_from_slice(&new);
        return new.len();
    }
    let size = fuzzer_mutate(data, size, max_size);
    differential::mend(&mut data[..size]);
    size
});
