"""The lab's container images, as archives that containerd imports. Nothing is pulled.

The CSI sidecars get the names that the chart pins. They are the programs in $OXBOW_SIDECARS if that is set, and else lab_sidecar.py.
"""
import glob
import hashlib
import io
import json
import os
import re
import subprocess
import sysconfig
import tarfile

import harness
from kubernetes.kubernetes_node import PROGRAMS, add, call

HERE = os.path.dirname(os.path.abspath(__file__))
CHART = os.path.join(harness.ROOT, "deploy/helm/oxbow")
OXBOW_ARCHIVE = os.path.join(harness.ROOT, "build/image/oxbow.tar")
RELEASED_TREE = os.path.join(harness.ROOT, "build/released-0.5.0")  # of tests/released/build
RELEASED_CHART = os.path.join(RELEASED_TREE, "deploy/helm/oxbow")
RELEASED_ARCHIVE = os.path.join(RELEASED_TREE, "build/image/oxbow.tar")
SIDECARS = os.environ.get("OXBOW_SIDECARS")
PAUSE = "oxbow.test/pause:1"
WORKLOAD = "oxbow.test/workload:1"  # busybox and lab_writer.c


def oxbow_name(path=OXBOW_ARCHIVE):
    with tarfile.open(path) as archive:
        return json.load(archive.extractfile("index.json"))["manifests"][0]["annotations"]["org.opencontainers.image.ref.name"]


def sidecar_names():
    values = call(f"{PROGRAMS}/helm", "show", "values", CHART)
    registry, *images = re.findall(r"^  \w+: (\S+)$", values.partition("\nsidecars:\n")[2].partition("\n\n")[0], re.MULTILINE)
    return [f"{registry}/{image}" for image in images]


def program_of(image):
    return image.rsplit("/", 1)[1].split(":")[0]


def layer_of(files, links=()):
    """`files` maps each path in the image to its bytes, or to a file on this machine. Their shared libraries are added."""
    files = dict(files)
    for source in [s for s in files.values() if isinstance(s, str) and (os.access(s, os.X_OK) or s.endswith(".so"))]:
        libraries = subprocess.run(["ldd", source], capture_output=True, text=True, check=False).stdout
        # The image has no ld.so.cache, so each library goes where the loader looks by itself. The loader itself keeps its path.
        files |= {f"/lib/{name}" if name else path: path for name, path in re.findall(r"(?:(\S+) => )?(/\S+) \(0x", libraries)}
    layer = io.BytesIO()
    with tarfile.open(fileobj=layer, mode="w") as archive:
        add(archive, "tmp", mode=0o1777)
        for path, source in sorted(files.items()):
            if isinstance(source, str):
                with open(source, "rb") as file:
                    source = file.read()
            add(archive, path.lstrip("/"), source or b"\n")
        for path, target in links:
            add(archive, path.lstrip("/"), link=target)
    return layer.getvalue()


def archive_write(path, layer, settings):
    """One image for each name in `settings`, all with this layer. An archive that is already right is left alone."""
    root = {"type": "layers", "diff_ids": ["sha256:" + hashlib.sha256(layer).hexdigest()]}
    written = io.BytesIO()
    with tarfile.open(fileobj=written, mode="w") as archive:
        add(archive, "layer.tar", layer)
        for i, config in enumerate(settings.values()):
            image = {"architecture": "amd64", "os": "linux", "config": {"Env": ["PATH=/bin:/usr/bin"], **config}, "rootfs": root}
            add(archive, f"{i}.json", json.dumps(image).encode())
        manifest = [{"Config": f"{i}.json", "RepoTags": [name], "Layers": ["layer.tar"]} for i, name in enumerate(settings)]
        add(archive, "manifest.json", json.dumps(manifest).encode())
    if not path.exists() or path.read_bytes() != written.getvalue():
        path.write_bytes(written.getvalue())


def descriptors():
    """The protocols as lab_sidecar.py reads them, by their paths in its image."""
    return {f"/sidecar/{os.path.basename(proto)}": subprocess.run(
        ["protoc-c", f"--proto_path={os.path.dirname(proto)}", "--descriptor_set_out=/proc/self/fd/1", proto],
        capture_output=True, check=True).stdout for proto in (f"{harness.ROOT}/src/control/csi/csi.proto", f"{HERE}/registration.proto")}


def stand_in_layer():
    """This machine's Python, with gRPC."""
    library = sysconfig.get_path("stdlib")
    wanted = [f"{library}/**/*", *(f"/usr/lib/python3/dist-packages/{name}" for name in ("grpc/**/*", "google/**/*", "six.py"))]
    unused = re.compile(rf"{library}/(config-|test/|lib2to3|pydoc_data|unittest|distutils|tkinter|idlelib|ensurepip|venv)")
    files = {path: path for pattern in wanted for path in glob.glob(pattern, recursive=True)
             if os.path.isfile(path) and not unused.match(path)}
    files |= {f"/sidecar/{name}": f"{HERE}/{name}" for name in ("lab_sidecar.py", "lab_api.py")}
    return layer_of({**files, **descriptors(), "/usr/bin/python3": "/usr/bin/python3"})


def write_all(folder):
    writer = str(folder / "writer")
    call("gcc", "-static", "-O2", "-D_GNU_SOURCE", "-o", writer, f"{HERE}/lab_writer.c")
    applets = [(f"/bin/{name}", "busybox") for name in call("/bin/busybox", "--list").split() if name != "busybox"]
    sleeps = {"Cmd": ["sleep", "1000000"]}
    archive_write(folder / "workload.tar", layer_of({"/bin/busybox": "/bin/busybox", "/bin/writer": writer}, applets),
                  {PAUSE: sleeps, WORKLOAD: sleeps})
    for name, archive in (("oxbow.tar", OXBOW_ARCHIVE), ("released.tar", RELEASED_ARCHIVE)):
        (folder / name).unlink(missing_ok=True)
        if os.path.exists(archive):
            subprocess.run(["cp", "--preserve=timestamps", archive, folder / name], check=True)
    if not SIDECARS:
        archive_write(folder / "stand-ins.tar", stand_in_layer(),
                      {name: {"Entrypoint": ["python3", "-u", "/sidecar/lab_sidecar.py", program_of(name)]} for name in sidecar_names()})
        return
    for name in sidecar_names():
        program = program_of(name)
        if os.path.exists(f"{SIDECARS}/{program}"):
            layer = layer_of({f"/{program}": f"{SIDECARS}/{program}"})
            archive_write(folder / f"{program}.tar", layer, {name: {"Entrypoint": [f"/{program}"]}})
        else:
            print(f"{SIDECARS} has no {program}, so pods that need {name} will not start.")
