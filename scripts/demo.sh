#!/usr/bin/env bash
# A demo of two minutes (`make demo`): starts a replica set, imports and queries data, kills the leader during a
# transaction, revokes the key and restores it, loses all members and restores them from a backup, and locks a tenant.
# PROGRAMS_DIR is the folder of the programs, absolute or within the repository; the default is bin.
# KEEP=1 leaves the members running; `demo.sh start` (`make demo-start`) starts those that have ended, and `demo.sh stop`
# (`make demo-stop`) stops them.
#
# Everything is under ./.demo. Members listen on 127.0.0.1:27101 to 27103, and the console on 27100.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

programs=${PROGRAMS_DIR:-bin}
[[ $programs = /* ]] || programs=$PWD/$programs
demo=$PWD/.demo
# Marks the directory as created by this script.
mark=$demo/made-by-make-demo
ports=(27100 27101 27102 27103)
endpoints=127.0.0.1:27101,127.0.0.1:27102,127.0.0.1:27103
languages=${ISO_CODES:-/usr/share/iso-codes/json}/iso_639-3.json
# Variables of the caller must not redirect the demo.
unset ${!COFFER_@}
export COFFER_ENDPOINTS=$endpoints PATH=$programs:$PATH

if [ -t 1 ]; then bold=$(tput bold 2>/dev/null || true) plain=$(tput sgr0 2>/dev/null || true); else bold='' plain=''; fi
say() { printf '\n%s%s%s\n' "$bold" "$1" "$plain"; shift; if [ $# -gt 0 ]; then printf '%s\n' "$@"; fi; }
# Prints a command as typed in a shell, and runs it.
run() {
    local word shown=''
    for word in "$@"; do
        case $word in
        "$demo"*) word=.demo${word#"$demo"} ;;
        esac
        case $word in
        *[!A-Za-z0-9_./:=,-]*) shown+=" '$word'" ;;
        *) shown+=" $word" ;;
        esac
    done
    printf '$%s\n' "$shown"
    "$@"
}
fail() { printf 'demo: %s\n' "$*" >&2; exit 1; }

# The first value of the JSON field $1 on standard input.
field() { sed -n "s/.*\"$1\": *\"\([^\"]*\)\".*/\1/p" | sed -n 1p; }

# $1 is the id of a member, or `console`.
pid_of() { cat "$demo/$1.pid" 2>/dev/null || true; }

# Whether the process of $1 is running and is one of ours (its process id may have been reused), or is
# about to become one: until then it is a copy of this shell.
runs() {
    local pid
    pid=$(pid_of "$1")
    [ -n "$pid" ] && ps -p "$pid" -o stat= -o args= 2>/dev/null | grep -v '^ *Z' | grep -q -e cofferd -e coffer-admin -e demo.sh
}

stop_all() {
    local member pid try
    for member in 1 2 3 console; do if runs "$member"; then kill -TERM "$(pid_of "$member")" 2>/dev/null || true; fi; done
    for try in $(seq 100); do
        pid=
        for member in 1 2 3 console; do if runs "$member"; then pid=$(pid_of "$member"); fi; done
        [ -n "$pid" ] || return 0
        sleep 0.1
    done
    for member in 1 2 3 console; do if runs "$member"; then kill -KILL "$(pid_of "$member")" 2>/dev/null || true; fi; done
}

if [ "${1:-}" = stop ]; then
    [ -e "$mark" ] || fail "there is no demo in $demo"
    stop_all
    rm -rf "$demo"
    echo "stopped, and removed $demo"
    exit 0
fi

# --- members ----------------------------------------------------------------------------------------------------------

# Starts member $1. It probes the key every 2 s instead of every 30, to shorten the demo.
start() {
    # In its own process group: Ctrl-C goes to the demo, which then stops its members.
    set -m
    cofferd --config "$demo/member-$1.toml" --set health.interval=2s --set health.confirm=2s \
        --set health.retry_max=1s >>"$demo/member-$1.log" 2>&1 &
    set +m
    echo $! >"$demo/$1.pid"
}

# Waits until all given members are serving.
serving() {
    local member deadline=$((SECONDS + 30))
    for member in "$@"; do
        until coffer --only-endpoints --endpoint "127.0.0.1:2710$member" --timeout 2s --output json status 2>/dev/null |
            tr -d ' \n' | grep -q '"state":"serving"'; do
            runs "$member" || fail "member $member has exited"
            [ $SECONDS -lt $deadline ] || fail "member $member is not serving after 30 s"
            sleep 0.1
        done
    done
    # This also waits for a leader.
    coffer --timeout 20s db list >/dev/null
}

leader() { coffer status | sed -n 's/.*led by member \([0-9]*\) .*/\1/p'; }

if [ "${1:-}" = start ]; then
    [ -e "$demo/login" ] || fail "there is no demo in $demo; run \`make demo KEEP=1\`"
    # It puts the programs that made the demo on PATH.
    # shellcheck source=/dev/null
    source "$demo/login"
    for member in 1 2 3; do runs "$member" || start "$member"; done
    serving 1 2 3
    echo "members 1, 2 and 3 are serving"
    exit 0
fi

# --- before anything is touched ---------------------------------------------------------------------------------------

for program in cofferd coffer coffer-admin; do
    [ -x "$programs/$program" ] || fail "$programs/$program does not exist; run \`make demo\`"
done
[ -r "$languages" ] || fail "$languages does not exist; install iso-codes (see \`make demo\`)"
if [ -e "$demo" ]; then
    [ -e "$mark" ] || fail "$demo exists, but was not created by this script: move it"
    for member in 1 2 3 console; do
        if runs "$member"; then fail "a demo is already running; stop it with \`make demo-stop\`"; fi
    done
    rm -rf "$demo"
fi
for port in "${ports[@]}"; do
    if (exec 3<>"/dev/tcp/127.0.0.1/$port") 2>/dev/null; then
        fail "port $port is used by another program; the demo needs ${ports[*]}"
    fi
done

finished=no
clean_up() {
    local status=$?
    trap - EXIT INT TERM
    if [ "$finished" = yes ] && [ "${KEEP:-}" = 1 ]; then exit "$status"; fi
    # No logs after a Ctrl-C.
    if [ "$status" != 0 ] && [ "$status" != 130 ] && [ "$status" != 143 ]; then
        for member in 1 2 3; do
            if [ -e "$demo/member-$member.log" ]; then
                printf '\nthe log of member %s ends with\n' "$member" >&2
                tail -n 12 "$demo/member-$member.log" >&2
            fi
        done
    fi
    stop_all
    rm -rf "$demo"
    exit "$status"
}
trap clean_up EXIT
trap 'exit 130' INT
trap 'exit 143' TERM
mkdir -p "$demo"
: >"$mark"

# --- transactions -----------------------------------------------------------------------------------------------------

session='"lsid": {"id": {"$uuid": "c8edabc3-f738-4ca3-b68d-ab92a91478a3"}}, "autocommit": false'
debit='"update": "accounts", "updates": [{"q": {"_id": "ada"}, "u": {"$inc": {"balance": -30}}}], "startTransaction": true'
credit='"update": "accounts", "updates": [{"q": {"_id": "ada"}, "u": {"$inc": {"balance": 30}}}]'

# In the transaction with the number $1, runs the command with the fields $3 on the database $2.
in_transaction() { run coffer run-command "$2" "{$3, $session, \"txnNumber\": {\"\$numberLong\": \"$1\"}}"; }

# Shows the account in the database $1, whose balance must be $2.
has_balance() {
    run coffer find "$1.accounts"
    [ "$(coffer count "$1.accounts" "{\"balance\": $2}")" = 1 ] || fail "expected a balance of $2 in $1"
}

# --- tenants ----------------------------------------------------------------------------------------------------------

# Waits until the tenant acme has the state $1 on all members.
acme_is() {
    local deadline=$((SECONDS + 30))
    until [ "$(coffer --output json tenant show acme | grep -c "\"state\": *\"$1\"")" = 3 ]; do
        [ $SECONDS -lt $deadline ] || fail "acme is not $1 after 30 s"
        sleep 0.1
    done
    run coffer tenant list
}

# --- the console ------------------------------------------------------------------------------------------------------

console=https://localhost:27100

fetch() { curl --silent --show-error --fail-with-body --noproxy localhost --cacert "$demo/certs/ca.pem" "$@"; }

# Calls the path $1 of the REST API, with more arguments for curl.
api() { fetch --digest --config "$demo/api-key" --header 'Content-Type: application/json' "$console/api/$1?pretty=true" "${@:2}"; }

start_console() {
    local deadline=$((SECONDS + 30))
    set -m
    coffer-admin serve >>"$demo/console.log" 2>&1 &
    set +m
    echo $! >"$demo/console.pid"
    until fetch "$console/health" >/dev/null 2>&1; do
        runs console && [ $SECONDS -lt $deadline ] || fail "the console did not start: $(cat "$demo/console.log")"
        sleep 0.1
    done
}

# --- the demo ---------------------------------------------------------------------------------------------------------

say "1. Create a customer key" "A directory replaces AWS KMS. It holds a multi-Region key with a replica in a second Region."
run coffer dev-kms --dir .demo/kms create --region eu-central-1,eu-west-1 | tee "$demo/arns"
cmk=$(grep -o 'arn:aws:kms:eu-central-1:[^ ]*' "$demo/arns" | head -n 1)

say "2. Start three members" "Each creates its own keys under the customer key, and encrypts all data that it writes." \
    "They require TLS and a login from their first start."
init() {
    run cofferd init --members 1=127.0.0.1:27101,2=127.0.0.1:27102,3=127.0.0.1:27103 --out "$demo" \
        --cmk "$cmk" --kms-dir "$demo/kms" --regions eu-central-1,eu-west-1
}
init
run export COFFER_CA_FILE=.demo/certs/ca.pem COFFER_CERTIFICATE_FILE=.demo/certs/operator.pem
for member in 1 2 3; do start "$member"; done
serving 1 2 3
echo "members 1, 2 and 3 are serving"
echo "The operator's certificate creates the first user, with a random password, who does the rest:"
(umask 077 && od -An -N16 -tx1 /dev/urandom | tr -d ' ' >"$demo/password")
run coffer user create ada root --new-password-file .demo/password
run unset COFFER_CERTIFICATE_FILE
run export COFFER_USER=ada COFFER_PASSWORD_FILE=.demo/password

say "3. Import and query documents" "The languages of ISO 639-3, from the Debian package iso-codes."
run coffer import iso.languages "$languages" --pointer /639-3 --id-field alpha_3
run coffer find iso.languages '{"name": "German"}'
run coffer count iso.languages '{"type": "E"}'
run coffer find iso.languages '{"scope": "M"}' --sort '{"name": 1}' --limit 3 --projection '{"name": 1}'
echo "A search index is encrypted like the documents, and forgives typing errors:"
run coffer search-index create iso.languages '{"mappings": {"fields": {"name": {"type": "string"}}}}'
run coffer aggregate iso.languages \
    '[{"$search": {"text": {"path": "name", "query": "pensylvania germen", "fuzzy": {"maxEdits": 1}}}}, {"$limit": 1}]' |
    tee "$demo/found"
grep -qF 'Pennsylvania German' "$demo/found" || fail "the search has not found Pennsylvania German"

say "4. Show the members and their keys" "Keys are encrypted on disk, and in plain text only in memory."
run coffer status
run coffer keys

say "5. Search the disk" "No file contains the plain text of the documents:"
if grep -rlF 'Pennsylvania German' "$demo"/member-[123]; then fail "a file contains plain text"; fi
echo "grep finds 'Pennsylvania German' in none of $(find "$demo"/member-[123] -type f | wc -l | tr -d ' ') files"

led=$(leader)
[ -n "$led" ] || fail "there is no leader"
say "6. Kill the leader, member $led, during a transfer" "A transaction moves 30 between two databases: entirely, or not at all."
for bank in north south; do run coffer insert "$bank.accounts" '{"_id": "ada", "balance": 100}'; done
in_transaction 1 north "$debit"
run kill -KILL "$(pid_of "$led")"
wait "$(pid_of "$led")" 2>/dev/null || true
echo "The other two members elect a new leader, and writes continue:"
run coffer insert iso.notes '{"_id": 1, "text": "written while one of three members was down"}'
echo "The transaction has ended with its leader. The credit is refused, and nothing was debited:"
if in_transaction 1 south "$credit" 2>&1 | tee "$demo/refusal"; then fail "the credit was accepted"; fi
grep -q NoSuchTransaction "$demo/refusal" || fail "expected NoSuchTransaction"
has_balance north 100
echo "The transfer runs again with the next number, which drivers do by themselves:"
in_transaction 2 north "$debit"
in_transaction 2 south "$credit"
in_transaction 2 admin '"commitTransaction": 1'
has_balance north 70
has_balance south 130
now=$(leader)
[ -n "$now" ] && [ "$now" != "$led" ] || fail "there is no new leader"
echo "member $now is the leader; member $led restarts and catches up"
start "$led"
serving 1 2 3
run coffer status
before=$(coffer count iso.languages)

say "7. Disable the customer key" "Members probe it every 2 s here (30 s by default), and shut down after three denials."
run coffer dev-kms --dir .demo/kms disable "$cmk"
for member in 1 2 3; do
    for try in $(seq 300); do
        runs "$member" || break
        [ "$try" -lt 300 ] || fail "member $member is still running 30 s after the key was disabled"
        sleep 0.1
    done
    status=0
    wait "$(pid_of "$member")" 2>/dev/null || status=$?
    echo "member $member exited with status $status"
    [ "$status" = 77 ] || fail "expected status 77"
done
echo "The data is not available:"
status=0
run coffer --timeout 2s count iso.languages || status=$?
[ "$status" = 3 ] || fail "the count exited with status $status instead of 3"

say "8. Enable the customer key" "The members restart with all their data."
run coffer dev-kms --dir .demo/kms enable "$cmk"
for member in 1 2 3; do start "$member"; done
serving 1 2 3
run coffer count iso.languages
after=$(coffer count iso.languages)
[ "$after" = "$before" ] || fail "expected $before languages, found $after"
run coffer hash iso

say "9. Take a backup" "A directory replaces S3. The log follows the backup every 10 s; flush sends the rest at once."
mkdir "$demo/backups"
run coffer backup set --to "$demo/backups"
run coffer backup now
run coffer insert iso.notes '{"_id": 2, "text": "written after the backup"}'
run coffer backup flush
run coffer backup list
if grep -rlF 'Pennsylvania German' "$demo/backups"; then fail "a backup contains plain text"; fi
hashes() { coffer --output json hash iso | field hash; }
before=$(hashes)

say "10. Lose all three members, and restore them" "Their data, keys and configuration are gone. The backup and the customer key remain."
for member in 1 2 3; do
    kill -KILL "$(pid_of "$member")"
    wait "$(pid_of "$member")" 2>/dev/null || true
done
run rm -r "$demo"/member-[123] "$demo"/member-[123].toml "$demo/certs"
init >/dev/null
for member in 1 2 3; do run cofferd restore --config "$demo/member-$member.toml" --from "$demo/backups"; done
for member in 1 2 3; do start "$member"; done
serving 1 2 3
run coffer restore accept
run coffer find iso.notes
[ -n "$before" ] && [ "$(hashes)" = "$before" ] || fail "the restored database has another hash"
echo "the database has the hash that it had before: $before"

say "11. Start the console" "The key's owner uses a browser, or the REST API that clients of MongoDB Atlas know."
run export COFFER_ADMIN_CONFIG=.demo/console/coffer-admin.toml
run coffer-admin init --certs .demo/certs --listen 127.0.0.1:27100
key=$(coffer-admin add-owner ada@example.com --organization Example --password-file .demo/password --api-key)
(umask 077 && echo "user = $(field publicKey <<<"$key"):$(field privateKey <<<"$key")" >"$demo/api-key")
start_console
group=$(api atlas/v2/groups --data '{"name": "Demo"}' | field id)
adopted=$(api "coffer/v1/groups/$group/clusters" --data '{"name": "languages", "endpoints": ["127.0.0.1:27101"]}') ||
    fail "the replica set was not adopted: $adopted"
echo "\$ curl --digest --config .demo/api-key --cacert .demo/certs/ca.pem $console/api/atlas/v2/groups/$group/encryptionAtRest"
api "atlas/v2/groups/$group/encryptionAtRest"

say "12. Give two tenants keys of their own" "One revokes its key, and the other notices nothing."
for tenant in globex acme; do
    key=$(coffer dev-kms --dir .demo/kms create --region eu-central-1 | grep -o 'arn:aws:kms:[^ ]*')
    body="{\"name\": \"$tenant\", \"databasePatterns\": [\"$tenant\"], \"key\": \"$key\"}"
    echo "\$ curl … $console/api/coffer/v1/groups/$group/clusters/languages/tenants --data '$body'"
    added=$(api "coffer/v1/groups/$group/clusters/languages/tenants" --data "$body") || fail "no tenant was added: $added"
    run coffer insert "$tenant.orders" '{"_id": 1}'
done
run coffer dev-kms --dir .demo/kms disable "$key"
acme_is revoked
if run coffer count acme.orders; then fail "a locked tenant was read"; fi
run coffer count globex.orders
run coffer dev-kms --dir .demo/kms enable "$key"
acme_is open
run coffer count acme.orders

finished=yes
if [ "${KEEP:-}" = 1 ]; then
    for member in 1 2 3 console; do disown "$(pid_of "$member")" 2>/dev/null || true; done
    uri="mongodb://ada:$(cat "$demo/password")@$endpoints/?tls=true&tlsCAFile=.demo/certs/ca.pem"
    (umask 077 && printf 'export %s=%q\n' COFFER_CA_FILE "$demo/certs/ca.pem" COFFER_USER ada \
        COFFER_ENDPOINTS "$endpoints" CMK "$cmk" \
        COFFER_PASSWORD_FILE "$demo/password" MONGODB_URI "$uri" >"$demo/login")
    printf 'export PATH=%q:"$PATH"\n' "$programs" >>"$demo/login"
    say "The replica set is still running" \
        "console:        $console    (the browser warns unless it trusts .demo/certs/ca.pem)" \
        "its login:      ada@example.com, password $(cat "$demo/password")" \
        "log in:         source .demo/login         (puts coffer on PATH; also sets MONGODB_URI and CMK)" \
        "status:         coffer status" \
        "MongoDB:        mongosh '$uri'" \
        "files:          .demo/                     (logs in .demo/member-N.log)" \
        "disable key:    coffer dev-kms --dir .demo/kms disable $cmk" \
        "start again:    make demo-start            (after the key is enabled again)" \
        "next:           docs/tutorial.md" \
        "stop:           make demo-stop"
else
    say "Done" "The members are stopped and .demo is deleted. Use \`make demo KEEP=1\` to leave them running."
fi
