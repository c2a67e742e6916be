"""What crosses the loopback interface of a test's own network namespace. Needs root."""
import os
import socket
import struct
import threading

from harness import MIB, expect

ETH_P_ALL, SOL_PACKET, PACKET_STATISTICS, SO_RCVBUFFORCE = 3, 263, 6, 33


class Capture:
    """Every packet of this namespace."""

    def __init__(self):
        self.tap = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(ETH_P_ALL))
        self.tap.setsockopt(socket.SOL_SOCKET, SO_RCVBUFFORCE, 256 * MIB)
        self.tap.bind(("lo", 0))
        self.last, self.packets = os.urandom(16), bytearray()
        self.reader = threading.Thread(target=self.read, daemon=True)
        self.reader.start()

    def read(self):
        while self.last not in (packet := self.tap.recv(MIB)):
            self.packets += packet

    def end(self):
        with self.tap, socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sender:
            sender.sendto(self.last, ("127.0.0.1", 9))
            self.reader.join(60)
            dropped = struct.unpack("II", self.tap.getsockopt(SOL_PACKET, PACKET_STATISTICS, 8))[1]
        expect(not self.reader.is_alive() and not dropped, f"the capture lost packets: {dropped}")
        return bytes(self.packets)
