"""Starts COUNT downloads of URL, stops reading, and prints the resident KiB of process PID.

Stalled clients are the worst case for memory, because every send buffer is full.
"""

import pathlib
import resource
import socket
import ssl
import sys
import time
import urllib.parse

url, count, pid, ca = sys.argv[1:]
url = urllib.parse.urlsplit(url)
resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
context = ssl.create_default_context(cafile=ca)
clients = []
for _ in range(int(count)):
    client = socket.socket()
    client.settimeout(60)
    # With loopback's 64 KiB segments, the kernel would buffer gigabytes.
    client.setsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG, 1460)
    client.connect((url.hostname, url.port))
    if url.scheme == "https":
        client = context.wrap_socket(client, server_hostname=url.hostname)
    client.sendall(f"GET {url.path} HTTP/1.1\r\nHost: bench\r\n\r\n".encode())
    clients.append(client)
for client in clients:
    assert client.recv(4096).startswith(b"HTTP/1.1 200")
time.sleep(2)
print(pathlib.Path(f"/proc/{pid}/status").read_text().split("VmRSS:")[1].split()[0])
