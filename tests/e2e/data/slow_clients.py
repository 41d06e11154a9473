"""Holds many slow connections to the site www.shop.test, one kind after the other.

Usage: slow_clients.py ADDRESS
"""
import resource
import socket
import ssl
import sys
import time

ADDRESS = sys.argv[1]
TLS = ssl.create_default_context(cafile="roots.pem")
resource.setrlimit(resource.RLIMIT_NOFILE, (8192, 8192))


def frame(kind, flags, stream, data=b""):
    return len(data).to_bytes(3, "big") + bytes([kind, flags]) + stream.to_bytes(4, "big") + data


PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + frame(4, 0, 0)
GET = b"\x82\x87\x04\x06/large\x01\x0dwww.shop.test"
# GET https://www.shop.test/large on each of 128 streams.
STREAMS = PREFACE + b"".join(frame(1, 5, 1 + 2 * index, GET) for index in range(128))
# The same with heads of 60 kB, in which one byte repeats a field of 3,000.
FIELD = b"\x40\x01a\x7f\xb9\x16" + b"a" * 3000
LARGE_HEADS = PREFACE + b"".join(
    frame(1, 5, 1 + 2 * index, GET + (b"" if index else FIELD) + b"\xbe" * 19) for index in range(128)
)
DOWNLOAD = b"GET /large HTTP/1.1\r\nHost: www.shop.test\r\n\r\n"
UNFINISHED_HEAD = b"GET / HTTP/1.1\r\nA: " + b"a" * 60_000

for count, request in [(8, STREAMS), (30, LARGE_HEADS), (600, DOWNLOAD), (1200, UNFINISHED_HEAD)]:
    connections = []
    for _ in range(count):
        try:
            plain = socket.create_connection((ADDRESS, 443), 30)
            connections.append(TLS.wrap_socket(plain, server_hostname="www.shop.test"))
            connections[-1].sendall(request)
        except (ConnectionResetError, BrokenPipeError, ssl.SSLEOFError):
            pass  # The proxy has shed this connection.
    time.sleep(2)
    for connection in connections:
        connection.close()
