# shellcheck shell=bash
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
    step_name='' job_logs=()
    trap end_job EXIT
    "$1"
)

declare -A job_logs
# start_job FUNCTION NICENESS: starts a job whose output finish_jobs prints.
start_job() {
    (
        renice -n "$2" -p "$BASHPID" >/dev/null || true
        run_job "$1"
    ) >"$work/$1.log" 2>&1 &
    job_logs[$!]=$work/$1.log
}

# finish_jobs PID: waits for that job and those of start_job, and fails as soon as one does. The shell
# adds their CPU time to the caller's current step, so that must have ended.
finish_jobs() {
    local pending=("$@" "${!job_logs[@]}") at job code
    while [ ${#pending[@]} -gt 0 ]; do
        # `wait -n` can miss a job that has already ended.
        sleep 1
        for at in "${!pending[@]}"; do
            job=${pending[at]} code=0
            if kill -0 "$job" 2>/dev/null; then continue; fi
            wait "$job" || code=$?
            [ -z "${job_logs[$job]:-}" ] || cat "${job_logs[$job]}"
            [ "$code" = 0 ] || return "$code"
            unset 'pending[at]'
        done
    done
}
