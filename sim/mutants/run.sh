#!/usr/bin/env bash
# Applies each mutant patch in turn and checks that the simulator finds the bug.
#
#   sim/mutants/run.sh [--check] [--seeds N] [--repeat K] [--shrink S] [--jobs J] [--work DIR]
#                      [--binary FILE] [--regressions] [ID…]
#
# Each patch is applied to a copy of the working tree, which is built incrementally with the `sim`
# profile and explored. The script prints one table row per mutant.
# Without IDs it runs all mutants.
#
#   --check        Only check that the patches apply, and that each file in seeds/ has one.
#                  .ci/run uses this option.
#   --seeds N      Explore up to N seeds from each start seed (default 2000).
#   --repeat K     Use K start seeds: 0, 1,000,000, 2,000,000 and so on (default 1).
#   --shrink S     Shrink each failing run for at most S seconds (default: do not shrink).
#   --jobs J       Run J seeds in parallel (default 2).
#   --work DIR     Keep the copy, the build and the logs in DIR (default target/mutants).
#   --binary FILE  Do not build the simulator. Use FILE, a simulator that contains all mutants and
#                  selects one with the environment variable MUTANT.
#   --regressions  Run the mutants that have a Regression header. `.ci/run nightly` uses this option.
#
# These header lines in a patch change how the mutant is tested:
#
#   # Worlds: OPTIONS  Pass OPTIONS, such as --os, to `verdict-sim explore`.
#   # Scenario: NAME   Random worlds rarely trigger the bug, so scenarios/NAME.toml must fail.
#   # Regression: NAME This is the bug that seeds/NAME.toml guards against. That file must report a
#                      violation or a panic. It is not enough that it becomes stale. The line may be repeated.
#   # Test: NAME       Worlds rarely or never trigger the bug, so this unit test must fail.
#
# The exit status is 1 if a mutant survives from any start seed, or if a patch does not apply or
# does not build.
set -euo pipefail

here=$(cd "$(dirname "$0")" && pwd)
root=$(cd "$here/../.." && pwd)
seeds=2000 repeat=1 shrink=0 jobs=2 work=$root/target/mutants check='' binary=''
ids=()
while (($#)); do
  case $1 in
    --check) check=1; shift ;;
    --seeds) seeds=$2; shift 2 ;;
    --repeat) repeat=$2; shift 2 ;;
    --shrink) shrink=$2; shift 2 ;;
    --binary) binary=$2; shift 2 ;;
    --regressions)
      # Each build replays a single file, which takes less time than optimizing it.
      export CARGO_PROFILE_SIM_OPT_LEVEL=0
      mapfile -t -O "${#ids[@]}" ids < <(grep -l '^# Regression: ' "$here"/*.patch | sed 's|.*/||; s/-.*//')
      shift ;;
    --jobs) jobs=$2; shift 2 ;;
    --work) work=$2; shift 2 ;;
    -*) echo "unknown option $1" >&2; exit 2 ;;
    *) ids+=("$1"); shift ;;
  esac
done

