# Ordinary scripts that call `lockset`, one in each function whose name begins with `script_`.
# `compare.py` runs `bash scripts.sh NAME` in an empty folder. LOCK is a lock file or a lease, and
# `service`, `helper` and `work` are other names of sleep(1).

run() { lockset run "$@"; echo "exit $?"; }
# at HH:MM WORDS: calls a job, by default an hourly one, at this time.
at() {
    local library=(/usr/lib/*/faketime/libfaketimeMT.so.1)
    LD_PRELOAD=${library[0]} DONT_FAKE_MONOTONIC=1 FAKETIME="@2027-01-10 $1:00" lockset once --every "${every:-1h}" "${@:2}"
    echo "exit $?"
}
# start WORDS: starts lockset in the background, and waits until its job has made the file `began`.
start() { env --default-signal lockset "$@" & wrapper=$!; until [ -e began ]; do sleep 0.05; done; }
# finish [PID]: prints the exit code of that wrapper, unless it still runs after ten seconds.
finish() {
    local pid=${1:-$wrapper}
    timeout 10 tail -s 0.05 --pid "$pid" -f /dev/null || { echo waits; return; }
    wait "$pid"; echo "exit $?"
} 2>/dev/null
stop() { kill "-$1" "$wrapper"; finish; }
hold() { start run "$@" "$LOCK" -c "$WORK"; }
# on_terminal SCRIPT: runs a script on a terminal, on which stdin is typed.
on_terminal() { script -E never -qec "$1" /dev/null | tr -d '\r'; }
WORK=': >began; exec work 600'
DAEMON='setsid -f sh -c ": >detached; exec service 600" >log 2>&1; until [ -e detached ]; do sleep 0.05; done'
YEARLY=(once --every 366d)

## One call

script_success() { run "$LOCK" -- echo done; }
script_failure() { run "$LOCK" -c 'echo broken >&2; exit 3'; }
script_missing_program() { run "$LOCK" no-such-program; }
script_arguments() { run "$LOCK" -- printf '<%s>\n' 'a b' '' '*' --help; }
script_pipeline() { printf 'b\na\n' | run "$LOCK" sort | cat; }
script_substitution() { echo "got $(lockset run "$LOCK" echo value)"; }
script_reader_leaves() { lockset run "$LOCK" yes | head -n 1; echo "exit ${PIPESTATUS[0]}"; }
script_variables() { run "$LOCK" -c 'echo "${LOCKSET_LOCK:+lock} ${LOCKSET_FENCE:+fence}"'; }
script_empty_environment() { env -i "$(command -v lockset)" run "$LOCK" /bin/echo done; }
script_lock_in_a_variable() { run env:LOCK echo done; }
script_two_locks() { run "$LOCK" lockset run "$LOCK-2" echo done; }
script_file_named_like_a_host() { touch localhost; run localhost echo done; }
script_unexpanded_variable() { run '$LOCK_URL' echo done; }

## Several calls

script_busy() { hold; run -n "$LOCK" echo ran; run -n -E 9 "$LOCK" echo ran; stop TERM; }
script_skip_ok() { hold; run -n --skip-ok "$LOCK" echo ran; stop TERM; }
script_wait_times_out() { hold; run -w 0.5 "$LOCK" echo ran; stop TERM; }
script_readers() { hold -s; run -n -s "$LOCK" echo ran; run -n "$LOCK" echo ran; stop TERM; }
script_counter() { echo 0 >n; seq 8 | xargs -P 4 -I @ lockset run "$LOCK" -c 'n=$(cat n); echo $((n + 1)) >n'; cat n; }
script_status() { hold; lockset status --json "$LOCK" | grep -o '"held":[a-z]*'; stop TERM; }

## Signals

script_term_with_a_trap() { start run "$LOCK" -c 'trap "echo cleaned; exit 0" TERM; (: >began; exec work 600) & wait'; stop TERM; }
script_kill_after() { start run -k 0.3 "$LOCK" -c "trap '' TERM; $WORK"; stop TERM; }
script_killed_wrapper() { hold; stop KILL 2>/dev/null; }
script_term_to_the_parent() { start run "$LOCK" -c "echo \$PPID >parent; $WORK"; kill "$(cat parent)"; finish; }
script_slow_shutdown() {
    echo 'trap "sleep 5; echo saved; exit" TERM; (: >began; exec work 600) & wait' >server
    start run "$LOCK" -c 'sh server; :'; stop TERM; run "$LOCK" true
}
script_kill_own_group() { start run "$LOCK" bash -c 'helper 600 & sleep 1; trap "" TERM; kill -- -$$ 2>&-; : >began'; finish; }
script_kill_0_on_a_terminal() { on_terminal 'lockset run "$LOCK" -c "kill 0"; echo "exit $?"'; }
script_setsid() { run "$LOCK" setsid false; run "$LOCK" setsid -w false; }
script_prompt() { echo secret | on_terminal 'lockset run "$LOCK" head -n 1 /dev/tty; echo "exit $?"'; }
OPENSSL='lockset run "$LOCK" openssl passwd -1 -noverify'
script_openssl_prompt() { echo secret | on_terminal "$OPENSSL >hash; echo exit \$?" | grep -o 'exit.*'; }
script_openssl_prompt_in_a_pipeline() { echo secret | on_terminal "($OPENSSL; echo exit \$?) | cat" | grep -o 'exit.*'; }
script_prompt_under_timeout() {
    echo secret | on_terminal 'lockset run "$LOCK" timeout --foreground -s KILL 5 head -n 1 /dev/tty; echo "exit $?"'
}

## Daemons and background processes

script_deploy() { run "$LOCK" -c "$DAEMON"; run -n "$LOCK" true; }
script_deploy_gets_int() { start run "$LOCK" -c "$DAEMON; $WORK"; stop INT; }
script_deploy_gets_term() { start run "$LOCK" -c "$DAEMON; $WORK"; stop TERM; }
script_deploy_is_unlocked() { start run -o "$LOCK" -c "$DAEMON; $WORK"; lockset unlock --force "$LOCK" &>/dev/null; finish; }
script_worker_in_a_session() { start run "$LOCK" -c "setsid sh -c '$WORK' >log 2>&1; :"; stop TERM; }
script_background_and_wait() { run "$LOCK" -c 'echo one & wait; echo two'; }
script_nohup_with_o() { run -o "$LOCK" -c 'nohup service 600 >log 2>&1 &'; run -n "$LOCK" true; }
script_leftover() { start run "$LOCK" -c 'helper 600 & : >began' 2>log; finish; run -n --skip-ok "$LOCK" echo ran; }
script_successor() {
    mkfifo said; timeout 10 cat said >log &
    run "$LOCK" -c 'nohup lockset run "$LOCK" echo ran >said 2>&1 &' 2>/dev/null
    wait; sed 's/^lockset: .*/refused/' log
}

## A leader

script_leader_ends() { lockset lead "$LOCK" -c 'exit 4'; echo "exit $?"; }
script_standby() { start lead "$LOCK" -c "$WORK"; lockset lead "$LOCK" true & stop TERM; finish $!; }
script_leader_leaves_a_helper() { start lead "$LOCK" -c 'helper 600 & : >began; exit 1'; lockset lead "$LOCK" true & finish $!; }
script_leader_with_o() { lockset lead -o "$LOCK" -c 'nohup service 600 >log 2>&1 &'; run -n "$LOCK" true; }
script_leader_starts_a_daemon() { lockset lead "$LOCK" -c "$DAEMON"; run -n "$LOCK" true; }
script_leader_reloads() {
    start lead "$LOCK" -c 'trap ": >reloaded" HUP; (: >began; exec helper 600) & wait; exec service 600'
    kill -HUP "$wrapper"; until [ -e reloaded ]; do sleep 0.05; done
}

## Once in each slot

script_once() { for time in 01:00 01:10 02:00; do at $time "$LOCK" echo ran; done; }
script_once_fails() { at 01:00 "$LOCK" false; at 01:10 "$LOCK" false; }
script_once_with_delays() { for time in 01:03 01:56 02:03 02:56; do at $time "$LOCK" true; done; }
script_once_with_a_time_stamp() { for time in 01:00 01:10; do at $time "$LOCK" echo $time; done; }
script_once_with_two_periods() { at 00:00 "$LOCK" true; every=1d at 00:00 "$LOCK" echo ran; }
script_once_retries() { at 01:00 "$LOCK" false; for time in 01:10 01:20; do at $time --retry 1 "$LOCK" false; done; }
script_once_retries_from_cron() { for time in 01:00 01:10 01:20; do at $time --retry 1 -n --skip-ok "$LOCK" false; done; }
script_once_retries_a_mended_command() { at 01:00 "$LOCK" false; at 01:10 --retry 1 "$LOCK" echo ran; }
# beside_the_job OPTIONS: calls a job that is at work, and says whether its result is there afterwards.
beside_the_job() {
    local job=': >began; sleep 5; : >result'
    start "${YEARLY[@]}" "$LOCK" -c "$job"
    lockset "${YEARLY[@]}" "$@" "$LOCK" -c "$job"; echo "exit $?"
    ls result 2>/dev/null; wait
}
script_once_beside_the_job() { beside_the_job; }
script_once_w_beside_the_job() { beside_the_job -w 1h; }
script_once_n_beside_the_job() { beside_the_job -n; }

"script_$1"
