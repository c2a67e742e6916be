#!/usr/bin/python3
"""What the install scripts do on machines without apt or micromamba. Nothing here uses the network.

    tests/deps_test.py [NAME ...]
"""
import os
import pathlib
import re
import shutil
import subprocess
import sys
import zipfile

sys.dont_write_bytecode = True
import harness  # noqa: E402
from harness import expect  # noqa: E402


def run_without(programs, directory, *command, **environment):
    """With a PATH that has all of the system's programs but these."""
    path = pathlib.Path(directory, "without-" + "-".join(programs))
    if not path.exists():
        path.mkdir()
        for name in set(os.listdir("/usr/bin")) - set(programs):
            (path / name).symlink_to(f"/usr/bin/{name}")
    done = subprocess.run(command, env={"PATH": str(path), **environment}, capture_output=True, text=True, check=False)
    return done.returncode, done.stdout + done.stderr


def copy_script(name, directory):
    """So that what it installs goes into the directory."""
    os.makedirs(os.path.dirname(f"{directory}/{name}"), exist_ok=True)
    return shutil.copy(f"{harness.ROOT}/{name}", f"{directory}/{name}")


def without_apt_exactly_what_is_missing_is_named():
    deps = (f"{harness.ROOT}/scripts/deps", "build", "run")
    with harness.scratch_dir() as directory:
        result = run_without(["apt-get"], directory, *deps)
        expect(result == (0, ""), f"with everything installed: {result}")
        pathlib.Path(directory, "openssl.pc").write_text("Name: OpenSSL\nDescription: too old\nVersion: 1.1.1\n")
        status, said = run_without(["apt-get", "ninja", "nbdcopy"], directory, *deps, PKG_CONFIG_PATH=directory)
        expect(status == 1 and re.findall(r"(?m)^  (\S+)", said) == ["ninja-build", "libssl-dev", "libnbd-bin"], said)


def without_micromamba_ruff_comes_from_where_pip_is_configured_to_look():
    if subprocess.run(["/usr/bin/python3", "-m", "pip", "--version"], capture_output=True, check=False).returncode != 0:
        return "Debian's pip is not installed"
    with harness.scratch_dir() as directory:
        ruff = copy_script("scripts/ruff", directory)
        version = re.search(r"(?m)^version=(.*)", pathlib.Path(ruff).read_text())[1]

        def run():
            return run_without(["micromamba", "ruff"], directory, ruff, "--version", PIP_NO_INDEX="1", PIP_FIND_LINKS=directory,
                               PIP_CONFIG_FILE=os.devnull, HOME=directory)
        status, said = run()
        expect(status == 1 and f"Cannot install ruff {version}" in said, said)
        with zipfile.ZipFile(f"{directory}/ruff-{version}-py3-none-any.whl", "w") as wheel:
            program = zipfile.ZipInfo(f"ruff-{version}.data/scripts/ruff")
            program.external_attr = 0o100755 << 16
            wheel.writestr(program, f"#!/bin/sh\necho ruff {version}\n")
            wheel.writestr(f"ruff-{version}.dist-info/METADATA", f"Metadata-Version: 2.1\nName: ruff\nVersion: {version}\n")
            wheel.writestr(f"ruff-{version}.dist-info/WHEEL", "Wheel-Version: 1.0\nRoot-Is-Purelib: false\nTag: py3-none-any\n")
            wheel.writestr(f"ruff-{version}.dist-info/RECORD", "")
        status, said = run()
        expect(status == 0 and "Installing" in said, said)
        expect(run() == (0, f"ruff {version}\n"), "it is installed again")
    return None


def without_micromamba_the_kubernetes_tests_say_what_to_do():
    with harness.scratch_dir() as directory:
        status, said = run_without(["micromamba"], directory, copy_script("tests/kubernetes/install", directory))
        expect(status == 1 and "micromamba" in said and "OXBOW_KUBERNETES" in said, said)


TESTS = [
    without_apt_exactly_what_is_missing_is_named,
    without_micromamba_ruff_comes_from_where_pip_is_configured_to_look,
    without_micromamba_the_kubernetes_tests_say_what_to_do,
]

if __name__ == "__main__":
    sys.exit(harness.run_tests(TESTS, sys.argv[1:]))
