#!/usr/bin/python3
"""deploy/image/oxbow-copy, on folders, and on files in the place of devices.

    tests/kubernetes/copy_test.py [NAME ...]       only the tests whose names contain NAME
"""
import contextlib
import mmap
import os
import pathlib
import shutil
import stat
import subprocess
import sys

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import harness  # noqa: E402
from harness import MIB, expect  # noqa: E402


def copy(copy_pass, old, new, *digest, status=0):
    done = subprocess.run([f"{harness.ROOT}/deploy/image/oxbow-copy", copy_pass, old, new, *digest], capture_output=True, text=True,
                          check=False, env={"PATH": f"{old.parent}:{os.environ['PATH']}"})
    expect(done.returncode == status, f"{copy_pass} ended with {done.returncode}: {done.stdout}{done.stderr}")
    return done.stdout + done.stderr


@contextlib.contextmanager
def places():
    with harness.scratch_dir() as directory:
        yield pathlib.Path(directory, "old"), pathlib.Path(directory, "new")


def tree(root):
    def entry(path):
        s = path.lstat()
        content = path.read_bytes() if stat.S_ISREG(s.st_mode) else path.is_symlink() and path.readlink()
        attributes = tuple((name, os.getxattr(path, name)) for name in os.listxattr(path, follow_symlinks=False))
        return str(path.relative_to(root)), s.st_mode, s.st_uid, s.st_gid, s.st_nlink, int(s.st_mtime), hash(content), attributes
    return set(map(entry, [root, *root.rglob("*")]))


def change_quietly(path):
    before = path.stat()
    path.write_bytes(os.urandom(before.st_size))
    os.utime(path, ns=(before.st_atime_ns, before.st_mtime_ns))


def before_verification(old, script):
    """Runs the script when the copy is flushed."""
    (old.parent / "sync").write_text(f"#!/bin/sh\n{script}\n")
    (old.parent / "sync").chmod(0o755)


def the_last_pass_reads_only_what_changed_and_misses_nothing():
    with places() as (old, new):
        (old / "folder").mkdir(parents=True)
        (new / "lost+found").mkdir(parents=True)
        odd = ["#comment", "-n", "two\nlines", " space ", os.fsdecode(b"\xff"), "*"]
        for name in (*odd, "same", "mapped", "linked", "deleted", "sparse", "folder/file"):
            (old / name).write_bytes(os.urandom(4096))
        os.truncate(old / "sparse", 4 * MIB)
        os.link(old / "linked", old / "split")
        os.link(old / "same", old / "twin")
        os.mkfifo(old / "pipe")
        os.setxattr(old / "same", "user.note", b"kept")
        old.chmod(0o2750)
        with (old / "mapped").open("r+b") as file, mmap.mmap(file.fileno(), 0) as mapped:
            mapped[0] ^= 1
            copy("live", old, new)
            mapped[1] ^= 1
        for name in odd:
            change_quietly(old / name)
        for name in ("split", "deleted"):
            (old / name).unlink()
        (old / "split").write_text("its own")
        shutil.rmtree(old / "folder")
        (old / "folder").symlink_to("nowhere")
        said = copy("final", old, new)
        expect(tree(old) == tree(new), f"they differ in {tree(old) ^ tree(new)}")
        expect("verified 12 files, of which 9 had" in said, said)
        expect((new / "sparse").stat().st_blocks * 512 < MIB, "a hole was filled")


def change_times_are_not_trusted_on_fuse():
    with places() as (old, new):
        old.mkdir()
        new.mkdir()
        (old / "file").write_text("unchanged")
        (old.parent / "stat").write_text("#!/bin/sh\necho fuseblk\n")
        (old.parent / "stat").chmod(0o755)
        expect("verified 1 files" in copy("live", old, new), "the first pass has verified nothing")
        expect("of which 1 had to be read" in (said := copy("final", old, new)), said)


def a_wrong_copy_or_a_late_writer_fails_the_verification():
    with places() as (old, new):
        old.mkdir()
        new.mkdir()
        (old / "file").write_text("right")
        for script in (f"printf wrong >{new}/file; touch -r {old}/file {new}/file", f"chmod 777 {new}/file", f"touch {new}/extra",
                       f"touch -r {old}/file {old}/file"):
            before_verification(old, script)
            expect("verification failed" in copy("final", old, new, status=1), script)
        before_verification(old, f"printf wrong >{new}/file; touch -r {old}/file {new}/file")
        expect("verified 0 files" in copy("live", old, new), "a file that differed counts as verified")


def a_device_is_copied_thinly_and_never_cut_short():
    with places() as (old, new):
        old.write_bytes(os.urandom(4096) + bytes(5 * MIB) + os.urandom(4096))
        new.touch()
        os.truncate(new, 8 * MIB)
        copy("final", old, new)
        expect(new.read_bytes() == old.read_bytes().ljust(8 * MIB, b"\0") and new.stat().st_blocks * 512 < MIB, "wrong or thick")
        copy("back", new, old)
        expect("destination only" in copy("final", new, old, status=1), "a device shrank")
        new.write_bytes(bytes(8 * MIB - 1) + b"x")
        expect("destination only" in copy("back", new, old, status=1), "data was cut off")
        before_verification(old, f"printf wrong 1<>{new}")
        expect("verification failed" in copy("final", old, new, status=1), "damage went unnoticed")


def a_check_notices_every_change_of_the_old_volume_and_lists_the_losses():
    with places() as (old, new):
        (old / "folder").mkdir(parents=True)
        new.mkdir()
        for name in ("quiet", "same", "gone"):
            (old / name).write_text("old")
        (old / "link").symlink_to("same")
        digest = copy("final", old, new).split()[-1]
        (new / "added").touch()
        copy("check", new, old, digest)
        copy("check", new, old, "unknown")
        for change, loss in ((lambda: change_quietly(old / "quiet"), "overwrite quiet "), ((old / "gone").unlink, ""),
                             (lambda: (old / "folder/ä\n\x1b").touch(), "delete folder/ä\\x0a\\x1b "),
                             ((old / "empty").mkdir, "delete empty "),
                             (lambda: ((old / "link").unlink(), (old / "link").symlink_to("gone")), "overwrite link ")):
            change()
            before, said = tree(old), copy("check", new, old, digest, status=1)
            expect(loss in said and "same" not in said, said)
            expect("has changed" in copy("back", new, old, digest, status=1) and tree(old) == before, "it was overwritten")
            digest = said.split()[-1]
        expect("4 to delete or overwrite" in copy("check", new, old, "unknown", status=1), "an unknown digest allows losses")
        copy("check", new, old, copy("back", new, old, digest).split()[-1])
        expect(tree(old) == tree(new), "it was not copied back")
    with places() as (old, new):
        old.write_bytes(os.urandom(8192))
        new.write_bytes(bytes(MIB))
        digest = copy("final", old, new).split()[-1]
        copy("check", new, old, "unknown")
        change_quietly(new)
        copy("check", new, old, digest)
        copy("check", new, old, "unknown", status=1)
        change_quietly(old)
        expect("whole device" in copy("check", new, old, digest, status=1), "a device's change went unnoticed")


if __name__ == "__main__":
    sys.exit(harness.run_tests([the_last_pass_reads_only_what_changed_and_misses_nothing,
                                change_times_are_not_trusted_on_fuse,
                                a_wrong_copy_or_a_late_writer_fails_the_verification,
                                a_device_is_copied_thinly_and_never_cut_short,
                                a_check_notices_every_change_of_the_old_volume_and_lists_the_losses], sys.argv[1:]))
