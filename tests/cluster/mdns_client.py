"""Prints the result of an mDNS query as JSON. It needs Debian's python3-zeroconf, so it runs with /usr/bin/python3.

Usage: mdns_client.py INTERFACE_ADDRESS [--watch] NAME...
A host name maps to its IPv4 addresses, and a service type to the HOST:PORT of its instances.
With --watch, it prints the cached addresses for each line of input, and sends no further queries.
"""

import json
import socket
import sys
import time

from zeroconf import (
    DNSOutgoing,
    DNSQuestion,
    ServiceBrowser,
    Zeroconf,
    current_time_millis,
)

TYPE_A, TYPE_SRV, CLASS_IN = 1, 33, 1
# A responder sends a record at most once per second, so the question is repeated after that.
ROUNDS, ROUND_SECONDS = 2, 1.1


def main(interface, *names):
    client = Zeroconf(interfaces=[interface])
    watch = names[0] == "--watch"
    names = names[1:] if watch else names
    types = [name for name in names if name.startswith("_")]
    hosts = [name for name in names if name not in types]
    for name in types:
        ServiceBrowser(client, f"{name}.", handlers=[lambda **_: None])
    for _ in range(ROUNDS):
        for name in hosts:
            query = DNSOutgoing(0)
            query.add_question(DNSQuestion(f"{name}.", TYPE_A, CLASS_IN))
            client.send(query)
        time.sleep(ROUND_SECONDS)

    def records(name, record_type):
        return client.cache.get_all_by_details(name, record_type, CLASS_IN)

    def addresses(name):
        valid = (record for record in records(f"{name}.", TYPE_A) if not record.is_expired(current_time_millis()))
        return sorted(socket.inet_ntoa(record.address) for record in valid)

    if watch:
        for _ in sys.stdin:
            print(json.dumps({name: addresses(name) for name in hosts}), flush=True)

    found = {name: addresses(name) for name in hosts}
    for name in types:
        instances = [instance for instance in client.cache.names() if instance.endswith(f".{name}.")]
        found[name] = sorted(f"{record.server[:-1]}:{record.port}" for one in instances for record in records(one, TYPE_SRV))
    client.close()
    print(json.dumps(found))


if __name__ == "__main__":
    main(*sys.argv[1:])
