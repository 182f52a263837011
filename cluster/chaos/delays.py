"""Delays what daemons send, with files that their transports read.

Each daemon has its own file with a line for each receiver: address, milliseconds, and the maximum
of the random extra delay. The sender's process holds the bytes back in order, for connections in
both directions.
"""

import pathlib

VARIABLE = "SFMEDIR_TRANSPORT_FAULTS"


def require_support(programs, failure=SystemExit):
    """Raises unless the daemons in this folder can delay. Those of a package cannot."""
    if VARIABLE.encode() not in (pathlib.Path(programs) / "sfmedir-scs").read_bytes():
        raise failure(f"the daemons in {programs} cannot delay; run 'make build FAULTS=1'")


class Delays:
    def __init__(self, folder, addresses):
        self.folder = pathlib.Path(folder)
        self.addresses = addresses
        self.held = {}

    def file(self, sender):
        return self.folder / f"{sender}.faults"

    def hold(self, milliseconds, more, links):
        """Delays what is sent over these (sender, receiver) pairs from now on."""
        for link in links:
            self.held[link] = (milliseconds, more)
        for sender in {sender for sender, _ in links}:
            self._write(sender)

    def heal(self):
        senders = {sender for sender, _ in self.held}
        self.held = {}
        for sender in senders:
            self._write(sender)

    def _write(self, sender):
        # Replace the file atomically, because the daemon may read it at any time.
        temporary = self.file(sender).with_suffix(".new")
        temporary.write_text(
            "".join(
                f"{self.addresses[receiver]} {milliseconds} {more}\n"
                for (held, receiver), (milliseconds, more) in self.held.items()
                if held == sender
            )
        )
        temporary.rename(self.file(sender))
