"""The first copy of `coffer migrate`, beside `mongodump | mongorestore` into MongoDB."""

import subprocess
import time
from statistics import median

from moving.dumps import Tools
from moving.live import Migration
from moving.sets import ReplicaSet
from moving.shop import insert_orders

TURNS = 3


def _by_tools(tools: Tools, source: ReplicaSet, target: ReplicaSet) -> float:
    begun = time.monotonic()
    with subprocess.Popen(
        tools.command("mongodump", source, "--archive", "--quiet"), stdout=subprocess.PIPE
    ) as dump:
        subprocess.run(
            tools.command("mongorestore", target, "--archive", "--quiet"), stdin=dump.stdout, check=True
        )
    return time.monotonic() - begun


def _by_migration(migration: Migration) -> float:
    begun = time.monotonic()
    migration.run()
    migration.wait("following")
    return time.monotonic() - begun


def measure(tools: Tools, migration: Migration, peer: ReplicaSet, orders: int) -> None:
    source, times, peak = migration.source, [], 0
    insert_orders(source, range(orders))
    index = source.client.shop.orders.create_index([("customer", 1), ("placed", -1)])
    for _ in range(TURNS):
        times.append(_by_migration(migration))
        peak = max(peak, migration.peak_mib())
        migration.kill()
        migration.target.clear()
        times.append(_by_tools(tools, source, peer))
        peer.clear()
    own, other = median(times[::2]), median(times[1::2])
    print(f"{orders} orders: {own:.1f} s and {peak} MiB, the tools {other:.1f} s: {own / other:.2f}")
    # The command's memory doesn't depend on it.
    source.client.shop.orders.drop_index(index)
    insert_orders(source, range(orders, 10 * orders))
    seconds = _by_migration(migration)
    print(f"{10 * orders} orders without an index: {seconds:.1f} s and {migration.peak_mib()} MiB")
    migration.kill()
