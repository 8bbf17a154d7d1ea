//! Finds out whether a silent member still accepts TCP connections.

use std::io::ErrorKind;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use jaco_core::ports::consensus::MemberProbe;
use tokio::net::TcpStream;

/// Number of connections per probe. The kernel repeats a lost SYN only after a second.
const ATTEMPTS: u32 = 3;

pub(super) async fn probe_member(address: &str, timeout: Duration) -> MemberProbe {
    let attempt = |turn: u32| async move {
        tokio::time::sleep(timeout * turn / (ATTEMPTS + 1)).await;
        TcpStream::connect(address).await.map_err(|it| it.kind())
    };
    let mut attempts: FuturesUnordered<_> = (0..ATTEMPTS).map(attempt).collect();
    let answer = async {
        while let Some(connected) = attempts.next().await {
            match connected {
                Ok(_) => return MemberProbe::Accepted,
                Err(ErrorKind::HostUnreachable | ErrorKind::NetworkUnreachable) => {}
                Err(_) => return MemberProbe::Refused,
            }
        }
        MemberProbe::Unanswered
    };
    let answer = tokio::time::timeout(timeout, answer).await;
    answer.unwrap_or(MemberProbe::Unanswered)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn stalled_daemon_accepts_and_exited_daemon_refuses() {
        // Nothing accepts from this listener, as in a process that gets no CPU time.
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let timeout = Duration::from_secs(30);
        assert_eq!(probe_member(&address, timeout).await, MemberProbe::Accepted);
        // No listener can have this port.
        let closed = probe_member("127.0.0.1:0", timeout).await;
        assert_eq!(closed, MemberProbe::Refused);
    }
}
