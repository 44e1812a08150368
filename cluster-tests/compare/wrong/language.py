"""A valid use of every stage and operator, with all of its arguments."""

from collections.abc import Iterator
from datetime import UTC, datetime

from bson import Timestamp

from case import Document

DATE = datetime(2024, 5, 1, 12, tzinfo=UTC)
POINT = {"type": "Point", "coordinates": [1, 2]}
AREA = {"type": "Polygon", "coordinates": [[[0, 0], [9, 0], [0, 9], [0, 0]]]}
ZONE = {"timezone": "UTC"}
FUSED: Document = {"combination": {"weights": {"one": 2}}, "scoreDetails": True}

# Operators that take the same, by their names without `$`.
Table = dict[str, object]

EXPRESSIONS: Table = {
    "abs acos acosh asin asinh atan atanh bitNot ceil cos cosh degreesToRadians exp floor ln log10": 1,
    "radiansToDegrees sigmoid sin sinh sqrt tan tanh isArray isNumber not type literal": 1,
    "toBool toDecimal toDouble toHashedIndexKey toInt toLong toString": 1,
    "add and atan2 avg bitAnd bitOr bitXor cmp divide eq gt gte ifNull log lt lte max min mod": [4, 2],
    "multiply ne or pow round stdDevPop stdDevSamp subtract sum trunc": [4, 2],
    "binarySize strLenBytes strLenCP toLower toUpper": "ab",
    "concat split strcasecmp": ["ab", "b"],
    "allElementsTrue anyElementTrue first last reverseArray size toArray": ["$list"],
    "concatArrays setDifference setEquals setIntersection setIsSubset setUnion": ["$list", "$list"],
    "bsonSize objectToArray toObject": "$part",
    "mergeObjects": ["$part", "$part"],
    "arrayElemAt": ["$list", 0],
    "arrayToObject": [[{"k": "a", "v": 1}]],
    "in": [1, "$list"],
    "indexOfArray": ["$list", 1, 0, 2],
    "indexOfBytes indexOfCP": ["ab", "b", 0, 2],
    "range": [0, 4, 1 << 20],
    "slice": ["$list", 0, 1],
    "substr substrBytes substrCP": ["ab", 0, 1],
    "toDate": DATE,
    "toObjectId": "0" * 24,
    "toUUID": "00000000-0000-4000-8000-000000000000",
    "tsIncrement tsSecond": Timestamp(1, 1),
    "dayOfMonth dayOfWeek dayOfYear hour isoDayOfWeek isoWeek isoWeekYear": {"date": DATE, **ZONE},
    "millisecond minute month second week year": {"date": DATE, **ZONE},
    "dateAdd dateSubtract": {"startDate": DATE, "unit": "day", "amount": 1, **ZONE},
    "dateDiff": {"startDate": DATE, "endDate": DATE, "unit": "week", "startOfWeek": "mon", **ZONE},
    "dateFromParts": dict(year=2024, month=1, day=1, hour=1, minute=1, second=1, millisecond=1) | ZONE,
    "dateFromString": {"dateString": "2024-05-01", "format": "%Y-%m-%d", "onNull": 0, **ZONE},
    "dateToParts": {"date": DATE, "iso8601": True, **ZONE},
    "dateToString": {"date": DATE, "format": "%Y", "onNull": 0, **ZONE},
    "dateTrunc": {"date": DATE, "unit": "week", "binSize": 1, "startOfWeek": "mon", **ZONE},
    "cond": {"if": True, "then": 1, "else": 2},
    "convert": {"input": 1, "to": {"type": "binData", "subtype": 0}, "byteOrder": "big", "format": "hex"},
    "filter": {"input": "$list", "as": "each", "cond": True, "limit": 1},
    "firstN lastN maxN minN": {"input": "$list", "n": 1},
    "getField unsetField": {"field": "a", "input": "$part"},
    "setField": {"field": "a", "input": "$part", "value": 1},
    "let": {"vars": {"own": 1}, "in": 1},
    "ltrim rtrim trim": {"input": "ab", "chars": "a"},
    "map": {"input": "$list", "as": "each", "in": 1},
    "median": {"input": "$list", "method": "approximate"},
    "percentile": {"input": "$list", "p": [0.5], "method": "approximate"},
    "meta": "indexKey",
    "rand": {},
    "reduce": {"input": "$list", "initialValue": 0, "in": 1},
    "regexFind regexFindAll regexMatch": {"input": "ab", "regex": "a", "options": "i"},
    "replaceAll replaceOne": {"input": "ab", "find": "a", "replacement": "b"},
    "sortArray": {"input": "$list", "sortBy": {"a": 1}},
    "switch": {"branches": [{"case": True, "then": 1}], "default": 0},
    "zip": {"inputs": ["$list"], "useLongestLength": True, "defaults": [0]},
}

