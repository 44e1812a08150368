"""The 22 questions of TPC-H as pipelines, with their joins in a sensible order: neither server picks one."""

from collections.abc import Iterator
from datetime import datetime

from case import Document
from workloads.stages import group, join, lookup, match, show, sort
from workloads.tpch_data import Tables
from workloads.turns import Query, Sides, Timing, aggregate, measure

COUNT = {"$sum": 1}

# A title, the first collection, and the stages.
Question = tuple[str, str, list[Document]]


def run(sides: Sides, scale: float, _seed: int) -> Iterator[Timing]:
    factor = 0.05 * scale
    Tables(factor).load(sides)
    for query in queries(factor):
        yield measure(sides, query)


def queries(factor: float) -> list[Query]:
    questions = _of_lines() | _of_orders() | _of_parts() | _of_suppliers(factor)
    return [
        Query(f"Q{number} {title}", aggregate(collection, stages))
        for number, (title, collection, stages) in sorted(questions.items())
    ]


def _months(year: int, month: int, count: int) -> Document:
    years, last = divmod(month - 1 + count, 12)
    return {"$gte": datetime(year, month, 1), "$lt": datetime(year + years, last + 1, 1)}


def _revenue(line: str = "") -> Document:
    return {"$multiply": [f"${line}extendedprice", {"$subtract": [1, f"${line}discount"]}]}


def _holds(operator: str, *operands: object) -> Document:
    return match({"$expr": {operator: list(operands)}})


def _sum_if(condition: Document, value: object) -> Document:
    return {"$sum": {"$cond": [condition, value, 0]}}


def _in_region(nation: str, region: str) -> list[Document]:
    return [
        *join("nation", nation, "_id", "n"),
        *join("region", "n.regionkey", "_id", "r"),
        match({"r.name": region}),
    ]


