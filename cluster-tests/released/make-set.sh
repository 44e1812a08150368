#!/usr/bin/env bash
# Creates the directories of a stopped replica set with a release, to test the upgrade of all members at once:
# make-set.sh PROGRAMS OUT
#
# PROGRAMS is the directory with the release's cofferd, and with a coffer that can talk to that cofferd. OUT is the directory
# to create. The set has three members, which are all killed:
#
# - Member 1 led. Its last acknowledged writes are only in the log, which ends with a write that is not committed.
# - Member 2 has every acknowledged write, and lacks the write that is not committed.
# - Member 3 was killed early. The others have purged the entries that member 3 has missed, so member 3 needs a copy.
#
# OUT also gets the key service's directory, and the acknowledged documents of each collection.
# shellcheck disable=SC2016 # The dollar signs in single quotes are MongoDB's operators.
set -euo pipefail
programs=$(realpath "$1")
out=$2
[ ! -e "$out" ] || { echo "$out is there: a release's directory is made once" >&2; exit 1; }
unset "${!COFFER_@}"
work=$(mktemp -d)
addresses=([1]=127.0.0.1:27991 [2]=127.0.0.1:27992 [3]=127.0.0.1:27993)
export COFFER_ENDPOINTS=${addresses[1]} PATH=$programs:$PATH
processes=()

kill_member() {
    kill -KILL "${processes[$1]}" 2>/dev/null || true
    wait "${processes[$1]}" 2>/dev/null || true
    unset "processes[$1]"
}
trap 'for id in "${!processes[@]}"; do kill_member "$id"; done; rm -rf "$work"' EXIT

# Runs a command until it succeeds, for up to a quarter of an hour.
wait_until() {
    local deadline=$((SECONDS + 900))
    until "$@"; do
        [ $SECONDS -lt $deadline ] || { echo "waited in vain for: $*" >&2; tail "$work"/*.log >&2; exit 1; }
        sleep 1
    done
}

# Prints the field $2 of the status of member $1.
status_of() {
    { coffer --output json --timeout 2s status || true; } 2>/dev/null | jq -e ".members[] | select(.member_id == $1).$2"
}

# Whether the field $2 of the status of member $1 has reached the number $3.
has_reached() {
    local value
    value=$(status_of "$1" "$2") && [ "$value" -ge "$3" ]
}

new_key() {
    coffer dev-kms --dir "$work/kms" create --region eu-central-1 | grep -o 'arn:aws:kms:[^ ]*'
}

# Inserts the orders with the numbers from $1 to $2.
insert_orders() {
    for number in $(seq "$1" "$2"); do
        printf '{"_id": %d, "customer": "c%d", "total": %d, "tags": ["t%d"]}\n' "$number" $((number % 7)) "$number" $((number % 3))
    done >"$work/orders"
    coffer import shop.orders "$work/orders"
}

cofferd init-config --members "1=${addresses[1]},2=${addresses[2]},3=${addresses[3]}" --out "$work" \
    --cmk "$(new_key)" --kms-dir "$work/kms"
for id in 1 2 3; do
    # The long timeout keeps member 1 the leader. The short log has small files.
    cofferd --config "$work/member-$id.toml" --set storage.data_dir="$work/member-$id" \
        --set raft.election_timeout=10s --set storage.max_log_size=32MiB --set storage.max_replay_size=8MiB \
        >"$work/$id.log" 2>&1 &
    processes[id]=$!
done
wait_until coffer db list

collections=(shop.orders late.documents)
insert_orders 1 40
coffer run-command shop '{"createIndexes": "orders", "indexes": [{"key": {"customer": 1, "total": -1}, "name": "compound"}]}'
coffer insert gone.documents '{"_id": 1}'
for id in 2 3; do wait_until has_reached $id applied_index "$(status_of 1 applied_index)"; done
if [[ $(cofferd --version) != *' 0.1.0'* ]]; then
    collections+=(acme.documents)
    wait_until coffer tenant create acme --key "$(new_key)" --databases acme
    coffer insert acme.documents '{"_id": 1, "made": "with all members"}'
    wait_until has_reached 3 applied_index "$(status_of 1 applied_index)"
fi
kill_member 3
first_missed=$(($(status_of 1 last_log_index) + 1))

# Writes to the tenant's database, if the release has tenants.
insert_for_tenant() {
    [[ ${collections[*]} != *acme* ]] || coffer insert acme.documents "$1"
}
insert_orders 41 80
coffer delete shop.orders '{"customer": "c1"}' --many
coffer run-command shop '{"createIndexes": "orders", "indexes": [{"key": {"total": 1}, "name": "unique", "unique": true}]}'
insert_for_tenant '{"_id": 2, "made": "without member 3"}'
# After a drop, members take a checkpoint and purge their logs. The members first wait a while for the absent member.
coffer db drop gone --yes
for id in 1 2; do wait_until has_reached $id purged_index $first_missed; done

insert_orders 81 100
coffer update shop.orders '{"customer": "c5"}' '{"$inc": {"total": 1000}, "$push": {"tags": "late"}}' --many
coffer delete shop.orders '{"customer": "c6", "total": {"$gt": 30}}'
coffer insert late.documents '{"_id": 1, "made": "after the checkpoint"}'
insert_for_tenant '{"_id": 3, "made": "after the checkpoint"}'
mkdir "$work/expected"
for collection in "${collections[@]}"; do coffer export "$collection" "$work/expected/$collection.jsonl"; done

acknowledged=$(status_of 1 last_log_index)
kill_member 2
if coffer --timeout 2s insert shop.unacknowledged '{"_id": 1}'; then
    echo "member 1 has acknowledged a write alone" >&2
    exit 1
fi
has_reached 1 last_log_index $((acknowledged + 1)) || { echo "the last write is not in the log of member 1" >&2; exit 1; }
kill_member 1

# A member makes its ballast anew.
rm -f "$work"/member-?/ballast
mkdir -p "$out"
cp -R "$work"/member-? "$work/kms" "$work"/expected/* "$out"
du -sh "$out"
