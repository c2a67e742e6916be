#!/usr/bin/python3
"""The test of the test runner: a failure must fail, a skip must say why, a hang must end."""
import contextlib
import importlib.machinery
import importlib.util
import io
import os
import sys
import tempfile
import unittest
import unittest.mock

sys.dont_write_bytecode = True
import harness  # noqa: E402

HERE = os.path.dirname(os.path.abspath(__file__))
LOADER = importlib.machinery.SourceFileLoader("runner", os.path.join(HERE, "run"))
runner = importlib.util.module_from_spec(importlib.util.spec_from_loader("runner", LOADER))
LOADER.exec_module(runner)


class RunnerTest(unittest.TestCase):
    def setUp(self):
        scratch = tempfile.TemporaryDirectory()
        self.addCleanup(scratch.cleanup)
        old, runner.LOGS = runner.LOGS, scratch.name
        self.addCleanup(setattr, runner, "LOGS", old)

    def run_parts(self, *parts, arguments=(), ci=""):
        output = io.StringIO()
        with contextlib.redirect_stdout(output), unittest.mock.patch.dict(os.environ, CI=ci):
            status = runner.main(list(arguments), parts)
        return status, output.getvalue()

    @staticmethod
    def part(name, command, **more):
        return runner.Part(name, command, "about", **more)

    def test_all_passing_is_success_and_counted_in_the_last_line(self):
        status, output = self.run_parts(self.part("a", "true"), self.part("b", "true"))
        self.assertEqual(status, 0)
        self.assertEqual(output.splitlines()[-1], "2 passed, 0 failed, 0 skipped")

    def test_one_failure_fails_the_run_and_shows_the_replay_command(self):
        status, output = self.run_parts(self.part("a", "true"), self.part("b", "echo broken; exit 3"))
        self.assertEqual(status, 1)
        self.assertIn("status 3", output)
        self.assertIn("| broken", output)
        self.assertIn("run it again:     echo broken; exit 3", output)
        self.assertEqual(output.splitlines()[-1], "1 passed, 1 failed, 0 skipped")

    def test_extra_parts_and_whole_commands_run_only_when_asked_for(self):
        parts = self.part("sampled", "true", whole="false"), self.part("long", "false", extra=True)
        for arguments, counts in (((), "1 passed, 0 failed"), (("long",), "0 passed, 1 failed"), (("--all",), "0 passed, 2 failed")):
            _, output = self.run_parts(*parts, arguments=arguments)
            self.assertEqual(output.splitlines()[-1], counts + ", 0 skipped")

    def test_a_hang_is_a_failure_that_names_the_limit(self):
        result = runner.run_part(self.part("hang", "sleep 1000 & sleep 1000", limit_s=1))
        self.assertEqual((result.outcome, result.reason), ("failed", "no end after 1 s"))

    def test_status_77_is_a_skip_with_the_last_line_as_its_reason(self):
        result = runner.run_part(self.part("skip", "echo noise; echo no FUSE here; exit 77"))
        self.assertEqual((result.outcome, result.reason), ("skipped", "no FUSE here"))

    def test_skips_inside_a_part_are_repeated_in_the_summary(self):
        _, output = self.run_parts(self.part("a", "echo 'SKIP xfs: no mkfs.xfs'"))
        self.assertIn("a: xfs: no mkfs.xfs", output)

    def test_ci_fails_on_a_skip_that_it_does_not_expect(self):
        expected = runner.EXPECTED_SKIPS[0]
        for part, status in ((self.part("a", "echo no FUSE here; exit 77"), 1), (self.part("b", "echo 'SKIP xfs: no mkfs.xfs'"), 1),
                             (self.part("c", "true", tools=("no-such-tool",)), 1), (self.part("d", f"echo {expected}; exit 77"), 0),
                             (self.part("e", f"echo 'SKIP xfs: {expected}'"), 0)):
            self.assertEqual((self.run_parts(part, ci="true")[0], self.run_parts(part)[0]), (status, 0), part)

    def test_a_name_that_matches_no_test_fails_even_beside_one_that_does(self):
        self.assertEqual(harness.tests_named([self.setUp, self.part], ["set"]), [self.setUp])
        with self.assertRaisesRegex(SystemExit, "no test has renamed in its name"):
            harness.run_tests([self.setUp], ["set", "renamed"])

    def test_what_failed_is_named_once_more_at_the_end(self):
        _, output = self.run_parts(self.part("a", "echo 'FAILED disk_is_kept: it was not'; echo ok other; exit 1"))
        self.assertIn("a: disk_is_kept: it was not", "".join(output.splitlines(True)[-4:]))

    def test_a_part_after_a_failed_one_is_skipped_not_run(self):
        results = {"build": runner.Result("failed", 0, "", ())}
        self.assertEqual(runner.why_not(self.part("a", "true", after=("build",)), results), "build failed")

    def test_a_missing_file_or_tool_is_a_reason(self):
        self.assertIn("does not exist", runner.why_not(self.part("a", "true", needs=("no/such",)), {}))
        self.assertIn("not installed", runner.why_not(self.part("a", "true", tools=("no-such-tool",)), {}))

    def test_a_lane_gets_its_own_parts_as_soon_as_what_they_come_after_is_done(self):
        build = self.part("build", "true", lane=runner.COMPUTE)
        client, check = self.part("client", "true", after=("build",)), self.part("check", "true")
        schedule = runner.Schedule((build, client, check))
        self.assertEqual(schedule.next(runner.CLIENTS).name, "check")
        self.assertEqual(schedule.next(runner.COMPUTE).name, "build")
        self.assertFalse(schedule.startable(client))
        with contextlib.redirect_stdout(io.StringIO()):
            schedule.done(build, runner.Result("passed", 0, "", ()))
        self.assertEqual(schedule.next(runner.CLIENTS).name, "client")
        self.assertIsNone(schedule.next(runner.COMPUTE))

    def test_what_computes_gives_way(self):
        niceness = "import os; print(os.nice(0))"
        for lane in (runner.COMPUTE, runner.CLIENTS):
            runner.run_part(self.part(lane, f"python3 -c '{niceness}'", lane=lane))
        with open(os.path.join(runner.LOGS, "compute.log")) as yielding, open(os.path.join(runner.LOGS, "clients.log")) as usual:
            self.assertEqual(int(yielding.read()) - int(usual.read()), runner.NICENESS[runner.COMPUTE])

    def test_cpu_time_is_that_of_all_its_children(self):
        result = runner.run_part(self.part("busy", "python3 -c 'while __import__(\"time\").process_time() < 0.3: pass'; true"))
        self.assertGreaterEqual(result.cpu_s, 0.3)

    def test_naming_a_part_brings_the_builds_it_needs(self):
        table = (self.part("build", "true"), self.part("unit", "true", after=("build",)), self.part("x", "true"))
        self.assertEqual([p.name for p in runner.chosen_parts(["unit"], table)], ["build", "unit"])


if __name__ == "__main__":
    unittest.main()
