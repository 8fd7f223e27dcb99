//! The rate limit of a route, per client: the generic cell rate algorithm, with one number for each client.

use std::collections::HashMap;
use std::net::IpAddr;

use parking_lot::Mutex;

use super::addresses::network_of;
use crate::RateLimit;

/// How many clients a route remembers. While that many are active, all further ones share one allowance.
const MAX_CLIENTS: usize = 100_000;
const SECOND: u64 = 1_000_000_000;

pub(crate) struct Limiter {
    pub(crate) limit: RateLimit,
    /// The nanoseconds that one request costs.
    cost: u64,
    /// How far a client may be in debt.
    credit: u64,
    clients: Mutex<Clients>,
}

#[derive(Default)]
struct Clients {
    /// When each client's requests so far are paid off.
    paid_at: HashMap<Option<IpAddr>, u64>,
    swept_at: u64,
}

impl Limiter {
    pub(crate) fn new(limit: RateLimit) -> Result<Self, String> {
        let period = u64::from(limit.period_seconds.max(1)) * SECOND;
        let cost = period.checked_div(limit.requests.into()).ok_or("the rate limit allows no request")?;
        let burst = if limit.burst == 0 { limit.requests } else { limit.burst };
        Ok(Self { limit, cost, credit: cost.saturating_mul(u64::from(burst) - 1), clients: Mutex::default() })
    }

    /// Counts a request, or returns in how many seconds the client may send one.
    pub(crate) fn admit(&self, client: IpAddr) -> Result<(), u64> {
        let mut key = Some(network_of(client));
        let mut clients = self.clients.lock();
        let now = crate::clock::nanos();
        if now - clients.swept_at > 5 * SECOND {
            clients.paid_at.retain(|_, paid_at| *paid_at > now);
            clients.paid_at.shrink_to_fit();
            clients.swept_at = now;
        }
        if clients.paid_at.len() >= MAX_CLIENTS && !clients.paid_at.contains_key(&key) {
            key = None;
        }
        let paid_at = clients.paid_at.entry(key).or_default();
        let debt = paid_at.saturating_sub(now);
        if debt > self.credit {
            return Err((debt - self.credit).div_ceil(SECOND));
        }
        *paid_at = now.saturating_add(debt).saturating_add(self.cost);
        Ok(())
    }
}
