//! The contents of the volumes that are backed up.

use std::fs::{self, File, OpenOptions};
use std::io::{Read, Write};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};
use jaco_benches::peer::setting;

pub(super) const MB: u64 = 1_000_000;
const FILE_MB: u64 = 1_000;
const SMALL_FILES: u64 = 100_000;
const FILES_PER_DIRECTORY: u64 = 500;
const SMALL_FILE_BYTES: usize = 2_000;
/// The random bytes in a line of a log. The rest repeats, so that logs compress about 10:1.
const RANDOM_BYTES_PER_LINE: usize = 16;

#[derive(Clone, Copy, clap::ValueEnum)]
pub(crate) enum DataSet {
    /// Large files of random bytes; `JACO_BENCH_GIGABYTES` sets their number.
    Random,
    /// A quarter as many large files of JSON lines.
    Logs,
    /// 100,000 files of 2 kB.
    SmallFiles,
}

impl DataSet {
    /// Returns the start of the names of its figures.
    pub(super) fn prefix(self) -> &'static str {
        match self {
            Self::Random => "backup",
            Self::Logs => "backup_logs",
            Self::SmallFiles => "backup_small_files",
        }
    }

    /// Writes every `step`th megabyte or small file, starting at `first`, and flushes the disk.
    pub(super) fn write(self, directory: &Path, first: u64, step: usize) -> Result<()> {
        let gigabytes = setting("JACO_BENCH_GIGABYTES", 10);
        let mut random = File::open("/dev/urandom")?;

        match self {
            Self::Random => write_large(directory, gigabytes, first, step, || {
                random_bytes(&mut random, MB as usize)
            })?,
            Self::Logs => write_large(directory, gigabytes.div_ceil(4), first, step, || {
                log_lines(&mut random)
            })?,
            Self::SmallFiles => {
                for number in (first..SMALL_FILES).step_by(step) {
                    let parent = directory.join((number / FILES_PER_DIRECTORY).to_string());
                    fs::create_dir_all(&parent)?;
                    let contents = random_bytes(&mut random, SMALL_FILE_BYTES)?;
                    fs::write(parent.join(number.to_string()), contents)?;
                }
            }
        }
        flush(directory)
    }
}

/// Removes everything in a directory, and flushes the disk.
pub(super) fn empty(directory: &Path) -> Result<()> {
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        if path.is_dir() {
            fs::remove_dir_all(path)?;
        } else {
            fs::remove_file(path)?;
        }
    }
    flush(directory)
}

fn write_large(
    directory: &Path,
    files: usize,
    first: u64,
    step: usize,
    mut next_megabyte: impl FnMut() -> Result<Vec<u8>>,
) -> Result<()> {
    for number in 0..files {
        let mut options = OpenOptions::new();
        options.write(true).create(true).truncate(false);
        let file = options.open(directory.join(number.to_string()))?;

        for megabyte in (first..FILE_MB).step_by(step) {
            file.write_all_at(&next_megabyte()?, megabyte * MB)?;
        }
    }
    Ok(())
}

fn random_bytes(random: &mut File, length: usize) -> Result<Vec<u8>> {
    let mut bytes = vec![0; length];
    random.read_exact(&mut bytes)?;
    Ok(bytes)
}

/// Returns a megabyte of a log.
fn log_lines(random: &mut File) -> Result<Vec<u8>> {
    let noise = random_bytes(random, MB as usize / 10)?;

    let mut lines = Vec::new();
    for id in noise.as_chunks::<RANDOM_BYTES_PER_LINE>().0 {
        writeln!(
            lines,
            "{{\"level\":\"info\",\"service\":\"checkout\",\"message\":\"request completed\",\
             \"method\":\"GET\",\"path\":\"/api/v1/orders\",\"status\":200,\"region\":\"eu-1\",\
             \"user_agent\":\"Mozilla/5.0 (X11; Linux x86_64)\",\"trace\":\"{:032x}\"}}",
            u128::from_le_bytes(*id)
        )?;
    }
    lines.truncate(MB as usize);
    Ok(lines)
}

fn flush(directory: &Path) -> Result<()> {
    let status = Command::new("sync").arg("-f").arg(directory).status()?;
    ensure!(status.success(), "cannot flush {}", directory.display());
    Ok(())
}
