"""A test cluster whose hosts each have their own /srv, and a compose project on it."""

import ctypes
import http.client
import json
import os
import shutil
import signal
import socket
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any, TypeVar
from urllib.parse import quote

HERE = Path(__file__).resolve().parent
TARGET = HERE.parents[2] / "target"
BINARIES = Path(os.environ.get("JACO_BIN_DIR", TARGET / "debug")).resolve()
COMPOSE = os.environ.get("JACO_COMPOSE", TARGET / "compose/bin/docker-compose")
KEEPS_FAILED = "JACO_BED_KEEP" in os.environ
TIMEOUT_SECONDS = int(os.environ.get("TIMEOUT", 120))
WAIT = ("--wait", "--timeout", f"{TIMEOUT_SECONDS}s")
# The errors of a check, a command or a connection, as opposed to a bug in a test.
FAILURES = (AssertionError, OSError, http.client.HTTPException, subprocess.TimeoutExpired)

T = TypeVar("T")


def run(*words: object, env: dict[str, str] | None = None) -> str:
    """Runs a command that must succeed, and returns its standard output."""
    command = [str(word) for word in words]
    done = subprocess.run(
        command, env=env, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=1800
    )
    assert done.returncode == 0, f"{' '.join(command)}\n{done.stdout}{done.stderr}"
    return done.stdout


def poll(check: Callable[[], T]) -> T:
    """Repeats a check until it passes. Raises its last failure at the deadline."""
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while True:
        try:
            return check()
        except FAILURES:
            if time.monotonic() > deadline:
                raise
        time.sleep(0.5)


class Host:
    """A host whose engine, daemon and commands share a mount namespace."""

    def __init__(self, lab: "Lab", number: int) -> None:
        self.lab = lab
        self.number = number
        self.directory = Path(lab.status["hosts"][number - 1]["directory"])
        self.address: str = lab.status["hosts"][number - 1]["address"]
        self.srv = self.directory / "srv"

        variables = run(*lab.program, "run", number, "--", "env", "-0").split("\0")[:-1]
        self.environment = dict(variable.split("=", 1) for variable in variables)

    def enter(self) -> list[str]:
        """Returns the prefix that runs a command on this host."""
        engine = (self.directory / "docker.pid").read_text().strip()
        return ["nsenter", "--target", engine, "--mount", "--net"]

    def run(self, *words: object) -> str:
        return run(*self.enter(), *words, env=self.environment)

    def request(self, method: str, path: str, body: object = None) -> bytes:
        """Calls the engine's API, which costs far less than the docker command."""
        with closing(http.client.HTTPConnection("engine")) as connection:
            connection.sock = socket.socket(socket.AF_UNIX)
            connection.sock.settimeout(TIMEOUT_SECONDS)
            connection.sock.connect(str(self.directory / "docker.sock"))

            payload = None if body is None else json.dumps(body)
            connection.request(method, path, payload, {"Content-Type": "application/json"})
            response = connection.getresponse()
            content = response.read()

        assert response.status < 400, f"{path}: {content.decode()}"
        return content

    def containers(self, *labels: str) -> list["Container"]:
        filters = quote(json.dumps({"label": labels, "status": ["running"]}))
        found = json.loads(self.request("GET", f"/containers/json?filters={filters}"))
        return [Container(self, container["Id"]) for container in found]

    def kill_daemon(self) -> None:
        run(*self.lab.program, "fault", "kill-daemon", self.number)

    def start_daemon(self) -> None:
        self.run(*self.lab.program, "fault", "start-daemon", self.number)

    def power_off(self) -> None:
        self.kill_daemon()
        pids = [container.pid() for container in self.containers()]
        run(*self.lab.program, "fault", "kill-engine", self.number)

        for pid in filter(None, pids):
            with suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        run("find", self.directory / "memory", "-mindepth", 1, "-delete")

    def start_engine(self) -> None:
        self.srv.mkdir(exist_ok=True)
        with_srv = ["sh", "-c", 'mount --bind "$0" /srv && exec "$@"', self.srv]
        start = [*self.lab.program, "fault", "start-engine", self.number]
        run("unshare", "--mount", "--propagation", "slave", *with_srv, *start)


@dataclass
class Container:
    host: Host
    id: str

    def pid(self) -> int:
        """Returns the ID of the main process, or 0 if the container has stopped."""
        details = json.loads(self.host.request("GET", f"/containers/{self.id}/json"))
        return int(details["State"]["Pid"])

    def shell(self, script: str) -> str:
        """Runs a script that must succeed as the container's user, and returns its output."""
        # The last line distinguishes a complete script from one that a stop interrupted.
        command = ["sh", "-ec", f"exec 2>&1\n{script}\necho completed"]
        settings = {"Cmd": command, "AttachStdout": True}
        created = json.loads(self.host.request("POST", f"/containers/{self.id}/exec", settings))
        frames = self.host.request("POST", f"/exec/{created['Id']}/start", {})

        output = ""
        while frames:
            end = 8 + int.from_bytes(frames[4:8], "big")
            output += frames[8:end].decode(errors="replace")
            frames = frames[end:]

        assert output.endswith("completed\n"), f"{script}\n{output}"
        return output.removesuffix("completed\n")

    def crash(self) -> None:
        """Kills the main process. `docker kill` would also suspend the restart policy."""
        pid = self.pid()
        assert pid, "the container is not running"
        os.kill(pid, signal.SIGKILL)

        def has_exited() -> None:
            assert self not in self.host.containers() or self.pid() != pid

        poll(has_exited)


