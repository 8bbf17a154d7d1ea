#!/usr/bin/env -S python3 -B
"""Moves running compose stacks in and out under writes: moves.py [<test>...]

Without arguments, it runs every test except `bench`.
"""

import itertools
import os
import random
import re
import signal
import subprocess
import sys
import time
import traceback
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from typing import TypeVar

from clients import Files, Folders, Mosquitto, Postgres, Proxy, RabbitMQ, Sentinel, Stack
from lab import FAILURES, KEEPS_FAILED, WAIT, Lab, open_lab, poll

# The first words of the notes with which a move announces its steps.
STEPS = ("Copying", "Stopping", "Starting")

S = TypeVar("S", bound=Stack)


@contextmanager
def running(stack: S) -> Iterator[S]:
    is_kept = KEEPS_FAILED
    try:
        stack.begin()
        yield stack
        is_kept = False
    finally:
        if not is_kept:
            stack.remove()


def move_in_and_out(kind: type[Stack], lab: Lab) -> None:
    with running(kind(lab)) as stack:
        with stack.under_writes("move in"):
            stack.move_in()
        with stack.under_writes("crash"):
            stack.container().crash()
        with stack.under_writes("restart"):
            stack.restart()
        with stack.under_writes("update"):
            stack.update()
            stack.container().shell(f'[ "$RELEASE" = {stack.release} ]')

        if isinstance(stack, Sentinel):
            stack.fail_over()

        with stack.under_writes("move out"):
            stack.move_out()


@contextmanager
def moving(stack: Stack, *flags: str) -> Iterator[tuple["subprocess.Popen[str]", Iterator[str]]]:
    """Starts a move, and yields its process and its lines of output."""
    words = ["env", "-C", str(stack.folder), "jaco", "deploy", "--move-in", *flags]
    with subprocess.Popen(
        stack.host.enter() + words,
        env=stack.host.environment,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
    ) as process:
        assert process.stdout
        try:
            yield process, map(str.strip, process.stdout)
        finally:
            process.kill()


def kill_at_each_step(victim: str, lab: Lab) -> None:
    """Interrupts a new move at the first note, another at the second, and so on."""
    for position in itertools.count():
        with running(Files(lab)) as stack, stack.under_writes(f"kill of the {victim}"):
            step = interrupt(stack, victim, position)

            # Whichever stack runs now accepts writes that the next attempt must keep.
            time.sleep(2)
            stack.move_in()

        if step.startswith(STEPS[-1]):
            return


def interrupt(stack: Stack, victim: str, position: int) -> str:
    """Kills the command or the daemon shortly after a note, and returns that note."""
    with moving(stack, *WAIT) as (process, lines):
        lines, transcript = itertools.tee(lines)
        notes = (line for line in lines if line.startswith(STEPS))
        step = next(itertools.islice(notes, position, None), None)
        assert step, "the move ended early:\n" + "\n".join(transcript)

        delay = random.uniform(0, 0.3)
        print(f"{stack.name}: killing the {victim} {delay:.2f} s after {step!r}", flush=True)
        time.sleep(delay)

        if victim == "command":
            process.kill()
            assert process.wait() in (0, -signal.SIGKILL), "\n".join(transcript)
        else:
            stack.host.kill_daemon()
            stack.host.start_daemon()
            stack.lab.wait_until_ready()
            process.communicate(timeout=600)
    return step


def failed_move_restarts_old_stack(lab: Lab) -> None:
    with running(Proxy(lab)) as stack:
        old = stack.container()
        page = poll(lambda: stack.fetch(80))

        # The test cluster has no certificate authority running.
        stack.jaco("init", "--domain", "shop.test=proxy:80")
        manifest = stack.folder / "jaco.yaml"
        text = manifest.read_text().replace("port: 80\n", "port: 80\n    tls: off\n")
        # The image writes its page at each start.
        manifest.write_text(text.replace("name: proxy\n", "name: proxy\n    disposable: [/www]\n"))

        with stack.under_writes("failed move"):
            stack.raise_release()
            with moving(stack, "--timeout", "20s") as (process, lines):
                output = "\n".join(lines)
                assert process.wait() != 0 and STEPS[-1] in output, output

            assert stack.container() == old, "the old container did not start again"
            for port in (80, 443):
                assert poll(partial(stack.fetch, port)) == page, f"port {port} changed its owner"

        # The copies of the first attempt may have writes of their own, so a person must drop them.
        with stack.under_writes("second move"):
            stack.raise_release()
            with moving(stack) as (_, lines):
                for volume in re.findall("jaco volume remove ([^`]+)", "\n".join(lines)):
                    stack.jaco("volume", "remove", volume)
            stack.move_in()
            assert poll(lambda: stack.fetch(80)).startswith("web 1")


def bench(lab: Lab) -> None:
    rows = 1000 * int(os.environ.get("MEGABYTES", 2000))

    with running(Postgres(lab)) as stack:
        # Eight of these rows fill a page of 8 KiB.
        stack.sql(
            "create table ballast as select repeat(md5(number::text), 30)"
            f" from generate_series(1, {rows}) number"
        )
        stack.sql("vacuum freeze")
        stack.sql("checkpoint")
        size = stack.sql("select pg_size_pretty(pg_database_size('postgres'))").strip()

        def down_and_up() -> None:
            stack.compose("down")
            stack.up()

        baseline = longest_gap(stack, "down and up", down_and_up)
        move = longest_gap(stack, "move in", stack.move_in)
        assert int(stack.sql("select count(*) from ballast")) == rows

    print(f"PostgreSQL of {size}, longest gap between acknowledged writes:")
    print(f"  docker compose down and up  {baseline:6.2f} s")
    print(f"  jaco deploy --move-in       {move:6.2f} s")
    print(f"  ratio                       {move / baseline:6.2f}")


def longest_gap(stack: Stack, step: str, work: Callable[[], None]) -> float:
    start = time.monotonic()
    with stack.under_writes(step):
        work()

    times = sorted(instant for instant in stack.acknowledged.values() if instant > start)
    return max(later - earlier for earlier, later in itertools.pairwise(times))


TESTS: dict[str, Callable[[Lab], None]] = {
    "folders": partial(move_in_and_out, Folders),
    "mosquitto": partial(move_in_and_out, Mosquitto),
    "rabbitmq": partial(move_in_and_out, RabbitMQ),
    "sentinel": partial(move_in_and_out, Sentinel),
    "kill-command": partial(kill_at_each_step, "command"),
    "kill-daemon": partial(kill_at_each_step, "daemon"),
    "failed-move": failed_move_restarts_old_stack,
    "bench": bench,
}


def main() -> None:
    names = sys.argv[1:] or [name for name in TESTS if name != "bench"]
    if not set(names) <= TESTS.keys():
        sys.exit(f"the tests are {', '.join(TESTS)}")

    failed = []
    with open_lab("moves") as lab:
        for name in names:
            try:
                TESTS[name](lab)
            except FAILURES:
                traceback.print_exc()
                failed.append(name)

        if failed:
            sys.exit(f"failed: {', '.join(failed)}")
    print(f"passed: {', '.join(names)}")


if __name__ == "__main__":
    main()
