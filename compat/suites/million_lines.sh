#!/usr/bin/env bash
# A file of a million lines goes in with kcat and comes back byte-equal, before and after the broker is killed with -9.
#   compat/run million-lines            builds the release binary, or takes HIGHWATER_BIN
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
command -v kcat > /dev/null || { apt-get update -qq && apt-get install -y -qq --no-install-recommends kcat > /dev/null; }
if [[ -z ${HIGHWATER_BIN:-} ]]; then
  cargo build --release --locked -p highwater --bin highwater
  HIGHWATER_BIN=${CARGO_TARGET_DIR:-target}/release/highwater
fi
lines=${LINES_COUNT:-1000000}
work=$(mktemp -d)
address=127.0.0.1:${PORT:-21999}
broker=

start() {
  exec {output}< <(exec "$HIGHWATER_BIN" --data-dir "$work/data" --listen "$address" 2>&1)
  broker=$!
  # kcat gives up at once if nothing listens.
  sed '/ready in/q' <&"$output" >&2
}

finish() {
  if [[ -n $broker ]]; then { kill -9 "$broker" && wait "$broker"; } 2> /dev/null || true; fi
  rm -rf "$work"
}
trap finish EXIT

read_back() {
  kcat -b "$address" -C -t lines -p 0 -o beginning -e -q -X check.crcs=true > "$work/back"
  cmp "$work/lines" "$work/back"
  echo "$1: $(wc -l < "$work/back") lines are byte-equal"
}

seq "$lines" | awk '{printf "line %d of a file that must come back as it is, %x\n", $1, $1 * 2654435761}' > "$work/lines"
start
kcat -b "$address" -P -t lines -p 0 -X acks=all -l "$work/lines"
read_back "before kill -9"
{ kill -9 "$broker" && wait "$broker"; } 2> /dev/null || true
start
read_back "after kill -9"
