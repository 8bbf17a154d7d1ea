#!/usr/bin/env python3
"""Runs the tests of jaco-core against a fixed sample of the mutants that `cargo mutants` lists.

The sample consists of the mutants whose descriptions have the lowest hashes. Line numbers do not
count, so it changes only when a sampled function does, or when new code displaces one.

`cargo mutants` itself builds once for each mutant, which takes hours on two cores. This script
builds a copy of the sources once, with each mutant behind a switch. It then runs the tests that
reach a mutant, the fastest first, until one fails.
"""

import hashlib
import json
import os
import re
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parent.parent
WORK = ROOT / "target/mutants"
SOURCES = WORK / "src"

# About 50 of these compile.
SAMPLE_SIZE = 60
REQUIRED_SHARE = 47 / 50

SWITCH = """
pub(crate) fn mutant(number: usize) -> bool {
    use std::sync::{Once, OnceLock};
    static CHOSEN: OnceLock<Option<usize>> = OnceLock::new();
    static REACHED: [Once; 256] = [const { Once::new() }; 256];

    REACHED[number].call_once(|| eprintln!("reached mutant {number};"));
    *CHOSEN.get_or_init(|| std::env::var("JACO_MUTANT").ok()?.parse().ok()) == Some(number)
}
"""


@dataclass(frozen=True)
class Mutant:
    """A statement that runs a mutated copy of a function, and the offset to insert it at."""

    number: int
    name: str
    file: str
    offset: int
    statement: str


@dataclass(frozen=True, order=True)
class PassedTest:
    seconds: float
    command: tuple[str, ...]
    reached: frozenset[int]


def output(*command: str) -> str:
    return subprocess.check_output(command, cwd=ROOT, text=True)


def sample() -> list[tuple[str, Any]]:
    """Returns the description and the JSON of each sampled mutant."""
    tool = WORK / "bin/cargo-mutants"
    if not tool.exists():
        # Another version would list other mutants.
        output("cargo", "install", "cargo-mutants@25.3.1", "--locked", "--debug", f"--root={WORK}")

    listing = (str(tool), "mutants", "--package=jaco-core", "--list")
    names = {re.sub(r":\d+:\d+:", ":", line): line for line in output(*listing).splitlines()}
    ranked = sorted(names, key=lambda name: hashlib.sha256(name.encode()).digest())

    pattern = "|".join(re.escape(names[name]) for name in ranked[:SAMPLE_SIZE])
    selection = (*listing, f"--re=^({pattern})$")
    details = json.loads(output(*selection, "--json"))
    return list(zip(output(*selection).splitlines(), details, strict=True))


def offsets(text: str, span: Any) -> tuple[int, int]:
    lines = text.split("\n")

    def offset(position: dict[str, int]) -> int:
        before = sum(len(line) + 1 for line in lines[: position["line"] - 1])
        return before + position["column"] - 1

    return offset(span["start"]), offset(span["end"])


def with_switch(number: int, name: str, details: Any) -> Mutant:
    text = (ROOT / details["file"]).read_text()
    start, end = offsets(text, details["span"])
    function_start, function_end = offsets(text, details["function"]["span"])
    brace = text.index("{\n", text.index("fn ", function_start))

    body = text[brace:start] + details["replacement"] + text[end:function_end]
    statement = f"\nif crate::mutant({number}) {{ return {body}; }}\n"
    return Mutant(number, name, details["file"], brace + 1, statement)


def write_sources(mutants: list[Mutant]) -> None:
    """Copies the repository. Unchanged files keep their times, so that cargo skips them."""
    for file in output("git", "ls-files", "--cached", "--others", "--exclude-standard").split("\n"):
        copy = SOURCES / file
        copy.parent.mkdir(parents=True, exist_ok=True)
        if (ROOT / file).is_symlink() and not os.path.lexists(copy):
            copy.symlink_to((ROOT / file).readlink())
        if not (ROOT / file).is_file():
            continue

        data = (ROOT / file).read_bytes()
        own = [mutant for mutant in mutants if mutant.file == file]
        for mutant in sorted(own, key=lambda mutant: -mutant.offset):
            text = data.decode()
            data = (text[: mutant.offset] + mutant.statement + text[mutant.offset :]).encode()
        if file == "jaco-core/src/lib.rs":
            data += SWITCH.encode()

        if not copy.exists() or copy.read_bytes() != data:
            copy.write_bytes(data)


