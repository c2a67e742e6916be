#!/usr/bin/python3
"""Encrypted volumes in a real Linux 6.12: LUKS containers as Longhorn makes them, and Oxbow's own encryption, through the CSI driver.

    tests/kubernetes/csi_encryption_test.py [NAME ...]       only the tests whose names contain NAME

Needs root, cryptsetup and the guest kernel (tests/guest.py); without them it is skipped. The daemon and the driver run in the guest.
"""
import contextlib
import glob
import os
import pathlib
import subprocess
import sys

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import guest  # noqa: E402
import harness  # noqa: E402
from attach.attach_kernel_test import GuestHost  # noqa: E402
from encryption import BLOCK, OLD, keys_put, marked, read, write  # noqa: E402
from harness import MIB, expect  # noqa: E402
from kubernetes import csi_test  # noqa: E402
from kubernetes.csi_test import DISK, FILES, Driver, Pod, create  # noqa: E402

PASSPHRASE = "p\u00e4ss phrase, with its line end\n"


def pairs(**entries):
    return [{"key": key, "value": value} for key, value in entries.items()]


SECRET = pairs(CRYPTO_KEY_VALUE=PASSPHRASE, CRYPTO_KEY_PROVIDER="secret", CRYPTO_KEY_CIPHER="aes-xts-plain64")


@contextlib.contextmanager
def driver():
    with harness.scratch_dir() as directory:
        keys_put(f"{directory}/key", OLD)
        with harness.running_daemon(directory, "--init-pool", f"{directory}/pool,128M", "--nvme", "tcp:127.0.0.1:4420",
                                    "--master-key-file", f"{directory}/key") as daemon:
            it = Driver(directory, daemon, GuestHost(directory, daemon.socket))
            it.start()
            try:
                yield it
            finally:
                it.kill()
            it.host.expect_nothing("in the end")
            expect(not glob.glob("/sys/block/dm-*"), "a mapping is left")
            expect(PASSPHRASE.strip() not in pathlib.Path(directory, "csi.log").read_text(encoding="utf-8"), "the passphrase was logged")


def run(*words, **more):
    subprocess.run(words, check=True, capture_output=True, env={**os.environ, "DM_DISABLE_UDEV": "1"}, **more)


def container(it, name, fill):
    """A volume as Longhorn's driver formats it, but with a cheap key derivation. `fill` gets the open container."""
    volume = create(it, name, 48 * MIB)
    device = it.host.attach(name)["device"]
    run("cryptsetup", "-q", "luksFormat", "--type", "luks2", "--cipher", "aes-xts-plain64", "--hash", "sha256", "--key-size", "256",
        "--pbkdf", "argon2i", "--pbkdf-memory", "32", "--pbkdf-force-iterations", "4", "--luks2-keyslots-size", "256k",
        "--offset", "32768", device, "-d", "-", input=PASSPHRASE.encode())
    run("cryptsetup", "luksOpen", device, "old", "-d", "-", input=PASSPHRASE.encode())
    fill("/dev/mapper/old")
    run("cryptsetup", "luksClose", "old")
    it.host.detach(name)
    return volume


def file_system_make(device):
    os.makedirs("/tmp/content", exist_ok=True)
    pathlib.Path("/tmp/content/file").write_text("from Longhorn", encoding="utf-8")
    run("mkfs.ext4", "-d", "/tmp/content", device)


def begin(pod, **more):
    for _ in range(2):
        pod.it.node("NodeStageVolume", **pod.stage, volume_capability=pod.how, secrets=SECRET)
    pod.it.node("NodePublishVolume", **pod.stage, target_path=pod.path, volume_capability=pod.how, **more)


def grow(pod, size_bytes):
    pod.it.controller("ControllerExpandVolume", volume_id=pod.stage["volume_id"], capacity_range={"required_bytes": size_bytes})
    disk = pod.it.host.listed()[0]["device"]
    harness.wait_until(lambda: size_of(disk) == size_bytes, "the kernel's notice of the size")
    grown = pod.it.node("NodeExpandVolume", volume_id=pod.stage["volume_id"], volume_path=pod.path,
                        capacity_range={"required_bytes": size_bytes})
    expect(grown.capacity_bytes == size_bytes, f"{grown}")


def size_of(device):
    with open(device, "rb") as disk:
        return disk.seek(0, os.SEEK_END)


def stage_refused(pod, code, words, secrets):
    got, said = pod.it.refused(pod.it.node, "NodeStageVolume", **pod.stage, volume_capability=pod.how, secrets=secrets)
    expect(got == code and words in said and not pod.it.host.listed(), f"{got}: {said}")


def a_luks_volume_is_mounted_grown_and_unstaged_also_by_a_restarted_driver():
    with driver() as it:
        pod = Pod(it, container(it, "pvc", file_system_make), FILES)
        begin(pod)
        expect(pod.read() == "from Longhorn", "the file differs")
        pod.write("written in the pod")
        it.kill()
        it.start()
        grow(pod, 96 * MIB)
        space = os.statvfs(pod.path)
        expect(space.f_blocks * space.f_frsize > 60 * MIB, f"the file system did not grow: {space}")
        pod.end()
        expect(b"written in the pod" not in pathlib.Path(it.directory, "pool").read_bytes(), "the pool holds plaintext")

        reader = Pod(it, type("Volume", (), pod.stage), {**FILES, "access_mode": {"mode": 3}})
        begin(reader)
        expect(reader.read() == "written in the pod", "a read-only pod sees something else")
        reader.end()

        begin(pod)
        it.daemon.oxbow("lease", "revoke", "pvc", "--yes")
        pod.end()


