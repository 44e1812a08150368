#!/usr/bin/env bash
# Creates a data directory with a release, to test that later versions can open it: make.sh PROGRAMS OUT
#
# PROGRAMS is the directory with the release's cofferd and coffer; OUT is the directory to create, named after the release's
# commit. One member gets every BSON type, every kind of index, a validator, rotated keys and a dropped database. It is
# killed at the end, so that some of the data is only in the log. Its store has a full backup, an increment and their log.
# If the release has transactions, both logs have one. If it has capped collections and images of events, it gets those too;
# likewise views, time series, and text, geospatial and wildcard indexes, a custom role with what a dump brings, and a
# tenant whose key has two versions, with a converted database. If it can erase tenants, it gets an erased one, and one with a
# managed key. If it has search, it gets both kinds of search index, with the answers of searches. If it has a ledger of
# places, it gets an attested former store, and a user's customData. If PROGRAMS is a chaos build that has shared backlog files,
# it gets such a file. With WITH_PARTITIONS=1, it gets a vector index that is large enough for partitions, and so a larger directory.
set -euo pipefail
programs=$(realpath "$1")
out=$2
[ ! -e "$out" ] || { echo "$out is there: a release's directory is made once" >&2; exit 1; }
unset ${!COFFER_@}
work=$(mktemp -d)
port=27990
export COFFER_ENDPOINTS=127.0.0.1:$port PATH=$programs:$PATH
member=
trap '[ -z "$member" ] || kill -KILL "$member" 2>/dev/null || true; rm -rf "$work"' EXIT

coffer dev-kms --dir "$work/kms" create --region eu-central-1 >"$work/arns"
cmk=$(grep -o 'arn:aws:kms:[^ ]*' "$work/arns" | head -n 1)
cofferd init-config --members 1=127.0.0.1:$port --out "$work" --cmk "$cmk" --kms-dir "$work/kms"
has_tenants() { coffer tenant --help >/dev/null 2>&1; }
start() {
    COFFER_CHAOS_MANY_DATABASES=1 cofferd --config "$work/member-1.toml" --set storage.data_dir="$work/data" >>"$work/log" 2>&1 &
    member=$!
    coffer --timeout 30s db list >/dev/null
}
start
has_ledger() { coffer tenant attest --help >/dev/null 2>&1; }
mkdir "$work/store" "$work/former-store"
! has_ledger || coffer backup set --to "$work/former-store"
coffer backup set --to "$work/store"
if has_ledger; then
    coffer backup forget "$work/former-store" --yes
    place=$(coffer --output json tenant places | jq -r '.places[] | select(.left).id')
    coffer tenant attest "$place" --by Operations --statement deleted --yes
fi

coffer insert shop.types '[
    {"_id": 1, "double": 1.5, "nan": {"$numberDouble": "NaN"}, "minus_zero": {"$numberDouble": "-0.0"}, "text": "žluťoučký 🐎", "document": {"b": 1, "a": [1, [2]]}},
    {"_id": {"$numberLong": "9223372036854775807"}, "binary": {"$binary": {"base64": "AAEC", "subType": "00"}}, "undefined": {"$undefined": true}},
    {"_id": {"$oid": "64b7f0000000000000000001"}, "yes": true, "date": {"$date": "2026-12-17T22:38:48.001Z"}, "null": null},
    {"_id": {"$uuid": "c8edabc3-f738-4ca3-b68d-ab92a91478a3"}, "pattern": {"$regularExpression": {"pattern": "^a", "options": "i"}}, "code": {"$code": "f()"}},
    {"_id": {"$numberDecimal": "19.90"}, "stamp": {"$timestamp": {"t": 7, "i": 8}}, "least": {"$minKey": 1}, "greatest": {"$maxKey": 1}, "symbol": {"$symbol": "s"}}]'
for number in $(seq 1 200); do
    printf '{"_id": %d, "customer": "c%02d", "total": {"$numberDecimal": "%d.90"}, "tags": ["t%d", "t%d"], "made": {"$date": {"$numberLong": "4102444800000"}}}\n' \
        "$number" $((number % 17)) "$number" $((number % 3)) $((number % 5))
