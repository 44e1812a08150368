"""An interleaving is the steps of several sessions in one order. One thread sends them, so none may block."""

from collections.abc import Iterator
from dataclasses import dataclass, field, fields, replace
from typing import Literal, Self

from bson import Int64
from pymongo import MongoClient
from pymongo.client_session import ClientSession

from case import CODEC, COMPARED, DATABASE, OWN, Document, text
from events import comparable

OTHER_DATABASE = "compare_other"
# Emptied before each interleaving.
DATABASES = (DATABASE, OTHER_DATABASE)
ENDS = ("commitTransaction", "abortTransaction")

_COUNTS = ("nErrors", "nInserted", "nMatched", "nUpserted", "nDeleted", "numIndexesBefore", "numIndexesAfter")
# Sessions are reused, so each interleaving gets its own range of transaction numbers.
_NUMBERS = 100
# A lock that was not released shows as an error, and not as a slow step.
_MAX_TIME_MS = 20_000

Mode = Literal["plain", "start", "continue", "retryable"]


@dataclass(frozen=True, kw_only=True)
class Step:
    session: str = ""
    mode: Mode = "plain"
    number: int = 1
    database: str = DATABASE
    command: Document
    # Whether a `getMore` is repeated until its batch is empty, because servers may end a batch anywhere.
    drain: bool = False
    # The fields of the returned documents that are compared, if not all.
    only: list[str] | None = None
    expected: Document = field(default_factory=dict)

    @property
    def verb(self) -> str:
        return next(iter(self.command))

    def parts(self) -> Document:
        """Without those that have their default."""
        values = ((part, getattr(self, part.name)) for part in fields(self))
        return {part.name: value for part, value in values if value not in (part.default, {})}

    def __str__(self) -> str:
        sender = f"{self.session}{self.number}" if self.session else "-"
        return f"{sender:2} {self.mode:9} {self.database} {text(self.command)}"


@dataclass(frozen=True)
class Interleaving:
    name: str
    setup: list[Step]
    steps: list[Step]
    # The documents of every collection at the end.
    afterwards: Document = field(default_factory=dict)

    @classmethod
    def parse(cls, parts: Document) -> Self:
        setup, steps = ([Step(**step) for step in parts[name]] for name in ("setup", "steps"))
        return cls(parts["name"], setup, steps, parts.get("afterwards", {}))

    def line(self) -> str:
        setup, steps = ([step.parts() for step in steps] for steps in (self.setup, self.steps))
        return text({"name": self.name, "setup": setup, "steps": steps, "afterwards": self.afterwards}) + "\n"

    def answers(self) -> list[str]:
        """One for each step, and then the contents."""
        return [*(text(step.expected) for step in self.steps), text(self.afterwards)]


@dataclass(frozen=True)
class Divergence:
    """The first answer that differs. Later ones may only be its consequences."""

    expected: Interleaving
    position: int
    got: str
    message: str

    def __str__(self) -> str:
        case = self.expected
        lines = [case.name, *(f"  {step}" for step in case.setup)]
        for step in case.steps[: self.position]:
            lines += [f"  {step}", f"       {text(step.expected)}"]
        lines.append(f"  {case.steps[self.position] if self.position < len(case.steps) else 'afterwards'}")
        lines.append(f"       got      {self.got} {self.message}")
        lines.append(f"       expected {case.answers()[self.position]}")
        return "\n".join(lines)