def a_luks_block_volume_shows_its_content_and_never_its_container():
    with driver() as it:
        pod = Pod(it, container(it, "pvc", lambda device: run("dd", f"of={device}", "conv=fsync", input=marked(b"inner", BLOCK))), DISK)
        begin(pod)
        grow(pod, 64 * MIB)
        with open(pod.path, "rb") as disk:
            expect(disk.read(BLOCK) == marked(b"inner", BLOCK) and size_of(pod.path) == 48 * MIB, "the pod's disk is wrong")
        pod.end()
        code, said = it.refused(it.node, "NodePublishVolume", **pod.stage, target_path=pod.path, volume_capability=DISK)
        expect(code == "FAILED_PRECONDITION" and "LUKS" in said, f"{code}: {said}")
        it.node("NodePublishVolume", **pod.stage, target_path=pod.path, volume_capability=DISK, secrets=SECRET, readonly=True)
        with open(pod.path, "rb") as disk:
            expect(disk.read(BLOCK) == marked(b"inner", BLOCK), "a publish that has to stage shows something else")
        pod.end()


def nothing_is_formatted_or_opened_without_the_right_passphrase():
    with driver() as it:
        pod = Pod(it, container(it, "pvc", lambda _: None), FILES)
        before = read(it.daemon, "pvc")
        it.daemon.api.close_wait("volume", "pvc")
        stage_refused(pod, "FAILED_PRECONDITION", "nodeStageSecretRef", [])
        stage_refused(pod, "INVALID_ARGUMENT", "not a passphrase", pairs(CRYPTO_KEY_VALUE=PASSPHRASE.strip()))
        stage_refused(pod, "INVALID_ARGUMENT", "CRYPTO_KEY_PROVIDER", pairs(CRYPTO_KEY_VALUE=PASSPHRASE, CRYPTO_KEY_PROVIDER="vault"))
        stage_refused(pod, "FAILED_PRECONDITION", "no readable file system", SECRET)
        expect(read(it.daemon, "pvc") == before, "the container was changed")
        stage_refused(Pod(it, create(it, "empty", 16 * MIB), FILES), "FAILED_PRECONDITION", "no LUKS container", SECRET)
        expect(read(it.daemon, "empty") == bytes(16 * MIB), "the empty volume was changed")


def a_class_encrypts_its_volumes_and_every_frontend_sees_the_same_plaintext():
    with driver() as it:
        encrypted = pairs(encrypted="true")
        volume = create(it, "pvc", 16 * MIB, parameters=encrypted)
        pod = Pod(it, volume, FILES)
        pod.begin()
        pod.write("written in the pod")
        pod.end()
        expect(b"written in the pod" in read(it.daemon, "pvc"), "NBD does not see what NVMe/TCP wrote")
        it.daemon.api.close_wait("volume", "pvc")
        write(it.daemon, "pvc", marked(b"by NBD", BLOCK))
        it.daemon.api.close_wait("volume", "pvc")
        with open(it.host.attach("pvc", "--by", "ublk")["device"], "r+b", buffering=0) as disk:
            expect(disk.read(BLOCK) == marked(b"by NBD", BLOCK), "ublk does not see what NBD wrote")
            disk.write(marked(b"by ublk", BLOCK))
            os.fsync(disk.fileno())
        it.host.detach("pvc")
        expect(read(it.daemon, "pvc")[BLOCK:2 * BLOCK] == marked(b"by ublk", BLOCK), "NBD does not see what ublk wrote")
        stored = pathlib.Path(it.directory, "pool").read_bytes()
        expect(not any(text in stored for text in (b"written in the pod", b"by NBD", b"by ublk")), "the pool holds plaintext")

        plain = create(it, "plain", 16 * MIB)
        clone = create(it, "clone", 16 * MIB, volume_content_source={"volume": {"id": volume.volume_id}})
        named = create(it, "named", 16 * MIB, parameters=pairs(master_key_secret="default"))
        expect(all(it.daemon.api.volume(v.volume_id)["encrypted"] for v in (clone, named)), "a volume is not encrypted")
        for name, words, more in (("plain", "differs in: encrypted", {"parameters": encrypted}),
                                  ("new", 'no master key named "shop"', {"parameters": pairs(master_key_secret="shop")}),
                                  ("new", "contradicts", {"parameters": pairs(master_key_secret="shop", encrypted="false")}),
                                  ("new", "shares the encryption", {"parameters": encrypted,
                                                                    "volume_content_source": {"volume": {"id": plain.volume_id}}})):
            _, said = it.refused(it.controller, "CreateVolume", name=name, capacity_range={"required_bytes": 16 * MIB},
                                 volume_capabilities=[FILES], **more)
            expect(words in said, said)
        expect(len(it.daemon.api.volumes()) == 4, "a refusal left a volume")


TESTS = [
    a_luks_volume_is_mounted_grown_and_unstaged_also_by_a_restarted_driver,
    a_luks_block_volume_shows_its_content_and_never_its_container,
    nothing_is_formatted_or_opened_without_the_right_passphrase,
    a_class_encrypts_its_volumes_and_every_frontend_sees_the_same_plaintext,
]

if __name__ == "__main__":
    guest.inside(lambda name: next(test for test in TESTS if test.__name__ == name)())
    if reason := csi_test.why_not():
        harness.skip(reason)
    guest.needed(("cryptsetup", "mkfs.ext4"))
    sys.exit(harness.run_tests(guest.booted(__file__, TESTS, "oxcrypt", 400, "OXBOW_SCRATCH=/tmp"), sys.argv[1:]))