done >"$work/orders"
coffer import shop.orders "$work/orders"
coffer run-command shop '{"createIndexes": "orders", "indexes": [
    {"key": {"customer": 1, "total": -1}, "name": "compound"}, {"key": {"tags": 1}, "name": "multikey"},
    {"key": {"total": 1}, "name": "unique", "unique": true}, {"key": {"note": 1}, "name": "sparse", "sparse": true},
    {"key": {"customer": "hashed"}, "name": "hashed"}, {"key": {"made": 1}, "name": "expiring", "expireAfterSeconds": 60},
    {"key": {"total": -1}, "name": "partial", "partialFilterExpression": {"customer": "c01"}}, {"key": {"note": -1}, "name": "hidden", "hidden": true}]}'
coffer run-command shop '{"create": "people", "validator": {"age": {"$gte": 0}}}'
coffer insert shop.people '{"_id": "ada", "age": 36}'
collections=(shop.types shop.orders shop.people late.documents)
if coffer run-command shop '{"create": "recent", "capped": true, "size": 4096, "max": 3}' &&
    coffer run-command shop '{"create": "watched", "changeStreamPreAndPostImages": {"enabled": true}}'; then
    collections+=(shop.recent shop.watched)
    # Fifty years, so that the test still finds the events.
    coffer run-command admin '{"setClusterParameter": {"changeStreamRetention": {"seconds": 1576800000}}}'
    coffer insert shop.watched '[{"_id": 1}, {"_id": 2}]'
    # Large enough to be shared with their events: one changes, and both are dropped.
    for number in 1 2; do coffer insert shop.large "{\"_id\": $number, \"text\": \"$(printf '%0600d' 0)\"}"; done
    coffer export shop.large "$work/dropped.jsonl"
    coffer update shop.large '{"_id": 1}' '{"$unset": {"text": 1}}'
    coffer run-command shop '{"drop": "large"}'
else
    echo "this release has no capped collections or images: continuing without them" >&2
fi
# Evicts documents and records images, if the release can; $1 is a digit that differs between calls.
evict_and_record() {
    [[ ${collections[*]} == *shop.recent* ]] || return 0
    for number in 5 4 3 2 1; do coffer insert shop.recent "{\"_id\": $1$number}"; done
    coffer update shop.watched '{}' '{"$inc": {"version": 1}}' --many
    coffer delete shop.watched '{"_id": 2}'
}
evict_and_record 1
if coffer run-command shop '{"create": "places", "clusteredIndex": {"key": {"_id": 1}, "unique": true}}'; then
    collections+=(shop.places shop.readings shop.nearby)
    coffer run-command shop '{"createIndexes": "places", "indexes": [
        {"key": {"text": "text"}}, {"key": {"at": "2dsphere"}}, {"key": {"pair": "2d"}}, {"key": {"$**": 1}}]}'
    coffer insert shop.places '[{"_id": 2, "text": "Häuser am Fluss", "language": "de", "at": [13.4, 52.5], "pair": [1, 2]},
        {"_id": 1, "text": "running rivers", "at": {"type": "LineString", "coordinates": [[179, 80], [-179, 81]]}}]'
    coffer run-command shop '{"create": "nearby", "viewOn": "places", "pipeline": [{"$geoNear": {"near": [0, 0], "distanceField": "d"}}]}'
    coffer run-command shop '{"create": "readings", "timeseries": {"timeField": "made", "metaField": "of"}}'
    coffer insert shop.readings '{"_id": 1, "made": {"$date": "2026-12-27T00:00:00Z"}, "of": {"sensor": 7}}'
    # Enough for buckets. Then each loses some.
    for number in $(seq 2 201); do
        printf '{"_id": %d, "made": {"$date": {"$numberLong": "%d"}}, "of": {"sensor": %d}}\n' "$number" $((1798400000000 + number)) $((number % 2))
    done >"$work/readings"
    coffer import shop.readings "$work/readings"
    coffer delete shop.readings '{"_id": {"$mod": [9, 0]}}' --many
else
    echo "this release has no views or searches: continuing without them" >&2
