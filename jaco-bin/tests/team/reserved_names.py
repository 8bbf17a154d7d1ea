"""Sends every reserved name through every entrance. Each is refused, or means only what it says."""

import contextlib
import http.client
import json
import os
import pathlib
import re
import subprocess
import time

NAMES = pathlib.Path(__file__).with_suffix(".txt").read_text().splitlines()
DOMAIN = "ops.example.com"
IMAGE = os.environ["REGISTRY"] + "/sleep:1"
PROJECT = pathlib.Path.home() / "blog"
# The events of applying ordinary files.
DEPLOYING = {"apply", "subnet_allocated", "subnet_released", "rollout_completed", "rollout_aborted"}
# If a label had its reserved meaning, this value would give the service a hook.
HOOK = json.dumps({"verify": ["false"]})


def run(*command, check=True):
    done = subprocess.run(command, cwd=PROJECT, input="x", capture_output=True, text=True)
    assert "panicked" not in done.stderr, (command, done.stderr)
    assert not check or done.returncode == 0, (command, done.stderr)
    return done


def jaco(*arguments):
    return json.loads(run("jaco", *arguments, "-o", "json").stdout)


def accepts(*arguments):
    return run("jaco", *arguments, check=False).returncode == 0


def protected():
    """Returns all that a reserved name could change without an audit event."""
    status = jaco("status")
    return (
        [row for row in status["deployments"] if row["name"] in ("shop", "jaco_api")],
        run("docker", "ps", "--quiet", "--filter", "name=shop-web").stdout,
        [row["id"] for row in status["replicas"] if row.get("one_off")],
        "malformed" in run("jaco", "doctor", check=False).stdout,
    )


@contextlib.contextmanager
def only(events):
    """Checks that the block causes no other audit events, and leaves production as it is."""
    before = protected()
    known = len(jaco("audit")["events"])
    yield

    for event in jaco("audit")["events"][known:]:
        name = event["type"]
        assert name in events or name.startswith(("certificate_", "call_refused")), event
    assert protected() == before


class Browser:
    def __init__(self, headers):
        self.connection = http.client.HTTPSConnection(DOMAIN, timeout=60)
        self.headers = headers

    def post(self, path, body):
        self.connection.request("POST", path, json.dumps(body), self.headers)
        response = self.connection.getresponse()
        text = response.read()
        if path == "/v1/Token.Revoke" and response.status == 401:
            # The invalid token must be the named one, and not the caller's.
            assert json.loads(text)["details"]["name"] == body["name"]
        else:
            assert response.status not in (401, 500), (path, body, text)
        return response


class Assistant:
    def __init__(self):
        pipe = subprocess.PIPE
        self.server = subprocess.Popen(
            ["jaco", "mcp", "--allow-apply"], cwd=PROJECT, stdin=pipe, stdout=pipe, text=True
        )
        self.last_id = 0

        client = {"name": "test", "version": "1"}
        self.request("initialize", protocolVersion="2025-06-18", capabilities={}, clientInfo=client)
        self.send(method="notifications/initialized")

    def send(self, **message):
        print(json.dumps({"jsonrpc": "2.0", **message}), file=self.server.stdin, flush=True)

    def request(self, method, **parameters):
        self.last_id += 1
        self.send(id=self.last_id, method=method, params=parameters)
        return json.loads(self.server.stdout.readline())["result"]

    def call(self, tool, **arguments):
        result = self.request("tools/call", name=tool, arguments=arguments)
        return None if result.get("isError") else json.loads(result["content"][0]["text"])


def write_project(deployment, service="app", secret=None, **keys):
    compose = {"services": {service: {"image": IMAGE, "scale": 0, "stop_signal": "KILL", **keys}}}
    if secret:
        compose["services"][service]["secrets"] = ["key"]
        compose["secrets"] = {"key": {"external": True, "name": secret}}

    (PROJECT / "jaco.yaml").write_text(json.dumps({"deployment": deployment}))
    (PROJECT / "compose.yaml").write_text(json.dumps(compose))


def send_files(deployment, deploy):
    """Deploys each name as a label, a deployment and a service."""
    harmless = [name for name in NAMES if not re.fullmatch(r"jaco\.\w+", name)]
    write_project(deployment, labels=dict.fromkeys(harmless, HOOK))
    assert deploy(), "ordinary labels are refused"

    for name in NAMES:
        if name not in harmless:
            write_project(deployment, labels={name: HOOK})
            assert not deploy(), name

        write_project(name)
        assert not deploy(), name

        write_project(deployment, service=name)
        assert not deploy() or not set(name) & set("@/:= "), name


def compose_file():
    with only(DEPLOYING):
        send_files("blog", lambda: accepts("apply", "jaco.yaml"))

        for name in NAMES:
            write_project("blog", secret=name)
            assert not accepts("apply", "jaco.yaml"), name


