//! Reads the guides, so that tests can run their commands.

use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use jaco_testkit::bed::Host;

/// Returns the text of a guide.
pub fn text(guide: &str) -> String {
    let guides = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/guides");
    std::fs::read_to_string(guides.join(guide)).unwrap()
}

/// Returns a guide's code blocks in one language.
pub fn blocks(guide: &str, language: &str) -> Vec<String> {
    let text = text(guide);
    let blocks = text.split("```").skip(1).step_by(2);
    let blocks = blocks.filter_map(|block| block.strip_prefix(language)?.strip_prefix('\n'));
    blocks.map(str::to_owned).collect()
}

/// A shell in the project folder that runs the guides' commands.
pub struct Reader {
    pub folder: PathBuf,
}

impl Reader {
    /// Runs a code block on a host; every command must succeed.
    pub fn types(&self, host: &Host, block: &str) -> anyhow::Result<String> {
        let mut command = Command::new("bash");
        command.args(["-ec", block]).current_dir(&self.folder);
        command.envs(host.environment()).stdin(Stdio::piped());
        command.stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = host.enter(|| command.spawn())??;
        // Input for the only command that prompts.
        child.stdin.take().unwrap().write_all(b"hunter2").ok();
        let done = child.wait_with_output()?;
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        let (message, errors) = (text(&done.stdout), text(&done.stderr));
        anyhow::ensure!(done.status.success(), "{block}{message}{errors}");
        Ok(message)
    }

    /// Runs all commands of a guide.
    pub fn follows(&self, host: &Host, guide: &str) {
        for block in blocks(guide, "sh") {
            self.types(host, &block).unwrap();
        }
    }
}
