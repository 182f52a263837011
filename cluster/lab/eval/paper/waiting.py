"""Polling with a deadline."""

import time

from paper.running import Failure

WAIT_SECONDS = 120
PAUSE_SECONDS = 0.1


def wait_for(what, condition):
    deadline = time.monotonic() + WAIT_SECONDS
    while not condition():
        if time.monotonic() > deadline:
            raise Failure(f"waited {WAIT_SECONDS} s for {what}; try again on a quiet machine")
        time.sleep(PAUSE_SECONDS)