def preview():
    with only(DEPLOYING):
        send_files("shop", lambda: accepts("preview", "up", "pr-12"))

        write_project("shop")
        for name in [*NAMES, "rehearsal-1", "preview"]:
            assert not accepts("preview", "up", name), name


def mcp():
    write_project("blog")
    assistant = Assistant()

    def deploy():
        plan = assistant.call("plan")
        return plan and assistant.call("apply", plan=plan["plan"])

    with only(DEPLOYING):
        send_files("blog", deploy)
        for name in NAMES:
            assert not assistant.call("rollback", deployment=name, to=1), name


def git_source():
    def commit():
        run("git", "add", "--all")
        author = ["-c", "user.name=test", "-c", "user.email=test@example.com"]
        run("git", *author, "commit", "--allow-empty", "--message", "change")

    def deploy():
        commit()
        return accepts("source", "sync", "blog")

    write_project("blog")
    run("git", "init", "--initial-branch", "main")
    commit()
    run("jaco", "source", "add", "blog", "git://127.0.0.1/blog", "--every", "1h")

    with only(DEPLOYING | {"source_sync"}):
        send_files("blog", deploy)
    run("jaco", "source", "remove", "blog")


def image_label():
    labels = dict.fromkeys(NAMES, HOOK)
    labels["jaco.cluster_id"] = jaco("cluster", "status")["cluster_id"]
    labels["jaco.replica_id"] = jaco("status", "shop")["replicas"][0]["id"]

    # Only the engine's API takes keys that contain `=`.
    container = run("docker", "create", IMAGE).stdout.strip()
    socket = os.environ["DOCKER_HOST"].removeprefix("unix://")
    url = f"http://localhost/commit?container={container}&repo=labelled&tag=1"
    run("curl", "--fail", "--unix-socket", socket, url, "--json", json.dumps({"Labels": labels}))

    with only(DEPLOYING):
        own = run("docker", "run", "--detach", "--network=none", "labelled:1").stdout.strip()
        write_project("blog", image="labelled:1", pull_policy="never", scale=1)
        run("jaco", "apply", "jaco.yaml", "--accept-loss", "blog")

    assert own in run("docker", "ps", "--quiet", "--no-trunc").stdout


def command_line():
    with only(set()):
        for name in NAMES:
            for command in (
                ["restart", f"shop/{name}"],
                ["restart", name],
                ["delete", name],
                ["env", "list", name],
                ["secret", "remove", name],
                ["token", "issue", "--name", "limited", "--deployment", name],
            ):
                assert not accepts(*command), command

    # Some of the names are valid for these, and then mean nothing else.
    with only({"secret_set", "token_issue"}):
        for name in NAMES:
            for command in (["secret", "set", name], ["token", "issue", "--all", "--name", name]):
                assert not accepts(*command) or not set(name) & set("/:= "), command


def json_api():
    token = run("jaco", "token", "issue", "--all", "--name", "lead").stdout.strip()
    client = Browser({"Authorization": f"Bearer {token}"})
    document = json.loads(run("curl", "--fail", f"https://{DOMAIN}/v1/openapi.json").stdout)
    ordinary = {"deployment": "shop", "service": "web", "replicas": 2}
    sent = set()

    with only(set()):
        for path, call in document["paths"].items():
            schema = call["post"]["requestBody"]["content"]["application/json"]["schema"]
            fields = schema.get("properties", {})
            body = {field: value for field, value in ordinary.items() if field in fields}

            for field in fields.keys() & {"deployment", "service", "name", "volume"}:
                sent.add((path, field))
                for name in NAMES:
                    client.post(path, {**body, field: name})

    assert ("/v1/Deploy.Restart", "service") in sent


def console():
    browser = Browser({"Origin": f"https://{DOMAIN}"})
    link = jaco("console", "--link")["url"].rsplit("/", 1)[1]
    browser.headers["Cookie"] = browser.post("/api/login", link).headers["Set-Cookie"].split(";")[0]

    ordinary = {"deployment": "shop", "service": "web", "name": "KEY", "value": "1"}
    numbers = {"replicas": 2, "to": 1, "revision": 1}
    actions = "restart scale rollback promote abort variable close_preview pause_source resume_source"
    actions += " deploy approve update_image back_up restore run_job maintenance"
    ordinary |= {"commit": "0" * 40, "image": "", "volume": "data", "snapshot": "", "on": True}
    places = [(action, "deployment") for action in actions.split()]

    with only(set()):
        for action, field in [*places, ("restart", "service"), ("scale", "service")]:
            for name in NAMES:
                body = {"action": action, **ordinary, **numbers, field: name}
                assert browser.post("/api/act", body).status != 200, body

    assert browser.post("/api/act", {"action": "variable", **ordinary}).status == 200


PROJECT.mkdir()
for entrance in (json_api, console, compose_file, preview, mcp, git_source, image_label, command_line):
    print(time.strftime("%X"), entrance.__name__, flush=True)
    entrance()

assert "its canary gets" in run("jaco", "status", "shop").stdout
