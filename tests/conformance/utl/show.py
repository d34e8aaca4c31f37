"""Describes a member's data directory as text: its files, the log's records and the content of the .snap file.

  show.py DATA_DIR [WAL_DIR]

The description covers everything except the database, which `sum` in run.sh covers, and the statistics in the .snap
file, which no release reads.
"""

import json
import pathlib
import struct
import sys

KINDS = {1: "metadata", 2: "entry", 3: "state", 4: "crc", 5: "snapshot"}


def varint(data, at):
    value = shift = 0
    while True:
        byte = data[at]
        value |= (byte & 0x7F) << shift
        at, shift = at + 1, shift + 7
        if byte < 0x80:
            return value, at


def fields(data):
    """Parses the fields of a protobuf message that has no fixed-size fields."""
    at = 0
    while at < len(data):
        tag, at = varint(data, at)
        value, at = varint(data, at)
        if tag & 7 == 2:
            value, at = data[at : at + value], at + value
        yield tag >> 3, value


def show_log(path):
    data, at = path.read_bytes(), 0
    while at + 8 <= len(data):
        (frame,) = struct.unpack_from("<Q", data, at)
        if frame == 0:
            break
        length = frame & (1 << 56) - 1
        padding = (frame >> 56) & 7 if frame >> 63 else 0
        record = dict(fields(data[at + 8 : at + 8 + length]))
        print(f"  {KINDS[record[1]]} crc {record[2]} {record.get(3, b'')!r}")
        at += 8 + length + padding


def show_tree(node):
    if node["Children"] is None:
        print(f"  {node['Path']} = {node['Value']}")
    for _, child in sorted((node["Children"] or {}).items()):
        show_tree(child)


def show_snapshot(path):
    snapshot = dict(fields(dict(fields(path.read_bytes()))[2]))
    show_tree(json.loads(snapshot[1])["Root"])
    print(f"  {snapshot[2]!r}")


def main():
    data_dir = pathlib.Path(sys.argv[1])
    roots = [data_dir, *map(pathlib.Path, sys.argv[2:])]
    paths = sorted({path for root in roots for path in [root, *root.rglob("*")]})
    for path in paths:
        # With Go, the mode of a .snap file depends on the umask.
        print(path, "" if path.suffix == ".snap" else oct(path.stat().st_mode))
        if path.suffix == ".wal":
            show_log(path)
        if path.suffix == ".snap":
            show_snapshot(path)


main()
