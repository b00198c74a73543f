# The setup and the helpers of cli.sh and cli-locks.sh, whose first argument is the command.
set -u
export LC_ALL=C SHELL=/bin/sh
bin=$(realpath "$1") here=$(dirname "$(realpath "$0")")
out=$(mktemp -d) failed=0 calls=0
trap 'rm -rf "$out"' EXIT
cd "$out" || exit 1

fails() {
    echo "FAILED lockset $*"
    failed=$((failed + 1))
}

# exits CODE ARGUMENT...: what it prints is in the files stdout and stderr.
exits() {
    local wanted=$1
    shift
    calls=$((calls + 1))
    timeout 120 "$bin" "$@" >stdout 2>stderr
    local code=$?
    [ $code = "$wanted" ] || fails "$*: exit code $code, not $wanted: $(tail -n 1 stderr)"
}

# refuses CODE ARGUMENT...: in one line, and nothing else.
refuses() {
    exits "$@"
    [ "$(grep -c '^lockset: ' stderr)/$(wc -l <stderr)/$(wc -c <stdout)" = 1/1/0 ] ||
        fails "${*:2}: does not say why in one line"
}
