#!/usr/bin/env python3
"""Selects logs from a folder that capture.rs wrote, and prints each as JSON: [name, entries]."""

import json
import re
import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

Log = list[dict[str, Any]]

# A payload is JSON inside a string: after one of these prefixes, or under one of these keys.
PREFIX = re.compile(r"@extension:|@update:|@images:|jaco\.finding:")
KEY = re.compile(r"jaco=.*|jaco\.extras|jaco\.restore")

# These tests change the records that a state keeps in payloads, so each contributes a log.
ALWAYS = re.compile(
    r"hook|canar|undo|preview|image_updates|::updates|state_formats|pipelines|restores|losses"
)
# These tests fill the state up to a limit, and would double the time of a replay.
NEVER = re.compile(r"exhausted_subnet_pool|validated_and_limited")

MAX_ENTRY_BYTES = 20_000
ENTRIES_AFTER_DAMAGE = 8

DAMAGES: dict[str, Callable[[str], str]] = {
    "truncated": lambda payload: payload[:-1],
    "with an unknown name": lambda payload: payload.replace('"', '"later_', 1),
    "with an unknown field": lambda payload: re.sub(
        r'\{(?="\w+":[^{}]*\})', '{"later":1,', payload, count=1
    ),
}


def read_logs(path: Path) -> Iterator[Log]:
    """Yields the logs of one test. The index falls when it creates or clones a cluster."""
    log: Log = []
    for line in path.read_text().splitlines():
        if len(line) > MAX_ENTRY_BYTES:
            break

        step = json.loads(line)
        step["features"] = features(step)
        index = step["entry"]["index"]
        if log and index <= log[-1]["entry"]["index"]:
            yield log
            log = [earlier for earlier in log if earlier["entry"]["index"] < index]
        log.append(step)

    yield log


def map_payloads(value: Any, change: Callable[[str, str], str], key: str = "") -> Any:
    """Returns a copy in which each payload is replaced by change(its prefix or key, payload)."""
    if isinstance(value, dict):
        return {name: map_payloads(item, change, name) for name, item in value.items()}
    if isinstance(value, list):
        return [map_payloads(item, change) for item in value]
    if not isinstance(value, str):
        return value

    if prefix := PREFIX.match(value):
        return prefix[0] + change(prefix[0], value[prefix.end() :])
    return change(key, value) if KEY.fullmatch(key) else value


def payload_kind(marker: str, payload: str) -> str:
    """Returns a name such as `@update:promote`."""
    word = re.search(r'"(?!revision"|step")([a-z_]+)"', payload)
    return f"{marker} {word[1]}" if word else marker


def payload_kinds(entry: Any) -> list[str]:
    kinds = []

    def collect(marker: str, payload: str) -> str:
        kinds.append(payload_kind(marker, payload))
        return payload

    map_payloads(entry, collect)
    return kinds


def paths(value: Any, depth: int) -> Iterator[str]:
    """Yields the paths of the keys in a JSON value, without keys that look like names."""
    if isinstance(value, list):
        for item in value:
            yield from paths(item, depth)
    elif isinstance(value, dict) and depth > 0:
        for key, item in value.items():
            if re.fullmatch("[a-z_]{4,}", key):
                yield key
                yield from (f"{key}.{path}" for path in paths(item, depth - 1))


def features(step: dict[str, Any]) -> set[str]:
    """Describes what an entry exercises: its shape, its result and its audit events."""
    command = step["entry"]["proposal"]["command"]
    name = command if isinstance(command, str) else next(iter(command))

    shapes = [name, *paths(command, 4), *payload_kinds(command)]
    events = [f"{name} {event['type']} {sorted(event['payload'])}" for event in step["events"]]
    return {f"{shape} {step['error']}" for shape in shapes + events}


def damaged_copies(entries: Log, position: int, kind: str) -> Iterator[tuple[str, Log]]:
    """Yields logs in which one payload is damaged, or reaches a cluster in state format 1."""
    entries = entries[: position + 1 + ENTRIES_AFTER_DAMAGE]

    for name, damage in DAMAGES.items():

        def change(marker: str, payload: str) -> str:
            return damage(payload) if payload_kind(marker, payload) == kind else payload

        copy = list(entries)
        copy[position] = map_payloads(entries[position], change)
        if copy != entries:
            yield name, copy

    text = re.sub(r'"version": "0\.\d+\.\d+"', '"version": "0.1.0"', json.dumps(entries))
    yield "in format 1", json.loads(text)


def main() -> None:
    files = sorted(path for path in Path(sys.argv[1]).iterdir() if not NEVER.search(path.name))
    logs = [(path.name, log) for path in files for log in read_logs(path)]
    seen: set[str] = set()
    damaged: set[str] = set()

    for name, log in sorted(logs, key=lambda named: len(named[1])):
        shown = {feature for step in log for feature in step["features"]}
        if name.startswith("scenario") or ALWAYS.search(name):
            shown.add(name)
        if not log or shown <= seen:
            continue

        seen |= shown
        entries = [step["entry"] for step in log]
        print(json.dumps([name, entries]))

        for position, step in enumerate(log):
            # The scenario `junk` is damaged already.
            if step["error"] or "junk" in name:
                continue

            for kind in sorted(set(payload_kinds(step["entry"])) - damaged):
                damaged.add(kind)
                for damage, copy in damaged_copies(entries, position, kind):
                    print(json.dumps([f"{name}, {kind} {damage}", copy]))


if __name__ == "__main__":
    main()
