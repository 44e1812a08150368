"""Recognizes the differences that docs/mongodb-differences.md explains."""

import json
import math
import re
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from decimal import Decimal
from typing import TypeGuard

from bson import Decimal128, ObjectId

from case import Case, Document, text

Number = int | float | Decimal128


@dataclass(frozen=True)
class Difference:
    # With MongoDB's answer.
    case: Case
    got: Document
    mongodb_message: str
    coffer_message: str
    # Whether MongoDB has Coffer's error too when it evaluates an expression of the command by itself.
    is_error_confirmed: bool = False
    # Whether that expression is within one that MongoDB evaluates to null.
    is_error_within_null: bool = False

    def outcomes(self) -> tuple[int, int]:
        """The error codes of MongoDB and of Coffer; 0 for success."""
        return _code(self.case.expected), _code(self.got)

    def __str__(self) -> str:
        return (
            f"{self.case.name}\n  setup   {text(self.case.setup)}\n  command {text(self.case.command)}\n"
            f"  MongoDB {text(self.case.expected)} {self.mongodb_message}\n"
            f"  Coffer  {text(self.got)} {self.coffer_message}"
        )


def _code(answer: Document) -> int:
    return int(answer.get("code") or next(iter(answer.get("writeErrors", [])), 0))


def _mentions(difference: Difference, *parts: str) -> bool:
    command = text(difference.case.command)
    return any(part in command for part in parts)


def _alike(one: object, other: object, same: Callable[[Number, Number], bool]) -> bool:
    """Whether two values are equal if their numbers are compared with `same`."""
    if isinstance(one, dict) and isinstance(other, dict):
        return list(one) == list(other) and all(_alike(one[name], other[name], same) for name in one)
    if isinstance(one, list) and isinstance(other, list):
        return len(one) == len(other) and all(_alike(*pair, same) for pair in zip(one, other, strict=True))
    if text(one) == text(other):
        return True
    return _is_number(one) and _is_number(other) and same(one, other)


def _is_number(value: object) -> TypeGuard[Number]:
    return isinstance(value, Number) and not isinstance(value, bool)


def _exact(number: Number) -> Decimal:
    return number.to_decimal() if isinstance(number, Decimal128) else Decimal(number)


def _rounding(difference: Difference) -> bool:
    def close(one: Number, other: Number) -> bool:
        is_inexact = type(one) is type(other) and not isinstance(one, int)
        return is_inexact and math.isclose(_exact(one), _exact(other), rel_tol=1e-14, abs_tol=1e-14)

    adds = _mentions(difference, '"$sum"', '"$avg"', '"$stdDev')
    return adds and _alike(difference.case.expected, difference.got, close)


def _equal_numbers(difference: Difference) -> bool:
    picks = _mentions(difference, '"$setWindowFields"', '"$addToSet"', '"distinct"', '"$max', '"$min')
    reads = picks and not difference.case.writes
    return reads and _alike(difference.case.expected, difference.got, lambda a, b: _exact(a) == _exact(b))


def _is_of_evaluation(difference: Difference) -> bool:
    return (
        difference.is_error_confirmed
        or "xecutor error" in difference.mongodb_message
        or bool(re.match(r"(input to )?\$|can't convert from", difference.coffer_message))
    )


def _same_data(difference: Difference) -> bool:
    return text(difference.case.expected.get("afterwards")) == text(difference.got.get("afterwards"))


def _expression_codes(difference: Difference) -> bool:
    # An error of parsing is the same in both engines, and so is one that has a name.
    is_late = (
        "xecutor error" in difference.mongodb_message or "Failed to optimize" in difference.mongodb_message
    )
    # Its optimizer has codes of its own for the constant operands of sets.
    is_late |= difference.outcomes() in {(5887502, 17044), (17311, 17042)}
    return (
        is_late
        and min(difference.outcomes()) > 0
        and max(difference.outcomes()) > 10_000
        and _same_data(difference)
    )


def _failed_projection(difference: Difference) -> bool:
    stored = [document for command in difference.case.setup for document in command.get("documents", [])]
    is_unchanged = text(difference.got.get("afterwards")) == text(stored)
    projects = difference.case.verb == "findAndModify" and "fields" in difference.case.command
    return projects and is_unchanged and all(difference.outcomes()) and _is_of_evaluation(difference)


def _unset_null(difference: Difference) -> bool:
    is_null = "null" in text(difference.case.setup) and _is_shrunk(difference, 1)
    succeeds = difference.case.writes and not any(difference.outcomes())
    return is_null and succeeds and _mentions(difference, '"$unset"') and _same_data(difference)


def _upsert_with_repeated_value(difference: Difference) -> bool:
    repeats = re.search(r'"\$in": \[(.+), \1\]', text(difference.case.command))
    return bool(repeats) and not difference.case.setup and _mentions(difference, '"upsert": true')


