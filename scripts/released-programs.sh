#!/usr/bin/env bash
# Builds the programs of an earlier commit, once: released-programs.sh COMMIT DIRECTORY
set -eu -o pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

commit=${1:?the commit is missing}
folder=${2:?the directory is missing}
if [ -e "$folder/complete" ]; then exit 0; fi

rm -rf "$folder/source"
mkdir -p "$folder/source"
git archive "$commit" | tar -x -C "$folder/source"
make -C "$folder/source" chaos
mv "$folder"/source/bin/chaos/* "$folder"
rm -rf "$folder/source"
touch "$folder/complete"
