#!/usr/bin/env bash
# Calls the verbs of `lockset` for locks in every way that the last release allowed: flags,
# variables, exit codes and JSON. It needs no server: its leases are in SQLite.
# Usage: cli-locks.sh BINARY; it fails if one of them is gone. Needs jq, and setpriv if run as root.
. "$(dirname "$0")/cli-common.sh"
mode=${2:-}
export SHELL=/bin/sh
db=sqlite:$out/locks.db
# A server whose socket does not exist.
absent=redis+unix://$out/absent.sock#job
declare -A pids

# holds WHAT COMMAND...: fails unless the command succeeds.
holds() {
    "${@:2}" >/dev/null || fails "$1"
}

# eventually COMMAND...: polls until the command succeeds. The limit only guards against hanging.
eventually() {
    local end=$((SECONDS + 60))
    until "$@" >/dev/null 2>&1; do
        [ $SECONDS -lt $end ] || { fails "never reaches: $*" && return 1; }
        sleep 0.02
    done
}

# prints TEXT ARGUMENT...
prints() {
    exits 0 "${@:2}"
    [ "$(cat stdout)" = "$1" ] || fails "${*:2}: prints '$(cat stdout)', not '$1'"
}

# start NAME ARGUMENT...: runs lockset in the background. It prints to NAME.out and NAME.err.
start() {
    calls=$((calls + 1))
    "$bin" "${@:2}" >"$1.out" 2>"$1.err" &
    pids[$1]=$!
}

# stay NAME: prints a script that creates the file NAME, and runs until that file is removed.
stay() {
    echo ": >$1; while [ -e $1 ]; do sleep 0.05; done"
}

# hold NAME ARGUMENT...: like start, with the script of `stay`. Returns when that script runs.
hold() {
    start "$@" -c "$(stay "$1")"
    eventually test -e "$1"
}

has_ended() {
    ! kill -0 "$1"
}

# ends CODE NAME: waits for a call in the background.
ends() {
    eventually has_ended "${pids[$2]}" || kill -KILL "${pids[$2]}"
    wait "${pids[$2]}"
    local code=$?
    [ $code = "$1" ] || fails "$2: exit code $code, not $1: $(tail -n 1 "$2.err")"
}

release() {
    rm "$1"
    ends 0 "$1"
}

# shows LOCK FILTER: succeeds if the filter of jq is true for the lock's status.
shows() {
    "$bin" status --json "$1" >status.json && jq -e "$2" status.json
}

# reports FILE EVENT: succeeds if the file has this event.
reports() {
    jq -es --arg event "$2" 'any(.event == $event)' "$1"
}

# keeps FIELDS JSON: checks that each recorded field is there. At a release, it first adds new ones.
keeps() {
    if [ "$mode" = --add-fields ]; then
        touch "$here/$1"
        fields "$2" | sort -u -o "$here/$1" - "$here/$1"
    fi
    holds "$1: no fields are recorded" test -s "$here/$1"
    local gone
    gone=$(fields "$2" | comm -23 "$here/$1" -)
    [ -z "$gone" ] || fails "$1: these are gone: $gone"
}

# fields JSON: prints a line for each field, with its type.
fields() {
    jq -r '. as $all | paths(type != "object" and type != "array") | . as $path |
        (map(if type == "number" then "[]" else . end) | join(".")) + " " +
        ($all | getpath($path) | type)' "$1" | sort -u
}

for verb in run once lead status unlock completions man; do
    exits 0 help $verb
done
for shell in bash elvish fish powershell zsh; do
    exits 0 completions $shell
    holds "completions $shell: no verbs" grep unlock stdout
done
exits 0 man
holds "man: no manual" grep '^\.TH' stdout

# The command, its environment and its exit code.
for lock in a.lock "file:$out/a.lock" "$db#a"; do
    prints '-n two words' run "$lock" -- printf '%s %s' -n 'two words'
    exits 3 run "$lock" sh -c 'exit 3'
