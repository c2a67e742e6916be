"""A pod that must not notice a fail-over: it keeps a lock, a file and a folder open, and works until STATE.stop exists or a call fails.

    nfs_pod.py FOLDER NAME STATE

Each round appends its number to NAME.log with fsync, under the lock, and opens a new file. STATE has the number of rounds, and the longest
that one took since STATE.reset last existed; or the error.
"""
import fcntl
import os
import sys
import time

folder, name, state = sys.argv[1:]


def report(text):
    with open(f"{state}.new", "w", encoding="utf-8") as file:
        file.write(text)
    os.rename(f"{state}.new", state)


try:
    directory = os.open(folder, os.O_RDONLY)
    log = os.open(f"{name}.log", os.O_RDWR | os.O_CREAT, dir_fd=directory)
    fcntl.lockf(log, fcntl.LOCK_EX | fcntl.LOCK_NB)
    rounds, longest = 0, 0.0
    while not os.path.exists(f"{state}.stop"):
        began = time.monotonic()
        os.write(log, b"%d\n" % rounds)
        os.fsync(log)
        os.close(os.open(f"{name}.{rounds % 50}", os.O_WRONLY | os.O_CREAT | os.O_TRUNC, dir_fd=directory))
        rounds, longest = rounds + 1, max(longest, time.monotonic() - began)
        if os.path.exists(f"{state}.reset"):
            longest = 0.0
            os.unlink(f"{state}.reset")
        report(f"{rounds} {longest:.1f}")
        time.sleep(0.1)
    os.close(log)
    os.close(directory)
except OSError as why:
    report(f"failed: {why}")
