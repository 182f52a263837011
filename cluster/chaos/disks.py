"""Makes disks slow or full."""

import errno
import pathlib
import shutil

from cluster.chaos.isolation import Impossible, shell
from cluster.lab.harness import run

SOURCE = pathlib.Path(__file__).resolve().parent / "slow_fsync.c"
CHUNK = bytes(1 << 16)


def compile_slow_fsync(folder):
    """Builds the library that delays fsync. Daemons preload it."""
    return compile_library(SOURCE, folder)


def compile_library(source, folder):
    compiler = shutil.which("clang") or shutil.which("cc")
    if compiler is None:
        raise FileNotFoundError("neither clang nor cc is installed")
    library = pathlib.Path(folder) / f"{source.stem}.so"
    run(compiler, "-O1", "-shared", "-fPIC", "-o", library, source, "-ldl")
    return library


class Disk:
    """A node's state folder."""

    def __init__(self, folder, control):
        self.folder = pathlib.Path(folder)
        self.control = pathlib.Path(control)
        self.is_small = False
        self.ballast = self.folder / "ballast"

    def make_small(self, mebibytes):
        """Moves the folder to a small file system of its own, which can be filled."""
        aside = self.folder.with_name(self.folder.name + ".aside")
        self.folder.rename(aside)
        self.folder.mkdir()
        shell("mount", "-t", "tmpfs", "-o", f"size={mebibytes}m", "tmpfs", str(self.folder))
        shutil.copytree(aside, self.folder, dirs_exist_ok=True)
        shutil.rmtree(aside)
        self.is_small = True

    def fill(self):
        if not self.is_small:
            raise Impossible("only small disks can be filled: start with 5 slaves on small disks")
        try:
            with open(self.ballast, "ab", buffering=0) as file:
                while True:
                    file.write(CHUNK)
        except OSError as problem:
            if problem.errno != errno.ENOSPC:
                raise

    def slow(self, milliseconds):
        # Replace the file atomically, because the daemon may read it at any time.
        temporary = self.control.with_suffix(".new")
        temporary.write_text(f"{milliseconds}\n")
        temporary.rename(self.control)

    def mend(self):
        self.ballast.unlink(missing_ok=True)
        self.control.unlink(missing_ok=True)

    def remove(self):
        if self.is_small:
            shell("umount", "-l", str(self.folder))
            self.is_small = False