def is_cause(mutant: Mutant, error: Any) -> bool:
    """Returns true if a compiler error points into the mutant's statement."""
    statement = mutant.statement.encode()
    start = (SOURCES / mutant.file).read_bytes().index(statement)
    return any(
        span["file_name"] == mutant.file and 0 <= span["byte_start"] - start < len(statement)
        for span in error["spans"]
    )


def build(mutants: list[Mutant]) -> tuple[list[Mutant], list[str]]:
    """Returns the mutants that compile, and the test binaries that contain them."""
    write_sources(mutants)
    command = ["cargo", "test", "--quiet", "--no-run", "--package=jaco-core", "--tests"]
    options = ["--message-format=json", f"--target-dir={WORK / 'target'}"]
    built = subprocess.run(command + options, cwd=SOURCES, stdout=subprocess.PIPE, text=True)

    events = [json.loads(line) for line in built.stdout.splitlines()]
    if built.returncode == 0:
        return mutants, [event["executable"] for event in events if event.get("executable")]

    messages = [event["message"] for event in events if "message" in event]
    errors = [message for message in messages if message["level"] == "error"]
    broken = [mutant for mutant in mutants if any(is_cause(mutant, error) for error in errors)]
    if not broken:
        sys.exit("".join(error["rendered"] for error in errors))

    for mutant in broken:
        print(f"does not compile  {mutant.name}", flush=True)
    return build([mutant for mutant in mutants if mutant not in broken])


def run_test(command: tuple[str, ...], mutant: str = "") -> subprocess.CompletedProcess[bytes]:
    crate = SOURCES / "jaco-core"
    variables = {
        "CARGO_MANIFEST_DIR": str(crate),
        "JACO_MUTANT": mutant,
        "PROPTEST_RNG_SEED": "1",
        "PROPTEST_DISABLE_FAILURE_PERSISTENCE": "true",
        "PROPTEST_MAX_SHRINK_ITERS": "0",
    }
    return subprocess.run(command, cwd=crate, env=os.environ | variables, capture_output=True)


def run_unchanged(command: tuple[str, ...]) -> PassedTest:
    began_at = time.monotonic()
    result = run_test(command)
    if result.returncode != 0:
        sys.exit(f"{command[-1]} fails without a mutant")

    reached = re.findall(rb"reached mutant (\d+);", result.stderr)
    return PassedTest(time.monotonic() - began_at, command, frozenset(map(int, reached)))


def is_caught(mutant: Mutant, tests: list[PassedTest]) -> bool:
    def fails(test: PassedTest) -> bool:
        # A mutant can turn a loop into an endless one.
        limit = ("timeout", str(60 + 10 * test.seconds))
        return run_test(limit + test.command, str(mutant.number)).returncode != 0

    caught = any(fails(test) for test in tests if mutant.number in test.reached)
    print(f"{'caught' if caught else 'MISSED':16}  {mutant.name}", flush=True)
    return caught


def main() -> None:
    mutants = []
    for number, (name, details) in enumerate(sample()):
        # A constant cannot read a switch, and two bodies cannot return the same opaque type.
        if details["function"] and "impl " not in details["function"]["return_type"]:
            mutants.append(with_switch(number, name, details))
        else:
            print(f"has no switch     {name}")

    mutants, binaries = build(mutants)
    commands = [
        (binary, "--nocapture", "--exact", test)
        for binary in binaries
        for test in re.findall(r"(\S+): test", output(binary, "--list"))
    ]

    with ThreadPoolExecutor(os.cpu_count()) as pool:
        tests = sorted(pool.map(run_unchanged, commands))
        caught = sum(pool.map(lambda mutant: is_caught(mutant, tests), mutants))

    print(f"soak mutants caught={caught} of={len(mutants)}")
    sys.exit(caught < REQUIRED_SHARE * len(mutants))


if __name__ == "__main__":
    main()
