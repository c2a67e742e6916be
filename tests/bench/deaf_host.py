"""A host over NVMe/TCP that reads and never looks at what it gets: the kernel throws the bytes away (MSG_TRUNC), and counting them says how
many reads were answered. So it costs a third of what a real one does, and leaves more of the machine to the target.
"""
import os
import random
import select
import socket
import sys
import time
import uuid

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from frontends import nvme_wire as wire  # noqa: E402

READ = 0x02
LBA = 512
KEPT = 16384  # commands, made beforehand and sent again and again
COMMAND_BYTES, PDU_BYTES = 72, 24
DISCARDED = bytearray(4 << 20)  # never written
SO_RCVBUFFORCE = 33  # the kernel widens a socket's buffer by what is copied out of it: nothing


class Stream:
    """One I/O queue."""

    def __init__(self, where, nqn, cntlid, qid, host_id, block_bytes, size_bytes):
        rng, blocks = random.Random(qid), block_bytes // LBA
        self.queue = wire.Queue(where)
        self.queue.socket.setsockopt(socket.SOL_SOCKET, SO_RCVBUFFORCE, len(DISCARDED))
        answer = self.queue.connect(nqn, qid=qid, cntlid=cntlid, entries=128, host_id=host_id)
        assert answer.status == 0, answer
        self.commands = b"".join(self.read_command(cid, rng.randrange(size_bytes // block_bytes) * blocks, blocks)
                                 for cid in range(KEPT))
        self.answer_bytes = PDU_BYTES + block_bytes
        self.queue.socket.sendall(self.commands[:COMMAND_BYTES])
        if not self.queue.receive().flags & wire.SUCCESS:  # then a response of its own follows the data
            self.queue.receive()
            self.answer_bytes += PDU_BYTES
        self.next, self.received_bytes, self.done = 1, 0, 0

    @staticmethod
    def read_command(cid, lba, blocks):
        return wire.pdu(wire.COMMAND, wire.entry(READ, cid, 1, blocks * LBA, cdw=(lba & 0xFFFFFFFF, lba >> 32, blocks - 1)))

    def ask(self, count):
        end = min(self.next + count, KEPT)
        self.queue.socket.sendall(self.commands[self.next * COMMAND_BYTES:end * COMMAND_BYTES])
        count -= end - self.next
        self.next = end % KEPT
        if count:
            self.ask(count)

    def go_on(self):
        self.received_bytes += self.queue.socket.recv_into(DISCARDED, len(DISCARDED), socket.MSG_TRUNC)
        done = self.received_bytes // self.answer_bytes
        if done > self.done:
            self.ask(done - self.done)
        self.done = done


def run(where, nqn, size_bytes, block_bytes, depth, queues, seconds):
    """Random reads; how many were answered."""
    host_id = uuid.uuid4()
    with wire.Queue(where) as admin, select.epoll() as ready:
        cntlid = admin.connect(nqn, host_id=host_id).result & 0xFFFF
        admin.enable()
        streams = {}
        for qid in range(1, queues + 1):
            stream = Stream(where, nqn, cntlid, qid, host_id, block_bytes, size_bytes)
            streams[stream.queue.socket.fileno()] = stream
            ready.register(stream.queue.socket, select.EPOLLIN)
        end = time.monotonic() + seconds
        for stream in streams.values():
            stream.ask(depth)
        while time.monotonic() < end:
            for fd, _ in ready.poll():
                streams[fd].go_on()
        for stream in streams.values():
            stream.queue.socket.close()
        return sum(stream.done for stream in streams.values())
