"""The clients of the projects in stacks/, which record every acknowledged write."""

import itertools
import os
import re
import shutil
import socket
import threading
import time
from abc import ABC, abstractmethod
from collections.abc import Iterator
from contextlib import contextmanager, suppress

from lab import FAILURES, HERE, TARGET, Lab, Project, poll, run


class Stack(Project, ABC):
    """A copy of the folder in stacks/ that is named after the class."""

    image: str | None = None
    pause_seconds = 0.3

    def __init__(self, lab: Lab) -> None:
        name = type(self).__name__.lower()
        super().__init__(lab, name)
        shutil.copytree(HERE / "stacks" / name, self.folder, dirs_exist_ok=True)
        self.numbers = itertools.count()
        # The time at which each key was acknowledged.
        self.acknowledged: dict[str, float] = {}

        if self.image:
            push = HERE.parent / "apps/push-images.sh"
            self.host.run(push, TARGET / "apps", lab.registry, self.image)

    @abstractmethod
    def store(self, key: str) -> None:
        """Returns once the application has acknowledged the key."""

    @abstractmethod
    def stored(self) -> set[str]:
        """Returns the keys that the application has."""

    def begin(self) -> None:
        self.up()

    def write(self) -> None:
        key = f"key{next(self.numbers)}"
        self.store(key)
        self.acknowledged[key] = time.monotonic()

    def verify(self, step: str) -> None:
        missing = self.acknowledged.keys() - poll(self.stored)
        assert not missing, f"{step} lost {len(missing)} writes: {sorted(missing)[:10]}"
        print(f"{self.name}: {step}: has all {len(self.acknowledged)} writes", flush=True)

    @contextmanager
    def under_writes(self, step: str) -> Iterator[None]:
        """Writes before, during and after a step, then verifies all writes so far."""
        is_done = threading.Event()

        def keep_writing() -> None:
            while not is_done.wait(self.pause_seconds):
                with suppress(*FAILURES):
                    self.write()

        poll(self.write)
        writer = threading.Thread(target=keep_writing)
        writer.start()
        try:
            yield
            poll(self.write)
        finally:
            is_done.set()
            writer.join()

        self.verify(step)


class RabbitMQ(Stack):
    image = "rabbitmq"

    def exchange(self, frames: str, last: str) -> str:
        """Sends STOMP frames, and returns the replies up to the text `last`."""
        login = "CONNECT\nlogin:guest\npasscode:guest\n\n\0"
        replies = ""
        with socket.create_connection((self.host.address, self.port), timeout=5) as connection:
            connection.sendall((login + frames).encode())
            while last not in replies:
                chunk = connection.recv(65536).decode()
                assert chunk, f"connection closed after {replies!r}"
                replies += chunk
        return replies

    def store(self, key: str) -> None:
        frame = f"SEND\ndestination:/queue/keys\npersistent:true\nreceipt:1\n\n{key}\0"
        self.exchange(frame, "RECEIPT\n")

    def stored(self) -> set[str]:
        end = f"end{next(self.numbers)}."
        self.store(end)

        # The messages return to the queue, because this client acknowledges none.
        messages = self.exchange("SUBSCRIBE\ndestination:/queue/keys\nack:client\n\n\0", end)
        return set(re.findall(r"\n(key\d+)\0", messages))


class Mosquitto(Stack):
    """A broker in which each key is a user."""

    image = "mosquitto"
    passwords = "/mosquitto/config/passwords"

    def store(self, key: str) -> None:
        # mosquitto_passwd rewrites its file in place, so a crash could empty it under any tool.
        self.container().shell(
            f"mosquitto_passwd -c -b /tmp/{key} {key} secret; cat /tmp/{key} >>{self.passwords}"
        )

    def stored(self) -> set[str]:
        users = self.container().shell(f"kill -HUP 1; cut -d: -f1 {self.passwords}").split()
        for user in users[-1:]:
            self.container().shell(f"mosquitto_pub -h app -u {user} -P secret -t test -n")
        return set(users)


