#!/usr/bin/python3
"""What the install scripts ask for and show, and what they do on machines without apt or micromamba. Nothing here uses the network.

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


def the_first_run_asks_for_neither_node_js_nor_grpc():
    recipe = subprocess.check_output(["make", "--dry-run", "--no-print-directory", "-C", harness.ROOT, "run"], text=True)
    groups = " ".join(re.findall(r"(?m)^scripts/deps (.*)", recipe)).replace("'", "").replace("?", "").split()
    listed = subprocess.check_output([f"{harness.ROOT}/scripts/deps", "--list", *groups], text=True)
    expect("esbuild" in listed and not re.search(r"(?m)^\S*(node|npm|grpc|protobuf)", listed), listed)


def progress_takes_a_few_lines_and_a_failure_shows_the_end_of_the_log():
    with harness.scratch_dir() as directory:
        log = pathlib.Path(directory, "new", "log")

        def run(script):
            return run_without([], directory, f"{harness.ROOT}/scripts/progress", "Building", log, "sh", "-c", script)
        for step in ('echo "ninja step $i/200 cc"', 'echo "pmstatus:gcc:amd64:$((i / 2)).0000:Unpacking gcc"; echo unpacked'):
            status, said = run(f"for i in $(seq 200); do {step}; done")
            expect(status == 0 and re.findall(r"\d+ %|done", said) == ["25 %", "50 %", "75 %", "done"] and said.count("\n") == 5, said)
            expect(len(log.read_text().split()) >= 200, "the log lacks lines")
        expect(run("echo ninja: no work to do.") == (0, ""), "progress without work")
        status, said = run("seq 1000; printf 'x.c: error' >&2; exit 3")
        expect(status == 3 and said.endswith("  1000\n  x.c: error\n") and str(log) in said and said.count("\n") < 30, said)


TESTS = [
    the_first_run_asks_for_neither_node_js_nor_grpc,
    progress_takes_a_few_lines_and_a_failure_shows_the_end_of_the_log,
    without_apt_exactly_what_is_missing_is_named,
    without_micromamba_ruff_comes_from_where_pip_is_configured_to_look,
    without_micromamba_the_kubernetes_tests_say_what_to_do,
]

if __name__ == "__main__":
    sys.exit(harness.run_tests(TESTS, sys.argv[1:]))