def _of_lines() -> dict[int, Question]:
    is_urgent = {"$in": ["$o.orderpriority", ["1-URGENT", "2-HIGH"]]}
    offers = [
        {
            "p.brand": f"Brand#{brand}",
            "p.container": {"$in": [f"{size} {kind}" for kind in kinds.split()]},
            "quantity": {"$gte": least, "$lte": least + 10},
            "p.size": {"$gte": 1, "$lte": largest},
        }
        for brand, size, kinds, least, largest in [
            (12, "SM", "CASE BOX PACK PKG", 1, 5),
            (23, "MED", "BAG BOX PKG PACK", 10, 10),
            (34, "LG", "CASE BOX PACK PKG", 20, 15),
        ]
    ]
    return {
        1: (
            "pricing summary",
            "lineitem",
            [
                match({"shipdate": {"$lte": datetime(1998, 9, 2)}}),
                group(
                    {"flag": "$returnflag", "status": "$linestatus"},
                    quantity={"$sum": "$quantity"},
                    base={"$sum": "$extendedprice"},
                    discounted={"$sum": _revenue()},
                    charged={"$sum": {"$multiply": [_revenue(), {"$add": [1, "$tax"]}]}},
                    mean_quantity={"$avg": "$quantity"},
                    mean_price={"$avg": "$extendedprice"},
                    mean_discount={"$avg": "$discount"},
                    lines=COUNT,
                ),
                sort("_id"),
            ],
        ),
        6: (
            "revenue change",
            "lineitem",
            [
                match(
                    {
                        "shipdate": _months(1994, 1, 12),
                        "discount": {"$gte": 0.05, "$lte": 0.07},
                        "quantity": {"$lt": 24},
                    }
                ),
                group(None, revenue={"$sum": {"$multiply": ["$extendedprice", "$discount"]}}),
            ],
        ),
        7: (
            "volume shipping",
            "lineitem",
            [
                match({"shipdate": _months(1995, 1, 24)}),
                *join("supplier", "suppkey", "_id", "s"),
                *join("nation", "s.nationkey", "_id", "origin"),
                match({"origin.name": {"$in": ["FRANCE", "GERMANY"]}}),
                *join("orders", "orderkey", "_id", "o"),
                *join("customer", "o.custkey", "_id", "c"),
                *join("nation", "c.nationkey", "_id", "target"),
                match({"target.name": {"$in": ["FRANCE", "GERMANY"]}}),
                _holds("$ne", "$origin.name", "$target.name"),
                group(
                    {"from": "$origin.name", "to": "$target.name", "year": {"$year": "$shipdate"}},
                    revenue={"$sum": _revenue()},
                ),
                sort("_id"),
            ],
        ),
        12: (
            "shipping modes",
            "lineitem",
            [
                match({"shipmode": {"$in": ["MAIL", "SHIP"]}, "receiptdate": _months(1994, 1, 12)}),
                _holds("$lt", "$commitdate", "$receiptdate"),
                _holds("$lt", "$shipdate", "$commitdate"),
                *join("orders", "orderkey", "_id", "o"),
                group("$shipmode", high=_sum_if(is_urgent, 1), low=_sum_if({"$not": is_urgent}, 1)),
                sort("_id"),
            ],
        ),
        14: (
            "promotion effect",
            "lineitem",
            [
                match({"shipdate": _months(1995, 9, 1)}),
                *join("part", "partkey", "_id", "p"),
                group(
                    None,
                    promoted=_sum_if({"$regexMatch": {"input": "$p.type", "regex": "^PROMO"}}, _revenue()),
                    all={"$sum": _revenue()},
                ),
                show(percent={"$multiply": [100, {"$divide": ["$promoted", "$all"]}]}),
            ],
        ),
        15: (
            "top supplier",
            "lineitem",
            [
                match({"shipdate": _months(1996, 1, 3)}),
                group("$suppkey", revenue={"$sum": _revenue()}),
                {"$setWindowFields": {"output": {"most": {"$max": "$revenue"}}}},
                _holds("$eq", "$revenue", "$most"),
                *join("supplier", "_id", "_id", "s"),
                show("s.name", "s.address", "s.phone", "revenue"),
                sort("_id"),
            ],
        ),
        18: (
            "large orders",
            "lineitem",
            [
                group("$orderkey", quantity={"$sum": "$quantity"}),
                match({"quantity": {"$gt": 300}}),
                *join("orders", "_id", "_id", "o"),
                *join("customer", "o.custkey", "_id", "c"),
                show("c.name", "c._id", "o.orderdate", "o.totalprice", "quantity"),
                sort("-o.totalprice", "o.orderdate"),
                {"$limit": 100},
            ],
        ),
        19: (
            "discounted revenue",
            "lineitem",
            [
                match(
                    {
                        "shipmode": {"$in": ["AIR", "AIR REG"]},
                        "shipinstruct": "DELIVER IN PERSON",
                        "quantity": {"$lte": 30},
                    }
                ),
                *join("part", "partkey", "_id", "p"),
                match({"$or": offers}),
                group(None, revenue={"$sum": _revenue()}),
            ],
        ),
    }


