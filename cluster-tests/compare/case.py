"""A case is a command with the commands that set up its data. Its answer is what a program can rely on."""

import json
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from bson import CodecOptions, DatetimeConversion, Int64, json_util
from pymongo import MongoClient
from pymongo.errors import OperationFailure

Document = dict[str, Any]

# Dropped before each case.
DATABASE = "compare"
# The collections that a case has made itself.
OWN = {"name": {"$not": {"$regex": r"^system\."}}}

_DATES = DatetimeConversion.DATETIME_MS
CODEC: CodecOptions[Document] = CodecOptions(datetime_conversion=_DATES)
_JSON = json_util.RELAXED_JSON_OPTIONS.with_options(datetime_conversion=_DATES)
COMPARED = ("n", "nModified", "value", "values", "upserted", "lastErrorObject", "md5", "numChunks")
_WRITES = ("insert", "update", "delete", "findAndModify")


@dataclass(frozen=True)
class Case:
    setup: list[Document]
    command: Document
    # Whether MongoDB promises no order of the results.
    unordered: bool = False
    name: str = ""
    expected: Document = field(default_factory=dict)

    @property
    def verb(self) -> str:
        return next(iter(self.command))

    @property
    def writes(self) -> bool:
        return self.verb in _WRITES

    def line(self) -> str:
        flags = {"unordered": True} if self.unordered else {}
        parts = {"setup": self.setup, "command": self.command, **flags, "expected": self.expected}
        return text({"name": self.name, **parts}) + "\n"


def read_lines(path: Path) -> list[Document]:
    lines = path.read_text(encoding="utf-8-sig").splitlines()
    return [json_util.loads(line, json_options=_JSON) for line in lines if line.strip()]


def text(value: object) -> str:
    """Extended JSON that keeps the type of every number, so that equal texts mean equal BSON."""
    return json.dumps(_plain(value), ensure_ascii=False)


def _plain(value: object) -> object:
    if isinstance(value, dict):
        return {name: _plain(inner) for name, inner in value.items()}
    if isinstance(value, list):
        return [_plain(inner) for inner in value]
    if isinstance(value, Int64):
        return {"$numberLong": str(value)}
    try:
        converted = json_util.default(value, _JSON)
    except TypeError:
        return value
    return _plain(converted) if isinstance(converted, dict) else converted


class Server:
    """MongoDB or Coffer."""

    def __init__(self, uri: str) -> None:
        self._client: MongoClient[Document] = MongoClient(uri)
        self._database = self._client[DATABASE]
        # The message of the last error, which is not compared.
        self.message = ""

    def send(self, command: Document, *, drains: bool = True) -> Document:
        """The reply without what differs between any two servers. Of an error, only the code counts."""
        self.message = ""
        command = dict(command)
        database = self._client[command.pop("$db", DATABASE)]
        try:
            reply = database.command(command, codec_options=CODEC)
            if "cursor" in reply and drains:
                return {"documents": self._drain(reply["cursor"])}
        except OperationFailure as error:
            self.message = str((error.details or {}).get("errmsg"))
            return {"code": error.code}
        answer = {name: reply[name] for name in COMPARED if name in reply}
        if "writeErrors" in reply:
            self.message = reply["writeErrors"][0]["errmsg"]
            answer["writeErrors"] = [error["code"] for error in reply["writeErrors"]]
        elif reply.get("nErrors"):
            answer["writeErrors"] = [one["code"] for one in reply["cursor"]["firstBatch"] if not one["ok"]]
        return answer

    def examined(self, command: Document) -> int:
        """The keys and documents that the winning plan of a command reads. Nothing is written."""
        reply = self._database.command({"explain": command, "verbosity": "executionStats"})
        statistics = (reply["stages"][0]["$cursor"] if "stages" in reply else reply)["executionStats"]
        return int(statistics["totalKeysExamined"] + statistics["totalDocsExamined"])

    def _drain(self, cursor: Document) -> list[Document]:
        documents: list[Document] = cursor["firstBatch"]
        while cursor["id"]:
            more = {"getMore": cursor["id"], "collection": cursor["ns"].partition(".")[2]}
            cursor = self._database.command(more, codec_options=CODEC)["cursor"]
            documents += cursor["nextBatch"]
        return documents

    def set_up(self, commands: list[Document]) -> None:
        # Quicker than dropping the database.
        for name in self._database.list_collection_names(filter=OWN):
            self._database.drop_collection(name)
        for command in commands:
            self.send(command)

    def answer(self, case: Case) -> Document:
        """Runs the command of a case on the present data. The answer to a write includes its collection."""
        answer = self.send(case.command)
        message = self.message
        if case.writes:
            answer["afterwards"] = self.send({"find": case.command[case.verb], "sort": {"_id": 1}})[
                "documents"
            ]
        if case.unordered and "documents" in answer:
            answer["documents"].sort(key=text)
        self.message = message
        return answer

    def run(self, case: Case) -> Document:
        self.set_up(case.setup)
        return self.answer(case)
