//! `jaco mcp` keeps its bounds on a connection that has every right.

use std::io::{BufRead, BufReader, Write};
use std::process::{Child, ChildStdout, Command, Stdio};

use jaco_testkit::bed::{Bed, Host};
use jaco_testkit::project::Project;
use serde_json::{Value, json};

use crate::support::apply;

const JACO: &str = "deployment: shop\nenvironment: [cluster]\n";
const SECRET: &str = "Xq7 is secret";

struct Assistant {
    server: Child,
    responses: BufReader<ChildStdout>,
    last_id: u64,
}

impl Assistant {
    fn start(host: &Host, project: &Project, flags: &[&str]) -> Self {
        let mut command = Command::new(env!("CARGO_BIN_EXE_jaco"));
        command.arg("mcp").arg(project.dir()).args(flags);
        command.envs(host.environment()).env("AMBIENT", SECRET);
        command.env("JACO_COMMIT", "c0ffee1");
        command.stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut server = host.enter(|| command.spawn()).unwrap().unwrap();

        let mut assistant = Self {
            responses: BufReader::new(server.stdout.take().unwrap()),
            server,
            last_id: 0,
        };
        let hello = json!({
            "protocolVersion": "2025-06-18",
            "capabilities": {},
            "clientInfo": {"name": "test", "version": "1"},
        });
        assistant.request("initialize", &hello);
        assistant.send(json!({"method": "notifications/initialized"}));
        assistant
    }

    fn send(&mut self, mut message: Value) {
        message["jsonrpc"] = json!("2.0");
        writeln!(self.server.stdin.as_mut().unwrap(), "{message}").unwrap();
    }

    fn request(&mut self, method: &str, parameters: &Value) -> Value {
        self.last_id += 1;
        self.send(json!({"id": self.last_id, "method": method, "params": parameters}));

        let mut line = String::new();
        self.responses.read_line(&mut line).unwrap();
        assert!(!line.contains("Xq7"), "{line}");
        serde_json::from_str(&line).unwrap()
    }

    fn call(&mut self, tool: &str, arguments: &Value) -> Result<Value, String> {
        let response = self.request("tools/call", &json!({"name": tool, "arguments": arguments}));
        let result = &response["result"];

        match result["content"][0]["text"].as_str() {
            Some(text) if result["isError"] != true => Ok(serde_json::from_str(text).unwrap()),
            _ => Err(response.to_string()),
        }
    }

    fn plan(&mut self) -> Value {
        self.call("plan", &json!({})).unwrap()
    }

    #[track_caller]
    fn assert_refused(&mut self, tool: &str, arguments: &Value, reason: &str) {
        let error = self.call(tool, arguments).unwrap_err();

        assert!(error.contains(reason), "{error}");
    }
}

impl Drop for Assistant {
    fn drop(&mut self) {
        // This closes its input, which ends it.
        let _ = self.server.wait();
    }
}

pub(in crate::bed) fn assistant_stays_within_its_bounds(bed: &Bed) {
    let host = bed.host(1);
    let project = Project::new("mcp").unwrap();
    let image = bed.image("web:1");
    let write = |keys: &str| {
        let start = "for n in `seq 600`; do seq -s, 60; done; echo password=Xq7; exec sh /start";
        let compose = format!(
            "services:\n  web:\n    image: {image}\n    command: sh -c '{start}'\n    {keys}\n"
        );
        project.write("compose.yaml", &compose).unwrap();
    };

    host.jaco_text(&["env", "set", "shop", &format!("STORED={SECRET}")])
        .unwrap();
    project.write("jaco.yaml", JACO).unwrap();
    write("environment: {A: $STORED}");
    apply(host, &project);

    reader_gets_no_secret(host, &project, &write);
    writer_applies_only_its_plan(host, &project, &write);
    kept_image_gets_no_new_commit(host, &project);
}