def _of_orders() -> dict[int, Question]:
    day = datetime(1995, 3, 15)
    late = _holds("$lt", "$commitdate", "$receiptdate")
    code = {"$substrBytes": ["$phone", 0, 2]}
    has_code = _holds("$in", code, ["13", "31", "23", "29", "30", "18", "17"])
    mean_balance = [has_code, match({"acctbal": {"$gt": 0}}), group(None, balance={"$avg": "$acctbal"})]
    late_lines = {"$filter": {"input": "$l", "cond": {"$gt": ["$$this.receiptdate", "$$this.commitdate"]}}}
    return {
        3: (
            "shipping priority",
            "customer",
            [
                match({"mktsegment": "BUILDING"}),
                *join("orders", "_id", "custkey", "o"),
                match({"o.orderdate": {"$lt": day}}),
                *join("lineitem", "o._id", "orderkey", "l"),
                match({"l.shipdate": {"$gt": day}}),
                group(
                    {"order": "$o._id", "date": "$o.orderdate", "priority": "$o.shippriority"},
                    revenue={"$sum": _revenue("l.")},
                ),
                sort("-revenue", "_id.date"),
                {"$limit": 10},
            ],
        ),
        4: (
            "order priority",
            "orders",
            [
                match({"orderdate": _months(1993, 7, 3)}),
                *join("lineitem", "_id", "orderkey", "l", late, {"$limit": 1}),
                group("$orderpriority", orders=COUNT),
                sort("_id"),
            ],
        ),
        5: (
            "local supplier volume",
            "nation",
            [
                *join("region", "regionkey", "_id", "r"),
                match({"r.name": "ASIA"}),
                *join("customer", "_id", "nationkey", "c"),
                *join("orders", "c._id", "custkey", "o"),
                match({"o.orderdate": _months(1994, 1, 12)}),
                *join("lineitem", "o._id", "orderkey", "l"),
                *join("supplier", "l.suppkey", "_id", "s"),
                _holds("$eq", "$s.nationkey", "$_id"),
                group("$name", revenue={"$sum": _revenue("l.")}),
                sort("-revenue"),
            ],
        ),
        10: (
            "returned items",
            "orders",
            [
                match({"orderdate": _months(1993, 10, 3)}),
                *join("lineitem", "_id", "orderkey", "l"),
                match({"l.returnflag": "R"}),
                group("$custkey", revenue={"$sum": _revenue("l.")}),
                sort("-revenue"),
                {"$limit": 20},
                *join("customer", "_id", "_id", "c"),
                *join("nation", "c.nationkey", "_id", "n"),
                show("revenue", "c.name", "c.acctbal", "n.name", "c.address", "c.phone", "c.comment"),
            ],
        ),
        13: (
            "customer distribution",
            "customer",
            [
                lookup(
                    "orders",
                    "_id",
                    "custkey",
                    "o",
                    match({"comment": {"$not": {"$regex": "special.*requests"}}}),
                ),
                group({"$size": "$o"}, customers=COUNT),
                sort("-customers", "-_id"),
            ],
        ),
        21: (
            "suppliers who kept orders waiting",
            "orders",
            [
                match({"orderstatus": "F"}),
                lookup("lineitem", "_id", "orderkey", "l"),
                show(all={"$setUnion": "$l.suppkey"}, late=late_lines),
                _holds("$gt", {"$size": "$all"}, 1),
                _holds("$eq", {"$size": {"$setUnion": "$late.suppkey"}}, 1),
                {"$unwind": "$late"},
                group("$late.suppkey", waits=COUNT),
                *join("supplier", "_id", "_id", "s"),
                *join("nation", "s.nationkey", "_id", "n"),
                match({"n.name": "SAUDI ARABIA"}),
                show("s.name", "waits"),
                sort("-waits", "s.name"),
                {"$limit": 100},
            ],
        ),
        22: (
            "sales opportunity",
            "customer",
            [
                has_code,
                {"$lookup": {"from": "customer", "pipeline": mean_balance, "as": "mean"}},
                _holds("$gt", "$acctbal", {"$first": "$mean.balance"}),
                lookup("orders", "_id", "custkey", "o", {"$limit": 1}),
                match({"o": []}),
                group(code, customers=COUNT, balance={"$sum": "$acctbal"}),
                sort("_id"),
            ],
        ),
    }


