"""Generated collections go to Coffer and back unchanged, unless `coffer migrate check` has named them."""

import json
from collections import Counter
from contextlib import suppress

from pymongo.errors import OperationFailure

from case import CODEC
from generate.definitions import Definitions
from moving.live import Migration
from moving.sets import ReplicaSet
from moving.shop import check_equal, describe

# MongoDB holds a file open for each collection and each index.
AT_ONCE = 250

# MongoDB's errors can quote bytes that are not UTF-8.
_LENIENT = CODEC.with_options(unicode_decode_error_handler="replace")


def _store(source: ReplicaSet, one: Definitions) -> bool:
    create, *others = one.commands()
    try:
        source.client[one.database].command(create, codec_options=_LENIENT)
    except OperationFailure:
        return False
    for command in others:
        with suppress(OperationFailure):
            source.client[one.database].command(command, codec_options=_LENIENT)
    return True


def _drop_named(migration: Migration, stored: list[Definitions]) -> list[str]:
    """Returns a reason for each."""
    items = json.loads(migration.attempt("check", "--output=json", "--skip-users").stdout)["objects"]
    obstacles, reasons = [item for item in items if item["verdict"] in ("blocks", "changes")], []
    for one in stored:
        if own := [
            item for item in obstacles if f"{item['name']}: ".startswith(f"{one.database}.{one.name}: ")
        ]:
            migration.source.client[one.database].command("drop", one.name)
            reasons.append(f"{own[0]['kind']}: {own[0]['note'][:70]}")
    return reasons


def _move(migration: Migration) -> None:
    expected = describe(migration.source, reads_views=False)
    migration.run()
    migration.wait("following")
    migration.step("finish", "--full", says="no differences")
    migration.kill()
    check_equal(expected, describe(migration.target, reads_views=False))


def there_and_back(there: Migration, total: int, seed: int) -> None:
    definitions = (Definitions(number, seed) for number in range(10 * total))
    accepted = (one for one in definitions if _store(there.source, one))
    named: Counter[str] = Counter()
    for first in range(0, total, AT_ONCE):
        there.reset()
        stored = [next(accepted) for _ in range(min(AT_ONCE, total - first))]
        named.update(_drop_named(there, stored))
        _move(there)
        there.source.clear()
        there.target.client.drop_database("coffer_migration")
        back = there.reversed()
        named.update(_drop_named(back, stored))
        _move(back)
    print(f"{total} collections: {total - named.total()} came back equal, and `check` named the others")
    for reason, count in named.most_common():
        print(f"{count:6} {reason}")
