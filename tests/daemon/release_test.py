#!/usr/bin/python3
"""`make release` with a throw-away key, to servers on loopback: what it refuses, and that users can install what it publishes.

    make releasetest
    tests/daemon/release_test.py refused      only the refusals, which build nothing

Run as root, on a machine that can run arm64 programs. It releases the last commit, from a clone in build/releasetest,
whose builds are kept for the next run. The packages are installed in a clean Debian, never on this machine.
"""
import contextlib
import functools
import hashlib
import http.server
import json
import os
import re
import shutil
import subprocess
import sys
import threading
from pathlib import Path

import nbd

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import deb_test  # noqa: E402
import harness  # noqa: E402
from harness import MIB, ROOT, expect, run  # noqa: E402

TREE = Path(ROOT, "build", "releasetest")
ELF_MACHINES = {"amd64": 62, "arm64": 183}
PASSWORD = "throw-away"


class Publisher:
    """A clone that is ready for its release, a key, a registry with TLS and a password, and an empty site."""

    def __init__(self, directory, cleanup):
        self.folder, self.site = Path(directory), Path(directory, "site")
        for name in ("site", "gnupg", "certs"):
            (self.folder / name).mkdir(mode=0o700)
        # The variables of an outer make, and the user's keys and logins, could lead to a real registry or site.
        # Those of git could point the clone's resets at the user's own tree.
        self.env = {name: value for name, value in os.environ.items() if not name.startswith(("RELEASE_", "MAKE", "MFLAGS", "GIT_"))}
        self.env.update(GNUPGHOME=f"{directory}/gnupg", SSL_CERT_DIR=f"{directory}/certs", DOCKER_CONFIG=directory,
                        REGISTRY_AUTH_FILE=f"{directory}/config.json", HELM_REGISTRY_CONFIG=f"{directory}/config.json")
        cleanup.callback(self.run, "gpgconf", "--kill", "gpg-agent")
        self.clone()
        self.host = self.start_registry(cleanup)
        self.image = f"{self.host}/storage/oxbow:{self.version}"
        self.variables = {"RELEASE_KEY": self.make_key("release"), "RELEASE_REGISTRY": f"{self.host}/storage", "RELEASE_SITE": self.site}

    def run(self, *command):
        return run(*command, cwd=TREE, env=self.env, stdin=subprocess.DEVNULL)

    def commit(self):
        self.run("git", "-c", "user.name=Test", "-c", "user.email=test@example.com",
                 "commit", "--no-gpg-sign", "--allow-empty", "-qam", "Test")

    def clone(self):
        """Between releases the changelogs are unfinished, so the clone gets a commit that finishes them."""
        run("git", "init", "-q", str(TREE), env=self.env)
        self.run("git", "fetch", "-q", "--no-tags", "--update-shallow", ROOT, "HEAD")
        self.run("git", "reset", "-q", "--hard", "FETCH_HEAD")
        self.run("git", "clean", "-qfd")
        self.version, debian = self.run("scripts/version"), self.run("scripts/version", "--debian")
        self.run("git", "update-ref", "-d", f"refs/tags/v{self.version}")
        self.run("sed", "-i", "1s/UNRELEASED/unstable/", "debian/changelog")
        self.run("sed", "-i", f"0,/^## .*/s//## {self.version}/", "docs/release-notes.md")
        self.run("sed", "-i", f"/^%changelog/{{n;s/ - .*/ - {debian}-1/}}", "dist/oxbow.spec")
        # Their images are not on loopback.
        self.run("sed", "-i", "/^sidecars:/,/^$/c sidecars: ; @exit $(SIDECARS_STATUS)", "Makefile")
        self.commit()

    def make_key(self, name, *options):
        said = self.run("gpg", "--batch", "--status-fd", "1", "--passphrase", "", *options,
                        "--quick-generate-key", f"{name}@example.com", "ed25519", "sign", "1d")
        return re.search(r"KEY_CREATED \w (\w+)", said)[1]

    def start_registry(self, cleanup):
        host, folder = f"127.0.0.1:{harness.free_port()}", self.folder
        run("openssl", "req", "-x509", "-newkey", "ed25519", "-nodes", "-subj", "/CN=registry", "-addext", "subjectAltName=IP:127.0.0.1",
            "-keyout", f"{folder}/tls.key", "-out", f"{folder}/certs/tls.pem")
        (folder / "htpasswd").write_text("test:" + run("perl", "-e", "print crypt $ARGV[0], $ARGV[1]", PASSWORD, "$2b$04$" + "." * 22))
        (folder / "registry.yml").write_text(json.dumps({
            "version": "0.1", "storage": {"filesystem": {"rootdirectory": f"{folder}/registry"}},
            "auth": {"htpasswd": {"realm": "test", "path": f"{folder}/htpasswd"}},
            "http": {"addr": host, "tls": {"certificate": f"{folder}/certs/tls.pem", "key": f"{folder}/tls.key"}}}))
        with open(folder / "registry.log", "wb") as log:
            registry = subprocess.Popen(["docker-registry", "serve", folder / "registry.yml"], stdout=log, stderr=log)
        cleanup.callback(registry.wait)
        cleanup.callback(registry.kill)
        harness.wait_until(lambda: "listening on" in (folder / "registry.log").read_text(), "start of the registry")
        self.run("skopeo", "login", "--username", "test", "--password", PASSWORD, host)
        return host

    def release(self, **changed):
        """Its status and its output."""
        with open(self.folder / "release.log", "w+", encoding="utf-8") as log:
            status = subprocess.call(["make", "release", *(f"{name}={value}" for name, value in {**self.variables, **changed}.items())],
                                     cwd=TREE, env=self.env, stdin=subprocess.DEVNULL, stdout=log, stderr=log, timeout=4 * 3600)
            log.seek(0)
            return status, log.read()

    def refuses(self, words, **changed):
        status, said = self.release(**changed)
        expect(status != 0 and words in said and not re.search(r"(?m)^(==|Released)", said), f"no refusal with \"{words}\": {said[-3000:]}")