ACCUMULATORS: Table = {
    "addToSet avg first last max min push stdDevPop stdDevSamp sum": "$n",
    "concatArrays setUnion": "$list",
    "mergeObjects": "$part",
    "count": {},
    "firstN lastN maxN minN": {"input": "$n", "n": 1},
    "bottom top": {"output": "$n", "sortBy": {"n": 1}},
    "bottomN topN": {"output": "$n", "sortBy": {"n": 1}, "n": 1},
    "median": {"input": "$n", "method": "approximate"},
    "percentile": {"input": "$n", "p": [0.5], "method": "approximate"},
}

WINDOW_FUNCTIONS: Table = ACCUMULATORS | {
    "denseRank documentNumber rank": {},
    "covariancePop covarianceSamp": ["$n", "$n"],
    "expMovingAvg": {"input": "$n", "N": 2},
    "integral": {"input": "$n", "unit": "hour"},
    "linearFill locf": "$n",
    "shift": {"output": "$n", "by": 1, "default": 0},
}

CONDITIONS: Table = {
    "eq exists gt gte lt lte ne size": 1,
    "all bitsAllClear bitsAllSet bitsAnyClear bitsAnySet in nin type": [1],
    "elemMatch not": {"$gt": 1},
    "mod": [2, 1],
    "regex": "a",
    "geoIntersects geoWithin": {"$geometry": AREA},
    "near nearSphere": {"$geometry": POINT, "$maxDistance": 9, "$minDistance": 1},
}

SCHEMA: Document = {
    **dict.fromkeys(["maximum", "minimum", "multipleOf", "maxLength", "minLength"], 1),
    **dict.fromkeys(["maxItems", "minItems", "maxProperties", "minProperties"], 1),
    **dict.fromkeys(["exclusiveMaximum", "exclusiveMinimum", "uniqueItems"], True),
    **dict.fromkeys(["additionalItems", "additionalProperties"], True),
    **dict.fromkeys(["description", "pattern", "title"], "a"),
    **{name: [{}] for name in ("allOf", "anyOf", "oneOf", "items", "enum")},
    **{name: {"n": {}} for name in ("properties", "patternProperties", "dependencies")},
    "bsonType": ["object"],
    "not": {"type": "string"},
    "required": ["n"],
}

FILTERS: list[Document] = [
    *({name: [{"n": 1}]} for name in ("$and", "$nor", "$or")),
    {"$comment": "a", "$expr": True, "$sampleRate": 1, "$alwaysTrue": 1},
    {"$text": {"$search": "a", "$language": "en", "$caseSensitive": False, "$diacriticSensitive": False}},
    {"$jsonSchema": SCHEMA},
    {"text": {"$regex": "a", "$options": "i"}},
    {"place": {"$geoWithin": {"$box": [[0, 0], [9, 9]]}}},
    {"place": {"$geoWithin": {"$polygon": [[0, 0], [9, 0], [0, 9]]}}},
    *({"place": {"$geoWithin": {name: [[0, 0], 1]}}} for name in ("$center", "$centerSphere")),
]

PROJECTIONS: list[Document] = [{"list": {"$slice": [0, 1]}}, {"list": {"$elemMatch": {"a": 1}}}]

