//! A separate wall clock for one host.
//!
//! All hosts share the machine's clock, and Linux has no namespace for the time of day. The daemon
//! therefore preloads a small C library that adds an offset from a file to every clock reading.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;

use super::namespace::feed;

/// The environment variable that passes the offset file to the library.
const VARIABLE: &str = "JACO_BED_CLOCK";

const CODE: &str = r#"
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <time.h>
#include <unistd.h>

static int (*machine)(clockid_t, struct timespec *);
static const volatile long *ahead;

__attribute__((constructor)) static void look_up(void) {
    const char *path = getenv("JACO_BED_CLOCK");
    int file = path ? open(path, O_RDONLY | O_CLOEXEC) : -1;
    void *page = file < 0 ? MAP_FAILED : mmap(0, sizeof(long), PROT_READ, MAP_SHARED, file, 0);
    if (file >= 0) close(file);
    if (page != MAP_FAILED) ahead = page;
    machine = (int (*)(clockid_t, struct timespec *))dlsym(RTLD_NEXT, "clock_gettime");
}

int clock_gettime(clockid_t clock, struct timespec *time) {
    if (!machine) look_up();
    int answer = machine(clock, time);
    if (!answer && ahead && clock == CLOCK_REALTIME) time->tv_sec += *ahead;
    return answer;
}
"#;

/// The clock of one host.
#[derive(Debug)]
pub(super) struct Clock {
    library: PathBuf,
    /// The file with the offset in seconds, as a native-endian integer.
    ahead: PathBuf,
}

impl Clock {
    /// Creates a clock with no offset in the host's directory. Requires a C compiler, as cargo
    /// does.
    pub(super) fn new(directory: &Path) -> Result<Self> {
        let clock = Self {
            library: directory.join("clock.so"),
            ahead: directory.join("clock"),
        };
        let mut compiler = Command::new("cc");
        compiler.args(["-shared", "-fPIC", "-O2", "-x", "c", "-o"]);
        feed(compiler.arg(&clock.library).args(["-", "-ldl"]), CODE)?;
        fs::write(&clock.ahead, 0_i64.to_ne_bytes())?;
        Ok(clock)
    }

    /// Configures a command to use this clock.
    pub(super) fn apply_to(&self, command: &mut Command) {
        command.env("LD_PRELOAD", &self.library);
        command.env(VARIABLE, &self.ahead);
    }

    /// Sets the offset. A negative value puts the clock behind.
    pub(super) fn set(&self, seconds_ahead: i64) -> Result<()> {
        // Write in place, because processes have the file mapped.
        let file = File::options().write(true).open(&self.ahead)?;
        Ok(file.write_all_at(&seconds_ahead.to_ne_bytes(), 0)?)
    }
}

#[cfg(test)]
mod tests {
    use std::env;
    use std::time::{Duration, SystemTime, UNIX_EPOCH};

    use super::*;

    #[test]
    fn process_reads_the_shifted_clock() {
        let directory = env::temp_dir().join(format!("jaco-clock-{}", std::process::id()));
        fs::create_dir_all(&directory).unwrap();
        let clock = Clock::new(&directory).unwrap();
        for ahead in [0_i64, 3_600, -3_600] {
            clock.set(ahead).unwrap();
            let mut command = Command::new("date");
            clock.apply_to(command.arg("+%s"));
            let shown = String::from_utf8(command.output().unwrap().stdout).unwrap();
            let shown = Duration::from_secs(shown.trim().parse().unwrap());
            let right = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
            let seconds = shown.as_secs_f64() - right.as_secs_f64();
            assert!((seconds - ahead as f64).abs() < 600.0, "{seconds}");
        }
        fs::remove_dir_all(&directory).unwrap();
    }
}
