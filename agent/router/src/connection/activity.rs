//! What a connection is doing, and when that has taken too long. Requests only store numbers here; one timer
//! per connection reads them.

use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use crate::{Timeouts, clock};

/// While draining, an HTTP/1.1 client learns of the end with its next response. Closing its connection unannounced
/// could cross a request, so that happens only once it has been idle this long.
const DRAIN_IDLE_MS: u64 = 2_000;
const DRAIN_TICK_MS: u64 = 200;
/// Lets a stalled request get its 504 before the connection is closed.
const STALL_GRACE_MS: u64 = 1_000;

pub(crate) struct Activity {
    requests: AtomicUsize,
    /// When a request last began, ended or moved a part of a body. Bytes of a head do not count, so a
    /// client gains nothing by sending one slowly.
    moved_at: AtomicU64,
    /// How many of the requests have a limit on silence of their own, and the longest of those limits.
    with_own_limit: AtomicUsize,
    own_limit_ms: AtomicU64,
    /// Whether the client is a trusted proxy.
    is_proxy: bool,
    is_used: AtomicBool,
    is_http2: AtomicBool,
    /// Whether the client may still be sending a body that nobody reads.
    pub(crate) has_unread_body: AtomicBool,
    /// Bodies of requests that are being read. One may outlast its response.
    pub(crate) uploads: AtomicUsize,
}

impl Activity {
    pub(crate) fn new(is_proxy: bool) -> Self {
        Self {
            requests: 0.into(),
            moved_at: clock::millis().into(),
            with_own_limit: 0.into(),
            own_limit_ms: 0.into(),
            is_proxy,
            is_used: false.into(),
            is_http2: false.into(),
            has_unread_body: false.into(),
            uploads: 0.into(),
        }
    }

    /// For how many milliseconds the connection has been between two requests, with the first read to its end.
    pub(crate) fn idle_for(&self) -> Option<u64> {
        let is_busy = self.requests.load(Relaxed) + self.uploads.load(Relaxed) > 0;
        let is_idle = self.is_used.load(Relaxed) && !is_busy && !self.has_unread_body.load(Relaxed);
        is_idle.then(|| clock::millis().saturating_sub(self.moved_at.load(Relaxed)))
    }

    pub(crate) fn is_http2(&self) -> bool {
        self.is_http2.load(Relaxed)
    }

    pub(crate) fn begin(&self, version: http::Version) {
        self.requests.fetch_add(1, Relaxed);
        self.is_used.store(true, Relaxed);
        self.is_http2.store(version == http::Version::HTTP_2, Relaxed);
        self.moved();
    }

    /// Returns the time.
    pub(crate) fn moved(&self) -> u64 {
        let now = clock::millis();
        self.moved_at.store(now, Relaxed);
        now
    }

    /// `is_first` is whether the request has not asked before.
    pub(crate) fn extend_limit(&self, limit_ms: u64, is_first: bool) {
        self.with_own_limit.fetch_add(is_first.into(), Relaxed);
        self.own_limit_ms.fetch_max(limit_ms, Relaxed);
    }

    pub(crate) fn end(&self, had_own_limit: bool) {
        if had_own_limit && self.with_own_limit.fetch_sub(1, Relaxed) == 1 {
            self.own_limit_ms.store(0, Relaxed);
        }
        self.requests.fetch_sub(1, Relaxed);
        self.moved();
    }
}

pub(crate) enum Verdict {
    Wait(Duration),
    /// Finish the requests in progress, and take no more.
    Close,
    Abort,
}

#[derive(Default)]
pub(crate) struct Watch {
    draining_since: Option<u64>,
    closing_since: Option<u64>,
}

impl Watch {
    pub(crate) fn judge(&mut self, activity: &Activity, timeouts: &Timeouts, is_draining: bool) -> Verdict {
        let now = clock::millis();
        let moved_at = activity.moved_at.load(Relaxed);
        let idle = u64::from(if activity.is_proxy { timeouts.proxy_idle_ms } else { timeouts.idle_ms });
        let stall = u64::from(timeouts.stall_ms) + STALL_GRACE_MS;
        if is_draining && now - *self.draining_since.get_or_insert(now) >= timeouts.drain_ms.into() {
            return Verdict::Abort;
        }
        let (deadline, verdict) = match self.closing_since {
            None if is_draining && activity.is_http2() => (now, Verdict::Close),
            _ if activity.requests.load(Relaxed) > 0 => {
                (moved_at + stall.max(activity.own_limit_ms.load(Relaxed) + STALL_GRACE_MS), Verdict::Abort)
            }
            _ if !activity.is_used.load(Relaxed) => {
                (moved_at + u64::from(timeouts.handshake_ms), Verdict::Abort)
            }
            // The end of the last response may still be on its way to a slow client.
            Some(since) => (moved_at.max(since) + idle, Verdict::Abort),
            None if is_draining => (moved_at + idle.min(DRAIN_IDLE_MS), Verdict::Close),
            None => (moved_at + idle, Verdict::Close),
        };
        if now < deadline {
            // No request that begins or ends meanwhile can have an earlier deadline than this.
            let longest = if is_draining { DRAIN_TICK_MS } else { idle.min(stall).max(1) };
            return Verdict::Wait(Duration::from_millis((deadline - now).min(longest)));
        }
        self.closing_since = Some(now);
        verdict
    }
}
