#!/usr/bin/python3
"""Each room includes only the rooms the design lets it (docs/internals/architecture.md, "Source layout"), and nothing runs in circles.
Only src/base/peer_features.h says which release or protocol level has a feature.

    tests/check_includes.py [ROOT]        complain as `file:line: rule`, status 1 if there is anything
    tests/check_includes.py --self-test   plant each fault in a scratch tree and see that it is named
"""
import os
import re
import sys
import tempfile
from typing import NamedTuple

BELOW = ("base", "rt")

# The folders of a node, bottom up: each may use those before it.
NODE = ("control/context", "control/record", "control/peer", "control/pool", "control/volume/common", "control/volume/local",
        "control/volume/replicated", "control/volume", "control/access", "control/cluster", "control/node")
UNDER_NODE = BELOW + ("control", "control/health", "control/meta", "control/migrate", "data/store", "data/replica", "data/replication", "data/export", "data/forward", "data/frontend",
                      "data/nvme")
UNDER_BACKUP = UNDER_NODE + NODE + ("backup", "backup/objects", "control/runner")

# room -> the other rooms whose headers it may include. A file belongs to the longest room its path starts with.
ROOMS = {
    "base": (),
    "rt": ("base",),
    "data/store": BELOW,
    "data/nvme": BELOW + ("data/tls",),  # the words of NVMe over TCP, for whoever speaks them
    "data/tls": BELOW,  # TLS, for whoever speaks over a network
    "data/nvme/host": BELOW + ("data/nvme", "data/tls"),
    "data/replica": BELOW + ("data/store", "data/nvme", "data/nvme/host", "data/tls"),
    "data/replica/service": BELOW + ("data/replica", "data/nvme", "data/frontend"),  # replicas behind the NVMe/TCP target
    "data/replication": BELOW + ("data/store", "data/replica"),
    "data/export": BELOW + ("data/store", "data/replica", "data/replication"),
    "data/frontend": BELOW + ("data/export", "data/nvme", "data/tls"),
    "data/forward": BELOW + ("data/export", "data/frontend", "data/nvme", "data/nvme/host", "data/replica", "data/store"),  # clients of another node's volumes
    "control": BELOW,  # the files that lie there themselves: what all of control/ shares
    "control/meta": BELOW + ("control",),
    "control/migrate": ("base", "control", "control/meta"),  # it knows records by their stored words, and none of their decoders
    "control/events": BELOW,
    "control/health": ("base",),
    "control/conditions": ("base", "control"),
    "control/context": BELOW,
    **{room: UNDER_NODE + NODE[:i] for i, room in enumerate(NODE) if i},
    "control/peer": BELOW + ("control", "control/context", "control/record", "data/frontend", "data/nvme", "data/nvme/host", "data/replica"),
    "control/manager": BELOW + ("control", "control/health", "control/meta") + NODE,
    "control/runner": UNDER_NODE + NODE,
    "control/group": BELOW + ("control", "control/meta", "control/runner", "data/export", "data/replication", "data/store") + NODE,
    "control/backup": UNDER_BACKUP,
    "control/restore": UNDER_BACKUP + ("control/backup", "control/manager", "control/scrub"),
    "control/scrub": UNDER_NODE + NODE + ("control/runner",),
    "control/primaries": UNDER_NODE + NODE + ("control/runner",),
    "control/schedule": UNDER_BACKUP + ("control/backup", "control/group", "control/manager", "control/restore", "control/scrub"),
    "control/csi": BELOW + ("control",),
    "control/api": BELOW + ("control", "control/conditions", "control/events", "control/group", "control/health", "control/manager", "control/migrate") + NODE +
                   ("backup", "backup/objects", "control/backup", "control/primaries", "control/restore", "control/runner", "control/schedule", "control/scrub"),
    "backup/objects": BELOW,
    "backup": BELOW + ("backup/objects",),  # with its formats, repo/ and longhorn/
    "host": BELOW,
    "host/objects": BELOW + ("backup/objects", "host"),
    "host/attach": BELOW + ("data/nvme", "host"),  # volumes as block devices of a client: for commands, not for reactors
    "sim": BELOW + ("data/store", "data/replica", "data/replication", "data/export"),  # its model of a pool and its workload speak the store's interface
    "sim/nodes": UNDER_NODE + NODE + ("backup", "backup/objects", "control/api", "control/events", "control/manager", "control/primaries", "data/nvme/host", "data/replica/service", "sim"),
    # Its model may know nothing of how restores and sites work.
    "sim/sites": BELOW + ("backup/objects", "control", "control/api", "control/meta", "control/record", "data/export", "sim", "sim/nodes"),
    # The programs. They run on a real machine only.
    "sim/run": BELOW + ("sim", "sim/nodes", "sim/sites", "data/export", "data/replica", "data/replica/service"),
    "client": ("base", "control", "host"),
    "cli": ("base", "backup", "client", "control", "control/cluster", "control/conditions", "control/schedule", "data/nvme", "host", "host/attach"),
    "cli/offline": BELOW + ("backup", "backup/objects", "cli", "data/export", "data/frontend", "host", "host/objects"),  # backups without a daemon
    "bench": BELOW + ("client", "control", "data/nvme", "data/nvme/host", "host"),
    "csi_server": ("base", "client", "control/csi", "data/nvme", "host"),
    "operator": BELOW + ("client", "control", "control/csi", "control/meta", "host"),
    "daemon": BELOW + ("control", "control/api", "control/cluster", "control/context", "control/meta", "control/node", "control/peer", "control/record",
                       "control/pool", "data/export", "data/frontend", "data/nvme", "data/replica/service", "data/tls", "host", "host/objects"),
    "cmd": ("base", "bench", "cli", "control/csi", "csi_server", "daemon", "host", "operator", "sim/run"),
}

