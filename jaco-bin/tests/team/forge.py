"""Accepts the commit statuses of all three forges on port 9500 of loopback, and logs each."""

import json
from http.server import BaseHTTPRequestHandler, HTTPServer


class Forge(BaseHTTPRequestHandler):
    def do_POST(self):
        status = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        is_allowed = self.headers["Authorization"] == "Bearer right"
        if is_allowed:
            name = status.get("context") or status["name"]
            print(self.path, name, status["state"], status["target_url"], flush=True)

        self.send_response(201 if is_allowed else 401)
        self.end_headers()


HTTPServer(("127.0.0.1", 9500), Forge).serve_forever()
