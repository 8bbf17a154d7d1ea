#!/usr/bin/env -S python3 -B
"""Runs generated projects under docker compose and JACO: soak.py <first seed> <count>

A seed yields a project and its steps. Each tool gets its own copy of the project. Between steps,
every service writes to each of its mounts and to /tmp, which is outside them. JACO's containers
must then see every line, owner and mode that those of docker compose see.

The seeds of a batch run concurrently and share one reboot. A seed does not depend on its batch.
"""

import json
import os
import random
import sys
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

from lab import FAILURES, KEEPS_FAILED, Lab, Project, open_lab, poll

# Each seed takes up to two of the engine's 30 default subnets.
BATCH = 10
# The source of each kind of mount. Its target is /mnt/<kind>.
SOURCES = {
    "volume": "volume",
    "named": "named",
    "external": "external",
    "unnamed": "",
    "missing": "./missing",
    "empty": "./empty",
    "text": "./text",
    "binary": "./binary",
    "file": "./file.txt",
    "outer": "./outer",
    "inner": "./outer/inner",
    "host": "/srv/{project}",
    "host-inner": "/srv/{project}/inner",
}
OVERLAPS = {"outer": "inner", "inner": "outer", "host": "host-inner", "host-inner": "host"}
# Docker creates these for root, so other users cannot write to them.
ROOT_ONLY = ("volume", "named", "external", "unnamed", "missing")

LIST = """
find /mnt/* /tmp/* -exec stat -c '%n %u:%g %a' {} + 2>/dev/null || true
grep -r '^line' /mnt /tmp || true
"""
WRITE = """
umask 077
for path in /mnt/* /tmp; do
    if [ -d $path ]; then
        echo $line >$path/$line
        path=$path/log
    fi
    echo $line >>$path
done
"""
# The first write turns the copy of a bind into data, so each kind of write must come first at times.
FIRST_WRITES = {
    "file": WRITE,
    "folder": "\nfor path in /mnt/*; do [ -f $path ] || mkdir $path/$line; done\n",
    "mode": "\nchmod g+w /mnt/*\n",
}


@dataclass
class Service:
    name: str
    mounts: list[str]
    restart: str | None
    # The compose key that gives the container a name, if any.
    naming: str | None


@dataclass
class Plan:
    user: str | None
    services: list[Service]
    # Each step has the name of the service that it applies to.
    steps: list[tuple[str, str]]
    first_write: str


def generate(seed: int) -> Plan:
    dice = random.Random(seed)
    user = dice.choice([None, None, None, "1000:1000", "app"])
    kinds = [kind for kind in SOURCES if not user or kind not in ROOT_ONLY]

    services: list[Service] = []
    for name in ["app", "worker"][: dice.choice([1, 1, 2])]:
        mounts = dice.sample(kinds, dice.randint(1, 3))
        if services:
            shared = dice.choice(services[0].mounts)
            mounts[0] = OVERLAPS.get(shared, shared)
        restart = dice.choice([None, "always", "unless-stopped", "on-failure", "no"])
        naming = dice.choice([None, None, "hostname", "container_name"])
        services.append(Service(name, sorted(set(mounts)), restart, naming))

    steps = dice.sample(["crash", "restart", "replace", "update", "stop", "reboot"], 2)
    if dice.random() < 0.25:
        steps.insert(0, "move in")
    targeted = [(step, dice.choice(services).name) for step in steps]
    return Plan(user, services, targeted, dice.choice(list(FIRST_WRITES)))


def create_files(project: Project, plan: Plan) -> None:
    kinds = {kind for service in plan.services for kind in service.mounts}
    owner = 1000 if plan.user else 0

    def create(path: Path, content: bytes | None = None) -> None:
        if content is None:
            path.mkdir(mode=0o750)
        else:
            path.write_bytes(content)
            path.chmod(0o640)
        os.chown(path, owner, owner)

    for folder in ("empty", "text", "binary", "outer", "outer/inner"):
        create(project.folder / folder)
    create(project.folder / "text/log", b"line-initial\n")
    create(project.folder / "file.txt", b"line-initial\n")
    create(project.folder / "binary/image", bytes(range(256)))

    # A new deployment may start on any host. A stack that moves in has its data on the first.
    for host in project.lab.hosts if project.is_on_jaco else [project.host]:
        create(host.srv / project.name)
        create(host.srv / project.name / "inner")
        if "external" in kinds:
            host.request("POST", "/volumes/create", {"Name": f"{project.name}-external"})

    volumes = {
        "volume": {},
        "named": {"name": f"{project.name}-named"},
        "external": {"name": f"{project.name}-external", "external": True},
    }
    document = {
        "services": {service.name: describe(project, plan, service) for service in plan.services},
        "volumes": {kind: volume for kind, volume in volumes.items() if kind in kinds},
    }
    (project.folder / "compose.yaml").write_text(json.dumps(document, indent=2))


