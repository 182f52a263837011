"""A RIS that sends with Debian's `mllp_send`, over one connection at a time."""

import re
import subprocess
from collections.abc import Callable

from cluster.lab.harness import COMMAND_SECONDS, HOST, Failure, Lab, in_background, kill
from cluster.lab.hl7.messages import Message

ANSWER = re.compile(rb"\rMSA\|(\w*)\|([^|\r]*)")


def send_once(
    lab: Lab, port: int, messages: list[Message], acknowledged: Callable[[int], object]
) -> int:
    """Sends until the connection breaks, and returns the number of acknowledged messages.

    `acknowledged` gets that number after each answer, while the client goes on sending.
    """
    file = lab.folder() / "messages.hl7"
    file.write_bytes(b"".join(message.frame for message in messages))
    client = lab.start(
        *("/usr/bin/mllp_send", "--file", file, "--port", port, HOST),
        stdout=subprocess.PIPE,
        environment={"PYTHONUNBUFFERED": "1"},
    )

    def read_answers() -> int:
        # The client prints a line for each answer, and an empty one if the connection has ended.
        count = 0
        for line in client.stdout:
            if not line.strip():
                break
            answer, control_id = ANSWER.search(line), messages[count].control_id
            if not answer or answer.groups() != (b"AA", control_id.encode()):
                raise Failure(f"the message {control_id} has got the answer {line!r}")
            count += 1
            acknowledged(count)
        return count

    try:
        return int(in_background(read_answers).result(COMMAND_SECONDS))
    finally:
        kill(client)
        client.stdout.close()


def send(
    lab: Lab,
    port: int,
    messages: list[Message],
    acknowledged: Callable[[int], object] = lambda _: None,
) -> None:
    """Like `send_once`, but all messages must be acknowledged."""
    if messages and (count := send_once(lab, port, messages, acknowledged)) < len(messages):
        raise Failure(f"the connection has ended after {count} of {len(messages)} messages")
