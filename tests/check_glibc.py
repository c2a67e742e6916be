#!/usr/bin/python3
"""The programs need no newer glibc than those of 0.2.0 did: 2.34, as in RHEL 9.

tests/check_glibc.py BUILD_DIR      name each newer symbol, status 1 if there are any
"""

import os
import re
import subprocess
import sys

NEWEST_MINOR = 34
BUILDER_MINOR = 36  # Debian 12. Later headers put new symbols in place of old ones, such as strtol
PROGRAMS = ("oxbowd", "oxbow", "oxbow-csi")


def main(build: str) -> int:
    if int((os.confstr("CS_GNU_LIBC_VERSION") or "").split(".")[1]) > BUILDER_MINOR:
        print("skipped: this machine's glibc is newer than Debian 12's")
        return 77
    status = 0
    for program in PROGRAMS:
        symbols = subprocess.run(["nm", "-D", "-u", f"{build}/cmd/{program}"], stdout=subprocess.PIPE, text=True, check=True).stdout
        for name, minor in re.findall(r"(\w+)@GLIBC_2\.(\d+)", symbols):
            if int(minor) > NEWEST_MINOR:
                print(f"{program} uses {name}, which needs glibc 2.{minor}")
                status = 1
    return status


if __name__ == "__main__":
    sys.exit(main(sys.argv[1]))
