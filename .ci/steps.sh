# Timed steps and concurrent jobs for .ci/run.
#
# A job is a function that runs in a subshell. The shell counts the CPU time of its own children, so
# a step is not charged for the other jobs.

# Creates the directory for logs and timings, and arranges for the table of timings to be printed.
begin_run() {
    work=$PWD/target/ci
    rm -rf "$work"
    mkdir -p "$work"
    : >"$work/timings"
    trap end_run EXIT
}

end_run() {
    local job
    for job in $(jobs -p); do stop_tree "$job"; done
    printf '\n%7s %7s %7s  step (in seconds; %s in total)\n' start wall CPU "$SECONDS"
    sort -k3,3nr "$work/timings"
}

stop_tree() {
    local children child
    children=$(cat /proc/"$1"/task/*/children 2>/dev/null) || true
    kill "$1" 2>/dev/null || true
    for child in $children; do stop_tree "$child"; done
}

# Sets $cpu to the CPU seconds of the commands that this job has completed.
read_cpu() {
    local file=$work/times.$BASHPID
    times >"$file"
    cpu=$(awk -F'[ms ]' 'NR == 2 { printf "%d", 60 * ($1 + $4) + $2 + $5 }' "$file")
}

step_name=''
step() {
    end_step
    read_cpu
    step_name=$* step_start=$SECONDS step_cpu=$cpu
    printf '\n== %s (at %s s)\n' "$*" "$SECONDS"
}

end_step() {
    [ -n "$step_name" ] || return 0
    read_cpu
    printf '%7d %7d %7d  %s\n' "$step_start" $((SECONDS - step_start)) $((cpu - step_cpu)) "$step_name" \
        >>"$work/timings"
    step_name=''
}

end_job() {
    local job
    end_step
    for job in $(jobs -p); do stop_tree "$job"; done
}

run_job() (
    step_name=''
    trap end_job EXIT
    "$1"
)

declare -A job_ids
# Starts a job whose output finish_job prints. When it ends, the shell adds its CPU time to the
# caller's current step, so the caller should run its own steps as a job too.
start_job() {
    run_job "$1" >"$work/$1.log" 2>&1 &
    job_ids[$1]=$!
}

# Waits for a job, and fails if it has failed.
finish_job() {
    local code=0
    end_step
    wait "${job_ids[$1]}" || code=$?
    cat "$work/$1.log"
    return "$code"
}
