"""What the tests of encrypted volumes share: key files, marked data, and the stored format computed by Nettle instead of libgcrypt."""
import base64
import ctypes
import ctypes.util
import hmac
import os
import pathlib

import nbd

import clusters
from harness import MIB, expect, wait_until

BLOCK, SECTOR = 4096, 512
OLD, NEW, OTHER = (bytes(range(first, first + 32)) for first in (0x40, 0x90, 0xc0))
NETTLE = ctypes.CDLL(ctypes.util.find_library("nettle"))
CONTEXT_BYTES = 1024


def key_id(master):
    return hmac.digest(master, b"oxbow.master-key.id", "sha256")[:8]


def keys_put(path, *keys):
    pathlib.Path(f"{path}.new").write_text("".join(key.hex() + "\n" for key in keys), encoding="ascii")
    os.chmod(f"{path}.new", 0o600)
    os.rename(f"{path}.new", path)


def key_file(node):
    return f"{node.directory}.key"


def keyed_node(directory, index, options=(), **more):
    """With OLD in its key_file."""
    node = clusters.Node(directory, index, **more)
    keys_put(key_file(node), OLD)
    node.arguments += ["--master-key-file", key_file(node), "--fail-over", "2", "--copy-grace", "0.5", *options]
    return node


def unwrap(master, wrapped):
    """None if it is not wrapped by that key."""
    context, key = ctypes.create_string_buffer(CONTEXT_BYTES), ctypes.create_string_buffer(64)
    NETTLE.nettle_aes256_set_decrypt_key(context, master)
    return key.raw if NETTLE.nettle_aes256_keyunwrap(context, b"\xa6" * 8, ctypes.c_size_t(64), key, wrapped) else None


def encrypt(data_key, number, block):
    context, out = ctypes.create_string_buffer(CONTEXT_BYTES), ctypes.create_string_buffer(BLOCK)
    NETTLE.nettle_xts_aes256_set_encrypt_key(context, data_key)
    NETTLE.nettle_xts_aes256_encrypt_message(context, number.to_bytes(16, "little"), ctypes.c_size_t(BLOCK), out, bytes(block))
    return out.raw


def data_key_in(stored, master):
    """Of the only encrypted volume, from a pool's catalog or a replica's copy of the record."""
    found = {unwrap(master, part[:72]) for part in stored.split(key_id(master))[1:]}
    found |= {unwrap(master, base64.b64decode(part[:96])) for part in stored.split(b'"wrapped_key":"')[1:]}
    found.discard(None)
    expect(len(found) == 1, f"{len(found)} data keys are stored under this master key")
    return found.pop()


def spellings(key):
    return [key, key.hex().encode(), key.hex().upper().encode(), base64.b64encode(key)[:40]]


def marked(mark, size_bytes):
    """Every sector holds the mark, and differs from the others."""
    return b"".join((b"%s %d " % (mark, at)).ljust(SECTOR, b".") for at in range(0, size_bytes, SECTOR))


def write(node, export, data, offset=0):
    client = node.nbd_client(export)
    client.pwrite(data, offset)
    client.flush()
    client.shutdown()


def read(node, export):
    client = node.nbd_client(export)
    size = client.get_size()
    data = b"".join(client.pread(min(4 * MIB, size - at), at) for at in range(0, size, 4 * MIB))
    client.shutdown()
    return data


def is_refused(node, export):
    try:
        node.nbd_client(export).shutdown()
    except nbd.Error:
        return True
    return False


def keys_of(node):
    """{id: the key's row}"""
    return {bytes.fromhex(key["id"]): key for key in node.api.call("GET", "/v1/master-keys")["keys"]}


def keys_reload(node):
    return node.api.call("POST", "/v1/master-keys/rotate")


def wait_health(node, name, health, reason=""):
    def look():
        volume = node.api.call("GET", f"/v1/volumes/{name}?all=true")
        return volume if (volume["health"], volume["status"]["reason"]) == (health, reason) else None
    return wait_until(look, f"{name} {health} {reason}", 60, 0.05)


def metrics_of(node):
    return node.api.call("GET", "/metrics")["text"]
