"""The servers behind a company's proxy: git over HTTPS on 8443, and a chat and a download on 8099.

usage: outside.py <folder with the repositories> <certificate> <key>
"""

import os
import ssl
import subprocess
import sys
import threading
from base64 import b64encode
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

FOLDER, CERTIFICATE, KEY = sys.argv[1:]


class Server(BaseHTTPRequestHandler):
    def body(self):
        return self.rfile.read(int(self.headers.get("Content-Length", 0)))

    def respond(self, status, rest=b"\r\n"):
        """Sends the output of a CGI program: header lines, an empty line, and the body."""
        length = len((b"\r\n" + rest).partition(b"\r\n\r\n")[2])
        self.wfile.write(b"HTTP/1.0 %d Done\r\nContent-Length: %d\r\n%s" % (status, length, rest))


class Git(Server):
    def do_GET(self):
        if self.headers["Authorization"] != "Basic " + b64encode(b"ci:token").decode():
            return self.respond(401)

        path, _, query = self.path.partition("?")
        request = {
            "PATH": os.environ["PATH"],
            "GIT_PROJECT_ROOT": FOLDER,
            "GIT_HTTP_EXPORT_ALL": "1",
            "GIT_PROTOCOL": self.headers.get("Git-Protocol", ""),
            "PATH_INFO": path,
            "QUERY_STRING": query,
            "REQUEST_METHOD": self.command,
            "CONTENT_TYPE": self.headers.get("Content-Type", ""),
        }
        backend = ["git", "http-backend"]
        self.respond(200, subprocess.check_output(backend, input=self.body(), env=request))

    do_POST = do_GET


class Web(Server):
    def do_GET(self):
        self.respond(200, b"\r\ndownloaded\n")

    def do_POST(self):
        with open(f"{FOLDER}/chat", "ab") as chat:
            chat.write(self.body())
        self.respond(200)


context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
context.load_cert_chain(CERTIFICATE, KEY)
git = ThreadingHTTPServer(("", 8443), Git)
git.socket = context.wrap_socket(git.socket, server_side=True)

threading.Thread(target=git.serve_forever).start()
ThreadingHTTPServer(("", 8099), Web).serve_forever()
