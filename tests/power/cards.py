"""Network cards of machines that are off: a UDP listener that takes magic packets, and switches on whom they are for."""

import socket
import struct
import threading

from nut import wait

# Linux's option for receive times, which Python's socket module does not name.
SO_TIMESTAMP = 29
TIMEVAL = struct.Struct("ll")


def address(name):
    """The hardware address that stands for a node of one letter."""
    return f"02:00:00:00:00:{ord(name):02x}"


class Cards:
    def __init__(self):
        self.socket = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        # The kernel's times do not depend on when the listening thread runs.
        self.socket.setsockopt(socket.SOL_SOCKET, SO_TIMESTAMP, 1)
        self.socket.bind(("127.0.0.1", 0))
        self.place = "127.0.0.1:%d" % self.socket.getsockname()[1]
        # When each was called first, by hardware address.
        self.called = {}
        # What switches a machine on, by hardware address; once.
        self.switches = {}
        self.wrong = []
        threading.Thread(target=self._listen, daemon=True).start()

    def _listen(self):
        while True:
            packet, [(_, _, received)], _, _ = self.socket.recvmsg(2000, socket.CMSG_SPACE(TIMEVAL.size))
            if packet == b"end":
                return
            card = packet[6:12]
            if packet != b"\xff" * 6 + card * 16:
                self.wrong.append(packet)
                continue
            card = card.hex(":")
            seconds, microseconds = TIMEVAL.unpack(received)
            self.called.setdefault(card, seconds + microseconds / 1e6)
            switch = self.switches.pop(card, None)
            if switch:
                switch()

    def starts(self, node, *arguments):
        """The node's process is started when its machine is called."""
        self.switches[address(arguments[1])] = lambda: node.start(*arguments, wait=False)

    def wait(self, name, seconds=60):
        """Waits until a machine is called; answers when that was."""
        return wait(lambda: self.called.get(address(name)), f"{name} is called", seconds)

    def end(self):
        assert not self.wrong, self.wrong
        self.socket.sendto(b"end", self.socket.getsockname())
