#!/usr/bin/env bash
# Builds cofferd and coffer of an earlier commit, once: released-programs.sh COMMIT DIRECTORY
set -eu -o pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

commit=${1:?the commit is missing}
folder=${2:?the directory is missing}
if [ -e "$folder/complete" ]; then exit 0; fi

rm -rf "$folder/source"
mkdir -p "$folder/source/.cargo"
git archive "$commit" | tar -x -C "$folder/source"
# Its own crates are compiled without the optimiser, in a fraction of the time.
git grep -h -m1 '^name = "coffer-' "$commit" -- '*/Cargo.toml' ':!*fuzz/Cargo.toml' ':!cluster-tests/clients' |
    sed -E 's/name = "(.*)"/[profile.dev.package.\1]\nopt-level = 0/' >>"$folder/source/.cargo/config.toml"
# With the examples, dependencies have the features of tests, so some of them are already compiled.
(cd "$folder/source" && CARGO_INCREMENTAL=0 cargo build --locked --workspace --features coffer-cluster-tests/chaos \
    --bin cofferd --bin coffer --examples)
scripts/install-programs.sh "${CARGO_TARGET_DIR:?}/debug" "$folder" cofferd coffer
rm -rf "$folder/source"
touch "$folder/complete"
