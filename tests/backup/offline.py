"""The oxbow command without a daemon, for the tests of export, serve and Longhorn's format."""

import contextlib
import json
import os
import pathlib
import subprocess

import harness
from harness import expect

ENVIRONMENT = {"OXBOW_SOCKET": "/nonexistent"}  # and none of this machine's AWS or proxy variables


def command(*words):
    return [harness.OXBOW, "backup", *map(str, words)]


def backup(*words, status=0, **more):
    done = subprocess.run(
        command(*words), capture_output=True, text=True, stdin=subprocess.DEVNULL, timeout=300, env=ENVIRONMENT, check=False, **more
    )
    expect(done.returncode == status, f"oxbow backup {words}: status {done.returncode}, not {status}: {done.stdout}{done.stderr}")
    return done


def listing(url, *flags, status=0):
    return {b["reference"]: b for b in json.loads(backup("list", "--from", url, "-o", "json", *flags, status=status).stdout)["backups"]}


def content(reference, url, *flags):
    with harness.scratch_dir() as directory:
        backup("export", reference, directory + "/disk", "--from", url, *flags)
        return pathlib.Path(directory, "disk").read_bytes()


def expect_refusal(words, reference, url, *flags):
    with harness.scratch_dir() as directory:
        said = backup("export", reference, directory + "/disk", "--from", url, *flags, status=1).stderr
        expect(words in said, f"the export of {reference} does not say '{words}': {said}")
        expect(not os.listdir(directory), f"a failed export left {os.listdir(directory)}")


@contextlib.contextmanager
def served(reference, url, *flags):
    """The server's process, with its `uri`. It must end cleanly on SIGTERM; `said` is then its standard error."""
    with subprocess.Popen(
        command("serve", reference, "--from", url, *flags),
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
        env=ENVIRONMENT,
    ) as server:
        try:
            server.uri = server.stdout.readline().strip()
            if not server.uri:
                raise harness.Broken(f"oxbow backup serve: {server.stderr.read()}")
            yield server
            server.terminate()
            server.said = server.communicate(timeout=60)[1]
            expect(server.returncode == 0, f"oxbow backup serve ended with {server.returncode}: {server.said}")
        finally:
            server.kill()
