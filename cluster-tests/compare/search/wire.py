"""Sends commands that were encoded beforehand.

PyMongo would add more time to each request than libpq adds to those of PostgreSQL, which we compare with.
"""

import socket
import struct

import bson

from case import Document

OP_MSG = 2013
# The message's length, its id, the id that it answers, its kind, its flags, and the kind of its section.
HEADER = struct.Struct("<iiiiIB")


def encode(database: str, command: Document) -> bytes:
    body = bson.encode(command | {"$db": database})
    return HEADER.pack(HEADER.size + len(body), 1, 0, OP_MSG, 0, 0) + body


def aggregate(database: str, collection: str, stages: list[Document]) -> bytes:
    """Returns only ids, so that the time is that of the search."""
    pipeline = [*stages, {"$project": {"_id": 1}}]
    command = {"aggregate": collection, "pipeline": pipeline, "cursor": {}, "readConcern": {"level": "local"}}
    return encode(database, command)


def ids(reply: bytes) -> list[int]:
    answer = bson.decode(reply[HEADER.size :])
    if not answer["ok"]:
        raise RuntimeError(f"a search failed: {answer}")
    return [row["_id"] for row in answer["cursor"]["firstBatch"]]


class Connection:
    def __init__(self, port: int) -> None:
        self._socket = socket.create_connection(("127.0.0.1", port))
        self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.send(encode("admin", {"hello": 1}))

    def send(self, message: bytes) -> bytes:
        self._socket.sendall(message)
        reply = b""
        while len(reply) < 4 or len(reply) < int.from_bytes(reply[:4], "little"):
            if not (part := self._socket.recv(65536)):
                raise ConnectionError("the server closed the connection")
            reply += part
        return reply

    def close(self) -> None:
        self._socket.close()
