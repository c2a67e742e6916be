#!/usr/bin/python3
"""The CSI conformance suite, csi-sanity, against oxbow-csi as the Helm chart runs it, by NVMe/TCP in the guest kernel.

    OXBOW_SIDECARS=FOLDER tests/kubernetes/csi_sanity_test.py [mount] [block]

csi-sanity is not packaged: build it from github.com/kubernetes-csi/csi-test into that folder. No case may fail, and none may be skipped.
"""

import json
import os
import shutil
import subprocess
import sys

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from attach import attach_kernel_test  # noqa: E402
from kubernetes import csi_test  # noqa: E402
import guest  # noqa: E402
import harness  # noqa: E402
from harness import MIB, expect  # noqa: E402

SANITY = os.path.join(os.environ.get("OXBOW_SIDECARS", ""), "csi-sanity")
CHECK_PATH = '#!/bin/sh\nif [ -d "$1" ]; then echo directory; elif [ -e "$1" ]; then echo file; else echo not_found; fi\n'


def sanity(access_type):
    options = (f"--nvme=tcp:{attach_kernel_test.ADDRESS}", "--nvme-listed-hosts")
    with attach_kernel_test.host_and_daemon(options=options) as (host, daemon):
        directory = daemon.directory
        for name, text in (("check", CHECK_PATH), ("mutable.yaml", 'iops: "50000"\n')):
            with open(f"{directory}/{name}", "w", encoding="utf-8") as file:
                file.write(text)
        os.chmod(f"{directory}/check", 0o755)
        it = csi_test.Driver(directory, daemon, host, ("--topology", "--max-volumes=4"))
        it.start()
        try:
            done = subprocess.run(
                [
                    f"{os.environ['OUT']}/csi-sanity",
                    f"--csi.endpoint={it.socket}",
                    f"--csi.testvolumeaccesstype={access_type}",
                    f"--csi.testvolumesize={32 * MIB}",
                    f"--csi.testvolumeexpandsize={64 * MIB}",
                    f"--csi.mountdir={directory}/target",
                    f"--csi.stagingdir={directory}/staging",
                    f"--csi.checkpathcmd={directory}/check",
                    f"--csi.testvolumemutableparameters={directory}/mutable.yaml",
                    "--csi.testnodevolumeattachlimit",
                    "--ginkgo.no-color",
                    f"--ginkgo.json-report={directory}/report.json",
                ],
                capture_output=True,
                text=True,
                check=False,
            )
        finally:
            it.kill()
        expect(done.returncode == 0, f"{done.stdout[-8000:]}{done.stderr[-2000:]}")
        with open(f"{directory}/report.json", encoding="utf-8") as file:
            cases = [case for case in json.load(file)[0]["SpecReports"] if case["LeafNodeType"] == "It"]
        # "pending" marks a case that the suite's authors have switched off.
        skipped = [
            f"{case['LeafNodeText']}: {case.get('Failure', {}).get('Message')}"
            for case in cases
            if case["State"] not in ("passed", "pending")
        ]
        passed = sum(case["State"] == "passed" for case in cases)
        expect(passed and not skipped, f"{passed} passed, but not these:\n" + "\n".join(skipped))
        expect(not daemon.api.volumes(), f"volumes are left: {[v['name'] for v in daemon.api.volumes()]}")
        print(f"NOTE {access_type}: {passed} of {len(cases)} cases passed, and the others are switched off in the suite")


def in_guest(access_type):
    def test():
        KEPT.begin()
        shutil.copy(SANITY, KEPT.directory)  # the guest has a /tmp of its own
        KEPT.run(access_type)

    test.__name__ = f"csi_sanity_passes_in_{access_type}_mode"
    return test


if __name__ == "__main__":
    guest.inside(sanity)
    if not os.environ.get("OXBOW_SIDECARS") or not os.path.exists(SANITY):
        harness.skip("set OXBOW_SIDECARS to a folder with csi-sanity, built from github.com/kubernetes-csi/csi-test")
    if reason := csi_test.why_not() or guest.why_none(("nvme",)):
        harness.skip(reason)
    KEPT = guest.Kept(__file__, guest.netns("oxsanity"), 900)
    sys.exit(harness.run_tests([in_guest("mount"), in_guest("block")], sys.argv[1:]))