fn reader_gets_no_secret(host: &Host, project: &Project, write: &dyn Fn(&str)) {
    let mut reader = Assistant::start(host, project, &[]);
    let none = json!({});
    let rollback = json!({"deployment": "shop", "to": 1});
    reader.assert_refused("rollback", &rollback, "unknown tool");
    reader.assert_refused("history", &json!({"show_secrets": true}), "unknown field");
    assert!(reader.plan()["plan"].is_null());

    let log = reader.call("logs", &json!({"target": "shop", "lines": 500}));
    let log = log.unwrap();
    assert_eq!(log["has_earlier_lines"], true);
    assert!(log.to_string().len() < 41_000);
    assert!(log.to_string().contains("password=[redacted]"), "{log}");

    // The error about a port quotes its value, and `request` checks every response.
    for variable in ["STORED", "AMBIENT"] {
        write(&format!("ports: [\"${variable}\"]"));
        for tool in ["plan", "validate"] {
            let _ = reader.call(tool, &none);
        }
    }

    let outside = Project::new("mcp-outside").unwrap();
    outside.write("env", &format!("A={SECRET}")).unwrap();
    let from_outside = format!("deployment: shop\nenvironment: {}", outside.path("env"));
    project.write("jaco.yaml", &from_outside).unwrap();
    write("user: '${UNSET:?$A}'");
    reader.assert_refused("plan", &none, "outside the project");

    let link = project.path("compose.override.yaml");
    std::os::unix::fs::symlink(outside.path("env"), &link).unwrap();
    reader.assert_refused("validate", &none, "leads outside the project");
    std::fs::remove_file(link).unwrap();

    let with_command = "deployment: shop\nenvironment: [{command: [touch, ran]}]\n";
    project.write("jaco.yaml", with_command).unwrap();
    reader.assert_refused("plan", &none, "never does");
    assert!(!project.dir().join("ran").exists());
    project.write("jaco.yaml", JACO).unwrap();
}

fn writer_applies_only_its_plan(host: &Host, project: &Project, write: &dyn Fn(&str)) {
    let mut writer = Assistant::start(host, project, &["--allow-apply"]);

    write("environment: {A: $STORED}\n    scale: 2");
    let plan = json!({"plan": writer.plan()["plan"]});
    write("scale: 5");
    let applied = writer.call("apply", &plan).unwrap();
    assert_eq!(applied["changes"][0]["replicas"], json!([1, 2]));
    writer.assert_refused("apply", &plan, "it was used");

    let outdated = json!({"plan": writer.plan()["plan"]});
    host.jaco_text(&["scale", "shop/web=1"]).unwrap();
    writer.assert_refused("apply", &outdated, "revision 2 was expected");

    let other = json!({"deployment": "other", "to": 1});
    writer.assert_refused("rollback", &other, "changes only shop");

    let on_host = "cap_add: [SYS_TIME]\n    scale: 0";
    write(on_host);
    apply(host, project);
    let to_host = json!({"deployment": "shop", "to": 4});
    writer.assert_refused("rollback", &to_host, "access to its host");

    let foreign = JACO.replace("shop", "other");
    project.write("jaco.yaml", &foreign).unwrap();
    writer.assert_refused("plan", &json!({}), "changes only shop");

    for (jaco, keys, reason) in [
        (JACO, on_host, "access to its host"),
        ("deployment: other", "", "changes only shop"),
    ] {
        project.write("jaco.yaml", jaco).unwrap();
        write(keys);

        let plan = writer.plan();
        assert!(plan["plan"].is_null(), "{plan}");
        assert!(plan["cannot_apply"].to_string().contains(reason), "{plan}");
    }
}

fn kept_image_gets_no_new_commit(host: &Host, project: &Project) {
    let write = |source: &str| {
        let compose = format!("services: {{web: {{{source}, scale: 0}}}}");
        project.write("compose.yaml", &compose).unwrap();
    };
    project.write("jaco.yaml", JACO).unwrap();
    project.write("Dockerfile", "FROM scratch").unwrap();
    write("image: 'jaco/shop/web:0123456789ab'");
    apply(host, project);

    write("build: ., user: changed");
    let mut writer = Assistant::start(host, project, &["--allow-apply"]);
    let plan = json!({"plan": writer.plan()["plan"]});
    writer.call("apply", &plan).unwrap();

    // The commit is only on the earlier apply of an assistant, which had nothing to build.
    let history = host.jaco_text(&["history", "shop", "-o", "json"]).unwrap();
    let history: Value = serde_json::from_str(&history).unwrap();
    assert!(history.to_string().contains("c0ffee1"), "{history}");
    for row in history["revisions"].as_array().unwrap() {
        let has_commit = row.to_string().contains("c0ffee1");
        assert!(row["current"] == false || !has_commit, "{row}");
    }
}
