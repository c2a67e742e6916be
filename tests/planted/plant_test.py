#!/usr/bin/python3
"""The patches fit this tree, the product has no planted bug, and plant.py refuses what it should."""
import pathlib
import shutil
import subprocess
import tempfile
import unittest

PLANT = pathlib.Path(__file__).with_name("plant.py")
SOURCE = "static int two(void);\n\nint one(void)\n{\n\treturn 1;\n}\n\nstatic int two(void)\n{\n\treturn 1;\n}\n"
HUNK = "@@ two\n+\tif (MUTANT(7))\n+\t\treturn 0;\n \treturn 1;\n"
PATCH = "# A comment.\n\n--- src/a.c\n" + HUNK


def run(*command, cwd=None):
    return subprocess.run(command, cwd=cwd, capture_output=True, text=True, check=False)


class Planting(unittest.TestCase):
    def tree(self, source=SOURCE, patch=PATCH):
        root = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        (root / "src").mkdir()
        (root / "tests/planted").mkdir(parents=True)
        shutil.copy(PLANT, root / "tests/planted")
        (root / "src/a.c").write_text(source)
        (root / "tests/planted/a.patch").write_text(patch)
        return root

    def test_this_tree_passes(self):
        done = run(PLANT, "--check")
        self.assertEqual((done.returncode, done.stderr), (0, ""))

    def test_a_bug_goes_into_the_named_function_and_later_lines_keep_their_numbers(self):
        root = self.tree()
        self.assertEqual(run("tests/planted/plant.py", "src/a.c", "a.c", "a.d", cwd=root).returncode, 0)
        self.assertEqual((root / "a.c").read_text(), '#include "sim/mutant.h"\n#line 1 "src/a.c"\n' +
                         SOURCE.removesuffix("\treturn 1;\n}\n") + "\tif (MUTANT(7))\n\t\treturn 0;\n#line 10\n\treturn 1;\n}\n")
        self.assertIn("tests/planted/a.patch", (root / "a.d").read_text())

    def test_a_patch_that_does_not_fit_stops_the_build(self):
        for source, patch, words in (
                (SOURCE.replace("return 1", "return 2"), PATCH, "a.patch:4: cannot plant this bug: two in src/a.c has these lines 0 times"),
                (SOURCE.replace("\treturn 1;\n", "\treturn 1;\n" * 2), PATCH, "has these lines 2 times"),
                (SOURCE.replace("two", "three"), PATCH, "two in src/a.c does not exist"),
                (SOURCE, PATCH.replace("a.c", "b.c"), "src/b.c is not a .c file"),
                (SOURCE, PATCH + HUNK, "overlaps"),
                (SOURCE, PATCH + "\treturn 1;\n", "belongs to no hunk")):
            root = self.tree(source, patch)
            for arguments in (["src/a.c", "a.c", "a.d"], ["--check"]):
                done = run("tests/planted/plant.py", *arguments, cwd=root)
                self.assertEqual(done.returncode, 1)
                self.assertIn(words, done.stderr)
            self.assertFalse((root / "a.c").exists())

    def test_a_switch_in_the_product_is_named(self):
        root = self.tree()
        (root / "src/b.h").write_text("\n#define B (1 && !META_MUTANT(X))\n")
        done = run("tests/planted/plant.py", "--check", cwd=root)
        self.assertEqual(done.returncode, 1)
        self.assertIn("src/b.h:2: a planted bug does not belong in the product", done.stderr)


if __name__ == "__main__":
    unittest.main()
