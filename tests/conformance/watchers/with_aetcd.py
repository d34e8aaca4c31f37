"""Prints the events that aetcd gets. tests/system/compatibility/test_watchers.py has the arguments and the format."""

import asyncio
import sys

import aetcd


async def watch(host, port, prefix, revision):
    async with aetcd.Client(host, int(port)) as client:
        async for event in await client.watch_prefix(prefix.encode(), start_revision=int(revision), prev_kv=True):
            previous = event.prev_kv.value if event.prev_kv else b""
            print(event.kv.mod_revision, event.kv.key.decode(), len(event.kv.value), len(previous), flush=True)


asyncio.run(watch(*sys.argv[1:]))
