//! The users of an htpasswd file, and the check of their passwords.
//!
//! A hash is slow by design, so it is computed off the workers, a few at a time, and clients take turns. A password that
//! was right is remembered, so users who are logged in do not wait behind somebody who guesses.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::{Arc, LazyLock, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use ring::hmac;
use ring::rand::SystemRandom;
use tokio::sync::Semaphore;

use super::addresses::network_of;
use super::hash::Hash;

/// How many clients may wait for their turn, and for how long.
const MAX_CLIENTS: usize = 1024;
const MAX_WAIT: Duration = Duration::from_secs(10);
const MAX_THREADS: usize = 4;

/// Passwords are remembered as HMACs with this key.
static KEY: LazyLock<Option<hmac::Key>> =
    LazyLock::new(|| hmac::Key::generate(hmac::HMAC_SHA256, &SystemRandom::new()).ok());

/// The router's queue for hashing.
pub(crate) struct Hashing {
    threads: Arc<Semaphore>,
    /// One permit for each client, which thus has one place in the queue however many requests it sends.
    clients: Mutex<HashMap<IpAddr, Weak<Semaphore>>>,
}

impl Default for Hashing {
    fn default() -> Self {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        Self {
            threads: Arc::new(Semaphore::new((cores / 2).clamp(1, MAX_THREADS))),
            clients: Mutex::default(),
        }
    }
}

impl Hashing {
    fn place_of(&self, client: IpAddr) -> Option<Arc<Semaphore>> {
        let mut clients = self.clients.lock();
        if let Some(place) = clients.get(&client).and_then(Weak::upgrade) {
            return Some(place);
        }
        if clients.len() >= MAX_CLIENTS {
            clients.retain(|_, place| place.strong_count() > 0);
        }
        (clients.len() < MAX_CLIENTS).then(|| {
            let place = Arc::new(Semaphore::new(1));
            clients.insert(client, Arc::downgrade(&place));
            place
        })
    }
}

struct User {
    hash: Hash,
    /// Of the last password that was right.
    remembered: Mutex<Option<hmac::Tag>>,
}

impl User {
    fn remembers(&self, password: &[u8]) -> bool {
        let remembered = *self.remembered.lock();
        KEY.as_ref()
            .zip(remembered)
            .is_some_and(|(key, tag)| hmac::verify(key, password, tag.as_ref()).is_ok())
    }
}

pub(crate) struct Users {
    /// The file's content.
    pub(super) text: String,
    /// The numbers of the lines that cannot be used.
    pub(super) invalid_lines: Vec<usize>,
    by_name: HashMap<Vec<u8>, Arc<User>>,
}

impl Users {
    pub(super) fn new(text: &str) -> Self {
        let mut users = Self { text: text.into(), invalid_lines: Vec::new(), by_name: HashMap::new() };
        let lines = text.trim_start_matches('\u{feff}').lines().map(str::trim).zip(1..);
        for (line, number) in lines.filter(|(line, _)| !line.is_empty() && !line.starts_with('#')) {
            // A third field is a comment.
            let mut fields = line.split(':');
            match (fields.next().filter(|name| !name.is_empty()), fields.next().and_then(Hash::parse)) {
                (Some(name), Some(hash)) => {
                    users.by_name.insert(name.into(), Arc::new(User { hash, remembered: Mutex::default() }));
                }
                _ => users.invalid_lines.push(number),
            }
        }
        users
    }

    /// Whether the password is the user's, or `None` if too many others wait to be checked.
    pub(crate) async fn check(
        &self,
        name: &[u8],
        password: &[u8],
        client: IpAddr,
        hashing: &Hashing,
    ) -> Option<bool> {
        let known = self.by_name.get(name);
        let is_remembered = || known.is_some_and(|user| user.remembers(password));
        if is_remembered() {
            return Some(true);
        }
        // An unknown name takes as long as a known one, so the time does not tell who has an account.
        let Some(user) = known.or_else(|| self.by_name.values().next()).cloned() else { return Some(false) };
        let deadline = tokio::time::Instant::now() + MAX_WAIT;
        let place = hashing.place_of(network_of(client))?.acquire_owned();
        let place = tokio::time::timeout_at(deadline, place).await.ok()?.ok()?;
        // A browser sends many requests at once.
        if is_remembered() {
            return Some(true);
        }
        let thread =
            tokio::time::timeout_at(deadline, hashing.threads.clone().acquire_owned()).await.ok()?.ok()?;
        let is_known = known.is_some();
        let password = password.to_vec();
        // The permits last as long as the work, also if the client has left.
        let work = move || {
            let is_right = user.hash.matches(&password) && is_known;
            if is_right {
                *user.remembered.lock() = KEY.as_ref().map(|key| hmac::sign(key, &password));
            }
            drop((place, thread));
            is_right
        };
        tokio::task::spawn_blocking(work).await.ok()
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    /// The password of both is `secret`.
    const FILE: &str = "# staff\r\nann:{SHA}5en6G6MezRroT3XKqkdPOmY/BfQ=\r\n\r\nplain:secret\r\n\
                        bob:{SHA}5en6G6MezRroT3XKqkdPOmY/BfQ=:a comment\n";
    const CLIENT: IpAddr = IpAddr::V4(std::net::Ipv4Addr::LOCALHOST);

    #[tokio::test]
    async fn only_a_listed_user_with_the_right_password_passes() {
        let users = Users::new(FILE);
        assert_eq!(users.invalid_lines, [4]);
        let hashing = Hashing::default();
        for (name, password, passes) in [
            ("ann", "secret", true),
            ("ann", "Secret", false),
            ("bob", "secret", true),
            ("plain", "secret", false),
            ("nobody", "secret", false),
        ] {
            let checked = users.check(name.as_bytes(), password.as_bytes(), CLIENT, &hashing).await;
            assert_eq!(checked, Some(passes), "{name}:{password}");
        }
        assert_eq!(Users::new("").check(b"", b"", CLIENT, &hashing).await, Some(false));
    }

    #[tokio::test]
    async fn a_full_queue_turns_away_new_clients_but_not_users_who_are_logged_in() {
        let users = Users::new(FILE);
        let hashing = Hashing::default();
        assert_eq!(users.check(b"ann", b"secret", CLIENT, &hashing).await, Some(true));
        let others = (0..).map(|number| IpAddr::V4(std::net::Ipv4Addr::from_bits(number)));
        let waiting: Vec<_> = others.map_while(|client| hashing.place_of(client)).collect();
        assert_eq!(waiting.len(), MAX_CLIENTS);
        assert_eq!(users.check(b"ann", b"secret", CLIENT, &hashing).now_or_never(), Some(Some(true)));
        assert_eq!(users.check(b"bob", b"secret", CLIENT, &hashing).await, None);
        drop(waiting);
        assert_eq!(users.check(b"bob", b"secret", CLIENT, &hashing).await, Some(true));
    }
}
