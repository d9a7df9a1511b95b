#!/usr/bin/env bash
# Checks that the tests detect every planted bug: mutants.sh build | planted | fixed REGEX
# TORRENS_MUTANT=Name,Name selects some.
set -euo pipefail
cd "$(dirname "$0")/.."
unset TORRENS_FIXED_BUG
# Few inputs of the fuzz sample reach any one bug.
export TORRENS_FUZZ=${TORRENS_FUZZ:-192}

# Selecting packages with -p would change the features of the dependencies, and compile them again.
cargo_test() {
  cargo test --features mutants --lib --test fuzz_sample "$@"
}

# Prints a line with a bug and a test for each test in the list.
fixed_bugs() {
  awk '/^ +[A-Z][A-Za-z0-9]*$/ { bug = $1 } $1 == "=>" { sub(/,$/, ""); print bug, $2 }' src/engine/core/fixed_bugs.rs
}

# Runs test $2, and succeeds if its result is $1. An exit code would not show that the test ran.
has_result() {
  output=$(cargo_test -- --include-ignored --color never "$2" 2>&1 </dev/null) || true
  grep -Eq "^test (.*::)?$2 \.\.\. $1\$" <<<"$output"
}

check_fixed_bugs() {
  local status=0 rows
  rows=$(fixed_bugs | grep -E "$1")
  while read -r bug name; do
    [[ ,${TORRENS_MUTANT:-$bug}, == *,"$bug",* ]] || continue
    if ! has_result ok "$name"; then
      tail -n 30 <<<"$output"
      verdict="MISSING OR FAILING TEST" status=1
    elif TORRENS_FIXED_BUG=$bug has_result FAILED "$name"; then
      verdict="killed by"
    else
      verdict=SURVIVES status=1
    fi
    printf '%-28s %s %s\n' "$bug" "$verdict" "$name"
  done <<<"$rows"
  return "$status"
}

case $1 in
build) cargo_test --no-run ;;
# The simulators' search, the commit rule's vectors, and the bugs that torrens-threshold plants in its own tests.
planted) cargo_test --quiet planted_bug -- --nocapture ;;
fixed) check_fixed_bugs "$2" ;;
*) exit 2 ;;
esac
