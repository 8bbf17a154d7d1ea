#!/usr/bin/env python3
"""Lists the crates that the programs are made of: an SBOM (CycloneDX) and their licence texts.

    dependencies.py <repository> <output directory>
"""

import json
import pathlib
import subprocess
import sys

repository, output = sys.argv[1], pathlib.Path(sys.argv[2])
target = subprocess.check_output(["rustc", "-vV"], text=True)
target = next(line.split()[1] for line in target.splitlines() if line.startswith("host:"))
command = ["cargo", "metadata", "--format-version", "1", "--locked", "--filter-platform", target]
metadata = json.loads(subprocess.check_output(command, cwd=repository))
packages = {package["id"]: package for package in metadata["packages"]}
nodes = {node["id"]: node for node in metadata["resolve"]["nodes"]}

# List only crates that are linked into the programs, not build or test dependencies.
pending = [id for id, package in packages.items() if package["name"] == "jaco-bin"]
linked = set()
while pending:
    id = pending.pop()
    if id not in linked:
        linked.add(id)
        for dependency in nodes[id]["deps"]:
            if any(kind["kind"] is None for kind in dependency["dep_kinds"]):
                pending.append(dependency["pkg"])

crates = [packages[id] for id in linked if packages[id]["source"]]
crates.sort(key=lambda crate: (crate["name"], crate["version"]))
components = [
    {
        "type": "library",
        "name": crate["name"],
        "version": crate["version"],
        "purl": f"pkg:cargo/{crate['name']}@{crate['version']}",
        "licenses": [{"expression": (crate["license"] or "NOASSERTION").replace("/", " OR ")}],
    }
    for crate in crates
]
bom = {"bomFormat": "CycloneDX", "specVersion": "1.5", "version": 1, "components": components}
(output / "sbom.json").write_text(json.dumps(bom, indent=1) + "\n")

with open(output / "licenses.txt", "w", encoding="utf-8") as text:
    for crate in crates:
        text.write(f"{'=' * 80}\n{crate['name']} {crate['version']}: {crate['license']}\n")
        folder = pathlib.Path(crate["manifest_path"]).parent
        for file in sorted(folder.iterdir()):
            if file.is_file() and file.name.upper().startswith(("LICEN", "COPYING", "NOTICE")):
                text.write(f"\n{file.read_text(encoding='utf-8', errors='replace')}\n")