patches=()
if ((${#ids[@]})); then
  for id in "${ids[@]}"; do
    found=("$here/$id"-*.patch)
    [ -e "${found[0]}" ] || { echo "unknown mutant $id" >&2; exit 2; }
    patches+=("${found[0]}")
  done
else
  patches=("$here"/*.patch)
fi

failed=0
if [ -n "$check" ]; then
  for patch in "${patches[@]}"; do
    git -C "$root" apply --check "$patch" || { echo "patch does not apply: ${patch##*/}"; failed=1; }
  done
  while IFS= read -r name; do
    [ -f "$root/seeds/$name.toml" ] || { echo "a patch names the missing file seeds/$name.toml"; failed=1; }
  done < <(sed -n 's/^# Regression: //p' "${patches[@]}")
  while IFS= read -r file; do
    grep -qxF "# Regression: $(basename "$file" .toml)" "$here"/*.patch ||
      { echo "no patch has a Regression header for $file"; failed=1; }
  done < <(git -C "$root" ls-files 'seeds/*.toml')
  echo "checked ${#patches[@]} mutant patches"
  exit $failed
fi

tree=$work/tree
mkdir -p "$tree"
work=$(cd "$work" && pwd) tree=$work/tree
# Hide the enclosing repository from git, so that `git apply` patches the files of the copy.
export GIT_CEILING_DIRECTORIES=$work CARGO_INCREMENTAL=1 CARGO_TARGET_DIR=$work/target
# An incremental build reuses only whole codegen units.
export CARGO_PROFILE_SIM_CODEGEN_UNITS=64

# Updates the copy from the working tree. Unchanged files are not touched, so cargo does not
# rebuild them.
refresh() {
  git -C "$root" ls-files -co --exclude-standard | while IFS= read -r file; do
    [ -f "$root/$file" ] || continue
    cmp -s "$root/$file" "$tree/$file" && continue
    mkdir -p "$tree/$(dirname "$file")"
    cp "$root/$file" "$tree/$file"
  done
  (cd "$tree" && find core sim net-tokio -type f) | while IFS= read -r file; do
    [ -f "$root/$file" ] || rm "$tree/$file"
  done
}

# Builds the simulator with a patch applied. Prints the reason if that fails.
build() {
  refresh
  (cd "$tree" && git apply "$1") || { echo 'DOES NOT APPLY'; return 1; }
  (cd "$tree" && cargo build -q -p verdict-sim --profile sim) || { echo 'DOES NOT BUILD'; return 1; }
}

# Prints the given percentile of the numbers on stdin.
at() { sort -n | awk -v p="$1" '{ v[NR] = $1 } END { i = int((NR * p + 99) / 100); print v[i < 1 ? 1 : i] }'; }

# Explores from one start seed and appends the result to $counts, $oracles and $steps. Returns 1 if
# the mutant survives.
explore() {
  local from=$1 code=0 first number
  rm -rf "$work/found"
  # shellcheck disable=SC2086 # $worlds holds zero or more options
  "$sim" explore $worlds --from "$from" --seeds "$seeds" --jobs "$jobs" \
    --failures 1 --check-every 0 --save "$work/found" >"$log" 2>&1 || code=$?
  ((code)) || return 1
  first=$(grep -m1 '^seed ' "$log") || { echo "the simulator failed without reporting a seed; see $log" >&2; exit 2; }
  number=$(sed -E 's/^seed ([0-9]+):.*/\1/' <<<"$first")
  counts+="$((number - from + 1))"$'\n'
  oracles+="$(grep -oE '^seed [0-9]+: (O[0-9]+|[a-z ]+)' <<<"$first" | sed -E 's/^seed [0-9]+: //')"$'\n'
  ((shrink)) || return 0
  "$sim" shrink "$work/found/seed-$number.toml" --time-limit-s "$shrink" >"$log.shrunk" 2>&1
  steps+="$(sed -nE 's/.* shrunk to ([0-9]+) .*/\1/p' "$log.shrunk")"$'\n'
}

echo '| id | mutant | source | seeds to find, median | p95 | oracle | shrunk steps |'
echo '|---|---|---|---|---|---|---|'
for patch in "${patches[@]}"; do
  name=$(basename "$patch" .patch)
  id=${name%%-*} title=${name#*-} log=$work/$name.log
  worlds=$(sed -n 's/^# Worlds: //p' "$patch")
  row="| $id | $title | $(sed -n 's/^# Source: //p' "$patch")"
  test=$(sed -n 's/^# Test: //p' "$patch")
  if [ -n "$test" ]; then
    refresh
    (cd "$tree" && git apply "$patch" && cargo test -q -p verdict-core -p verdict-store -p verdict-txn -p verdict-wire -p verdict-server --features bench --lib --test scale -- --include-ignored "$test") >"$log" 2>&1 || true
    grep -q '^test result: FAILED' "$log" || { failed=1; row+=" (SURVIVED, see $log)"; }
    echo "$row | | | a test | |"
    continue
  elif [ -n "$binary" ]; then
    export MUTANT=$id; sim=$binary
  else
    sim=$CARGO_TARGET_DIR/sim/verdict-sim
    why=$(build "$patch" 2>"$log") || { echo "$row | $why, see $log | | | |"; failed=1; continue; }
  fi
  files=$(sed -nE 's|^# Scenario: (.*)|scenarios/\1|p; s|^# Regression: (.*)|seeds/\1|p' "$patch")
  if [ -n "$files" ]; then
    for file in $files; do
      # A file that cannot be loaded also fails, but that does not detect the bug.
      kinds='O[0-9]+|panic'
      [[ $file == seeds/* ]] || kinds+='|stale|expectation'
      rm -f "$log.json"
      "$sim" replay "$root/$file.toml" --json "$log.json" >"$log" 2>&1 || true
      grep -qE "^ *\"kind\": \"($kinds)\"" "$log.json" || { failed=1; row+=" (SURVIVED $file, see $log)"; break; }
    done
    echo "$row | | | a scenario | |"
    continue
  fi
  counts='' oracles='' steps='' survived=0
  for ((start = 0; start < repeat; start++)); do
    explore $((start * 1000000)) || survived=$((survived + 1))
  done
  if ((survived)); then failed=1; row+=" (SURVIVED $survived of $repeat)"; fi
  who=$(printf %s "$oracles" | sort | uniq -c | sort -rn | awk '{ $1 = ""; print substr($0, 2) }' | paste -sd, | sed 's/,/, /g')
  echo "$row | $(printf %s "$counts" | at 50) | $(printf %s "$counts" | at 95) | $who | $(printf %s "$steps" | at 50) |"
done
exit $failed