fi
if coffer run-command shop '{"createRole": "clerk", "roles": ["dbAdmin"], "authenticationRestrictions": [{"clientSource": ["10.0.0.0/8"]}],
    "privileges": [{"resource": {"db": "shop", "collection": "orders"}, "actions": ["find"]}]}'; then
    collections+=(shop.restored)
    COFFER_NEW_PASSWORD=released coffer user create ada clerk@shop
    ! has_ledger || coffer run-command admin '{"updateUser": "ada", "customData": {"desk": 7}}'
    coffer run-command admin '{"applyOps": [{"op": "c", "ns": "shop.$cmd", "ui": {"$uuid": "c8edabc3-f738-4ca3-b68d-ab92a91478a3"}, "o": {"create": "restored"}},
        {"op": "i", "ns": "shop.system.buckets.readings", "o": {"_id": 1, "control": {}, "data": {"made": {"0": {"$date": "2026-12-28T00:00:00Z"}}}}},
        {"op": "d", "ns": "shop.system.buckets.readings", "o": {"_id": 1}}]}'
    # Each line has a command with its database, and its answer.
    for asked in 'admin {"find":"system.users"}' 'admin {"find":"system.roles"}' 'shop {"listCollections":1,"filter":{"name":"restored"}}'; do
        echo "$asked $(coffer run-command "${asked%% *}" "${asked#* }" | tr -d '\n')"
    done >"$work/answers.txt"
else
    echo "this release has no custom roles: continuing without one" >&2
fi
if has_tenants; then
    collections+=(acme.documents acme_old.documents)
    key=$(coffer dev-kms --dir "$work/kms" create --region eu-central-1 | grep -o 'arn:aws:kms:[^ ]*')
    coffer insert acme_old.documents '{"_id": 1, "made": "before its conversion"}'
    confirmed=()
    if [[ $(coffer tenant create --help) == *--yes* ]]; then confirmed=(--yes); fi
    coffer tenant create acme --key "$key" --databases acme,acme_old "${confirmed[@]}"
    coffer insert acme.documents '{"_id": 1, "made": "under the first version"}'
    while coffer --output json tenant show acme | grep -q '"converting": *true'; do sleep 0.2; done
    coffer tenant rotate acme
fi
if coffer tenant erase --help >/dev/null 2>&1; then
    collections+=(t_managed.documents)
    coffer tenant rule 't_{tenant}'
    for name in managed erased; do coffer insert "t_$name.documents" '{"_id": 1}'; done
    coffer tenant set managed --quota 1GiB
    coffer backup flush
    coffer tenant erase erased --after 0s --yes
    coffer tenant receipt-key >"$work/receipt.pem"
    until coffer tenant receipt erased >"$work/receipt" &&
        coffer tenant verify-receipt "$work/receipt" --public-key "$work/receipt.pem"; do sleep 1; done
    until coffer tenant show acme | grep 'former keys were destroyed'; do sleep 1; done
fi
if coffer run-command shop '{"listSearchIndexes": "orders"}'; then
    collections+=(shop.passages)
    # Enough for a block of codes, and for blocks of postings.
    for number in $(seq 1 300); do
        printf '{"_id": %d, "text": "running rivers %d", "v": [%d, %d, 1], "odd": %s}\n' \
            "$number" "$number" "$number" $((number % 13)) "$([ $((number % 2)) = 1 ] && echo true || echo false)"
    done >"$work/passages"
    coffer import shop.passages "$work/passages"
    coffer run-command shop '{"createSearchIndexes": "passages", "indexes": [
        {"definition": {"analyzer": "lucene.english", "mappings": {"dynamic": true}}},
        {"name": "near", "type": "vectorSearch", "definition": {"fields": [
            {"type": "vector", "path": "v", "numDimensions": 3, "similarity": "euclidean"}, {"type": "filter", "path": "odd"}]}}]}'
fi
if [[ ${collections[*]} == *shop.passages* && -n ${WITH_PARTITIONS:-} ]]; then
    collections+=(points.documents)
    # An index gets partitions from 32,768 documents on. The last documents have the vectors, which are enough for several splits.
    { seq -f '{"_id": %.0f}' 1 32768; for number in $(seq 40001 41000); do
        printf '{"_id": %d, "v": [%d, %d]}\n' "$number" $((number % 37)) $((number % 101))
    done; } >"$work/points"
    coffer import points.documents "$work/points"
    coffer search-index create points.documents '{"fields": [{"type": "vector", "path": "v", "numDimensions": 2, "similarity": "euclidean"}]}'
    # The partitions get patches.
    coffer update points.documents '{"_id": {"$gt": 40990}}' '{"$set": {"v.0": 50}}' --many
    asked='{"aggregate":"documents","pipeline":[{"$vectorSearch":{"index":"default","path":"v","queryVector":[44,90],"limit":5,"numCandidates":50}}],"cursor":{}}'
    echo "points $asked $(coffer run-command points "$asked" | tr -d '\n')" >>"$work/answers.txt"
