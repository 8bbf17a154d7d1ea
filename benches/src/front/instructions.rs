//! Counts the instructions of a plain request with callgrind, which other load does not affect.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};

use super::{Ours, PLAIN, SERVE, write};
use crate::Row;
use crate::peer::install;

/// The number of requests to warm up, and the number that is counted.
const REQUESTS: u32 = 5_000;
/// The end of the backend's response.
const BODY: [u8; 100] = [b'x'; 100];

/// Prints the instructions per request, compared with `JACO_BENCH_BASELINE` if that is set.
///
/// # Errors
///
/// Fails if callgrind or a request fails.
pub fn run(files: &Path, backend: u16) -> Result<()> {
    install(&["valgrind"])?;
    let ours = per_request(&std::env::current_exe()?, files, backend)?;
    let mut row = Row::new("ingress_http_instructions", ours, "instructions/request");

    if let Some(program) = std::env::var_os("JACO_BENCH_BASELINE") {
        row = row.with_peer("baseline", per_request(program.as_ref(), files, backend)?);
    }
    row.print();
    Ok(())
}

fn per_request(program: &Path, files: &Path, backend: u16) -> Result<f64> {
    let ours = Ours::new(backend)?;
    let settings = write(files, "counted.json", &serde_json::to_string(&ours)?)?;
    let output = files.join(format!("callgrind-{}", ours.http));
    let option = format!("--callgrind-out-file={}", output.display());
    let program = program.to_string_lossy();
    let arguments = ["--tool=callgrind", &option, &program, SERVE, &settings];
    let running = super::run("valgrind", &arguments, ours.http, &[])?;

    let mut client = TcpStream::connect((Ipv4Addr::LOCALHOST, ours.http))?;
    for action in ["--zero", "--dump"] {
        send_requests(&mut client)?;
        let pid = running.id().to_string();
        let done = Command::new("callgrind_control")
            .args([action, &pid])
            .output()?;
        ensure!(done.status.success(), "callgrind_control {action} failed");
    }

    let counts = std::fs::read_to_string(output.with_extension("1"))?;
    let total = counts
        .lines()
        .find_map(|line| line.strip_prefix("totals: "));
    let total: f64 = total.context("callgrind wrote no total")?.trim().parse()?;
    Ok(total / f64::from(REQUESTS))
}

fn send_requests(client: &mut TcpStream) -> Result<()> {
    let host = format!("{PLAIN}:{}", client.peer_addr()?.port());
    let request = format!("GET / HTTP/1.1\r\nHost: {host}\r\n\r\n");
    let mut response = [0; 1_024];

    for _ in 0..REQUESTS {
        client.write_all(request.as_bytes())?;
        let mut length = 0;
        while !response[..length].ends_with(&BODY) {
            let read = client.read(&mut response[length..])?;
            ensure!(read > 0, "the response is not that of the backend");
            length += read;
        }
    }
    Ok(())
}
