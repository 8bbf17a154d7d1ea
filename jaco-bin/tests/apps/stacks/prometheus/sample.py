"""Prints the body of a remote write request with one sample: pushed{key="<argument>"} 1."""

import struct
import sys
import time


def varint(number: int) -> bytes:
    if number < 0x80:
        return bytes([number])
    return bytes([number & 0x7F | 0x80]) + varint(number >> 7)


def field(number: int, content: bytes) -> bytes:
    """Encodes a protobuf field that has a length."""
    return bytes([number << 3 | 2]) + varint(len(content)) + content


def label(name: str, value: str) -> bytes:
    return field(1, field(1, name.encode()) + field(2, value.encode()))


sample = b"\x09" + struct.pack("<d", 1) + b"\x10" + varint(int(time.time() * 1000))
request = field(1, label("__name__", "pushed") + label("key", sys.argv[1]) + field(2, sample))

# A Snappy block that consists of one literal.
sys.stdout.buffer.write(varint(len(request)) + bytes([60 << 2, len(request) - 1]) + request)