# Tests stand outside the house: they choose the world (host, sim or a double of their own) the rest runs in.
OUTSIDE = re.compile(r"^tests/|_(test|fuzz|bench|testrt|testclient|double|contract)\.[ch]$|(^|/)test_main\.c$")

# header -> the only rooms that may include it, whatever ROOMS says.
PRIVATE_HEADERS = {
    "rt/rt_platform.h": ("rt", "host", "sim"),
    "control/context/node_impl.h": NODE + ("control/primaries", "control/runner", "control/scrub", "sim/nodes"),
}

# room -> the only headers of it that other rooms may include.
OFFERED_HEADERS = {
    "control/pool": ("pools.h", "successor.h"),
    "control/volume/common": ("volume_ops.h", "volume_status.h"),
    "control/volume/local": ("local.h",),
    "control/volume/replicated": ("replicated.h",),
    "control/volume": ("volume.h", "volume_io.h", "master_keys.h", "target_secrets.h", "snapshot_cap.h", "volume_space.h", "trash.h",
                       "point_snapshot.h"),
    "control/access": ("access.h",),
    "control/group": ("group.h",),
    "control/cluster": ("cluster.h", "ticket.h"),
}

# A folder -> each header that it offers, and how the paths that may include it begin. The simulator damages pools and checks their insides, so it
# may include any.
FENCES = {
    "data/store/cow/": {"cow.h": ("data/store/",), "cow_leaf.h": ("data/store/cache.c",), "cow_impl.h": ("data/store/migrate/",)},
}

# The two folders that know the forms of earlier releases -> how the paths begin that may include their migrate.h, which is all that they offer.
# Those are the places where stored data enters.
MIGRATIONS = {
    "control/migrate/": ("control/record/facts_value.c", "control/volume/trash.c", "control/cluster/node_meta.c", "control/backup/backup_roster.c",
                         "control/api/tokens.c"),
    "data/store/migrate/": ("data/store/",),
}

# The parts of the replication engine, bottom up: each may include and call only those before it. "" is the engine's own folder.
ENGINE = "src/data/replication/"
ENGINE_PARTS = ("record", "plan", "", "set", "gate", "session", "trust", "request", "marks", "changes", "repair", "rebuild", "resync",
                "io", "scrub", "stall", "layers", "rollback", "membership", "loop")
# The same for the layers of a replicated volume's control, where "" is the top one.
REPLICATED = "src/control/volume/replicated/"
REPLICATED_LAYERS = ("record", "parts", "keeper", "")
ENGINE_OFFERS = re.compile(r"record/|plan/|mirror\w*\.h|incomplete\.h|scrub_order\.h")
FUNCTION = re.compile(r"^(?!static)\w[^\n(;]*\b(\w+)\([^;{]*\)\n\{", re.M)
COMMENT = re.compile(r"/\*.*?\*/", re.S)

