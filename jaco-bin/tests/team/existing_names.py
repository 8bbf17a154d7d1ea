"""Turns half of the generated names into existing ones, so that real responses are checked too."""

import os
from typing import Any

import schemathesis  # type: ignore[import-not-found]

EXISTING = {"deployment": "shop", "name": "shop", "service": "web", "volume": "data"}
KINDS = {
    "deployments": "",
    "deployment": "shop",
    "replicas": "",
    "replica": "shop/web",
    "routes": "",
    "route": "shop.example.com",
    "network": "shop/_default",
    "certs": "",
}


def before_call(context: Any, case: Any, kwargs: Any) -> None:
    if not isinstance(case.body, dict):
        return

    # Schemathesis also takes names from responses, and later calls need the deployment.
    if case.path == "/v1/Deploy.Delete":
        if case.body.get("name") == "shop":
            case.body["name"] = "shop.pr-13"
        return

    for field, name in EXISTING.items():
        if isinstance(case.body.get(field), str) and len(case.body[field]) % 2 == 0:
            case.body[field] = name

    # The engine would look for any other image on Docker Hub.
    if isinstance(case.body.get("image"), str):
        case.body["image"] = f"{os.environ['REGISTRY']}/sleep:1"

    kind = case.body.get("kind")
    if isinstance(kind, str) and isinstance(case.body.get("name", ""), str):
        if case.path == "/v1/Deploy.Get":
            case.body["kind"], case.body["name"] = list(KINDS.items())[len(kind) % len(KINDS)]
        else:
            case.body["kind"] = "secret"


schemathesis.hook(before_call)