UPDATES: Table = {
    "inc max min mul set setOnInsert unset": {"n": 1},
    "addToSet": {"list": {"$each": [1]}},
    "bit": {"n": {"and": 1}},
    "currentDate": {"at": {"$type": "date"}},
    "pop pull": {"list": 1},
    "pullAll": {"list": [1]},
    "push": {"list": {"$each": [1], "$position": 0, "$slice": 2, "$sort": {"a": 1}}},
    "rename": {"n": "m"},
}

COUNTED = {"output": {"all": {"$sum": 1}}}
STAGES: Table = {
    "addFields match project set sort": {"n": 1},
    "limit skip": 1,
    "bucket": {"groupBy": "$n", "boundaries": [0, 9], "default": "other", **COUNTED},
    "bucketAuto": {"groupBy": "$n", "buckets": 2, "granularity": "R5", **COUNTED},
    "changeStream": {"fullDocument": "default", "fullDocumentBeforeChange": "off", "showExpandedEvents": True}
    | {"allChangesForCluster": False},
    "collStats": {"latencyStats": {"histograms": True}, "storageStats": {"scale": 1}}
    | {"count": {}, "queryExecStats": {}},
    "count": "all",
    "densify": {"field": "at", "partitionByFields": ["text"]}
    | {"range": {"step": 1, "unit": "day", "bounds": "full"}},
    "facet": {"one": [{"$limit": 1}]},
    "fill": {"partitionByFields": ["text"], "sortBy": {"at": 1}}
    | {"output": {"n": {"method": "locf"}, "m": {"value": 0}}},
    "geoNear": {"near": POINT, "distanceField": "far", "spherical": True, "key": "place", "query": {}}
    | {"maxDistance": 9, "minDistance": 0, "distanceMultiplier": 2, "includeLocs": "where"},
    "graphLookup": {"from": "c", "startWith": "$n", "connectFromField": "n", "connectToField": "n"}
    | {"as": "all", "maxDepth": 1, "depthField": "depth", "restrictSearchWithMatch": {}},
    "group": {"_id": "$n", "all": {"$sum": 1}},
    "indexStats": {},
    "lookup": {"from": "c", "localField": "n", "foreignField": "n", "as": "all"}
    | {"let": {"own": 1}, "pipeline": [{"$limit": 1}]},
    "merge": {"into": {"db": "compare", "coll": "d"}, "on": ["_id"], "let": {"own": 1}}
    | {"whenMatched": [{"$set": {"n": 1}}], "whenNotMatched": "insert"},
    "out": {"db": "compare", "coll": "d"},
    "rankFusion": {"input": {"pipelines": {"one": [{"$sort": {"n": 1}}]}}, **FUSED},
    "redact": "$$KEEP",
    "replaceRoot": {"newRoot": "$part"},
    "replaceWith sortByCount": "$part",
    "sample": {"size": 1},
    "score": {"score": 1, "normalization": "sigmoid", "weight": 0.5, "scoreDetails": True},
    "scoreFusion": {
        "input": {"pipelines": {"one": [{"$score": {"score": 1}}]}, "normalization": "none"},
        **FUSED,
    },
    "setWindowFields": {
        "partitionBy": "$text",
        "sortBy": {"at": 1},
        "output": {
            "a": {"$derivative": {"input": "$n", "unit": "hour"}, "window": {"documents": [-1, 0]}},
            "b": {"$sum": "$n", "window": {"range": [-1, 0], "unit": "hour"}},
            "c": {"$expMovingAvg": {"input": "$n", "alpha": 0.5}},
        },
    },
    "unionWith": {"coll": "c", "pipeline": [{"$limit": 1}]},
    "unset": ["n"],
    "unwind": {"path": "$list", "includeArrayIndex": "at", "preserveNullAndEmptyArrays": True},
}

# They have no collection.
ADMIN_STAGES: Table = {
    "currentOp": dict.fromkeys(["allUsers", "idleConnections", "idleCursors", "idleSessions"], True),
    "documents": [{"n": 1}],
    "listLocalSessions": {"allUsers": True},
}


def uses(table: Table) -> Iterator[Document]:
    return ({f"${name}": argument} for names, argument in table.items() for name in names.split())
