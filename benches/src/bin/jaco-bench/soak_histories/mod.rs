//! `make soak NAME=histories`: nine clients read and write on three hosts under faults, and a
//! checker verifies that what they saw is linearizable. See `docs/testing.md`.

mod checker;
mod clients;
mod faults;

use std::sync::atomic::Ordering;
use std::sync::mpsc;

use anyhow::{Result, bail, ensure};
use clap::ValueEnum;
use futures::future::try_join_all;
use jaco_benches::clusters::{CONVERGENCE_TIMEOUT, wait_for_jaco};
use jaco_benches::front::one_worker;
use jaco_benches::peer::setting;
use jaco_testkit::bed::{Bed, poll_until};
use jaco_testkit::soak::{Random, agree};

use checker::Anomaly;
use clients::{HistoryRecorder, Recording, RegisterClient};
pub(crate) use faults::HistoryFault;

const DISK_BYTES: usize = 256 << 20;
/// The number of partitions in the run that must be rejected.
const CONTROL_FAULTS: usize = 3;

pub(crate) fn main(only: Option<HistoryFault>) -> Result<()> {
    let rounds = setting("JACO_SOAK_ROUNDS", 300).max(1);
    let mut failed = Vec::new();

    // Reads without `consistent` are stale on the minority side, which the checker must notice.
    let control = record(
        &cluster(HistoryFault::Partitions)?,
        HistoryFault::Partitions,
        CONTROL_FAULTS,
        false,
    )?;
    let verdict = control.registers.iter().try_for_each(checker::check);
    ensure!(
        matches!(verdict, Err(Anomaly::Cycle(..))),
        "no stale local read was found: {verdict:?}"
    );
    println!("soak histories control=local_reads verdict=rejected");

    for &fault in HistoryFault::value_variants() {
        if only.is_none_or(|only| only == fault)
            && let Err(error) = run(fault, fault.count(rounds))
        {
            println!("soak histories fault={fault:?} verdict=failed: {error:#}");
            failed.push(fault);
        }
    }

    ensure!(failed.is_empty(), "failed under {failed:?}");
    Ok(())
}

fn run(fault: HistoryFault, count: usize) -> Result<()> {
    let mut bed = cluster(fault)?;
    let recording = record(&bed, fault, count, true).inspect_err(|_| bed.fail())?;
    verify(&recording).inspect_err(|_| bed.fail())?;

    println!(
        "soak histories fault={fault:?} rounds={count} reads={} writes={} rejected_writes={} \
         unknown_writes={} verdict=linearizable",
        recording.reads,
        recording.acknowledged_writes,
        recording.rejected_writes.len(),
        recording.unknown_writes,
    );
    Ok(())
}

fn cluster(fault: HistoryFault) -> Result<Bed> {
    let bed = Bed::builder().name("histories").hosts(3).build()?;
    if fault == HistoryFault::FullDisks {
        for host in bed.hosts() {
            host.daemon().limit_disk(DISK_BYTES)?;
        }
    }

    bed.form_cluster()?;
    wait_for_jaco(&bed)?;
    Ok(bed)
}

fn record(bed: &Bed, fault: HistoryFault, count: usize, consistent: bool) -> Result<Recording> {
    let recorder = HistoryRecorder::new(consistent);
    let (ready, clients_ready) = mpsc::channel::<()>();

    let drive_clients = || {
        one_worker()?.block_on(async {
            let clients = RegisterClient::all(bed)?.into_iter().zip(1..);
            drop(ready);
            try_join_all(clients.map(|(client, seed)| recorder.drive(client, Random(seed)))).await
        })
    };

    std::thread::scope(|scope| {
        let clients = scope.spawn(|| bed.switch().enter(drive_clients)?);
        let _ = clients_ready.recv();

        let mut random = Random(1);
        let injected = (0..count).try_for_each(|_| {
            fault.inject(bed, &mut random)?;
            recorder.wait_for_progress()
        });
        recorder.is_done.store(true, Ordering::Relaxed);

        injected.and(clients.join().expect("clients do not panic"))
    })?;

    poll_until(CONVERGENCE_TIMEOUT, "all nodes hold the same state", || {
        agree(bed).unwrap_or(false)
    })?;
    Ok(recorder.recording.into_inner())
}

fn verify(recording: &Recording) -> Result<()> {
    let Err(anomaly) = recording.registers.iter().try_for_each(checker::check) else {
        return Ok(());
    };

    if let Anomaly::NotWritten(read) = anomaly
        && let Some(code) = recording.rejected_writes.get(&read.value)
    {
        bail!(
            "a write failed with {}, but took effect: {read:?}",
            code.as_str()
        );
    }
    bail!("{anomaly:?}")
}