class Sentinel(Stack):
    image = "redis"
    follows_sentinel = False

    def ask_sentinels(self, command: str) -> list[list[str]]:
        sentinels = self.containers("sentinel")
        assert len(sentinels) == 3, f"{len(sentinels)} Sentinels are running"
        script = f"redis-cli -p 26379 sentinel {command}"
        return [sentinel.shell(script).split() for sentinel in sentinels]

    def master(self) -> str:
        return self.ask_sentinels("get-master-addr-by-name main")[0][0]

    def redis(self, command: str) -> str:
        clients = self.containers("sentinel")
        assert clients, "no Sentinel is running"
        master = self.master() if self.follows_sentinel else "app"
        return clients[0].shell(f"timeout 3 redis-cli -e -h {master} {command}")

    def store(self, key: str) -> None:
        reply = self.redis(f"sadd keys {key}")
        assert reply.strip() == "1", reply

    def stored(self) -> set[str]:
        return set(self.redis("smembers keys").split())

    def check_replicas(self) -> None:
        """Checks that each Sentinel sees two healthy replicas, and each at only one address."""
        script = "redis-cli info server | sed -n s/^run_id://p"
        running = [replica.shell(script).strip() for replica in self.containers("replica")]
        for words in self.ask_sentinels("replicas main"):
            healthy = re.findall(r"runid (\w+) flags slave ", " ".join(words))
            assert sorted(healthy) == sorted(running), f"expected {running}, got {healthy}"

    def check_synchronized(self, service: str) -> None:
        for container in self.containers(service):
            state = container.shell("redis-cli info; redis-cli smembers keys").split()
            expected = {"master_link_status:up", "aof_rewrite_in_progress:0", *self.acknowledged}
            assert expected <= set(state), f"{service} lacks {expected - set(state)}"

    def fail_over(self) -> None:
        poll(self.check_replicas)
        with self.under_writes("restart of the replicas"):
            self.restart("replica")
        self.ask_sentinels("set main down-after-milliseconds 4000")
        poll(self.check_replicas)
        poll(lambda: self.check_synchronized("replica"))

        self.stop("app")
        self.follows_sentinel = True
        poll(self.write)
        # A master with two addresses becomes its own replica only after a few seconds.
        for _ in range(15):
            time.sleep(1)
            self.write()
        self.verify("failover")

        # The compose file makes `app` the master at the next start, so it must catch up.
        self.start("app")
        poll(lambda: self.container().shell(f"redis-cli replicaof {self.master()} 6379"))
        poll(lambda: self.check_synchronized("app"))
        self.ask_sentinels("remove main")
        self.container().shell("redis-cli replicaof no one")
        self.follows_sentinel = False


class Folders(Stack):
    """One service writes private files, and another reads them through the parent folder."""

    def begin(self) -> None:
        for path in ("data", "data/downloads", "data/empty"):
            (self.folder / path).mkdir(mode=0o700)
            os.chown(self.folder / path, 1000, 1000)
        self.up()

    def store(self, key: str) -> None:
        self.container().shell(f"umask 077; echo {key} >/downloads/{key}")

    def stored(self) -> set[str]:
        library = self.container("library")
        modes = library.shell("cd /library; stat -c %u:%g:%a . empty downloads downloads/*")
        assert set(modes.split()) == {"1000:1000:700", "1000:1000:600"}, modes
        return set(library.shell("cat /library/downloads/*").split())


class Files(Stack):
    """A log of keys in each kind of mount that a move copies."""

    logs = ("/named/keys", "/unnamed/keys", "/folder/keys")

    def store(self, key: str) -> None:
        # If both tools ran the service at once, the old container's writes would go missing.
        running = self.containers("app")
        assert running, "no container is running"
        running[0].shell(f"echo {key} | tee -a {' '.join(self.logs)}")

    def stored(self) -> set[str]:
        keys = [set(self.container().shell(f"cat {log}").split()) for log in self.logs]
        return set.intersection(*keys)


class Proxy(Files):
    def begin(self) -> None:
        # The proxy held its ports before JACO was installed.
        self.host.kill_daemon()
        try:
            self.up()
        finally:
            self.host.start_daemon()
        self.lab.wait_until_ready()

    def fetch(self, port: int) -> str:
        url = f"http://{self.host.address}:{port}/"
        return run("curl", "-fsS", "--noproxy", "*", "-m", 3, "-H", "Host: shop.test", url)


class Postgres(Stack):
    image = "postgres"
    pause_seconds = 0.05

    def sql(self, statement: str) -> str:
        # The shortest timeout of psql is two seconds, which would distort the gap.
        socket.create_connection((self.host.address, self.port), timeout=0.2).close()

        url = f"postgresql://postgres:secret@{self.host.address}:{self.port}?connect_timeout=2"
        psql = ["chroot", TARGET / "apps/root", "/usr/lib/postgresql/15/bin/psql"]
        return run(*psql, url, "-XAtc", statement)

    def begin(self) -> None:
        self.up()
        poll(lambda: self.sql("create table if not exists keys (key text)"))

    def store(self, key: str) -> None:
        self.sql(f"insert into keys values ('{key}')")

    def stored(self) -> set[str]:
        return set(self.sql("select key from keys").split())
