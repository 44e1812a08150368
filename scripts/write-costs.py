#!/usr/bin/env python3
"""Draws where the processor time of a write goes: write-costs.py PROGRAMS OUT.svg

Runs `coffer-bench` with 64 clients under `perf`, which needs root or kernel.perf_event_paranoid = 0, and sorts the samples of
the whole machine by thread and function. Prints the same as a table.
"""

import os
import re
import statistics
import subprocess
import sys
import tempfile
import time
from collections import Counter
from pathlib import Path

ROUNDS = 3

# Seconds of load, and the part of them that is sampled.
LOAD, WARM_UP, SAMPLED = 7, 4, 4

# Each part with its colour and the functions in it; the first match counts. `part_of` adds kernel and threads.
PARTS = {
    "HTTP/2, gRPC, protobuf": ("#0072b2", r"h2::|hyper|tonic|http::|http_body|tower|axum|prost|bytes::"),
    "sockets, scheduler": ("#56b4e9", None),
    "tokio": ("#009e73", r"tokio|mio::|futures"),
    "allocating, copying": ("#f0e442", r"malloc|_rjem|free|sdallocx|_(de|re)?alloc|operator (new|delete)|mem(set|move|cpy|cmp)"),
    "RocksDB": ("#d55e00", r"rocksdb|LZ4|XXH"),
    "writing and syncing the log": ("#e69f00", None),
    "Coffer, openraft, the rest": ("#cc79a7", None),
    "idle": ("#cccccc", None),
}

SAMPLE = re.compile(r"\s*(.*?)\s+[0-9a-f]+ (.*) \((.*)\)$")


def part_of(thread: str, function: str, library: str) -> str:
    if thread == "swapper":
        return "idle"
    if thread.startswith(("log-", "kworker", "jbd2")):
        return "writing and syncing the log"
    if thread.startswith("rocksdb"):
        return "RocksDB"
    if "kernel" in library:
        return "sockets, scheduler"
    matches = (name for name, (_, functions) in PARTS.items() if functions and re.search(functions, function))
    return next(matches, "Coffer, openraft, the rest")


def measure(bench: Path, programs: Path, system: str) -> dict[str, float]:
    """Microseconds of all processors per write, by part."""
    with tempfile.TemporaryDirectory() as folder:
        options = f"--systems {system} --workload insert --clients 64 --rounds 1 --seconds {LOAD}".split()
        load = subprocess.Popen(
            [bench, "compare", *options, "--out", folder],
            env=os.environ | {"COFFER_BIN_DIR": str(programs)},
            stdout=subprocess.PIPE,
            stderr=subprocess.DEVNULL,
            text=True,
        )
        time.sleep(WARM_UP)
        data = f"{folder}/perf.data"
        record = f"perf record -q -a -e cpu-clock -F 1000 -o {data} sleep {SAMPLED}"
        subprocess.run(record.split(), check=True)
        rows = [line.split("|") for line in load.communicate()[0].splitlines() if line.startswith("| insert")]
        script = ["perf", "script", "-i", data, "-F", "comm,ip,sym,dso"]
        lines = subprocess.run(script, check=True, capture_output=True, text=True).stdout.splitlines()
    samples = Counter(part_of(*found.groups()) for line in lines if (found := SAMPLE.match(line)))
    total = len(os.sched_getaffinity(0)) * 1e6 / float(rows[0][5])
    return {part: total * samples[part] / samples.total() for part in PARTS}


def draw(bars: dict[str, dict[str, float]], etcd: float) -> str:
    left, width, row = 90, 640, 40
    scale = width / max(etcd, *(sum(bar.values()) for bar in bars.values()))
    bottom = 30 + row * len(bars)
    shapes = []
    for number, (name, bar) in enumerate(bars.items()):
        x, y = float(left), 30 + row * number
        shapes.append(f'<text x="{left - 8}" y="{y + 19}" text-anchor="end">{name}</text>')
        for part, cost in bar.items():
            shapes.append(f'<rect x="{x:.1f}" y="{y}" width="{cost * scale:.1f}" height="28" fill="{PARTS[part][0]}"/>')
            if cost * scale > 20:
                shapes.append(f'<text x="{x + cost * scale / 2:.1f}" y="{y + 19}" text-anchor="middle">{cost:.0f}</text>')
            x += cost * scale
        shapes.append(f'<text x="{x + 6:.1f}" y="{y + 19}">{sum(bar.values()):.0f} µs</text>')
    x = left + etcd * scale
    shapes.append(f'<path d="M{x:.1f} 22V{bottom}" stroke="#000" stroke-dasharray="4 3"/>')
    shapes.append(f'<text x="{x:.1f}" y="16" text-anchor="middle">etcd: {etcd:.0f} µs</text>')
    for number, (part, (colour, _)) in enumerate(PARTS.items()):
        x, y = 16 + number % 4 * 200, bottom + 12 + number // 4 * 22
        shapes.append(f'<rect x="{x}" y="{y}" width="12" height="12" fill="{colour}"/>')
        shapes.append(f'<text x="{x + 17}" y="{y + 11}">{part}</text>')
    size = f'width="820" height="{bottom + 62}"'
    head = f'<svg xmlns="http://www.w3.org/2000/svg" {size} font-family="sans-serif" font-size="13">'
    return "\n".join([head, f'<rect {size} fill="#fff"/>', *shapes, "</svg>\n"])


def main() -> None:
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    programs, out = (Path(argument).resolve() for argument in sys.argv[1:])
    systems = {"Coffer": "sealed", "gRPC echo": "echo", "etcd": "etcd"}
    turns = [{name: measure(programs / "coffer-bench", programs, system) for name, system in systems.items()} for _ in range(ROUNDS)]
    bars = {name: {part: statistics.mean(turn[name][part] for turn in turns) for part in PARTS} for name in systems}
    etcd = sum(bars.pop("etcd").values())
    out.write_text(draw(bars, etcd), encoding="utf-8")
    print("µs per write", *bars, sep="\t")
    for part in PARTS:
        print(part, *(f"{bar[part]:.0f}" for bar in bars.values()), sep="\t")


if __name__ == "__main__":
    main()
