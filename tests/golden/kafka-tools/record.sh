#!/usr/bin/env bash
# Prints what Apache Kafka's tools print for steps.txt: record.sh KAFKA_BIN BROKER NOBODY [STEPS] > printed.txt
# BROKER is an empty Kafka broker, NOBODY an address where nothing listens. Stack frames and
# the tables of options are left out.
set -u
bin=$1 broker=$2 nobody=$3 steps=${4:-steps.txt}
files=$(cd "$(dirname "$0")" && pwd)
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work" || exit

stream() {
  grep -vP '^\s+(at |\.\.\. )' "$2" | sed "/^Option  *Description/,\$d; s|$broker|BROKER|g; s|$nobody|NOBODY|g; s|$files|FILES|g; s|$work|WORK|g; s/^/$1|/"
}

grep '^[a-z]' "$files/$steps" | while read -r line; do
  head=${line%% : *} command=${line#* : } input=
  [[ $head == *in=* ]] && input="${head#*in=};"
  command=${command//BROKER/$broker} command=${command//NOBODY/$nobody} command=${command//FILES/$files}
  tool=${command%% *}
  printf %s "$input" | tr ';' '\n' | eval "timeout 120 $bin/$tool.sh ${command#* }" > stdout 2> stderr
  echo "## ${head%% *} rc=$?"
  stream 1 stdout
  stream 2 stderr
done