TEST_HEADERS = ("src/base/test.h", "src/base/fuzz.h")

# A room that runs in the simulator includes, of the system, only what computes: no clock, syscall, thread or ring.
PURE_HEADERS = {
    "assert.h", "ctype.h", "errno.h", "float.h", "inttypes.h", "limits.h", "math.h", "setjmp.h", "stdalign.h",
    "stdarg.h", "stdatomic.h", "stdckdint.h", "stddef.h", "stdint.h", "stdio.h", "stdlib.h", "stdnoreturn.h", "string.h",
    "strings.h", "immintrin.h", "nmmintrin.h", "arm_acle.h",
    "sanitizer/asan_interface.h", "sanitizer/tsan_interface.h", "sanitizer/lsan_interface.h",
    "sanitizer/common_interface_defs.h",
    "valgrind/valgrind.h", "valgrind/memcheck.h",
}
REAL_ROOMS = ("host", "host/attach", "host/objects", "sim/run", "client", "cli", "cli/offline", "bench", "csi_server", "operator", "daemon", "cmd")

class Foreign(NamedTuple):
    headers: str  # regular expressions
    symbols: str
    why: str

# A foreign library lives in host/ or in one file. These are the files, and all they may reach beyond what is pure.
FOREIGN_FILES = {
    "src/base/block_hash.c": Foreign(r"xxhash\.h", r"XXH\w+", "a hash: bytes in, bytes out"),
    "src/base/crc32c.c": Foreign(r"sys/auxv\.h", r"getauxval", "asks whether an arm64 CPU has CRC instructions; the result is the same without"),
    "src/base/timestamp.c": Foreign(r"time\.h", r"strptime", "times given to it as text: it reads no clock"),
    "src/data/tls/tls.c": Foreign(
        r"openssl/\w+\.h", r"(SSL|TLS|BIO|ERR|EVP|X509|OPENSSL)_\w+", "TLS; its bytes come and go through callbacks, so it touches no socket"),
    "src/data/export/keyring.c": Foreign(r"openssl/\w+\.h", r"EVP_\w+|HMAC|ERR_clear_error", "key wrapping: bytes in, bytes out"),
    "src/data/export/secret_wrap.c": Foreign(r"openssl/\w+\.h", r"EVP_\w+|HMAC|ERR_clear_error", "wrapping secrets: bytes in, bytes out"),
    "src/data/export/volume_cipher.c": Foreign(r"gcrypt\.h", r"gcry_(cipher_\w+|check_version)", "AES-XTS: bytes in, bytes out"),
    "src/data/tls/aes_gcm.c": Foreign(r"openssl/(evp|core_names|crypto)\.h|intel-ipsec-mb\.h", r"EVP_\w+|CRYPTO_memcmp|imb_get_\w+|\w+_mb_mgr\w*",
                                      "the cipher of TLS records: bytes in, bytes out"),
    "src/data/tls/tls_hmac.c": Foreign(r"openssl/hmac\.h", r"EVP_\w+|HMAC", "hashes: bytes in, bytes out"),
    "src/data/nvme/nvme_auth_crypto.c": Foreign(
        r"openssl/\w+\.h", r"(BN|EVP|OSSL_PARAM)_\w+", "hashes and modular exponentiation: numbers in, numbers out"),
    "src/data/nvme/nvme_wrap.c": Foreign(r"openssl/\w+\.h", r"EVP_\w+|ERR_clear_error", "AES-GCM: bytes in, bytes out"),
    "src/backup/longhorn/longhorn_cfg.c": Foreign(r"jansson\.h", r"json_\w+", "Longhorn's .cfg files"),
    "src/backup/longhorn/longhorn_codec.c": Foreign(
        r"openssl/evp\.h|lz4frame\.h|zlib\.h|zstd\.h", r"(EVP|LZ4F|ZSTD)_\w+|inflate\w*", "hashes and decompression: bytes in, bytes out"),
    "src/backup/repo/repo_crypto.c": Foreign(r"openssl/\w+\.h", r"(EVP|OPENSSL)_\w+|HMAC", "keys, hashes and sealing: bytes in, bytes out"),
    "src/backup/repo/repo_compress.c": Foreign(r"zstd\.h", r"ZSTD_\w+", "compression: bytes in, bytes out"),
    "src/backup/repo/repo_config.c": Foreign(r"jansson\.h", r"json_\w+", "the text of repo.json"),
    "src/control/js.c": Foreign(r"jansson\.h|time\.h", r"json_\w+|strftime", "JSON text and times given to it as text: it reads no clock"),
    "src/control/meta/kubernetes/kube_client.c": Foreign(
        r"", r"fopen(64)?|fread|__fread_chk|fclose", "reads the token on a worker thread; it never runs in the simulator"),
    "src/control/meta/sqlite/meta_sqlite_db.c": Foreign(
        r"sqlite3\.h|fcntl\.h|unistd\.h|sys/stat\.h", r"sqlite3_\w+|strerror|(open|pread|pwrite|stat)(64)?|close",
        "the metastore of one machine; it runs on worker threads and never in the simulator"),
    "src/control/meta/etcd/meta_etcd_http.c": Foreign(
        r"curl/curl\.h|netinet/(in|tcp)\.h|pthread\.h|signal\.h|time\.h", r"curl_\w+|pthread_\w+|sig(fill|empty)set|clock_gettime|setsockopt",
        "HTTP to etcd, on a thread of its own; it never runs in the simulator"),
    "src/control/meta/etcd/meta_etcd_resolver.c": Foreign(
        r"arpa/inet\.h|netdb\.h|pthread\.h|time\.h", r"pthread_\w+|(get|free)addrinfo|getnameinfo|gai_strerror|inet_pton|clock_gettime",
        "the addresses of etcd's members, for that thread"),
    "src/control/meta/sqlite/meta_sqlite_lock.c": Foreign(
        r"sys/stat\.h", r"stat(64)?|fopen(64)?|fgets|fclose|strtoul", "who holds the file's lock; it runs on worker threads"),
    "src/control/api/http/http_server.c": Foreign(
        r"microhttpd\.h|time\.h|pthread\.h|poll\.h|signal\.h|unistd\.h|sys/(socket|resource)\.h",
        r"MHD_\w+|pthread_\w+|poll|accept4|socketpair|close|shutdown|sigfillset|setpriority|clock_gettime",
        "HTTP in threads of its own; the routes behind it are functions and run anywhere"),
    "src/control/api/http/http_socket.c": Foreign(
        r"arpa/inet\.h|netdb\.h|netinet/in\.h|pwd\.h|unistd\.h|sys/(socket|stat|un)\.h",
        r"l?stat(64)?|unlink|umask|socket|bind|listen|connect|close|[gs]etsockopt|getsockname|(get|free)addrinfo|inet_ntop|fopen(64)?|fgets|fgetpwent_r",
        "the sockets it accepts on, and who is at their other end"),
    "src/control/api/http/http_tls.c": Foreign(
        r"gnutls/\w+\.h", r"gnutls_\w+|fopen(64)?|fread|fclose", "certificates: ours from files, and those of clients"),
    "src/control/api/digest.c": Foreign(r"openssl/evp\.h", r"EVP_\w+", "SHA-256: bytes in, bytes out"),
    "src/control/csi/csi.c": Foreign(r"", r"protobuf_c_message_init", "only fills a struct with its defaults"),
    "src/control/csi/csi.h": Foreign(r"protobuf-c/protobuf-c\.h", r"", "the descriptions of messages; a test may be the world outside"),
    "src/control/csi/csi.pb-c.c": Foreign(r"", r"protobuf_c_\w+", "made from csi.proto: bytes in, messages out"),
    "src/sim/sim_loop.c": Foreign(r"sys/mman\.h", r"(mmap|munmap|mprotect)(64)?", "stacks for fibers, with a guard page"),
}

