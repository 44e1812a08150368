#!/usr/bin/env bash
# Runs real applications against a replica set: run.sh INSTALL_DIR URI
#
# They are installed into INSTALL_DIR, and again only when their versions change.
set -euo pipefail

if [ $# != 2 ]; then
    echo "usage: run.sh INSTALL_DIR URI" >&2
    exit 2
fi
mkdir -p "$1/node"
into=$(cd "$1" && pwd)
uri=$2
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
scripts=$here/../../scripts

export DO_NOT_TRACK=1 BETTER_AUTH_TELEMETRY=0 NEXT_TELEMETRY_DISABLED=1

"$scripts/need.sh" python node
"$scripts/venv.sh" "$here/requirements.txt" "$into/python/bin/python"
if ! cmp -s "$here/package.json" "$into/node/made-from"; then
    echo "installing the applications for Node.js in $into/node"
    rm -f "$into/node/made-from" "$into/node/package-lock.json"
    cp "$here/package.json" "$into/node"
    (cd "$into/node" && npm install --ignore-scripts --no-audit --no-fund --no-update-notifier --loglevel=error)
    cp "$here/package.json" "$into/node/made-from"
fi
# ES modules find packages only from their own directory.
cp "$here"/*.mjs "$into/node"
cd "$into/node"

status=0
run() {
    local name=$1
    shift
    if "$@" "$uri"; then
        echo "passed: $name"
    else
        echo "FAILED: $name"
        status=1
    fi
}
run Payload node payload_test.mjs
run better-auth node better_auth_test.mjs
run Django "$into/python/bin/python" "$here/django_test.py"
run Socket.IO node socket_io_test.mjs
run Celery "$into/python/bin/python" "$here/celery_test.py"
run MongoEngine "$into/python/bin/python" "$here/mongoengine_test.py"
exit $status