done
prints script run a.lock --command 'echo script'
SHELL=/bin/echo prints '-c script' run a.lock -c script
SHELL='' prints script run a.lock -c 'echo script'
prints "$out/a.lock" run "$out/a.lock" printenv LOCKSET_LOCK
prints "$db#a" run "$db#a" printenv LOCKSET_LOCK
LOCK=$db#a prints "$db#a" run env:LOCK printenv LOCKSET_LOCK
SERVER=$db prints "$db#a" run env:SERVER#a printenv LOCKSET_LOCK
LOCKSET_FENCE=7 exits 1 run a.lock printenv LOCKSET_FENCE
exits 0 run "$db#a" printenv LOCKSET_FENCE
fence=$(cat stdout)
exits 0 run "$db#a" printenv LOCKSET_FENCE
holds "run: the fence does not rise" test "$(cat stdout)" -gt "$fence"
for flag in -v --verbose; do
    exits 0 run $flag a.lock true
    holds "run $flag: says nothing" test -s stderr
done
for time in 30 30.5 30000ms 2m 1h30m 1d; do
    exits 0 run --ttl $time --wait $time --kill-after $time "$db#a" true
done
exits 143 run --json "$db#a" -c 'kill -TERM $$'
cp stderr signalled.err

# A busy lock. `once` has the same flags as `run`.
hold busy run --ttl 60 --note 'the nightly run' "$db#busy"
hold file run --note 'the nightly run' busy.lock
for flags in -n --nonblock --nb --nonblocking '-w 0' '--wait 0.01' '--timeout 10ms'; do
    refuses 75 run $flags busy.lock true
    refuses 75 once --every 1d $flags "$db#busy" true
done
for verb in run 'once --every 1d'; do
    refuses 9 $verb -n -E 9 busy.lock true
    refuses 9 $verb -n --conflict-exit-code 9 busy.lock true
    prints '' $verb -n --skip-ok busy.lock echo ran
    # `once` is silent only if its own job has begun the slot.
    [ "$verb" != run ] || holds "$verb --skip-ok: says something" test ! -s stderr
done

# Its status, and a waiter.
start watch status --watch --json "$db#busy"
eventually test -s watch.out
start waiter run --json --ttl 60 --note 'the next run' "$db#busy" true
eventually shows "$db#busy" '.waiters[0].note == "the next run"'
holds "status: another holder" jq -e ".held and .holders[0].pid == ${pids[busy]}" status.json
cp status.json lease.json
holds "status: no holder of the file" shows busy.lock ".holders[0].pid == ${pids[file]}"
cp status.json file.json
exits 75 run -n --json "$db#busy" true
cp stderr refused.err
for lock in busy.lock "$db#busy"; do
    exits 0 status "$lock"
    holds "status $lock: no note" grep 'the nightly run' stdout
    exits 75 unlock "$lock"
done
release busy
ends 0 waiter
eventually jq -es 'first.held and (last.held | not)' watch.out
kill "${pids[watch]}"
holds "status: a free lock is held" shows "$db#busy" '.held == false and .holders + .waiters == []'
# A store need not remember the fence of a free lock.
jq 'del(.fence)' status.json >free.json
exits 0 unlock "$db#busy"
exits 0 unlock -f busy.lock
ends 143 file
exits 0 run -w 60 busy.lock true
holds "status: a missing file is held" shows missing.lock '.held == false'
holds "status: creates a file" test ! -e missing.lock

# Shared locks and permits.
for lock in shared.lock "$db#shared"; do
    hold reader run --ttl 60 -s "$lock"
    exits 0 run -n --shared "$lock" true
    for flags in -x -e --exclusive '-s -x'; do
        refuses 75 run -n $flags "$lock" true
    done
    release reader
done
hold first run --ttl 60 --permits 2 "$db#two"
hold second run --ttl 60 --permits 2 "$db#two"
refuses 75 run -n --permits 2 "$db#two" true
release first
exits 0 run -n --permits 2 "$db#two" true
release second

# A process that the command leaves behind keeps a lock file, unless the file is closed for it.
for case in '75 kept' '0 short -o' '0 long --close'; do
    read -r code name flag <<<"$case"
    exits 0 run $flag "$name.lock" -c "($(stay "$name")) &"
    eventually test -e "$name"
    exits "$code" run -n "$name.lock" true
    rm "$name"
done

# A command that ignores TERM.
for flag in -k --kill-after; do
    start deaf run $flag 0.1 deaf.lock -c "trap '' TERM; $(stay deaf)"
    eventually test -e deaf
    kill -TERM "${pids[deaf]}"
    ends 137 deaf
    rm deaf
done

# A lost lease. Each holder notices the loss at its next renewal, after a third of the TTL.
for action in term kill ignore; do
    start $action run --json --ttl 9 --on-lost $action "$db#$action" \
        -c "trap ': >$action.told; exit' TERM; $(stay $action)"
