//! Compares the compression of responses with nginx's, at the level whose output is closest in
//! size.

use std::fmt::Write as _;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};

use super::load::{with_cpu_time, wrk};
use super::peers::start_nginx;
use super::{Front, Ours, PLAIN, write};
use crate::peer::free_port;
use crate::{Row, median};

const BROTLI: &str = "/usr/lib/nginx/modules/ngx_http_brotli_filter_module.so";
const PAGE: &str = include_str!("../../../ARCHITECTURE.md");
/// Fewer than the encoders of a worker, so that every response is compressed.
const CONNECTIONS: usize = 16;
const LEVELS: std::ops::RangeInclusive<u32> = 1..=9;
/// Each coding of JACO with the one of nginx that it is compared with. Debian's nginx lacks zstd.
const CODINGS: [(&str, &str); 3] = [("gzip", "gzip"), ("br", "br"), ("zstd", "gzip")];

/// Prints the size, rate and CPU time of compressed responses.
///
/// # Errors
///
/// Fails if a server does not start or a request fails.
pub fn run(files: &Path, rounds: usize, seconds: usize) -> Result<()> {
    let (port, page) = (free_port()?, write(files, "page.txt", PAGE)?);
    let server = format!(
        "server {{ listen 127.0.0.1:{port}; default_type text/plain; root /;\n\
         location / {{ try_files {page} =404; }} }}"
    );
    let _backend = start_nginx(files, "pages", &server, "", port)?;
    let ours = Ours::new(port)?.start("jaco-compression", files)?;
    let peer = nginx(files, port)?;
    for (coding, peer_coding) in CODINGS {
        let own = Target::new(&ours, 0, coding)?;
        let levels = LEVELS.map(|level| Target::new(&peer, level, peer_coding));
        let levels = levels.collect::<Result<Vec<_>>>()?.into_iter();
        let closest = levels.min_by_key(|it| it.bytes.abs_diff(own.bytes));
        let closest = closest.context("no level")?;
        let (mut rates, mut times) = ([vec![], vec![]], [vec![], vec![]]);
        for _ in 0..rounds {
            for (at, target) in [&own, &closest].into_iter().enumerate() {
                let load = || wrk(&target.url, Some(&target.header), CONNECTIONS, seconds);
                let sample = with_cpu_time(target.front, load)?;
                rates[at].push(sample.rate);
                times[at].push(sample.cpu);
            }
        }
        let peer_name = format!("nginx-{peer_coding}-{}", closest.level);
        let ratio = |it: &Target<'_>| vec![PAGE.len() as f64 / it.bytes as f64];
        for (name, unit, mut values) in [
            ("ratio", "times", [ratio(&own), ratio(&closest)]),
            ("rps", "requests/s", rates),
            ("cpu", "us/request", times),
        ] {
            let name = format!("ingress_compression_{coding}_{name}");
            let row = Row::new(&name, median(&mut values[0]), unit);
            row.with_peer(&peer_name, median(&mut values[1])).print();
        }
    }
    Ok(())
}

/// A URL that responds with the compressed page.
struct Target<'a> {
    front: &'a Front,
    level: u32,
    url: String,
    header: String,
    /// The size of the compressed page.
    bytes: usize,
}

impl<'a> Target<'a> {
    fn new(front: &'a Front, level: u32, coding: &str) -> Result<Self> {
        let url = format!("http://{PLAIN}:{}/{level}", front.http);
        let header = format!("Accept-Encoding: {coding}");
        let words = ["--silent", "--fail", "--noproxy", "*", "-H", &header, &url];
        let bytes = Command::new("curl").args(words).output()?.stdout.len();
        ensure!(
            bytes > 0 && bytes < PAGE.len(),
            "{url} is not compressed with {coding}"
        );
        Ok(Self {
            front,
            level,
            url,
            header,
            bytes,
        })
    }
}

/// Starts an nginx that compresses at the level in the path.
fn nginx(files: &Path, backend: u16) -> Result<Front> {
    let port = free_port()?;
    let mut server = format!(
        "upstream web {{ server 127.0.0.1:{backend}; keepalive 64;\n\
         keepalive_requests 100000000; }}\n\
         server {{ listen 127.0.0.1:{port}; proxy_http_version 1.1;\n\
         proxy_set_header Connection \"\"; gzip on; gzip_types text/plain;\n\
         brotli on; brotli_types text/plain;\n"
    );
    for level in LEVELS {
        writeln!(
            server,
            "location = /{level} {{ proxy_pass http://web;\n\
             gzip_comp_level {level}; brotli_comp_level {level}; }}"
        )?;
    }
    let (server, main) = (server + "}", format!("load_module {BROTLI};"));
    Ok(Front {
        name: "nginx",
        http: port,
        https: 0,
        tcp: None,
        running: start_nginx(files, "nginx-compression", &server, &main, port)?,
        thread: None,
    })
}
