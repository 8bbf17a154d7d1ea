"""Collects votes in Redis, which it finds by its container name."""

import os

from flask import Flask
from redis import Redis

app = Flask(__name__)
store = Redis("votes-store", decode_responses=True, socket_timeout=5)


@app.get("/")
def list_votes() -> str:
    return "\n".join([f"release {os.environ['RELEASE']}", *store.smembers("votes")])


@app.post("/<voter>")
def vote(voter: str) -> str:
    store.sadd("votes", voter)
    return "counted"