done
start leader lead --json --ttl 9 "$db#leader" \
    -c "echo \$LOCKSET_FENCE >>terms; [ -e leader ] && exit 4; $(stay leader)"
for name in term kill ignore leader; do
    eventually test -e $name
    exits 0 unlock --force "$db#$name"
done
ends 79 term
holds "run --on-lost term: sends no TERM" test -e term.told
ends 79 kill
holds "run --on-lost kill: sends TERM" test ! -e kill.told
eventually reports ignore.err lost
release ignore
ends 4 leader
holds "lead: does not lead again" test "$(head -n 1 terms)" -lt "$(tail -n 1 terms)"

# A standby, and a leader whose server is not there.
hold leads lead --ttl 60 -k 1 --on-lost kill --note 'on host a' -o -v "$db#service"
start standby lead --ttl 60 "$db#service" -- echo leads
eventually shows "$db#service" '.waiters != []'
holds "lead: two leaders" test ! -s standby.out
release leads
ends 0 standby
holds "lead: the standby does not take over" grep leads standby.out
start alone lead --json "$absent" true
eventually reports alone.err retrying
kill -TERM "${pids[alone]}"
ends 143 alone

# Slots. This one began six hours ago, so it does not end while the script runs.
began=$((($(date +%s) / 3600 - 6) * 3600))
daily=(once --every 1d --at "$(date -ud @$began +%H:%M)")
for lock in once.lock "$db#once"; do
    prints "$(date -ud @$began +%FT%T)" "${daily[@]}" "$lock" printenv LOCKSET_SLOT
    prints '' "${daily[@]}" --json "$lock" printenv LOCKSET_SLOT
done
cp stderr skipped.err
tokyo=$((began + 9 * 3600))
prints "$(date -ud @$tokyo +%FT%T)" once --every 1d --at "$(date -ud @$tokyo +%T)" \
    --zone Asia/Tokyo tokyo.lock printenv LOCKSET_SLOT
for every in 90 15m 6h 1w; do
    exits 3 once --every $every "every-$every.lock" -c 'exit 3'
done
# The record of each release counts, if its slot is moved to the present one.
for release in "$here"/data/*; do
    version=${release##*/}
    [ "$version" = 0.1.0 ] && continue
    sed -E "2,\$s/^[0-9]+/$began/" "$release/once.lock.slots" >"$version.lock.slots"
    prints '' "${daily[@]}" "./$version.lock" echo ran
done
# The notes of each release since 0.1.2 still say who has run a slot.
for notes in "$here"/data/*/once.lock.runs; do
    cp "$notes" "${notes%runs}slots" .
    exits 0 status once.lock
    holds "status: the notes in $notes are not read" grep 'succeeded.* on example' stdout
done

# The exit codes of lockset itself.
refuses 64 run
refuses 64 run --frobnicate a.lock true
refuses 64 run -w soon a.lock true
refuses 64 run ftp://server/x true
refuses 64 run env:LOCKSET_NOT_SET true
refuses 64 once a.lock true
refuses 64 once --every 1d --zone Nowhere/Town a.lock true
refuses 64 lead --on-lost ignore a.lock true
refuses 64 status
refuses 64 unlock ftp://server/x
refuses 69 status "$absent"
refuses 69 unlock "$absent"
touch plain
mkdir -m 0 private
# Root has to give up its right to enter every directory.
plainly=()
[ "$(id -u)" = 0 ] && plainly=(setpriv --bounding-set -all --inh-caps -all)
for verb in run 'once --every 1d' lead; do
    refuses 126 $verb "$db#errors" ./plain
    refuses 127 $verb "$db#errors" ./missing
    "${plainly[@]}" "$bin" $verb private/a.lock true 2>stderr
    code=$?
    [ $code = 77 ] || fails "$verb: exit code $code without access, not 77: $(tail -n 1 stderr)"
done
chmod 700 private
refuses 69 run "$absent" true
exits 127 run --json a.lock ./missing
cp stderr error.err

# The JSON. Where two lines have the same event, the later one is checked.
jq -n '{lease: input, file: input, free: input}' lease.json file.json free.json >statuses.json
keeps cli-status.fields statuses.json
cat {error,waiter,signalled,refused,term,alone,skipped}.err | grep '^{' |
    jq -s 'map({key: .event, value: .}) | from_entries' >events.json
keeps cli-events.fields events.json

[ $failed = 0 ] && echo "ok     $calls calls of the CLI for locks"
exit $((failed > 0))