# Headers that the build makes, and from what.
MADE = {"src/control/csi/csi.pb-c.h": "src/control/csi/csi.proto"}

INCLUDE = re.compile(r'^\s*#\s*include\s*([<"])([^">]+)[">]')

# A release or a protocol level, compared with a constant.
LEVEL = r"(RELEASE_\d\w*|REPLICA_WIRE_MINOR\b|FEATURE_\w+)"
LEVEL_COMPARISON = re.compile(rf"( [<>]=?|[=!]=)\s+{LEVEL}|\b{LEVEL}\s+([<>]=?|[=!]=)\s"
                              r"| [<>]=?\s+RELEASE_CURRENT|(\brelease|[>.]minor)\)?\s+([<>]=?|[=!]=)\s+\d")
ASKS_FOR_FEATURES = ("src/control/", "src/data/", "src/daemon/")

def level_complaints(root, path):
    if not path.startswith(ASKS_FOR_FEATURES) or OUTSIDE.search(path):
        return
    with open(os.path.join(root, path), encoding="utf-8") as source:
        text = source.read()
    if not any(word in text for word in ("RELEASE_", "release", "MINOR", "minor")):
        return
    for match in LEVEL_COMPARISON.finditer(text):
        number = text.count("\n", 0, match.start()) + 1
        yield f"{path}:{number}: this compares a release or protocol level; ask src/base/peer_features.h for a feature"

