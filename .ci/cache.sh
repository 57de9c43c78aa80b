# shellcheck shell=bash disable=SC2154,SC2164  # .ci/run sets the variables, and stops at an error.
# What .ci/run keeps in $cache between runs. Every function also works with an empty cache.

# The archive of third-party crates for these stages, this compiler and these dependencies.
crates_archive() {
    local key
    key=$({ rustc -vV && cat Cargo.lock Cargo.toml .ci/run; } | sha256sum | cut -c1-16)
    echo "$cache/crates-$(IFS=-; echo "${stages[*]}").$key.tar"
}

# Gives a new checkout the third-party crates of an earlier run. Cargo rebuilds those that differ, but
# never deletes the old ones, so an archive for other dependencies is dropped once it exceeds 3 GB.
restore_crates() {
    local archive
    archive=$(crates_archive)
    [ ! -d "$cache" ] || find "$cache" -maxdepth 1 -name 'crates-*.tar' -size +3G ! -path "$archive" -delete
    [ ! -d target/debug ] && [ ! -d target/clippy ] && [ ! -d target/sim ] || return 0
    for archive in "${archive%.*.tar}".*.tar; do
        [ -f "$archive" ] || continue
        echo "restoring third-party crates from $archive"
        tar -xf "$archive" -C target || rm -rf target/{debug,clippy,sim,madsim}
    done
}

# The workspace's own crates are left out, because Cargo judges them only by modification times.
save_crates() {
    local archive
    archive=$(crates_archive)
    [ ! -f "$archive" ] || return 0
    mkdir -p "$cache"
    (
        cd target
        shopt -s nullglob
        printf '%s\n' {debug,clippy/debug,sim,madsim/debug}/build/* |
            grep -v verdict | tar -cf "$archive.part" -T -
    )
    rm -f "${archive%.*.tar}".*.tar
    mv "$archive.part" "$archive"
}

# Prints a hash of all files on which the kits or the packages can depend, except for the core, the
# simulator and the text of the manual. Fails if it cannot tell, because there is no repository or a file
# is modified.
packaged_inputs() {
    local all=(. ':!core' ':!sim' ':!scenarios' ':!seeds' ':!docs' ':!README.md')
    local included=(docs/manual/examples sim/judge) changes files
    [ -e .git ] || return 1
    changes=$(git status --porcelain -- "${all[@]}" && git status --porcelain -- "${included[@]}") || return 1
    files=$(git ls-files --stage -- "${all[@]}" && git ls-files --stage -- "${included[@]}") || return 1
    [ -z "$changes" ] && [ -n "$files" ] && sha256sum <<<"$files"
}

# unless_passed FUNCTION: runs the function, unless that is optional and it has passed with these inputs.
unless_passed() {
    local inputs stamp=$cache/passed/$1
    inputs=$(packaged_inputs) || inputs=''
    if $may_skip && [ -n "$inputs" ] && [ -f "$stamp" ] && [ "$(cat "$stamp")" = "$inputs" ]; then
        printf '\nSKIPPED: %s, which passed with the same inputs\n' "${1/_/ }"
        return
    fi
    "$1"
    mkdir -p "$cache/passed"
    [ -z "$inputs" ] || echo "$inputs" >"$stamp"
}
