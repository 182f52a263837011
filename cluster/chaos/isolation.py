"""Runs a function in new mount, network and process namespaces.

When the first process in them ends, the kernel removes all interfaces, namespaces of nodes, mounts
and daemons, so that no cleanup is needed, even after a crash.
"""

import contextlib
import ctypes
import os
import shutil
import signal
import sys

from cluster.lab.harness import run

CLONE_NEWNS, CLONE_NEWPID, CLONE_NEWNET = 0x20000, 0x20000000, 0x40000000
PR_SET_PDEATHSIG = 1
# The exit status if this machine cannot create namespaces.
IMPOSSIBLE = 2
ENDING = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)


class Impossible(Exception):
    """This machine cannot create namespaces."""


def _call(name, *arguments):
    libc = ctypes.CDLL(None, use_errno=True)
    if getattr(libc, name)(*arguments) != 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))


def shell(*command, text=None):
    """Runs a command of the system. Raises Impossible if it fails."""
    if not shutil.which(command[0]):
        raise Impossible(f"{command[0]} is not installed")
    done = run(*command, input=text, check=False)
    if done.returncode != 0:
        raise Impossible(f"'{' '.join(command)}' failed: {done.stderr.strip() or done.returncode}")
    return done.stdout


def _interrupt(*_):
    # Ignore repeats: the terminal signals the whole group, and the parent forwards its signal.
    for number in ENDING:
        signal.signal(number, signal.SIG_IGN)
    raise KeyboardInterrupt


def _prepare():
    shell("mount", "--make-rprivate", "/")
    shell("mount", "-t", "proc", "proc", "/proc")
    # Named namespaces are files in this folder. Our own file system removes them at the end.
    os.makedirs("/run/netns", exist_ok=True)
    shell("mount", "-t", "tmpfs", "tmpfs", "/run/netns")
    shell("ip", "link", "set", "lo", "up")


@contextlib.contextmanager
def own_network():
    """Gives this thread, and all that it starts, an empty network and an empty /run."""
    with open("/proc/thread-self/ns/net", "rb") as former:
        _call("unshare", CLONE_NEWNS | CLONE_NEWNET)
        shell("mount", "--make-rprivate", "/")
        shell("mount", "-t", "tmpfs", "tmpfs", "/run")
        try:
            shell("ip", "link", "set", "lo", "up")
            yield
        finally:
            shell("umount", "--lazy", "/run")
            _call("setns", former.fileno(), CLONE_NEWNET)


def run_alone(body):
    """Runs `body` as the first process of new namespaces and returns its exit status."""
    try:
        _call("unshare", CLONE_NEWNS | CLONE_NEWNET | CLONE_NEWPID)
    except OSError as problem:
        raise Impossible(f"cannot create namespaces: {problem.strerror} (needs root)") from None
    child = os.fork()
    if child == 0:
        status = 70
        try:
            _call("prctl", PR_SET_PDEATHSIG, signal.SIGKILL, 0, 0, 0)
            # The first process of a namespace ignores signals without a handler.
            for number in ENDING:
                signal.signal(number, _interrupt)
            _prepare()
            status = body()
        except Impossible as problem:
            print(f"chaos: {problem}", file=sys.stderr, flush=True)
            status = IMPOSSIBLE
        except KeyboardInterrupt:
            status = 130
        except BaseException:  # pylint: disable=broad-except
            import traceback

            traceback.print_exc()
        finally:
            os._exit(status)  # pylint: disable=protected-access
    for number in ENDING:
        signal.signal(number, lambda number, _: os.kill(child, number))
    return os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])