def source_files(root):
    for top in ("src", "cmd", "tests"):
        for folder, _, names in os.walk(os.path.join(root, top)):
            for name in sorted(names):
                if name.endswith((".c", ".h")):
                    yield os.path.relpath(os.path.join(folder, name), root)

def includes_of(root, path):
    """(line number, is a system header, header as written) of each include."""
    with open(os.path.join(root, path), encoding="utf-8") as source:
        for number, line in enumerate(source, 1):
            if match := INCLUDE.match(line):
                yield number, match[1] == "<", match[2]

def room_of(path):
    inside = path.removeprefix("src/")
    fitting = [room for room in ROOMS if inside.startswith(room + "/")]
    return max(fitting, key=len, default=None)

def resolve(root, path, header):
    """The project's file that `header` names in `path`, or None."""
    for candidate in (os.path.join(os.path.dirname(path), header), os.path.join("src", header), os.path.join("tests", header)):
        candidate = os.path.normpath(candidate)
        candidate = MADE.get(candidate, candidate)
        if os.path.isfile(os.path.join(root, candidate)):
            return candidate
    return None

def foreign_complaint(path, header):
    room = room_of(path)
    foreign = FOREIGN_FILES.get(path)
    if room in REAL_ROOMS or header in PURE_HEADERS or (foreign and re.fullmatch(foreign.headers, header)):
        return None
    return f"{room}/ runs in the simulator and may not include <{header}>; foreign libraries live in host/"

def fence_complaint(path, target):
    inside, header = path.removeprefix("src/"), target.removeprefix("src/")
    for folder, offered in FENCES.items():
        if header.startswith(folder) and not inside.startswith((folder, "sim/", *offered.get(header.removeprefix(folder), ()))):
            return f"{header} is private to its folder"
    return None

def migration_complaint(path, target):
    inside, header = path.removeprefix("src/"), target.removeprefix("src/")
    for folder, entrances in MIGRATIONS.items():
        if not header.startswith(folder) or inside.startswith(folder):
            continue
        if inside in ("sim/pool/pool_damage.c", "sim/pool/pool_forge.c") and header == "data/store/migrate/format_3.h":  # they aim at it
            continue
        if header != folder + "migrate.h":
            return f"{header} is private: only {folder} knows the forms of earlier releases"
        if not inside.startswith(entrances):
            return f"{header} is only for where stored data enters: {', '.join(entrances)}"
    return None

def part_of(path):
    return os.path.dirname(path.removeprefix(ENGINE))

def part_complaint(path, target):
    header = target.removeprefix(ENGINE)
    if not path.startswith(ENGINE):
        return None if header == target or ENGINE_OFFERS.match(header) else f"{header} is private to the replication engine"
    part, other = part_of(path), part_of(target)
    if part not in ENGINE_PARTS:
        return f"{part}/ is not in ENGINE_PARTS"
    if header == target or other == part:
        return None
    if other not in ENGINE_PARTS[:ENGINE_PARTS.index(part)]:
        return f"{part}/ may not include the later part {other}/"
    return f"{header} is private to its part" if other and os.path.basename(header) in ("private.h", "copier.h") else None