@contextlib.contextmanager
def publishing():
    with harness.scratch_dir() as directory, contextlib.ExitStack() as cleanup:
        yield Publisher(directory, cleanup)


@contextlib.contextmanager
def web_server(folder):
    """Its URL."""
    class Quiet(http.server.SimpleHTTPRequestHandler):
        def log_message(self, *_):
            pass

    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), functools.partial(Quiet, directory=folder)) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()


def a_release_with_a_wrong_key_or_destination_is_refused():
    with publishing() as publisher:
        for name in publisher.variables:
            publisher.refuses(f"{name} is not set", **{name: ""})
        (publisher.folder / "arch-test").symlink_to(shutil.which("false"))
        publisher.refuses("cannot run arm64 programs", PATH=f"{publisher.folder}:{os.environ['PATH']}")
        publisher.refuses("matches 0 secret keys", RELEASE_KEY="nobody@example.com")
        publisher.refuses("cannot sign", RELEASE_KEY=publisher.make_key("expired", "--faked-system-time", "20200101T000000"))
        publisher.refuses("matches 2 secret keys", RELEASE_KEY="@example.com")
        publisher.refuses("cannot read RELEASE_SITE", RELEASE_SITE=publisher.site / "missing")
        publisher.refuses("is not of the form", RELEASE_REGISTRY=f"https://{publisher.host}")
        publisher.refuses("cannot tell whether", RELEASE_REGISTRY=f"127.0.0.1:{harness.free_port()}")
        status, said = publisher.release(SIDECARS_STATUS=77)
        expect(status != 0 and "This step failed: Testing with the real CSI sidecars" in said, f"a skip was no obstacle: {said}")
        publisher.run("skopeo", "logout", publisher.host)
        publisher.refuses("skopeo login")
        expect(not os.listdir(publisher.site), "a refused release wrote to the site")
        (publisher.site / "dists/bookworm").mkdir(parents=True)
        (publisher.site / "dists/bookworm/InRelease").write_text("Version: 99.0.0\n")
        publisher.refuses("already has release 99.0.0")