class Sessions:
    """MongoDB as a replica set, or Coffer. The driver's own transactions would hide errors by retries."""

    def __init__(self, uri: str) -> None:
        self._client: MongoClient[Document] = MongoClient(uri)
        self._sessions: dict[str, ClientSession] = {}
        self._first_number = 0
        # What `$cursor` and the other placeholders stand for in a command.
        self._latest: Document = {}
        # Change streams and tailable cursors stay open until they are killed.
        self._kills: list[Step] = []
        # For each answer of the last run. They are not compared.
        self._messages: list[str] = []

    def run(self, case: Interleaving) -> Interleaving:
        """`case` with this server's answers."""
        self._first_number += _NUMBERS
        self._latest = {}
        for database, collection in self._collections():
            self._client[database].drop_collection(collection)
        for step in case.setup:
            self._send(step)
        replies = [self._drain(step) if step.drain else self._send(step) for step in case.steps]
        self._messages = [*map(_message, replies), ""]
        self._abort_open(case.steps)
        while self._kills:
            self._send(self._kills.pop())
        steps = [
            replace(step, expected=self._compared(step, reply))
            for step, reply in zip(case.steps, replies, strict=True)
        ]
        afterwards = {
            f"{database}.{collection}": list(self._client[database][collection].find().sort("_id"))
            for database, collection in self._collections()
        }
        return replace(case, steps=steps, afterwards=afterwards)

    def check(self, expected: Interleaving) -> Divergence | None:
        return self.divergence(expected, self.run(expected))

    def divergence(self, expected: Interleaving, last_run: Interleaving) -> Divergence | None:
        answers = zip(expected.answers(), last_run.answers(), strict=True)
        for position, (wanted, got) in enumerate(answers):
            if got != wanted:
                return Divergence(expected, position, got, self._messages[position])
        return None

    def _collections(self) -> Iterator[tuple[str, str]]:
        for database in DATABASES:
            for collection in sorted(self._client[database].list_collection_names(filter=OWN)):
                yield database, collection

    def _abort_open(self, steps: list[Step]) -> None:
        for session, number in {(step.session, step.number) for step in steps if step.mode == "start"}:
            abort = {"abortTransaction": 1}
            self._send(Step(session=session, mode="continue", number=number, database="admin", command=abort))

    def _compared(self, step: Step, reply: Document) -> Document:
        answer = _answer(reply)
        if "postBatchResumeToken" in reply.get("cursor", {}):
            answer["documents"] = [comparable(event, self._first_number) for event in answer["documents"]]
            answer["stream"] = reply["cursor"]["ns"]
        if step.only and "documents" in answer:
            answer["documents"] = [
                {name: document.get(name) for name in step.only} for document in answer["documents"]
            ]
        return answer

    def _drain(self, step: Step) -> Document:
        """The last reply, with the documents of all unless it is an error."""
        documents: list[Document] = []
        while cursor := (reply := self._send(step)).get("cursor"):
            documents += cursor["nextBatch"]
            if not cursor["nextBatch"] or not cursor["id"]:
                cursor["nextBatch"] = documents
                break
        return reply

    def _send(self, step: Step) -> Document:
        command = {name: self._filled(value) for name, value in step.command.items()}
        if step.mode != "plain":
            command["txnNumber"] = Int64(self._first_number + step.number)
        if step.mode in ("start", "continue"):
            command.setdefault("autocommit", False)
        elif step.verb != "getMore":
            command.setdefault("maxTimeMS", _MAX_TIME_MS)
        if step.mode == "start":
            command.setdefault("startTransaction", True)
        if step.session not in self._sessions:
            self._sessions[step.session] = self._client.start_session(causal_consistency=False)
        reply = self._client[step.database].command(
            command, check=False, codec_options=CODEC, session=self._sessions[step.session]
        )
        self._note(step, reply)
        return reply

    def _note(self, step: Step, reply: Document) -> None:
        cursor = reply.get("cursor", {})
        if cursor.get("id"):
            self._latest["$cursor"] = self._latest[f"$cursor{step.session}"] = cursor["id"]
            if step.mode == "plain" and step.verb != "getMore":
                kill = {"killCursors": cursor["ns"].partition(".")[2], "cursors": [cursor["id"]]}
                self._kills.append(Step(session=step.session, database=step.database, command=kill))
        if time := (cursor or reply).get("atClusterTime"):
            self._latest["$time"] = time
        if "postBatchResumeToken" in cursor:
            self._latest["$batchToken"] = cursor["postBatchResumeToken"]
            for event in cursor.get("firstBatch", cursor.get("nextBatch")):
                self._latest |= {"$token": event["_id"], "$eventTime": event.get("clusterTime")}

    def _filled(self, value: object) -> object:
        if isinstance(value, dict):
            return {name: self._filled(inner) for name, inner in value.items()}
        if isinstance(value, list):
            return [self._filled(inner) for inner in value]
        return self._latest.get(value, value) if isinstance(value, str) else value


def _answer(reply: Document) -> Document:
    """The reply without what differs between any two servers."""
    answer = {name: reply[name] for name in ("code", "errorLabels", *COMPARED, *_COUNTS) if name in reply}
    if "writeErrors" in reply:
        answer["writeErrors"] = [[error["index"], error["code"]] for error in reply["writeErrors"]]
    if cursor := reply.get("cursor"):
        batch = cursor.get("firstBatch", cursor.get("nextBatch"))
        if "nErrors" in reply:
            batch = [{"idx": result["idx"], **_answer(result)} for result in batch]
        answer["documents"] = batch
        if cursor["id"]:
            answer["more"] = True
    if "atClusterTime" in (cursor or reply):
        answer["atClusterTime"] = True
    return answer


def _message(reply: Document) -> str:
    return str(reply.get("writeErrors", [reply])[0].get("errmsg", ""))