class Lab:
    def __init__(self, name: str) -> None:
        self.program = [BINARIES / "jaco-lab", "--name", name]
        self.status: Any = json.loads(run(*self.program, "status", "-o", "json"))
        self.registry: str = self.status["registry"]
        self.hosts = [Host(self, index + 1) for index in range(len(self.status["hosts"]))]

        # From here on, this process is a client on the cluster's switch and reaches nothing else.
        with open(f"/run/netns/jb-{name}-sw") as switch:
            assert ctypes.CDLL(None).setns(switch.fileno(), 0) == 0, "cannot enter the switch"

        if not self.hosts[0].srv.exists():
            self.reboot()

    def reboot(self) -> None:
        for step in (Host.power_off, Host.start_engine, Host.start_daemon):
            for host in self.hosts:
                step(host)
        self.wait_until_ready()

    def wait_until_ready(self) -> None:
        def check() -> None:
            nodes = self.hosts[0].run("jaco", "node", "list", "--consistent")
            assert nodes.lower().split().count("ready") == len(self.hosts), nodes

        poll(check)


@contextmanager
def open_lab(name: str) -> Iterator[Lab]:
    """Yields the running lab that $LAB names, or else a temporary one."""
    if "LAB" in os.environ:
        yield Lab(os.environ["LAB"])
        return

    program = [BINARIES / "jaco-lab", "--name", name]
    engine = os.environ.get("JACO_ENGINE", "28")
    run(*program, "up", "--cluster", "--hosts", 2, "--engine", engine)
    is_kept = KEEPS_FAILED
    try:
        yield Lab(name)
        is_kept = False
    finally:
        if not is_kept:
            run(*program, "down")


class Project:
    """A project on the first host, which either docker compose or JACO runs."""

    def __init__(self, lab: Lab, name: str) -> None:
        self.lab = lab
        self.host = lab.hosts[0]
        # Volumes outlive their project, so each run on a lab needs new names.
        self.name = f"{name}-{os.urandom(2).hex()}"
        self.folder = self.host.directory / "projects" / self.name
        self.folder.mkdir(parents=True)
        self.is_on_jaco = False
        self.release = 0
        self.port = 20000 + int(self.name[-4:], 16) % 10000
        self.raise_release()

    def raise_release(self) -> None:
        self.release += 1
        variables = f"REGISTRY={self.lab.registry}\nPORT={self.port}\nRELEASE={self.release}\n"
        (self.folder / ".env").write_text(variables)

    def compose(self, *words: str) -> str:
        return self.host.run("env", "-C", self.folder, COMPOSE, *words)

    def jaco(self, *words: str) -> str:
        return self.host.run("env", "-C", self.folder, "jaco", *words)

    def compose_containers(self, service: str) -> list[Container]:
        folder = f"com.docker.compose.project.working_dir={self.folder}"
        return self.host.containers(folder, f"com.docker.compose.service={service}")

    def jaco_containers(self, service: str) -> list[Container]:
        labels = (f"jaco.deployment={self.name}", f"jaco.service={service}")
        return [container for host in self.lab.hosts for container in host.containers(*labels)]

    def containers(self, service: str) -> list[Container]:
        return self.compose_containers(service) + self.jaco_containers(service)

    def container(self, service: str = "app") -> Container:
        running = self.containers(service)
        assert len(running) == 1, f"{self.name}/{service} has {len(running)} running containers"
        return running[0]

    def up(self) -> None:
        if self.is_on_jaco:
            self.jaco("deploy", *WAIT)
        else:
            self.compose("up", "--detach")

    def update(self) -> None:
        self.raise_release()
        self.up()

    def restart(self, service: str = "app") -> None:
        """Replaces the containers of a service."""
        if self.is_on_jaco:
            self.jaco("restart", f"{self.name}/{service}", "--recreate", *WAIT)
        else:
            self.compose("up", "--detach", "--force-recreate", "--no-deps", service)

    def restart_in_place(self, service: str) -> None:
        if self.is_on_jaco:
            self.jaco("restart", f"{self.name}/{service}", *WAIT)
        else:
            self.compose("restart", service)

    def stop(self, service: str) -> None:
        if self.is_on_jaco:
            self.jaco("stop", f"{self.name}/{service}", "--yes", *WAIT)
        else:
            self.compose("stop", service)

    def start(self, service: str) -> None:
        """Starts a stopped service in new containers."""
        if self.is_on_jaco:
            self.jaco("start", f"{self.name}/{service}", *WAIT)
        else:
            self.restart(service)

    def move_in(self, *flags: str) -> None:
        self.jaco("deploy", "--move-in", *WAIT, *flags)
        self.is_on_jaco = True

        assert not self.compose("ps", "--quiet").strip(), "the old stack still runs"

    def move_out(self) -> None:
        folder = self.folder.with_name(f"{self.name}-out")
        self.jaco("move-out", str(folder), "--yes")
        assert not self.jaco_containers("app"), "the deployment still runs"

        # The new folder must not depend on the old one.
        shutil.move(self.folder, self.folder.with_name(f"{self.name}-old"))
        self.folder = folder
        self.is_on_jaco = False
        self.up()

    def remove(self) -> None:
        with suppress(AssertionError):
            if (self.folder / "jaco.yaml").exists() or self.folder.name != self.name:
                self.jaco("delete", self.name, "--yes", *WAIT)
        with suppress(AssertionError):
            self.compose("down", "--volumes", "--timeout", "0")
