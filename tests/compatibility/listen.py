"""Passes a link on, and prints what its messages carry for other layers: `listen.py FROM TO`.

Each line is a kind of message and its payload in hexadecimal. Of the kinds that repeat, only the
first payload of each variant is printed.
"""

import asyncio
import sys

# By number: the name, and how many varints come before the payload. docs/formats/wire.md has both.
KINDS = {3: ("Gossip", 0), 4: ("Forward", 2), 5: ("Forwarded", 1), 31: ("Primaries", 0)}
KINDS[39] = KINDS[31]
seen = set()


def note(kind, body):
    name, varint_count = KINDS[kind]
    for _ in range(varint_count):
        body = body[next(at for at, byte in enumerate(body) if byte < 0x80) + 1 :]
    # Rumours have variants of their own.
    variant = body if varint_count else body[: 2 if (name, body[0]) == ("Gossip", 1) else 1]
    if body and (name, variant) not in seen:
        seen.add((name, variant))
        print(name, body.hex(), flush=True)


async def pass_on(reader, writer):
    while True:
        length = await reader.readexactly(4)
        frame = await reader.readexactly(int.from_bytes(length, "little"))
        writer.write(length + frame)
        if frame[1] in KINDS:
            note(frame[1], frame[2:])


async def serve(reader, writer):
    try:
        far_reader, far_writer = await asyncio.open_connection("127.0.0.1", sys.argv[2])
        await asyncio.gather(pass_on(reader, far_writer), pass_on(far_reader, writer))
    except (OSError, EOFError):
        writer.close()


async def main():
    await (await asyncio.start_server(serve, "127.0.0.1", sys.argv[1])).serve_forever()


asyncio.run(main())