def _of_parts() -> dict[int, Question]:
    profit = {"$subtract": [_revenue("l."), {"$multiply": ["$ps.supplycost", "$l.quantity"]}]}
    of_supplier = _holds("$eq", "$suppkey", "$$supplier")
    shipped = [of_supplier, match({"shipdate": _months(1994, 1, 12)}), group(None, all={"$sum": "$quantity"})]
    offers = [*join("partsupp", "_id", "partkey", "ps"), *join("supplier", "ps.suppkey", "_id", "s")]
    return {
        2: (
            "minimum cost supplier",
            "part",
            [
                match({"size": 15, "type": {"$regex": "BRASS$"}}),
                *offers,
                *_in_region("s.nationkey", "EUROPE"),
                {
                    "$setWindowFields": {
                        "partitionBy": "$_id",
                        "output": {"least": {"$min": "$ps.supplycost"}},
                    }
                },
                _holds("$eq", "$ps.supplycost", "$least"),
                show("s.acctbal", "s.name", "n.name", "mfgr", "s.address", "s.phone", "s.comment"),
                sort("-s.acctbal", "n.name", "s.name", "_id"),
                {"$limit": 100},
            ],
        ),
        8: (
            "market share",
            "part",
            [
                match({"type": "ECONOMY ANODIZED STEEL"}),
                *join("lineitem", "_id", "partkey", "l"),
                *join("orders", "l.orderkey", "_id", "o"),
                match({"o.orderdate": _months(1995, 1, 24)}),
                *join("customer", "o.custkey", "_id", "c"),
                *_in_region("c.nationkey", "AMERICA"),
                *join("supplier", "l.suppkey", "_id", "s"),
                *join("nation", "s.nationkey", "_id", "origin"),
                group(
                    {"$year": "$o.orderdate"},
                    own=_sum_if({"$eq": ["$origin.name", "BRAZIL"]}, _revenue("l.")),
                    all={"$sum": _revenue("l.")},
                ),
                show(share={"$divide": ["$own", "$all"]}),
                sort("_id"),
            ],
        ),
        9: (
            "product type profit",
            "part",
            [
                match({"name": {"$regex": "green"}}),
                *offers,
                *join("nation", "s.nationkey", "_id", "n"),
                *join("lineitem", "_id", "partkey", "l", of_supplier, supplier="$s._id"),
                *join("orders", "l.orderkey", "_id", "o"),
                group({"nation": "$n.name", "year": {"$year": "$o.orderdate"}}, profit={"$sum": profit}),
                sort("_id.nation", "-_id.year"),
            ],
        ),
        16: (
            "parts and suppliers",
            "part",
            [
                match({"brand": {"$ne": "Brand#45"}, "type": {"$not": {"$regex": "^MEDIUM POLISHED"}}}),
                match({"size": {"$in": [49, 14, 23, 45, 19, 3, 36, 9]}}),
                *offers,
                match({"s.comment": {"$not": {"$regex": "Customer.*Complaints"}}}),
                group({"brand": "$brand", "type": "$type", "size": "$size"}, all={"$addToSet": "$s._id"}),
                show(suppliers={"$size": "$all"}),
                sort("-suppliers", "_id"),
            ],
        ),
        17: (
            "small orders",
            "part",
            [
                match({"brand": "Brand#23", "container": "MED BOX"}),
                lookup("lineitem", "_id", "partkey", "l"),
                {"$set": {"small": {"$multiply": [0.2, {"$avg": "$l.quantity"}]}}},
                {"$unwind": "$l"},
                _holds("$lt", "$l.quantity", "$small"),
                group(None, price={"$sum": "$l.extendedprice"}),
                show(yearly={"$divide": ["$price", 7]}),
            ],
        ),
        20: (
            "part promotion",
            "part",
            [
                match({"name": {"$regex": "^forest"}}),
                *offers,
                *join("nation", "s.nationkey", "_id", "n"),
                match({"n.name": "CANADA"}),
                *join("lineitem", "_id", "partkey", "shipped", *shipped, supplier="$s._id"),
                _holds("$gt", "$ps.availqty", {"$multiply": [0.5, "$shipped.all"]}),
                group("$s.name", address={"$first": "$s.address"}),
                sort("_id"),
            ],
        ),
    }


def _of_suppliers(factor: float) -> dict[int, Question]:
    return {
        11: (
            "important stock",
            "nation",
            [
                match({"name": "GERMANY"}),
                *join("supplier", "_id", "nationkey", "s"),
                *join("partsupp", "s._id", "suppkey", "ps"),
                group("$ps.partkey", value={"$sum": {"$multiply": ["$ps.supplycost", "$ps.availqty"]}}),
                {"$setWindowFields": {"output": {"all": {"$sum": "$value"}}}},
                _holds("$gt", "$value", {"$multiply": ["$all", 0.0001 / factor]}),
                show("value"),
                sort("-value", "_id"),
            ],
        ),
    }
