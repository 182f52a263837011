"""Waits with deadlines."""

import concurrent.futures
import threading
import time

WAIT_SECONDS = 180
PAUSE_SECONDS = 0.1
LONGEST_PAUSE_SECONDS = 2


class Failure(Exception):
    """A command, a wait or a measurement failed. The message says what happened."""


def wait_for(what, look, *, until=bool, seconds=WAIT_SECONDS, pause=None, lasting=0):
    """Calls `look` until `until` accepts its value, and returns that value.

    With `lasting`, all values must be accepted for so many seconds in a row. A refused value after
    the deadline raises a `Failure`, which names `what` and shows the value. Without a `pause`,
    a slow `look` is followed by a long one, so that starting programs does not take a whole core.
    """
    refused_at = time.monotonic()
    deadline = refused_at + seconds
    while True:
        took, value = timed(look)
        now = time.monotonic()
        if not until(value):
            refused_at = now
            if now >= deadline:
                raise Failure(f"waited {seconds:g} s for {what}; last seen: {value!r:.2000}")
        elif now - refused_at >= lasting:
            return value
        usual = min(max(PAUSE_SECONDS, 2 * took), LONGEST_PAUSE_SECONDS)
        time.sleep(usual if pause is None else pause)


def is_empty(value):
    """The `until` of a `look` that returns what is still missing or wrong."""
    return not value


def join(what, thread, seconds=WAIT_SECONDS):
    wait_for(f"the end of {what}", lambda: not thread.is_alive(), seconds=seconds, pause=0.01)


def in_background(work, *arguments, **options):
    """Returns a future. Unlike an executor, its thread cannot keep the process from ending."""
    future = concurrent.futures.Future()

    def complete():
        try:
            future.set_result(work(*arguments, **options))
        except Exception as problem:
            future.set_exception(problem)

    threading.Thread(target=complete, daemon=True).start()
    return future


def timed(work, *arguments, **options):
    """Returns the seconds that a call takes, and its result."""
    began = time.monotonic()
    result = work(*arguments, **options)
    return time.monotonic() - began, result
