"""A client of a published port: ports_client.py <greet|hold|relay> <address> <port> [file]."""

import os
import smtplib
import socket
import sys
import time

command, address, port = sys.argv[1:4]

if command == "relay":
    with smtplib.SMTP(address, int(port), "client.test", timeout=30) as mail:
        mail.helo()
        mail.mail("sender@client.test")
        print(mail.rcpt("recipient@foreign.test"))
    sys.exit()

connection = socket.create_connection((address, int(port)), timeout=30)
lines = connection.makefile()
print(lines.readline())

while command == "hold" and not os.path.exists(sys.argv[4]):
    time.sleep(0.1)
    connection.sendall(b"echo\n")
    assert lines.readline() == "echo\n", "the connection has ended"
