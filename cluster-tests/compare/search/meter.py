"""Measures servers: elapsed time at the client, and processor time and memory as Linux counts them."""

import os
import statistics
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

TURNS = 7


@dataclass(frozen=True)
class Cost:
    seconds: float
    cpu_seconds: float


@dataclass(frozen=True)
class Work:
    """Requests to the server with this process id."""

    pid: int
    run: Callable[[], object]
    requests: int = 1


def cpu_seconds(pid: int) -> float:
    """Of the process and its children, also those that have ended, because PostgreSQL works in children."""
    # What clock_getcpuclockid(3) returns. This clock is exact, while /proc counts ticks of 10 ms.
    total = time.clock_gettime((~pid << 3) | 2)
    status = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    total += (int(status[13]) + int(status[14])) / os.sysconf("SC_CLK_TCK")
    for child in Path(f"/proc/{pid}/task/{pid}/children").read_text().split():
        with suppress(OSError):
            total += cpu_seconds(int(child))
    return total


def memory_mib(pid: int) -> tuple[float, float]:
    """The resident memory of the process now, and at its peak."""
    fields = dict(line.split(":", 1) for line in Path(f"/proc/{pid}/status").read_text().splitlines())
    return int(fields["VmRSS"].split()[0]) / 1024, int(fields["VmHWM"].split()[0]) / 1024


def wait_until_idle(*pids: int) -> None:
    """Flushes and compactions that follow a load would be counted as part of the next work."""
    for _ in range(300):
        before = sum(map(cpu_seconds, pids))
        time.sleep(1)
        if sum(map(cpu_seconds, pids)) - before < 0.05:
            return
    print("the servers are still busy after five minutes, so the next times are too long")


def once(work: Work) -> Cost:
    """The mean cost of one request."""
    cpu_before = cpu_seconds(work.pid)
    began = time.perf_counter()
    work.run()
    seconds = time.perf_counter() - began
    return Cost(seconds / work.requests, (cpu_seconds(work.pid) - cpu_before) / work.requests)


def until_idle(work: Work) -> Cost:
    """As `once`, but the processor time includes the flushes and compactions that follow the work."""
    cpu_before = cpu_seconds(work.pid)
    seconds = once(work).seconds
    wait_until_idle(work.pid)
    return Cost(seconds, (cpu_seconds(work.pid) - cpu_before) / work.requests)


def in_turns(works: Sequence[Work]) -> list[Cost]:
    """The median of each work's turns. The order alternates, so that a change of speed affects all alike."""
    costs: list[list[Cost]] = [[] for _ in works]
    for turn in range(TURNS):
        for work, own in list(zip(works, costs, strict=True))[:: -1 if turn % 2 else 1]:
            own.append(once(work))
    return [
        Cost(
            statistics.median(cost.seconds for cost in own),
            statistics.median(cost.cpu_seconds for cost in own),
        )
        for own in costs
    ]


def row(name: str, ours: Cost, theirs: Cost, goal: float | None = None) -> str:
    """The goal is judged by processor time, which other work on the machine disturbs the least."""

    def both(our_seconds: float, their_seconds: float) -> str:
        times = [
            f"{one:.1f} s" if one >= 1 else f"{one * 1e3:.3g} ms" for one in (our_seconds, their_seconds)
        ]
        return f"{' / '.join(times)} = {our_seconds / their_seconds:.3f}"

    line = f"{name}: elapsed {both(ours.seconds, theirs.seconds)}"
    line += f"; server's CPU {both(ours.cpu_seconds, theirs.cpu_seconds)}"
    if goal is not None:
        is_met = ours.cpu_seconds <= goal * theirs.cpu_seconds
        line += f"; goal {goal}: {'met' if is_met else 'MISSED'}"
    return line
