#!/usr/bin/env python3
"""Keeps a copy of a keyspace in SQLite: `examples/mirror.py FILE NODE_URL...`.

    starling up --archive archive
    examples/mirror.py copy.db http://127.0.0.1:8001 http://127.0.0.1:8002 http://127.0.0.1:8003
    sqlite3 copy.db 'select * from elements'

The position is committed with the changes before it, so each is applied exactly once, whatever is
killed. A commit is made only where the feed says that every transaction is whole.
"""

import base64
import http.client
import itertools
import json
import sqlite3
import sys
import time
import urllib.error
import urllib.request

SCHEMA = """
    create table if not exists keys (key primary key, type, expiry);
    create table if not exists elements (key, element, value, primary key (key, element));
    create table if not exists feed (position);
"""


def events(url):
    """The server-sent events at a URL, as pairs of name and data."""
    request = urllib.request.Request(url, headers={"Accept": "text/event-stream"})
    # An idle feed says where it is every few seconds.
    with urllib.request.urlopen(request, timeout=30) as response:
        for line in response:
            if line.startswith(b"event: "):
                name = line[7:].strip().decode()
            elif line.startswith(b"data: ") and line.endswith(b"\n"):
                yield name, json.loads(line[6:])


def stored(value):
    """Text stays text, other bytes become a blob, and a stream's entry stays JSON."""
    if isinstance(value, dict):
        return base64.b64decode(value["base64"])
    return json.dumps(value) if isinstance(value, list) else value


def apply(db, change):
    key, element = stored(change["key"]), stored(change.get("element", ""))
    if change["change"] in ("deleted", "expired"):
        db.execute("delete from keys where key = ?", [key])
        db.execute("delete from elements where key = ?", [key])
        return
    db.execute("replace into keys values (?, ?, ?)", [key, change["type"], change.get("expiry")])
    if change["change"] == "removed":
        db.execute("delete from elements where key = ? and element = ?", [key, element])
    elif change["change"] == "set" and change.keys() & {"new", "element", "too_large"}:
        value = stored(change.get("new"))
        db.execute("replace into elements values (?, ?, ?)", [key, element, value])


def follow(db, node):
    (position,) = db.execute("select position from feed").fetchone() or ["data"]
    for name, data in events(f"{node}/v1/changes?from={position}"):
        if name == "reset":
            db.execute("delete from keys")
            db.execute("delete from elements")
        elif name == "change":
            apply(db, data)
        elif name == "position":
            db.execute("delete from feed")
            db.execute("insert into feed values (?)", [data["position"]])
            db.commit()


def main(path, *nodes):
    db = sqlite3.connect(path)
    db.execute("pragma journal_mode = wal")
    db.executescript(SCHEMA)
    for node in itertools.cycle(nodes):
        try:
            follow(db, node)
        except (OSError, http.client.HTTPException) as error:
            print(f"{node}: {error}", file=sys.stderr)
            db.rollback()
            if isinstance(error, urllib.error.HTTPError) and error.code == 410:
                db.execute("delete from feed")
                db.commit()
        db.rollback()
        time.sleep(0.5)


if __name__ == "__main__":
    if len(sys.argv) < 3:
        sys.exit(__doc__)
    main(*sys.argv[1:])
