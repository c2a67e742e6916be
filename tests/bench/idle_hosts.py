"""NVMe/TCP associations as Linux keeps them for attached, idle volumes: one to each node, with an admin queue and I/O queues."""
import concurrent.futures
import multiprocessing
import multiprocessing.connection
import os
import time

from frontends import nvme_wire

HOST_CPUS = 16  # plain `nvme connect` asks for an I/O queue for each
KEEP_ALIVE_MS = 5000  # Linux's default; it sends a Keep Alive every half of that
RECONNECT_S = 1  # as `oxbow attach` sets it
CONNECTING = 16  # associations at once, to one node
TIMEOUT_S = 60
GET_LOG_PAGE, IDENTIFY, SET_FEATURES, KEEP_ALIVE, READ = 0x02, 0x06, 0x09, 0x18, 0x02
LOG_ANA, FEATURE_QUEUES = 0x0C, 0x07


def checked(answer: nvme_wire.Answer, what: str) -> nvme_wire.Answer:
    if answer.status:
        raise RuntimeError(f"{what}: NVMe status {answer.status:#x}")
    return answer


def associate(where: tuple[str, int], volume_id: str, is_primary: bool) -> list[nvme_wire.Queue]:
    """Its queues, the admin queue first."""
    nqn = f"nqn.2026-11.dev.oxbow:volume:{volume_id}"
    admin = nvme_wire.Queue(where, TIMEOUT_S)
    controller = checked(admin.connect(nqn, kato_ms=KEEP_ALIVE_MS), "Connect").result & 0xFFFF
    checked(admin.enable(), "enabling the controller")
    checked(admin.command(IDENTIFY, cdw=(1,), read=4096), "Identify")
    checked(admin.command(GET_LOG_PAGE, nsid=0xFFFFFFFF, cdw=(LOG_ANA | 15 << 16,), read=64), "the ANA log")
    wanted = (HOST_CPUS - 1) * 0x10001
    granted = checked(admin.command(SET_FEATURES, cdw=(FEATURE_QUEUES, wanted)), "Number of Queues").result & 0xFFFF
    queues = [admin]
    for qid in range(1, min(granted + 1, HOST_CPUS) + 1):
        queues.append(nvme_wire.Queue(where, TIMEOUT_S))
        checked(queues[-1].connect(nqn, qid, controller, entries=128), "an I/O queue")
    if is_primary:
        checked(queues[1].command(READ, nsid=1, cdw=(0, 0, 7), read=4096), "a read")
    return queues


def associate_at_last(where: tuple[str, int], volume_id: str, is_primary: bool) -> list[nvme_wire.Queue]:
    deadline_s = time.monotonic() + TIMEOUT_S
    while True:
        try:
            return associate(where, volume_id, is_primary)
        except (OSError, RuntimeError, nvme_wire.Closed):
            if time.monotonic() > deadline_s:
                raise
        time.sleep(RECONNECT_S)


def keep_alive(associations: list[list[nvme_wire.Queue]]) -> None:
    for admin, cid in [(queues[0], queues[0].start(KEEP_ALIVE)) for queues in associations]:
        checked(admin.end(cid), "Keep Alive")


def hold(where: tuple[str, int], volumes: list[tuple[str, bool]], pipe: multiprocessing.connection.Connection) -> None:
    """Reports the number of connections, or an error; then keeps them until the node or the parent goes away."""
    os.nice(5)  # real hosts have their own CPUs
    try:
        with concurrent.futures.ThreadPoolExecutor(CONNECTING) as pool:
            pending = [pool.submit(associate_at_last, where, *volume) for volume in volumes]
            while concurrent.futures.wait(pending, KEEP_ALIVE_MS / 2000).not_done:
                keep_alive([future.result() for future in pending if future.done()])
        associations = [future.result() for future in pending]
        pipe.send(sum(map(len, associations)))
        next_s = time.monotonic()
        while not pipe.poll(max(0, next_s - time.monotonic())):
            next_s += KEEP_ALIVE_MS / 2000
            keep_alive(associations)
    except (OSError, RuntimeError, nvme_wire.Closed) as why:
        pipe.send(f"{type(why).__name__}: {why}")


class Hosts:
    """One process for each node, because one would run out of descriptors. Volume i has node i % len(addresses) as its primary."""

    def __init__(self, addresses: list[str], volume_ids: list[str]) -> None:
        self.processes, self.pipes = [], []
        for index, address in enumerate(addresses):
            host, port = address.rsplit(":", 1)
            volumes = [(volume_id, i % len(addresses) == index) for i, volume_id in enumerate(volume_ids)]
            ours, theirs = multiprocessing.Pipe()
            self.processes.append(multiprocessing.Process(target=hold, args=((host, int(port)), volumes, theirs), daemon=True))
            self.processes[-1].start()
            theirs.close()
            self.pipes.append(ours)

    def wait_connected(self) -> None:
        for said in [pipe.recv() for pipe in self.pipes]:
            if isinstance(said, str):
                raise RuntimeError(f"a host could not connect: {said}")

    def check_connected(self) -> None:
        for pipe in self.pipes:
            if pipe.poll():
                raise RuntimeError(f"a host lost its connection: {pipe.recv()}")

    def __enter__(self) -> "Hosts":
        return self

    def __exit__(self, *_: object) -> None:
        for process in self.processes:
            process.kill()
            process.join()
