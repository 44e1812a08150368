"""Writes until SIGTERM, while change streams on the primary and on a secondary follow the writes.

Any error, or a lost, doubled or misplaced event ends it.
It prints `progress N` when every stream has shown N rounds.
"""

import signal
from concurrent.futures import FIRST_EXCEPTION, ThreadPoolExecutor, wait
from itertools import count
from threading import Event

from pymongo import MongoClient, ReadPreference
from pymongo.change_stream import ChangeStream

from support import URI, Document

client = MongoClient[Document](URI)
database = client.watchers_python
rounds = database.rounds
stop = Event()


def expect(actual: object, expected: object) -> None:
    assert actual == expected, f"expected {expected}, got {actual}"


def events_of(number: int) -> list[tuple[str, object]]:
    return [
        ("insert", 2 * number),
        ("insert", 2 * number + 1),
        ("update", 2 * number),
        ("delete", 2 * number + 1),
    ]


def write(shown: list[int]) -> int:
    """Returns the number of rounds."""
    number = 0
    while not stop.is_set():
        # Otherwise progress could come from old events, and the next leader would be killed too early.
        if number > min(shown) + 5:
            stop.wait(0.005)
            continue
        rounds.insert_many([{"_id": 2 * number}, {"_id": 2 * number + 1}])
        rounds.update_one({"_id": 2 * number}, {"$inc": {"n": 1}})
        rounds.delete_one({"_id": 2 * number + 1})
        number += 1
    rounds.insert_one({"_id": "end"})
    return number


def follow(stream: ChangeStream[Document], shown: list[int], position: int) -> None:
    for number in count():
        for expected in events_of(number):
            event = stream.next()
            if event["documentKey"]["_id"] == "end":
                return
            expect((event["operationType"], event["documentKey"]["_id"]), expected)
        shown[position] = number + 1


def main() -> None:
    signal.signal(signal.SIGTERM, lambda *_: stop.set())
    client.drop_database(database)
    database.create_collection(rounds.name)
    streams = [
        # Its batches end within the events of one write.
        rounds.watch(batch_size=1),
        database.with_options(read_preference=ReadPreference.SECONDARY_PREFERRED).watch(),
        client.watch([{"$match": {"ns.db": database.name}}]),
    ]
    shown = [0] * len(streams)
    with ThreadPoolExecutor(len(streams) + 1) as threads:
        writer = threads.submit(write, shown)
        followers = [threads.submit(follow, stream, shown, n) for n, stream in enumerate(streams)]
        while not wait([writer, *followers], timeout=0.1, return_when=FIRST_EXCEPTION).done:
            print("progress", min(shown), flush=True)
        stop.set()
        if writer.exception():
            # Without the last document, they would wait for ever.
            for stream in streams:
                stream.close()
        written = writer.result()
    for follower in followers:
        follower.result()
    expect(shown, [written] * len(streams))


if __name__ == "__main__":
    main()