def _two_faults(difference: Difference) -> bool:
    # A conflict of paths, a path that an upsert's filter has twice, and `$expr` there.
    fails = difference.case.writes and all(difference.outcomes()) and _same_data(difference)
    return fails and bool({40, 54, 224} & {*difference.outcomes()})


def _numbers(value: object) -> Iterator[Decimal]:
    if _is_number(value):
        yield _exact(value)
    elif isinstance(value, dict | list):
        for inner in value.values() if isinstance(value, dict) else value:
            yield from _numbers(inner)


def _sliding_sum(difference: Difference) -> bool:
    largest = max((abs(n) for n in _numbers(difference.case.setup) if n.is_finite()), default=Decimal(0))

    def close(one: Number, other: Number) -> bool:
        return math.isclose(_exact(one), _exact(other), abs_tol=float(largest) * 1e-14)

    adds = _mentions(difference, '"$setWindowFields"') and _mentions(difference, '"$sum"', '"$avg"')
    return adds and _alike(difference.case.expected, difference.got, close)


def _is_shrunk(difference: Difference, documents: int) -> bool:
    """For kinds that a larger case could show by chance, beside another fault."""
    return sum(len(command.get("documents", [])) for command in difference.case.setup) <= documents


def _null_before_error(difference: Difference) -> bool:
    mongodb, coffer = difference.outcomes()
    fails_alone = not mongodb and bool(coffer) and _is_of_evaluation(difference)
    is_null = difference.is_error_within_null or "null" in text(difference.case.expected)
    return fails_alone and _is_shrunk(difference, 1) and is_null


def _decided_by_constant(difference: Difference) -> bool:
    mongodb, coffer = difference.outcomes()
    # An operand without the path of a field.
    is_constant = re.search(r'"\$(and|or)": \[.*, ((?!"\$[\w.$]+"[^:]).)*\]\}', text(difference.case.command))
    fails_alone = not mongodb and bool(coffer) and _is_of_evaluation(difference)
    return fails_alone and bool(is_constant) and _is_shrunk(difference, 1)


def _null_at_position(difference: Difference) -> bool:
    indexes = text([command for command in difference.case.setup if "createIndexes" in command])
    paths = re.findall(r'"\w+\.\d(?:\.\w+)?"', indexes)
    return _is_shrunk(difference, 6) and _mentions(difference, *paths) and _mentions(difference, "null")


def _unused_constant(difference: Difference) -> bool:
    mongodb, coffer = difference.outcomes()
    is_early = "Failed to optimize" in difference.mongodb_message or not difference.case.setup
    # Without a match, it has projected nothing.
    matches = difference.got.get("lastErrorObject", {}).get("n")
    is_early |= "fields" in difference.case.command and matches == 0
    is_empty = not any(difference.got.get(part) for part in ("nModified", "upserted"))
    return (
        bool(mongodb)
        and not coffer
        and is_early
        and is_empty
        and _is_shrunk(difference, 1)
        and "$" in difference.mongodb_message
    )


def _only_order_of_fields(difference: Difference) -> bool:
    def by_name(answer: Document) -> str:
        return json.dumps(json.loads(text(answer)), sort_keys=True)

    return by_name(difference.case.expected) == by_name(difference.got)


def _overwritten_field(difference: Difference) -> bool:
    overwrites = difference.case.verb == "aggregate" and _mentions(difference, '"$addFields"', '"$set"')
    return overwrites and _only_order_of_fields(difference)


def _fields_of_upsert(difference: Difference) -> bool:
    return '"upserted"' in text(difference.case.expected) and _only_order_of_fields(difference)


def _decimal_power(difference: Difference) -> bool:
    def close(one: Number, other: Number) -> bool:
        a, b = _exact(one), _exact(other)
        is_decimal = isinstance(one, Decimal128) and isinstance(other, Decimal128)
        return is_decimal and a.is_finite() and b.is_finite() and abs(a - b) <= abs(a).scaleb(-32)

    return _mentions(difference, '"$pow"') and _alike(difference.case.expected, difference.got, close)


def expressions(value: object) -> Iterator[Document]:
    """All parts that have the form of an operator with its arguments."""
    if isinstance(value, dict) and len(value) == 1 and next(iter(value)).startswith("$"):
        yield value
    if isinstance(value, dict | list):
        for inner in value.values() if isinstance(value, dict) else value:
            yield from expressions(inner)


def _product_in_doubles(difference: Difference) -> bool:
    def close(one: Number, other: Number) -> bool:
        return isinstance(one, float) and isinstance(other, float) and abs(one - other) <= math.ulp(one)

    products = (part.get("$multiply") for part in expressions(difference.case.command))
    is_long = any(isinstance(factors, list) and factors[2:] for factors in products)
    return is_long and _alike(difference.case.expected, difference.got, close)


def _distinct_with_index(difference: Difference) -> bool:
    values = difference.case.expected.get("values", [])
    is_indexed = any("createIndexes" in command for command in difference.case.setup)
    return (
        is_indexed
        and None in values
        and text([v for v in values if v is not None]) == text(difference.got.get("values"))
    )


