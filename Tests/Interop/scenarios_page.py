"""The examples of docs/formats/wire.md, and violations that the client detects."""

import re

from harness import Failure, expect, scenario
from sfmedir_frames import (
    BULK, END, GO_AWAY, HELLO, MESSAGE, PING, TRAILER, WINDOW, FrameReader, Limits,
    ProtocolViolation, encode_frame)
from sfmedir_session import Session

HAS_FILES = "sfmedir.v1.MasterCloud/HasFiles"
PUT = "sfmedir.v1.SlaveCloud/PutShadow"
FILE = bytes(range(16))
NAME = bytes(range(0x10, 0x20))


def hexadecimal_blocks(text):
    """Returns the indented blocks of hexadecimal bytes in a document."""
    blocks, lines = [], []
    for line in text.splitlines() + [""]:
        if re.fullmatch(r"    [0-9a-f]{2}( +[0-9a-f]{2})*", line):
            lines.append(line)
        elif lines:
            blocks.append(bytes.fromhex("".join(lines)))
            lines = []
    return blocks


def sent(session):
    session.pump()
    data = bytes(session.out)
    session.out.clear()
    return data


@scenario("worked examples")
def worked_examples(environment):
    with open(environment.page, encoding="utf-8") as page:
        blocks = hexadecimal_blocks(page.read())
    expect(len(blocks) == 9, f"the document has {len(blocks)} blocks of bytes")
    bulk, hello, header, message, answer, refusal, put, put_answer, others = blocks
    same = lambda made, block, what: expect(
        made == block, f"{what}: {made.hex(' ')}, but the document has {block.hex(' ')}")
    same(encode_frame(BULK, 9, b"\xaa\xbb\xcc", END), bulk, "three bytes of bulk")

    # Compare this side's bytes with the document, and use the answers in the document.
    session = Session(environment.schemas)
    session.start()
    same(sent(session), hello, "hello")
    session.receive(hello)
    call = session.open(HAS_FILES, 5)
    same(sent(session), header, "header")
    call.send(environment.message("HasFilesRequest", names=[FILE]), end=True)
    credit = session.send_credit
    same(sent(session), message, "message")
    expect(credit - session.send_credit == 18 + 64, "the charge")
    session.receive(answer)
    expect(list(call.take().stored) == [True] and call.over and not call.error, "the answer")

    call = session.open(PUT, 30, stream=3)
    call.send(environment.message("PutShadowHeader", name=NAME, body_bytes=5))
    call.send_bulk(b"hello")
    call.finish()
    same(sent(session), put, "put")
    session.receive(put_answer)
    expect(not call.take().existed and call.over and not call.error, "the answer to put")

    # The refusal is for stream 1, which only a new session can use.
    session = Session(environment.schemas)
    session.receive(hello)
    call = session.open(HAS_FILES, 5)
    session.receive(refusal)
    expect(call.error.status == "PERMISSION_DENIED", f"the refusal was {call.error}")
    expect(call.error.message == f"role scs may not call {HAS_FILES}", f"it was {call.error}")

    session = Session(environment.schemas)
    session.receive(hello)
    call = session.open(HAS_FILES, 5)
    session.out.clear()
    session.write(WINDOW, 0, (4 << 20).to_bytes(4, "big"))
    call.abandon()
    session.write(PING, 0, bytes(8))
    away = environment.message("GoAway", last_stream=1, status=14, message="shutting down")
    session.write(GO_AWAY, 0, away.SerializeToString())
    same(sent(session), others, "other frames")


@scenario("the client detects violations")
def violations(environment):
    """Receives each violation in a new session with one open call."""
    window = Limits().stream_window_bytes
    piece = lambda size: encode_frame(BULK, 1, bytes(size))
    hello = environment.message(
        "Hello", protocol_version=1, **Limits()._asdict()).SerializeToString()
    first = encode_frame(HELLO, 0, hello)
    cases = {
        "no hello": encode_frame(PING, 0, bytes(8)),
        "hello on a stream": encode_frame(HELLO, 1, hello),
        "another version": encode_frame(HELLO, 0, b"\x08\x02" + hello[2:]),
        "limits": encode_frame(HELLO, 0, hello[:2]),
        "second hello": first + first,
        "type": first + encode_frame(10, 0),
        "flag": first + encode_frame(PING, 0, bytes(8), flags=4),
        "end": first + encode_frame(BULK, 1, b"x", END),
        "reserved": first + encode_frame(PING, 0, bytes(8), reserved=256),
        "too long": first + encode_frame(BULK, 1, length=Limits().maximum_frame_bytes + 1),
        "header": first + encode_frame(1, 2),
        "cancel": first + encode_frame(5, 1),
        "ping": first + encode_frame(PING, 0, bytes(9)),
        "window": first + encode_frame(WINDOW, 1, bytes(5)),
        "overflow": first + encode_frame(WINDOW, 0, b"\xff\xff\xff\xff"),
        "stream 0": first + encode_frame(MESSAGE, 0),
        "window of an ended call": first + encode_frame(WINDOW, 1, bytes(3)),
        "no such call": first + encode_frame(MESSAGE, 2),
        "trailer": first + encode_frame(TRAILER, 1, b"\x0a\x7f"),
        "overrun": first + piece(window // 2 - 64) + piece(window // 2 - 64) + piece(0),
    }
    for name, data in cases.items():
        session = Session(environment.schemas)
        try:
            if data.startswith(first):
                session.receive(first)
                session.open(HAS_FILES, 5)
                data = data[len(first):]
            session.receive(data)
        except ProtocolViolation:
            continue
        raise Failure(f"{name} was accepted")


@scenario("a frame is refused by its header")
def limits(environment):
    reader = FrameReader(1000)
    # Read the largest allowed frame byte by byte, then a header that announces one byte more.
    frame = encode_frame(BULK, 1, bytes(1000))
    frames = [found for byte in frame for found in reader.push(bytes([byte]))]
    expect(len(frames) == 1 and len(frames[0].payload) == 1000, "a frame of 1000 bytes")
    try:
        list(reader.push(encode_frame(BULK, 1, length=1001)))
    except ProtocolViolation:
        return
    raise Failure("the reader waits for a frame of 1001 bytes")
