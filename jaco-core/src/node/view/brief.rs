//! Shortens Docker's errors to one line. They are chains of causes, of which only the last is
//! useful. `jaco why` and the JSON output show the entire chain.

/// The prefixes with which Docker's error chains start. Any text before one is JACO's and is kept.
const ENGINE_PREFIXES: &[&str] = &[
    "Get \"http",
    "Head \"http",
    "OCI runtime create failed: ",
    "driver failed programming external connectivity ",
    "failed to create shim task: ",
    "failed to create task for container: ",
    "failed to resolve reference ",
    "failed to set up container networking: ",
    "manifest for ",
];

/// Suffixes of Docker's error chains that carry no information.
const ENGINE_SUFFIXES: [&str; 2] = [": unknown", ": manifest unknown"];

/// Returns `message` with any Docker error chain in it reduced to its last cause.
pub fn brief(message: &str) -> String {
    let chains = ENGINE_PREFIXES
        .iter()
        .filter_map(|opening| message.find(opening));
    let (ours, chain) = message.split_at(chains.min().unwrap_or(message.len()));
    format!("{ours}{}", last_cause(chain))
}

fn last_cause(chain: &str) -> String {
    let mut chain = chain;
    while let Some(shorter) = ENGINE_SUFFIXES
        .iter()
        .find_map(|end| chain.strip_suffix(end))
    {
        chain = shorter;
    }
    if let Some(words) = not_run(chain).or_else(|| not_mounted(chain)) {
        return words;
    }
    let causes: Vec<&str> = chain.split(": ").collect();
    // Keep the last cause that names something: `address already in use` needs its address.
    let names_subject = |cause: &&str| cause.contains(['"', '/', '.']);
    let from = causes.iter().rposition(names_subject);
    causes[from.unwrap_or(causes.len() - 1)..].join(": ")
}

/// Summarizes an error of the form `exec: "PROGRAM": …: REASON`.
fn not_run(chain: &str) -> Option<String> {
    let (_, rest) = chain.split_once("exec: \"")?;
    let (program, reason) = rest.split_once("\": ")?;
    let reason = reason.rsplit(": ").next()?;
    Some(match reason {
        "no such file or directory" | "executable file not found in $PATH" => {
            format!("\"{program}\" is not in the image")
        }
        "permission denied" => format!("\"{program}\" is not executable"),
        _ => format!("\"{program}\" cannot be run: {reason}"),
    })
}

/// Summarizes an error of the form `error mounting "SOURCE" to rootfs at "TARGET": …, flags: …:
/// REASON`, dropping the question that follows.
fn not_mounted(chain: &str) -> Option<String> {
    let (_, rest) = chain.split_once("error mounting ")?;
    let (what, how) = rest.split_once(": ")?;
    let (_, flags) = how.split_once("flags: ")?;
    let reason = flags.split(": ").nth(1)?;
    Some(format!(
        "mounting {}: {reason}",
        what.replace("to rootfs at", "at")
    ))
}

#[cfg(test)]
mod tests {
    use super::brief;

    fn check(message: &str, expect: &str) {
        assert_eq!(brief(message), expect, "{message}");
        assert_eq!(brief(expect), expect, "shortening is idempotent");
    }

    const TASK: &str = "failed to create task for container: failed to create shim task: OCI \
        runtime create failed: runc create failed: unable to start container process: ";

    #[test]
    fn regression_docker_error_is_reduced_to_last_cause() {
        for (cause, expect) in [
            (
                "error during container init: exec: \"/nope\": stat /nope: no such file or \
                 directory: unknown",
                "\"/nope\" is not in the image",
            ),
            (
                "exec: \"nope\": executable file not found in $PATH: unknown",
                "\"nope\" is not in the image",
            ),
            (
                "exec: \"/etc/passwd\": permission denied: unknown",
                "\"/etc/passwd\" is not executable",
            ),
            (
                "error during container init: error mounting \"/srv/a\" to rootfs at \"/etc/x\": \
                 mount /srv/a:/etc/x (via /proc/self/fd/6), flags: 0x5000: not a directory: Are \
                 you trying to mount a directory onto a file (or vice-versa)? Check if the \
                 specified host path exists and is the expected type: unknown",
                "mounting \"/srv/a\" at \"/etc/x\": not a directory",
            ),
            (
                "container init was OOM-killed (memory limit too low?): unknown",
                "container init was OOM-killed (memory limit too low?)",
            ),
        ] {
            check(&format!("{TASK}{cause}"), expect);
            let ours = "web-1: gave up after 3 restarts: ";
            check(&format!("{ours}{TASK}{cause}"), &format!("{ours}{expect}"));
        }
    }

    #[test]
    fn last_cause_keeps_its_subject() {
        check(
            "failed to set up container networking: driver failed programming external \
             connectivity on endpoint shop-web-1 (9c0d): failed to bind host port \
             0.0.0.0:8080/tcp: address already in use",
            "failed to bind host port 0.0.0.0:8080/tcp: address already in use",
        );
        check(
            "pulling \"r.example/web:1\" failed (attempt 2): Head \
             \"https://r.example/v2/web/manifests/1\": dial tcp 192.0.2.1:443: connect: connection \
             refused",
            "pulling \"r.example/web:1\" failed (attempt 2): dial tcp 192.0.2.1:443: connect: \
             connection refused",
        );
        check(
            "failed to resolve reference \"docker.io/library/nope:1\": docker.io/library/nope:1: \
             not found",
            "docker.io/library/nope:1: not found",
        );
    }

    #[test]
    fn redundant_error_suffixes_are_removed() {
        check(
            "manifest for r.example/web:9 not found: manifest unknown: manifest unknown",
            "manifest for r.example/web:9 not found",
        );
    }

    #[test]
    fn other_messages_are_unchanged() {
        for message in [
            "",
            "exited with code 1: see its log",
            "waiting for \"db\" (starting)",
        ] {
            check(message, message);
        }
    }
}
