//! Runs password checks, which are slow by design, off the workers, and remembers their results.
//!
//! Secrets take turns, and so do the clients of one secret. A client that guesses passwords
//! therefore delays another login by one check at most.

use std::collections::HashSet;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use crate::system::turns::Turns;

/// Maximum number of right logins that are remembered, and of wrong ones. At the limit, all of that
/// kind are forgotten.
const MAX_LOGINS: usize = 10_000;
/// Maximum time that a request waits for its password to be checked.
const LOGIN_WAIT: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(crate) struct PasswordChecks {
    /// The digests of wrong and of right logins.
    results: Mutex<[HashSet<Box<[u8]>>; 2]>,
    /// The queues for fast and for slow hashes.
    lanes: [Lane; 2],
}

#[derive(Default)]
struct Lane {
    clients: Turns<(String, IpAddr)>,
    secrets: Turns<String>,
    /// One check runs at a time, so that guessing cannot take all cores.
    running: Arc<tokio::sync::Mutex<()>>,
}

/// A login whose password is not known to be right or wrong yet.
pub(crate) struct LoginAttempt<'a> {
    /// The digest of the secret's version, the user and the password.
    pub(crate) digest: &'a [u8],
    pub(crate) secret: &'a str,
    pub(crate) client: IpAddr,
    pub(crate) is_slow: bool,
}

impl PasswordChecks {
    /// Returns the result of an earlier check.
    pub(crate) fn known(&self, digest: &[u8]) -> Option<bool> {
        let results = self.results.lock();
        let index = results.iter().position(|known| known.contains(digest))?;
        Some(index == 1)
    }

    /// Runs `is_valid` on another thread. Returns `None` if its turn does not come in time.
    pub(crate) async fn check(
        &self,
        attempt: LoginAttempt<'_>,
        is_valid: impl FnOnce() -> bool + Send + 'static,
    ) -> Option<bool> {
        let lane = &self.lanes[usize::from(attempt.is_slow)];
        let secret = attempt.secret.to_owned();
        let turns = tokio::time::timeout(LOGIN_WAIT, async {
            let client = (secret.clone(), network(attempt.client));
            let client_turn = lane.clients.take(client).await;
            // A browser sends many requests at once, of which only the first needs a check.
            if let Some(known) = self.known(attempt.digest) {
                return Err(known);
            }

            let secret_turn = lane.secrets.take(secret).await;
            let running = Arc::clone(&lane.running).lock_owned().await;
            Ok([client_turn, secret_turn, running])
        });
        let turns = match turns.await.ok()? {
            Ok(turns) => turns,
            Err(known) => return Some(known),
        };

        // The thread holds the turns, because it keeps running if the client disconnects.
        let checked = tokio::task::spawn_blocking(move || (is_valid(), turns));
        let (is_valid, _turns) = checked.await.ok()?;

        let results = &mut self.results.lock()[usize::from(is_valid)];
        if results.len() >= MAX_LOGINS {
            results.clear();
        }
        results.insert(attempt.digest.into());
        Some(is_valid)
    }
}

/// Returns the address that stands for a client. One that has IPv6 has an entire /64.
fn network(client: IpAddr) -> IpAddr {
    match client.to_canonical() {
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
        address => address,
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use futures::future::join_all;

    use super::*;

    /// Starts the logins at once, and returns the passwords in the order in which they are checked.
    async fn checked(logins: &[(&str, u8, &'static str)]) -> Vec<&'static str> {
        let (checks, order) = (PasswordChecks::default(), Arc::new(Mutex::new(Vec::new())));
        let gate = Arc::clone(&checks.lanes[1].running).lock_owned().await;
        let running = logins.iter().map(|&(secret, client, password)| {
            let attempt = LoginAttempt {
                digest: password.as_bytes(),
                secret,
                client: Ipv4Addr::new(192, 0, 2, client).into(),
                is_slow: true,
            };
            let order = Arc::clone(&order);
            checks.check(attempt, move || {
                order.lock().push(password);
                false
            })
        });

        let (results, ()) = tokio::join!(biased; join_all(running), async { drop(gate) });
        assert!(results.iter().all(|result| *result == Some(false)));
        order.lock().clone()
    }

    #[tokio::test]
    async fn repeated_wrong_password_is_checked_once() {
        assert_eq!(checked(&[("shop", 1, "old"); 12]).await, ["old"]);
    }

    #[tokio::test]
    async fn guesses_delay_other_logins_by_one_check() {
        let guesses = [("blog", 1, "a"), ("blog", 1, "b"), ("blog", 1, "c")];
        for other in [("blog", 2, "ada"), ("shop", 1, "ada")] {
            let order = checked(&[&guesses[..], &[other]].concat()).await;
            assert_eq!(order, ["a", "ada", "b", "c"]);
        }
    }
}