def _upsert_that_cannot_match(difference: Difference) -> bool:
    new_ids = [document["_id"] for document in difference.case.expected.get("afterwards", [])]
    is_void = _mentions(difference, '"$all": []', '"$in": []', '"$nin": []', '"$nor"')
    return (
        is_void
        and _mentions(difference, '"upsert": true')
        and not difference.outcomes()[0]
        and any(isinstance(new_id, ObjectId) for new_id in new_ids)
    )


def _sort_before_projection(difference: Difference) -> bool:
    command = difference.case.command
    stages = command.get("pipeline", [{"$sort": command.get("sort", {})}])
    sorts = [n for n, stage in enumerate(stages) if re.search(r"\.\d|items\.", text(stage.get("$sort")))]
    projections = {"projection", "$unset", "$project", "$replaceRoot", "$replaceWith", "$group"}
    projects = bool(sorts) and any(projections & set(part) for part in [command, *stages[sorts[0] :]])
    skipped = sum(stage.get("$skip", 0) for stage in stages)
    return projects and _is_shrunk(difference, 6 + skipped) and not any(difference.outcomes())


def _top_through_empty_array(difference: Difference) -> bool:
    parents = re.findall(r'"sortBy": \{[^}]*?"(\w+)\.', text(difference.case.command))
    is_empty = any(f'"{parent}": []' in text(difference.case.setup) for parent in parents)
    return (
        is_empty
        and _mentions(difference, '"$top', '"$bottom')
        and _is_shrunk(difference, 4)
        and not any(difference.outcomes())
    )


def _partly_updated(difference: Difference) -> bool:
    mongodb, coffer = difference.outcomes()
    is_indexed = any("createIndexes" in command for command in difference.case.setup)
    ids = [
        text([one["_id"] for one in answer.get("afterwards", [])])
        for answer in (difference.case.expected, difference.got)
    ]
    return (
        bool(mongodb)
        and mongodb == coffer
        and is_indexed
        and ids[0] == ids[1]
        and _mentions(difference, '"multi": true')
    )


def _error_in_unused_value(difference: Difference) -> bool:
    mongodb, coffer = difference.outcomes()
    stages = [name for stage in difference.case.command.get("pipeline", []) for name in stage]
    drops = any(name in {"$match", "$project", "$group", "$count", "$limit"} for name in stages[2:])
    return (
        not mongodb and bool(coffer) and drops and _is_shrunk(difference, 2) and _is_of_evaluation(difference)
    )


def _error_in_dropped_row(difference: Difference) -> bool:
    mongodb, coffer = difference.outcomes()
    stages = " ".join(name for stage in difference.case.command.get("pipeline", []) for name in stage)
    drops = re.search(r"\$(addFields|set|project|lookup) .*\$(match|limit|skip)", stages)
    is_late = bool(mongodb) and not coffer and "xecutor error" in difference.mongodb_message
    stored = sum(len(command.get("documents", [])) for command in difference.case.setup)
    returned = len(difference.got.get("documents", []))
    return is_late and bool(drops) and returned < stored and _is_shrunk(difference, returned + 1)


def _sort_by_two_arrays(difference: Difference) -> bool:
    return not difference.outcomes()[1] and "keys that are parallel arrays" in difference.mongodb_message


# By the first column of their row.
KNOWN: dict[str, Callable[[Difference], bool]] = {
    "last digits of sums, averages and deviations": _rounding,
    "equal numbers of different types": _equal_numbers,
    "codes of errors in expressions": _expression_codes,
    "an update with two faults": _two_faults,
    "a sliding sum after a huge number has left": _sliding_sum,
    "a null argument beside an invalid one": _null_before_error,
    "a constant that decides `$and` or `$or`, after an invalid operand": _decided_by_constant,
    "null at a path with a position, such as `items.0` or `items.0.qty`": _null_at_position,
    "an invalid constant expression": _unused_constant,
    "place of a field that `$set` overwrites": _overwritten_field,
    "order of the fields that an upsert takes from its filter": _fields_of_upsert,
    "last digits of a decimal `$pow`": _decimal_power,
    "`$multiply` of several integers and a double": _product_in_doubles,
    "`distinct` of a field that some documents lack": _distinct_with_index,
    "an upsert whose filter can never match": _upsert_that_cannot_match,
    "a `findAndModify` whose projection fails": _failed_projection,
    "an `updateMany` that fails part way": _partly_updated,
    "an error in a value that a later stage drops": _error_in_unused_value,
    "an error in a row that a later stage drops": _error_in_dropped_row,
    "`$unset` of an array element that is null": _unset_null,
    "an upsert with `$in` of one value, repeated": _upsert_with_repeated_value,
    "sort by fields in two different arrays": _sort_by_two_arrays,
    "a sort by a path into an array, before a projection": _sort_before_projection,
    "`$top` and `$bottom` by a path through an empty array": _top_through_empty_array,
}


def explain(difference: Difference) -> str | None:
    return next((kind for kind, applies in KNOWN.items() if applies(difference)), None)