def layer_complaint(path, target):
    if not (path.startswith(REPLICATED) and target.startswith(REPLICATED)):
        return None
    layer, other = (os.path.dirname(name.removeprefix(REPLICATED)) for name in (path, target))
    if layer not in REPLICATED_LAYERS or other not in REPLICATED_LAYERS[:REPLICATED_LAYERS.index(layer) + 1]:
        return f"{layer}/ may not include the later layer {other}/"
    return f"{other}/private.h is private to its layer" if other != layer and target.endswith("/private.h") else None

def upward_calls(root, paths):
    """The public headers declare functions of every part, so includes alone do not show these."""
    code = {}
    for path in paths:
        if path.startswith(ENGINE) and part_of(path) in ENGINE_PARTS and not OUTSIDE.search(path):
            with open(os.path.join(root, path), encoding="utf-8") as source:
                code[path] = COMMENT.sub("", source.read())
    rank = {name: ENGINE_PARTS.index(part_of(path)) for path, text in code.items() for name in FUNCTION.findall(text)}
    for path, text in code.items():
        for name in sorted(set(re.findall(r"\b(mirror_\w+)\(", "".join(re.findall(r"^\t.*", text, re.M)))) & rank.keys()):
            if rank[name] > ENGINE_PARTS.index(part_of(path)):
                yield f"{path}:1: this calls {name} of the later part {ENGINE_PARTS[rank[name]]}/"

def room_complaint(path, target):
    room, other = room_of(path), room_of(target)
    header = target.removeprefix("src/")
    if room not in PRIVATE_HEADERS.get(header, (room,)):
        return f"{header} is for {', '.join(PRIVATE_HEADERS[header])} only"
    if target in TEST_HEADERS:
        return f"{header} is for tests only"
    if other is None:
        return f"{target} belongs to no room"
    if other != room and other not in ROOMS[room]:
        allowed = ", ".join(ROOMS[room]) or "nothing"
        return f"{room}/ may not include {other}/ (it may: {allowed})"
    if other != room and other in OFFERED_HEADERS and os.path.basename(target) not in OFFERED_HEADERS[other]:
        return f"{other}/ offers only {', '.join(OFFERED_HEADERS[other])}"
    return None

def complaint_about(root, path, is_system, header):
    if OUTSIDE.search(path):
        return None
    if room_of(path) is None:
        return "this file is in no room of the table"
    if is_system:
        return foreign_complaint(path, header)
    target = resolve(root, path, header)
    if not target:
        return f'"{header}" is no file of the project'
    return (room_complaint(path, target) or migration_complaint(path, target) or fence_complaint(path, target) or part_complaint(path, target) or
            layer_complaint(path, target))

def circles(graph):
    """Each circle once, as a list of nodes."""
    found, done = [], set()

    def visit(node, trail):
        if node in trail:
            found.append(trail[trail.index(node):] + [node])
            return
        if node in done:
            return
        for neighbour in sorted(graph.get(node, ())):
            visit(neighbour, trail + [node])
        done.add(node)

    for node in sorted(graph):
        visit(node, [])
    return found

def check(root):
    complaints, files, rooms = [], {}, {}
    for path in source_files(root):
        complaints += level_complaints(root, path)
        for number, is_system, header in includes_of(root, path):
            if complaint := complaint_about(root, path, is_system, header):
                complaints.append(f"{path}:{number}: {complaint}")
            target = None if is_system else resolve(root, path, header)
            if target:
                files.setdefault(path, set()).add(target)
                if not OUTSIDE.search(path) and room_of(path) != room_of(target):
                    rooms.setdefault(room_of(path) or path, set()).add(room_of(target) or target)
    complaints += upward_calls(root, source_files(root))
    for circle in circles(files):
        complaints.append(f"{circle[0]}:1: includes run in a circle: {' -> '.join(circle)}")
    for circle in circles(rooms):
        complaints.append(f"src/{circle[0]}:1: rooms include each other: {' -> '.join(circle)}")
    return complaints

# ---- does it see what it should? ------------------------------------------------------------------------------------