def a_release_of_an_unfinished_tree_is_refused():
    with publishing() as publisher:
        (TREE / "stray").touch()
        publisher.refuses("?? stray")
        for path, edit, words in (("dist/oxbow.spec", "s/^Version:.*/Version: 0.0.1/", "does not have the version"),
                                  ("dist/oxbow.spec", "/^%changelog/,$d", "has no entry"),
                                  ("debian/changelog", "1s/unstable/UNRELEASED/", "Finish its entry"),
                                  ("docs/release-notes.md", "s/^## .*/& (in development)/", "Finish the notes")):
            publisher.clone()
            publisher.run("sed", "-i", edit, path)
            publisher.refuses("uncommitted changes")
            publisher.commit()
            publisher.refuses(words)
        publisher.clone()
        publisher.run("git", "update-ref", f"refs/tags/v{publisher.version}", "HEAD~")
        publisher.refuses("is on another commit")


def check_files(publisher):
    files, name = publisher.site / publisher.version, f"oxbow-{publisher.version}"
    publisher.run("gpgv", "--keyring", f"{publisher.site}/oxbow.gpg", f"{files}/SHA256SUMS.asc", f"{files}/SHA256SUMS")
    checked = {line.removesuffix(": OK") for line in run("sha256sum", "--check", "SHA256SUMS", cwd=files).splitlines()}
    expect(checked == set(os.listdir(files)) - {"SHA256SUMS", "SHA256SUMS.asc"}, f"the checksums cover only {checked}")
    packed = {path for path in run("tar", "-tf", f"{files}/{name}.tar.gz").splitlines() if not path.endswith("/")}
    expect(packed == {f"{name}/{path}" for path in publisher.run("git", "ls-files").splitlines()}, "the source archive has other files")
    for part, wanted in (("console", "npm/preact@"), *((f"image-{arch}", rf"/libssl3@\S*arch={arch}") for arch in ELF_MACHINES)):
        materials = json.loads((files / f"{name}-{part}.spdx.json").read_text())
        expect(re.search(wanted, json.dumps(materials["packages"])), f"the bill of materials of {part} lacks {wanted}")


def check_image(publisher):
    publisher.run("skopeo", "copy", "--all", f"docker://{publisher.image}", f"dir:{publisher.folder}/pulled")
    digest = hashlib.sha256((publisher.folder / "pulled/manifest.json").read_bytes()).hexdigest()
    signed = (publisher.site / publisher.version / f"oxbow-{publisher.version}-image.txt").read_text()
    expect(signed == f"{publisher.image}@sha256:{digest}\n", f"the signed digest is {signed}, and the registry's is {digest}")
    for arch, machine in ELF_MACHINES.items():
        layout, root = f"{publisher.folder}/{arch}.oci:image", publisher.folder / arch
        publisher.run("skopeo", "copy", "--override-arch", arch, f"docker://{publisher.image}", f"oci:{layout}")
        run("umoci", "raw", "unpack", "--image", layout, str(root))
        for program in ("oxbowd", "oxbow", "oxbow-csi"):
            expect((root / "usr/bin" / program).read_bytes()[18] == machine, f"{program} of the {arch} image is for another processor")
            said = run("chroot", str(root), f"/usr/bin/{program}", "--version")
            expect(publisher.version in said.split(), f"{program} of the {arch} image says: {said}")


