//! Clients that use the labels of a node as registers, and record each call.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use jaco_adapters::api::client::messages::{LabelNodeRequest, ReadRequest};
use jaco_adapters::api::client::{CallError, Client, Trust};
use jaco_core::error::ErrorCode;
use jaco_testkit::bed::{Bed, poll_until};
use jaco_testkit::soak::Random;
use parking_lot::Mutex;
use tokio::time::{sleep, timeout};

use super::checker::{NEVER, RegisterCall, RegisterHistory};

/// The node whose labels are the registers.
const NODE: &str = "node-1";
const LABELS: [&str; 4] = ["a", "b", "c", "d"];
const CALL_TIMEOUT: Duration = Duration::from_secs(15);
/// The minimum number of successful reads, and of writes, between two faults.
const MIN_CALLS: usize = 20;
const MAX_PAUSE_MILLIS: usize = 30;

/// Everything that the clients of one run saw.
#[derive(Default)]
pub(super) struct Recording {
    pub(super) registers: [RegisterHistory; LABELS.len()],
    pub(super) reads: usize,
    pub(super) acknowledged_writes: usize,
    pub(super) unknown_writes: usize,
    /// The error of each rejected write, by its value.
    pub(super) rejected_writes: BTreeMap<u64, ErrorCode>,
}

/// The state that the clients of one run share.
pub(super) struct HistoryRecorder {
    pub(super) recording: Mutex<Recording>,
    pub(super) is_done: AtomicBool,
    consistent: bool,
    started_at: Instant,
    next_value: AtomicU64,
}

/// One client, which has one call in progress at a time.
pub(super) enum RegisterClient {
    /// Calls one node's socket once, so that the minority side of a partition keeps its clients.
    Pinned(Client),
    /// Retries and fails over, as `jaco` does.
    Roaming(Client),
}

impl RegisterClient {
    /// Creates two pinned clients and a roaming one for each host.
    pub(super) fn all(bed: &Bed) -> Result<Vec<Self>> {
        let ca = std::fs::read_to_string(bed.host(1).daemon().data().join("node/ca.crt"))?;
        let hosts = bed.hosts();
        let mut addresses: Vec<_> = hosts
            .iter()
            .map(|host| format!("{}:7000", host.address()))
            .collect();
        let mut clients = Vec::new();

        for host in hosts {
            let name = format!("client-{}", host.index());
            let issued = host.jaco_json(&["token", "issue", "--name", &name, "--role", "admin"])?;
            let token = issued["token"].as_str().context("no token was issued")?;

            let remote = Client::remote(&addresses, Trust::Certificate(&ca), token)?;
            let pinned = || Self::Pinned(Client::local(host.daemon().socket()));
            clients.extend([pinned(), pinned(), Self::Roaming(remote)]);
            addresses.rotate_left(1);
        }
        Ok(clients)
    }

    /// Returns the result of a call, or `None` after a timeout.
    async fn call<T, F>(&self, call: impl Fn(Client) -> F) -> Option<Result<T, CallError>>
    where
        F: Future<Output = Result<T, CallError>>,
    {
        match self {
            Self::Pinned(client) => timeout(CALL_TIMEOUT, call(client.clone())).await.ok(),
            Self::Roaming(client) => timeout(CALL_TIMEOUT, client.retry(call)).await.ok(),
        }
    }
}

impl HistoryRecorder {
    pub(super) fn new(consistent: bool) -> Self {
        Self {
            recording: Mutex::default(),
            is_done: AtomicBool::new(false),
            consistent,
            started_at: Instant::now(),
            next_value: AtomicU64::new(1),
        }
    }

    /// Reads and writes until the run is done. Fails if the client does not work after that.
    pub(super) async fn drive(&self, client: RegisterClient, mut random: Random) -> Result<()> {
        while !self.is_done.load(Relaxed) {
            if random.below(3) == 0 {
                self.write(&client, random.below(LABELS.len())).await;
            } else {
                self.read(&client).await?;
            }
            sleep(Duration::from_millis(random.below(MAX_PAUSE_MILLIS) as u64)).await;
        }

        let healed_at = Instant::now();
        while !(self.write(&client, 0).await && self.read(&client).await?) {
            ensure!(
                healed_at.elapsed() < CALL_TIMEOUT,
                "a client still fails after the last fault"
            );
            sleep(Duration::from_millis(100)).await;
        }
        Ok(())
    }

    /// Waits for more successful reads and writes. A history without any is always linearizable.
    pub(super) fn wait_for_progress(&self) -> Result<()> {
        let counts = || {
            let recording = self.recording.lock();
            (recording.reads, recording.acknowledged_writes)
        };
        let (earlier_reads, earlier_writes) = counts();

        poll_until(CALL_TIMEOUT, "clients read and write again", || {
            let (reads, writes) = counts();
            reads > earlier_reads + MIN_CALLS && writes > earlier_writes + MIN_CALLS
        })
    }

    /// Writes a new value. Returns true if that succeeded.
    async fn write(&self, client: &RegisterClient, register: usize) -> bool {
        let value = self.next_value.fetch_add(1, Relaxed);
        let request = &LabelNodeRequest {
            hostname: NODE.to_owned(),
            set: [(LABELS[register].to_owned(), value.to_string())].into(),
            remove: Vec::new(),
        };

        let start = self.now();
        let result = client
            .call(async |client| client.label_node(request.clone()).await)
            .await;

        let mut recording = self.recording.lock();
        let end = match result {
            Some(Ok(_)) => {
                recording.acknowledged_writes += 1;
                self.now()
            }
            Some(Err(CallError::Refused(error))) if error.code != ErrorCode::OutcomeUnknown => {
                recording.rejected_writes.insert(value, error.code);
                return false;
            }
            _ => {
                recording.unknown_writes += 1;
                NEVER
            }
        };

        let writes = &mut recording.registers[register].writes;
        writes.push(RegisterCall { value, start, end });
        end != NEVER
    }

    /// Reads all registers in one call. Returns true if that succeeded.
    async fn read(&self, client: &RegisterClient) -> Result<bool> {
        let request = ReadRequest {
            consistent: self.consistent,
        };

        let start = self.now();
        let Some(Ok(list)) = client
            .call(async |client| client.nodes(request).await)
            .await
        else {
            return Ok(false);
        };
        let end = self.now();

        let row = list.nodes.iter().find(|row| row.hostname.as_str() == NODE);
        let labels = &row.context("a read lacks the first node")?.labels;

        let mut recording = self.recording.lock();
        recording.reads += 1;
        for (label, register) in LABELS.into_iter().zip(&mut recording.registers) {
            let value = labels.get(label).map_or(Ok(0), |text| text.parse())?;
            register.reads.push(RegisterCall { value, start, end });
        }
        Ok(true)
    }

    fn now(&self) -> u64 {
        u64::try_from(self.started_at.elapsed().as_micros()).expect("a run takes hours at most")
    }
}