# (files of a scratch tree, what the one complaint must contain; None: there must be none)
SAMPLES = (
    ({"src/base/a.h": "#include <string.h>\n", "src/rt/r.h": '#include "base/a.h"\n'}, None),
    ({"src/data/store/s.c": '#include "data/export/e.h"\n', "src/data/export/e.h": ""},
     "src/data/store/s.c:1: data/store/ may not include data/export/"),
    ({"src/data/frontend/n.c": "\n#include \"data/store/p.h\"\n", "src/data/store/p.h": ""},
     "src/data/frontend/n.c:2: data/frontend/ may not include data/store/"),
    ({"src/data/export/e.c": '#include "control/api/a.h"\n', "src/control/api/a.h": ""}, "may not include control/api/"),
    ({"src/data/store/s.c": '#include "host/h.h"\n', "src/host/h.h": ""}, "may not include host/"),
    ({"src/sim/m.c": '#include "data/store/p.h"\n', "src/data/store/p.h": ""}, None),
    ({"src/data/store/s.c": '#  include "sim/h.h"\n', "src/sim/h.h": ""}, "may not include sim/"),
    ({"src/data/store/s.c": '#include "../../host/h.h"\n', "src/host/h.h": ""}, "may not include host/"),
    ({"src/data/store/s_test.c": '#include "sim/h.h"\n', "src/sim/h.h": ""}, None),
    ({"src/data/store/s.c": "#include <time.h>\n"}, "may not include <time.h>"),
    ({"src/host/h.c": "#include <liburing.h>\n"}, None),
    ({"src/control/js.c": "#include <jansson.h>\n"}, None),
    ({"src/control/node/n.c": "#include <jansson.h>\n"}, "may not include <jansson.h>"),
    ({"tests/doubles/pool_double.c": "#include <time.h>\n"}, None),
    ({"src/control/node/n.c": '#include "control/js.h"\n', "src/control/js.h": ""}, None),
    ({"src/control/js.h": '#include "control/node/n.h"\n', "src/control/node/n.h": ""}, "may not include control/node/"),
    ({"src/control/pool/p.c": '#include "control/cluster/cluster.h"\n', "src/control/cluster/cluster.h": ""}, "may not include control/cluster/"),
    ({"src/control/volume/replicated/m.c": '#include "control/volume/volume.h"\n', "src/control/volume/volume.h": ""},
     "control/volume/replicated/ may not include control/volume/"),
    ({"src/control/access/a.c": '#include "control/pool/keeper.h"\n', "src/control/pool/keeper.h": ""}, "offers only pools.h"),
    ({"src/control/api/a.c": '#include "control/context/node_impl.h"\n', "src/control/context/node_impl.h": ""}, "node_impl.h is for"),
    ({"src/daemon/d.c": '#include <unistd.h>\n#include "data/replication/m.h"\n', "src/data/replication/m.h": ""}, "daemon/ may not include data/replication/"),
    ({"cmd/m.c": '#include "control/node/n.h"\n', "src/control/node/n.h": ""}, "cmd/ may not include control/node/"),
    ({"src/data/store/s.c": '#include "rt/rt_platform.h"\n', "src/rt/rt_platform.h": ""}, "is for rt, host, sim only"),
    ({"src/base/a.h": '#include "base/b.h"\n', "src/base/b.h": '#include "base/a.h"\n'}, "includes run in a circle"),
    ({"src/control/a.c": "\nif (f->release < RELEASE_0_6)\n"}, "src/control/a.c:2: this compares a release"),
    ({"src/control/a.c": "if (RELEASE_0_5 == f->release)\n"}, "compares a release"),
    ({"src/data/replica/r.c": "if (le16_get(w->minor) >= 9)\n"}, "compares a release"),
    ({"src/control/a.c": "if (!release_has(f->release, FEATURE_RELAYED_HOSTS))\n"}, None),
    ({"src/data/store/s.c": '#include "cow/cow_impl.h"\n', "src/data/store/cow/cow_impl.h": ""}, "private to its folder"),
    ({"src/data/replica/r.c": '#include "data/store/cow/cow.h"\n', "src/data/store/cow/cow.h": ""}, "private to its folder"),
    ({"src/control/record/facts_value.c": '#include "control/migrate/migrate.h"\n', "src/control/migrate/migrate.h": ""}, None),
    ({"src/control/record/lease.c": '#include "control/migrate/migrate.h"\n', "src/control/migrate/migrate.h": ""}, "only for where stored data enters"),
    ({"src/control/record/facts_value.c": '#include "control/migrate/private.h"\n', "src/control/migrate/private.h": ""}, "private.h is private"),
    ({"src/cli/c.c": '#include "control/migrate/migrate.h"\n', "src/control/migrate/migrate.h": ""}, "cli/ may not include control/migrate/"),
    ({"src/control/migrate/m.c": '#include "control/record/facts.h"\n', "src/control/record/facts.h": ""}, "control/migrate/ may not include control/record/"),
    ({"src/data/store/s.c": '#include "data/store/migrate/migrate.h"\n', "src/data/store/migrate/migrate.h": ""}, None),
    ({"src/data/store/migrate/m.c": '#include "data/store/migrate/old.h"\n', "src/data/store/migrate/old.h": ""}, None),
    ({"src/data/store/s.c": '#include "migrate/old.h"\n', "src/data/store/migrate/old.h": ""}, "only data/store/migrate/ knows"),
    ({"src/data/replica/r.c": '#include "data/store/migrate/migrate.h"\n', "src/data/store/migrate/migrate.h": ""}, "only for where stored data enters"),
    ({"src/sim/s.c": '#include "data/store/migrate/migrate.h"\n', "src/data/store/migrate/migrate.h": ""}, "only for where stored data enters"),
    ({ENGINE + "io/i.c": '#include "data/replication/set/set.h"\n', ENGINE + "set/set.h": ""}, None),
    ({ENGINE + "set/s.c": '#include "data/replication/io/io.h"\n', ENGINE + "io/io.h": ""}, "set/ may not include the later part io/"),
    ({ENGINE + "io/i.c": '#include "data/replication/marks/private.h"\n', ENGINE + "marks/private.h": ""}, "private to its part"),
    ({"src/data/export/e.c": '#include "data/replication/core.h"\n', ENGINE + "core.h": ""}, "private to the replication engine"),
    ({ENGINE + "set/s.c": "void f(void)\n{\n\tmirror_flush();\n}\n", ENGINE + "io/i.c": "int mirror_flush(void)\n{\n}\n"}, "calls mirror_flush of the later part io/"),
    ({REPLICATED + "parts/p.c": '#include "../keeper/keeper.h"\n', REPLICATED + "keeper/keeper.h": ""}, "parts/ may not include the later layer keeper/"),
    ({REPLICATED + "show.c": '#include "keeper/private.h"\n', REPLICATED + "keeper/private.h": ""}, "private to its layer"),
    ({"src/stray/a.c": '#include "base/b.h"\n', "src/base/b.h": ""}, "in no room"),
    ({"src/base/a.c": '#include "base/gone.h"\n'}, "no file of the project"),
    ({"src/base/a.c": '#include "base/test.h"\n', "src/base/test.h": ""}, "for tests only"),
    ({"src/rt/a.c": '#include "base/fuzz.h"\n', "src/base/fuzz.h": ""}, "for tests only"),
)

def check_sample(files):
    with tempfile.TemporaryDirectory() as root:
        for path, text in files.items():
            os.makedirs(os.path.join(root, os.path.dirname(path)), exist_ok=True)
            with open(os.path.join(root, path), "w", encoding="utf-8") as sample:
                sample.write(text)
        return check(root)

def self_test(samples, complaints_about):
    """Each sample is a pair: what is planted, and what the one complaint about it must contain (None: there is none)."""
    failures = 0
    for planted, wanted in samples:
        got = complaints_about(planted)
        good = not got if wanted is None else len(got) == 1 and wanted in got[0]
        if not good:
            failures += 1
            print(f"FAILED: {planted}\n  wanted: {wanted}\n  got:    {got}")
    print(f"{len(samples) - failures} passed, {failures} failed")
    return 1 if failures else 0

def main(arguments):
    if arguments == ["--self-test"]:
        return self_test(SAMPLES, check_sample)
    root = arguments[0] if arguments else os.path.dirname(os.path.dirname(os.path.abspath(__file__)))
    complaints = check(root)
    print("\n".join(complaints) or "every include follows the table")
    return 1 if complaints else 0

if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