fi
coffer insert gone.documents '{"_id": 1}'
coffer db drop gone --yes
coffer keys rotate-master --wait
coffer keys rotate-database shop --wait
coffer backup now
coffer insert shop.people '{"_id": "grace", "age": 85}'
! has_tenants || coffer insert acme_old.documents '{"_id": 2, "made": "before the last checkpoint"}'
# A clean shutdown takes a checkpoint; later writes are only in the log.
kill -TERM "$member"
wait "$member" || true
start
coffer update shop.orders '{"customer": "c05"}' '{"$set": {"note": "late"}, "$push": {"tags": {"$each": ["new"], "$slice": -2}}}' --many
coffer delete shop.orders '{"customer": "c06"}' --many
# Several indexes could serve these, each with another first match: a replay must take the documents that were taken.
coffer update shop.orders '{"customer": {"$gte": "c10"}, "tags": "t2"}' '{"$set": {"taken": 1}}'
coffer update shop.orders '{"customer": "c01", "total": {"$gt": 30}}' '{"$set": {"taken": 2}}'
coffer update shop.orders '{"_id": {"$gt": 20}, "total": {"$lt": 150}, "tags": {"$in": ["t4", "t1"]}}' '{"$set": {"taken": 3}}'
coffer update shop.orders '{"$or": [{"customer": "c16"}, {"tags": "t3"}]}' '{"$set": {"taken": 4}}'
coffer delete shop.orders '{"customer": {"$in": ["c02", "c09"]}, "tags": {"$gte": "t1"}}'
coffer delete shop.orders '{"customer": "c07", "total": {"$gte": 8}, "made": {"$exists": true}}'
coffer run-command shop '{"findAndModify": "orders", "query": {"tags": "t0", "total": {"$gt": 100}}, "sort": {"made": 1}, "remove": true}'
coffer insert late.documents '{"_id": 1, "made": "after the checkpoint"}'
! has_tenants || coffer insert acme.documents '{"_id": 2, "made": "after the checkpoint"}'
evict_and_record 2

# In the transaction with the number $1, runs the command with the fields $3 on the database $2.
in_transaction() {
    local session='"lsid": {"id": {"$uuid": "c8edabc3-f738-4ca3-b68d-ab92a91478a3"}}, "autocommit": false'
    coffer run-command "$2" "{$3, $session, \"txnNumber\": {\"\$numberLong\": \"$1\"}}"
}
# The try only reads, so it changes nothing in a release that ignores these fields.
if in_transaction 1 shop '"find": "people", "startTransaction": true' && in_transaction 1 admin '"commitTransaction": 1'; then
    in_transaction 2 shop '"update": "orders", "updates": [{"q": {"_id": 1}, "u": {"$push": {"tags": "paid"}}}], "startTransaction": true'
    in_transaction 2 late '"insert": "documents", "documents": [{"_id": 2, "made": "in a transaction"}]'
    in_transaction 2 admin '"commitTransaction": 1'
    coffer run-command admin '{"setClusterParameter": {"transactionIsolation": {"level": "serializable"}}}'
else
    echo "this release has no transactions: continuing without one" >&2
fi

if [[ ${collections[*]} == *shop.passages* ]]; then
    coffer update shop.passages '{"_id": 7}' '{"$set": {"text": "late rivers", "v": [7, 7, 7]}}'
    # The document that the test adds changes none of these answers.
    for stage in '{"$search":{"phrase":{"path":"text","query":"running\u0020river"}}},{"$project":{"score":{"$meta":"searchScore"}}},{"$limit":3}' \
        '{"$vectorSearch":{"index":"near","path":"v","queryVector":[7,7,6],"filter":{"odd":true},"limit":3,"numCandidates":9}},{"$project":{"score":{"$meta":"vectorSearchScore"}}}'; do
        asked="{\"aggregate\":\"passages\",\"pipeline\":[$stage],\"cursor\":{}}"
        echo "shop $asked $(coffer run-command shop "$asked" | tr -d '\n')"
    done >>"$work/answers.txt"
fi

# The data must open without its store.
coffer backup pause
mkdir -p "$out"
[ ! -e "$work/dropped.jsonl" ] || cp "$work/dropped.jsonl" "$out/dropped.txt"
[ ! -e "$work/answers.txt" ] || cp "$work/answers.txt" "$out"
[ ! -e "$work/receipt.pem" ] || cp "$work/receipt.pem" "$out"
for collection in "${collections[@]}"; do coffer export "$collection" "$out/$collection.jsonl"; done
coffer --output json hash shop >"$out/hash.json"
kill -KILL "$member"
wait "$member" 2>/dev/null || true
member=
# A member makes its ballast anew.
rm -f "$work/data/ballast"
cp -r "$work/data" "$out/data"
cp -r "$work/kms" "$work/store" "$out"
du -sh "$out"
