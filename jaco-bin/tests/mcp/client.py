"""Uses every tool of `jaco mcp` with the protocol's own SDK: client.py <jaco> <project>."""

import asyncio
import json
import os
import sys
from pathlib import Path

from mcp import Client, StdioServerParameters, stdio_client

JACO, PROJECT = sys.argv[1:]


async def use_every_tool(client):
    unused = {tool.name for tool in (await client.list_tools()).tools}

    async def call(tool, fails=False, **arguments):
        unused.discard(tool)
        result = await client.call_tool(tool, arguments)
        assert result.is_error == fails, result
        return json.loads(result.content[0].text)

    async def deploy(command, fails=False):
        Path(PROJECT, "compose.override.yaml").write_text(
            json.dumps({"services": {"web": {"command": ["sh", "-c", command]}}})
        )
        return await call("apply", fails, plan=(await call("plan"))["plan"])

    assert (await call("validate"))["valid"]
    assert (await deploy("echo first; exec sh /start"))["converged"]
    [replica] = (await call("status", target="web"))["replicas"]
    assert (await call("why", replica=replica["id"]))["state"] == "running"
    assert (await call("top"))["nodes"][0]["hostname"] == "node-1"
    assert (await deploy("echo second; exec sh /start"))["revision"] == 2
    assert (await call("rollback", deployment="web", to=1))["converged"]

    assert "rolled back" in (await deploy("echo no database; exit 3", fails=True))["message"]
    assert (await call("history", deployment="web"))["failed"] == [4]
    assert "exit 3" in str(await call("history", deployment="web", revision=4))
    assert "no database" in str(await call("logs", target="web/web", since="10m"))
    assert "rolled back" in str(await call("doctor"))

    missing = await call("status", fails=True, target="nothing")
    assert (await call("explain", code=missing["code"]))["page"].startswith("#")
    assert not unused, unused


async def main():
    arguments = ["mcp", PROJECT, "--allow-apply"]
    server = StdioServerParameters(command=JACO, args=arguments, env=dict(os.environ))

    async with Client(stdio_client(server)) as client:
        await use_every_tool(client)


asyncio.run(main())
