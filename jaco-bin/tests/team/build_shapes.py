"""Compares the flags that `jaco deploy` passes to buildx with `docker compose build --print`."""

import json
import os
import shutil
import subprocess
import sys
from pathlib import Path

SHAPES = """
build: .
build: ./app/
build: {}
build: {context: app, dockerfile: docker/Dockerfile.prod}
build: {context: app, dockerfile: ../Dockerfile}
build: {dockerfile_inline: "FROM scratch"}
build: {args: {A: "1", B: 2, C: "a=b c"}}
build: {args: [A=1, "B=x=y"]}
build: {args: {FILE: null, EMPTY: "", UNSET: null}}
build: {args: [FILE, SHELL_ONLY, BOTH, UNSET, SHELL_TOO=]}
build: {args: {URL: "https://${FILE}/", FALLBACK: "${UNSET:-x}"}}
build: {target: "${UNSET:-production}"}
build: ., platform: linux/arm64
build: {platforms: [linux/arm/v7]}
build: {labels: {a: b, c: ""}}
build: {labels: [a=b]}
build: {network: none}
build: {extra_hosts: ["db:10.0.0.1", "api=10.0.0.2"]}
build: {extra_hosts: {db: 10.0.0.1}}
build: {cache_from: [app:cache, "type=local,src=c"], cache_to: [type=inline]}
build: {pull: true, no_cache: true}
build: {no_cache_filter: [test]}
build: {shm_size: 128m}
build: {ulimits: {nofile: {soft: 100, hard: 200}}}
build: {additional_contexts: {shared: ./app, base: "docker-image://base:1"}}
build: {additional_contexts: [shared=app]}
build: {secrets: [key, {source: token, target: npm}]}
build: {ssh: [default]}
build: {entitlements: [network.host], privileged: true}
extends: {file: app/base.yaml, service: base}, build: {args: [B=own]}
extends: {file: app/base.yaml, service: plain}
""".strip().splitlines()

FILES = {
    "jaco.yaml": "{deployment: shop, environment: .env}",
    ".env": "FILE=from-file\nBOTH=from-file\n",
    "key": "from-key",
    "app/base.yaml": "services: {plain: {build: .}, base: {build: "
    "{context: ., args: {A: base, B: base}, additional_contexts: {up: ..}}}}",
    "bin/docker": f"""#!{sys.executable}
import json, os, sys
if "build" not in sys.argv:
    os.execv({shutil.which("docker")!r}, sys.argv)
inline = sys.stdin.read() if "-" in sys.argv else None
sys.argv[-1] = os.path.realpath(sys.argv[-1])
json.dump([sys.argv[2:], dict(os.environ), inline], open("call.json", "w"))
sys.exit(1)
""",
}
SECRETS = "secrets: {key: {file: key}, token: {environment: FILE}}"
SHELL = {**os.environ, "SHELL_ONLY": "shell", "SHELL_TOO": "shell", "BOTH": "shell"}

# The flag of buildx for each key of the printed plan, where the two differ.
FLAGS = {
    "args": "build-arg",
    "contexts": "build-context",
    "dockerfile": "file",
    "entitlements": "allow",
    "extra-hosts": "add-host",
    "labels": "label",
    "platforms": "platform",
    "ulimits": "ulimit",
}

Inputs = set[tuple[str, str]]


def secret(text: str, variables: dict[str, str]) -> str:
    fields = dict(field.split("=") for field in text.split(","))
    value = Path(fields["src"]).read_text() if "src" in fields else variables[fields["env"]]
    return f"{fields['id']}={value}"


def of_compose(program: str, platform: str) -> Inputs:
    plan = subprocess.check_output([program, "build", "--print"], env=SHELL)
    target = {"platforms": [platform], **json.loads(plan)["target"]["web"]}

    inputs: Inputs = set()
    for key, value in target.items():
        if isinstance(value, dict):
            value = [f"{name}={item}" for name, item in value.items()]
        for item in value if isinstance(value, list) else [str(value)]:
            if key == "secret":
                item = secret(item, {"FILE": "from-file"})
            if key not in ("tags", "output") and not item.startswith("com.docker.compose."):
                inputs.add((FLAGS.get(key, key), item.rstrip("=") if key == "ssh" else item))
    return inputs


def of_jaco() -> Inputs:
    Path("call.json").unlink(missing_ok=True)
    variables = {**SHELL, "PATH": f"{Path.cwd()}/bin:{SHELL['PATH']}"}
    command = ["jaco", "deploy"]
    result = subprocess.run(command, env=variables, capture_output=True, check=False)
    assert Path("call.json").exists(), result.stderr.decode()
    words, variables, inline = json.loads(Path("call.json").read_text())

    context = os.path.abspath(words[-1])
    file = words[words.index("--file") + 1] if "--file" in words else f"{context}/Dockerfile"
    inputs = {("context", context), ("dockerfile-inline", inline) if inline else ("file", os.path.abspath(file))}

    for word in words:
        flag, _, value = word[2:].partition("=")
        if not word.startswith("--") or flag in ("load", "metadata-file", "tag", "file"):
            continue
        if flag == "build-arg" and "=" not in value:
            value += "=" + variables[value]
        elif flag == "build-context" and "://" not in value:
            name, path = value.split("=")
            value = f"{name}={os.path.abspath(path)}"
        elif flag == "add-host":
            value = value.replace(":", "=", 1)
        elif flag == "secret":
            value = secret(value, variables)
        inputs.add((flag, value or "True"))
    return inputs


def main() -> None:
    for name, text in FILES.items():
        Path(name).parent.mkdir(exist_ok=True)
        Path(name).write_text(text)
    Path("bin/docker").chmod(0o755)
    platform = subprocess.check_output(["docker", "version", "--format=linux/{{.Server.Arch}}"], text=True)

    equal = 0
    for shape in SHAPES:
        Path("compose.yaml").write_text(f"services: {{web: {{{shape}}}}}\n{SECRETS}\n")
        expected, got = of_compose(sys.argv[1], platform.strip()), of_jaco()
        equal += expected == got
        if expected != got:
            print(f"{shape}: lacks {expected - got}, adds {got - expected}")

    print(f"{equal} of {len(SHAPES)} shapes have the same inputs")
    sys.exit(equal != len(SHAPES))


main()
