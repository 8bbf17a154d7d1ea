//! An operator's machine, which has its own home directory and no daemon.

use std::io::Write;
use std::process::{Command, Stdio};

use jaco_testkit::bed::{Bed, Namespace};
use jaco_testkit::project::Project;
use serde_json::Value;

pub struct Laptop {
    namespace: Namespace,
    variables: Vec<(&'static str, String)>,
    /// The home directory. Its `bin` folder comes first in `PATH`.
    pub home: Project,
}

impl Laptop {
    /// Creates a laptop on the switch that uses the engine of the first host.
    pub fn new(bed: &Bed) -> Self {
        let home = Project::new(&format!("{}-home", bed.name())).unwrap();
        let mut variables = bed.host(1).environment();
        variables.retain(|(name, _)| *name != "JACO_SOCKET");
        for (name, value) in &mut variables {
            if *name == "PATH" {
                *value = format!("{}:{value}", home.path("bin"));
            }
        }
        variables.push(("HOME", home.path("")));
        Self {
            namespace: bed.switch(),
            variables,
            home,
        }
    }

    /// Runs a command and returns its exit code, stdout and stderr.
    pub fn run(&self, command: &mut Command, input: &str) -> (i32, String, String) {
        command.env_remove("XDG_CONFIG_HOME");
        command.envs(self.variables.iter().cloned());
        command.stdin(Stdio::piped());
        command.stdout(Stdio::piped()).stderr(Stdio::piped());
        let child = self.namespace.enter(|| command.spawn());
        let mut child = child.unwrap().unwrap();
        // A command that reads no input can exit before the write.
        let _ = child.stdin.take().unwrap().write_all(input.as_bytes());
        let done = child.wait_with_output().unwrap();
        let text = |bytes| String::from_utf8(bytes).unwrap();
        let code = done.status.code().unwrap();
        (code, text(done.stdout), text(done.stderr))
    }

    /// Runs `jaco` and returns its exit code, stdout and stderr.
    pub fn jaco(&self, words: &[&str], input: &str) -> (i32, String, String) {
        let mut command = Command::new(env!("CARGO_BIN_EXE_jaco"));
        self.run(command.args(words), input)
    }

    /// Runs `jaco` and returns its JSON output, whether or not it succeeds.
    pub fn json(&self, words: &[&str], input: &str) -> Value {
        let words = [words, &["-o", "json"]].concat();
        let (_, message, errors) = self.jaco(&words, input);
        serde_json::from_str(&message).unwrap_or_else(|_| panic!("{words:?}: {message}{errors}"))
    }
}