def describe(project: Project, plan: Plan, service: Service) -> dict[str, Any]:
    mounts = [f"{SOURCES[kind]}:/mnt/{kind}".lstrip(":") for kind in service.mounts]
    keys = {
        "image": "${REGISTRY}/sleep:1",
        "stop_signal": "SIGKILL",
        "environment": {"RELEASE": "${RELEASE}"},
        "volumes": [mount.format(project=project.name) for mount in mounts],
        "user": plan.user,
        "restart": service.restart,
    }
    if service.naming:
        keys[service.naming] = f"my-{project.name}-{service.name}"
    return {key: value for key, value in keys.items() if value}


class Trial:
    """The run of one seed."""

    def __init__(self, lab: Lab, seed: int) -> None:
        self.seed = seed
        self.plan = generate(seed)
        self.reference = Project(lab, f"compose{seed}")
        self.subject = Project(lab, f"jaco{seed}")
        self.projects = (self.reference, self.subject)
        self.remaining = list(self.plan.steps)
        self.step = "deploy"
        self.has_failed = False

    def attempt(self, phase: Callable[["Trial"], None]) -> None:
        try:
            phase(self)
        except FAILURES as error:
            print(f"seed {self.seed} failed at {self.step}: {error}\n  {self.plan}", flush=True)
            self.has_failed = True
            self.remaining.clear()

        if not self.remaining and not (self.has_failed and KEEPS_FAILED):
            for project in self.projects:
                project.remove()

    def before_reboot(self) -> None:
        self.subject.is_on_jaco = self.remaining[0][0] != "move in"
        for project in self.projects:
            create_files(project, self.plan)

        self.reference.up()
        try:
            self.subject.up()
        except AssertionError as refusal:
            # Copying a folder with data needs the user's consent.
            if "--move-in" not in str(refusal):
                raise
            self.subject.move_in()
        self.write_and_compare(FIRST_WRITES[self.plan.first_write])

        while self.remaining and self.remaining[0][0] != "reboot":
            self.take_step()

    def after_reboot(self) -> None:
        while self.remaining:
            self.take_step()

    def take_step(self) -> None:
        self.step, name = self.remaining.pop(0)
        services = {service.name: service for service in self.plan.services}

        for project in self.projects:
            match self.step:
                case "move in" if project is self.subject:
                    project.move_in()
                case "move in":
                    project.compose("up", "--detach", "--force-recreate")
                case "crash":
                    project.container(name).crash()
                    revive(project, services[name])
                case "reboot":
                    for service in services.values():
                        revive(project, service)
                case "restart":
                    project.restart_in_place(name)
                case "replace":
                    project.restart(name)
                case "update":
                    project.update()
                case "stop":
                    project.stop(name)
                    project.start(name)

        self.write_and_compare(WRITE)

    def write_and_compare(self, write: str) -> None:
        for service in self.plan.services:
            script = f"line=line-{service.name}-{len(self.remaining)}{write}{LIST}"
            expected, found = (
                set(poll(partial(project.container, service.name)).shell(script).splitlines())
                for project in self.projects
            )
            assert expected <= found, (
                f"{self.subject.name}/{service.name} lacks {sorted(expected - found)}, "
                f"and has {sorted(found - expected)} instead"
            )


def revive(project: Project, service: Service) -> None:
    """Starts a killed service if its restart policy leaves that to the user."""
    if service.restart == "no" and project.is_on_jaco:
        # A wait is for the entire deployment, whose other service may still be down.
        project.jaco("restart", f"{project.name}/{service.name}", "--no-wait")
    elif service.restart in (None, "no") and not project.is_on_jaco:
        project.compose("start", service.name)


def main() -> None:
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    first, count = map(int, sys.argv[1:])
    seeds = range(first, first + count)

    failed = []
    with open_lab("soakcompose") as lab, ThreadPoolExecutor(BATCH) as pool:
        for offset in range(0, count, BATCH):
            trials = [Trial(lab, seed) for seed in seeds[offset : offset + BATCH]]
            list(pool.map(partial(Trial.attempt, phase=Trial.before_reboot), trials))

            if waiting := [trial for trial in trials if trial.remaining]:
                lab.reboot()
                list(pool.map(partial(Trial.attempt, phase=Trial.after_reboot), waiting))

            failed += [trial.seed for trial in trials if trial.has_failed]
            print(f"{offset + len(trials)} of {count} seeds, {len(failed)} failed", flush=True)
            if failed and KEEPS_FAILED:
                break

        if failed:
            sys.exit(f"failed seeds: {failed}")


if __name__ == "__main__":
    main()