def check_chart(publisher):
    publisher.run("scripts/tool", "helm", "pull", f"oci://{publisher.host}/storage/charts/oxbow", "--version", publisher.version,
                  "--destination", str(publisher.folder))
    chart = f"{publisher.folder}/oxbow-{publisher.version}.tgz"
    rendered = publisher.run("scripts/tool", "helm", "template", "oxbow", chart, "-n", "oxbow")
    images = set(re.findall(r'image: "(.*oxbow.*)"', rendered))
    expect(images == {publisher.image}, f"the chart's defaults use {images}")


def apt_install(publisher, root):
    run("cp", "-a", deb_test.clean_root(), str(root))
    deb_test.apt_prepare(str(root))
    (root / "etc/apt/apt.conf.d/91loopback").write_text('Acquire::http::Proxy::127.0.0.1 "DIRECT";\n')
    apt = ("chroot", str(root), "env", "DEBIAN_FRONTEND=noninteractive", "apt", "-y", "-q")
    with web_server(publisher.site) as url:
        (root / "etc/apt/sources.list.d/oxbow.list").write_text(f"deb [signed-by=/etc/apt/keyrings/oxbow.gpg] {url} bookworm main\n")
        publisher.run("gpg", "--output", f"{root}/etc/apt/keyrings/oxbow.gpg", "--export", publisher.make_key("stranger"))
        with harness.failing("NO_PUBKEY"):
            run(*apt, "update")
        shutil.copy(publisher.site / "oxbow.gpg", root / "etc/apt/keyrings")
        run(*apt, "update", "--error-on=any")
        run(*apt, "install", "--no-install-recommends", "oxbow")


def check_packages(publisher):
    root = publisher.folder / "root"
    apt_install(publisher, root)
    machine = deb_test.Machine(str(root))
    try:
        machine.boot()
        deb_test.serves(machine)
        expect(publisher.version in machine.run("oxbowd --version").split(), "apt installed another version")
        machine.run("oxbow pool create /srv/pool.img --name default --size 256M && oxbow volume create db --size 16M")
        data = os.urandom(MIB)
        with volume(root) as client:
            client.pwrite(data, MIB)
            client.flush()
        machine.run("systemctl restart oxbowd")
        deb_test.serves(machine)
        with volume(root) as client:
            expect(client.pread(MIB, MIB) == data, "the volume returns other data than was written")
    finally:
        machine.power_off()


@contextlib.contextmanager
def volume(root):
    client = nbd.NBD()
    client.set_export_name("default/db")
    client.connect_unix(deb_test.Installed(root).nbd)
    yield client
    client.shutdown()


def check_failed_upload(publisher):
    """The registry has this commit's image already, as it has when a release is repeated."""
    site = publisher.folder / "failing"
    (site / "dists/bookworm/main/binary-amd64/Packages/obstacle").mkdir(parents=True)
    status, said = publisher.release(RELEASE_SITE=site)
    expect(status != 0 and "This step failed: Publishing the files" in said and "Released" not in said, said[-5000:])
    expect(not (site / "dists/bookworm/InRelease").exists(), "an incomplete release is marked as complete")


def check_no_overwrite(publisher):
    publisher.refuses(f"already has release {publisher.run('scripts/version', '--debian')}")
    publisher.commit()
    (publisher.folder / "empty").mkdir()
    publisher.refuses("is not from this commit", RELEASE_SITE=publisher.folder / "empty")


def users_can_install_a_release_and_only_a_complete_one_is_reported():
    with publishing() as publisher:
        status, said = publisher.release()
        expect(status == 0 and f"Released Oxbow {publisher.version}" in said, said[-5000:])
        for check in (check_files, check_image, check_chart, check_packages, check_failed_upload, check_no_overwrite):
            check(publisher)
            print(f"   {check.__name__} passed", flush=True)


TESTS = [
    a_release_with_a_wrong_key_or_destination_is_refused,
    a_release_of_an_unfinished_tree_is_refused,
    users_can_install_a_release_and_only_a_complete_one_is_reported,
]

if __name__ == "__main__":
    sys.exit(harness.run_tests(TESTS, sys.argv[1:]))
