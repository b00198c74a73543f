"""Tries `lockset run` and its sibling verbs on one kind of lock, as operators use them.

    cases.py LOCKSET SERVER [NAME...]    the cases, or those whose names contain a NAME
    cases.py LOCKSET SERVER --count N    N increments by 8 processes, some of which are killed
    cases.py LOCKSET file --overhead     the time of a whole run, beside flock(1)
"""

import json
import os
import random
import re
import shlex
import socket
import statistics
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path
from signal import Signals, SIGCONT, SIGHUP, SIGINT, SIGKILL, SIGSTOP, SIGTERM, SIGUSR2
from subprocess import DEVNULL, PIPE, Popen

from bench import BUSY, HOLD, KIND, LISTEN, LOCKSET, LONG_TTL, LOST, PATIENCE, STUBBORN, TTL, WORDS
from bench import Terminal, case, end, equal, eventually, have_ended, line, main, state


@case(like_flock=True)
def exit_codes_come_back(b):
    for code in 0, 1, 75, 255:
        equal(b.run([], ["sh", "-c", f"exit {code}"]).returncode, code)
    assert b.is_free()


@case(like_flock=True)
def signal_to_the_command_is_128_plus_n(b):
    for signal in SIGTERM, SIGKILL:
        wrapper = b.hold()
        os.kill(wrapper.pids[0], signal)
        equal(wrapper.wait(PATIENCE), 128 + signal)
        assert b.is_free()


@case(like_flock=True)
def streams_are_untouched(b):
    data = bytes(range(256)) * 1000
    done = b.run([], ["sh", "-c", "cat; printf error >&2"], input=data)
    equal((done.returncode, done.stdout == data, done.stderr), (0, True, b"error"))


@case(like_flock=True)
def arguments_are_untouched(b):
    words = [b"", b"a b", b"-n", b"--", b"--help", b"*", b"$HOME", b"'\"", b"\n", b"\xff"]
    for dashes in [[], ["--"]] if "run" in b.tool else [[]]:
        done = b.run([], [*dashes, "printf", "%s|", *words])
        equal(done.stdout, b"|".join(words) + b"|")


@case(like_flock=True)
def scripts_run_in_a_shell(b):
    env = {**os.environ, "SHELL": ""}
    done = b.run([], ["-c", "echo 'a  b' | tr a c; exit 3"], env=env)
    equal((done.returncode, done.stdout), (3, b"c  b\n"))
    (b.dir / "plain").write_text("echo $1")
    (b.dir / "plain").chmod(0o755)
    # Another thread's new process may still have the script open for writing.
    eventually("it runs", lambda: b.run([], ["./plain", "no #! line"]).stdout == b"no #! line\n")


@case(like_flock=True)
def closed_streams_do_no_harm(b):
    words = shlex.join(b.words([], ["sh", "-c", "cat; exit 4"]))
    done = b.call(["sh", "-c", f"{words} <&-"])
    equal((done.returncode, done.stdout, done.stderr), (4, b"", b""))
    equal(b.call(["sh", "-c", f"{words} >&- 2>&-"]).returncode, 4)


@case(like_flock=True)
def full_pipe_blocks_only_the_command(b):
    wrapper = b.hold([], ["sh", "-c", "echo $$; exec yes"])
    eventually("the pipe is full", lambda: state(wrapper.pids[0]) == "S")
    assert not b.is_free()
    wrapper.stdout.close()
    equal(wrapper.wait(PATIENCE), 128 + Signals.SIGPIPE)


@case(like_flock=True)
def busy_lock_is_not_taken(b):
    holder, began = b.hold(), time.monotonic()
    for options, code in (["-w", "0.5"], BUSY), (["-n"], BUSY), (["-w", "0"], BUSY):
        done = b.run(options, ["echo", "ran"])
        assert (done.returncode, done.stdout) == (code, b""), done
        assert time.monotonic() - began > 0.5
    equal(b.run(["-n", "-E", "9"], ["true"]).returncode, 9)
    waiter = b.start(b.words([], ["echo", "ran"]))
    b.until_waiting(1)
    equal((end(holder), line(waiter), end(waiter)), (0, ["ran"], 0))


@case(KIND not in ("redlock", "mysql"), like_flock=True)
def readers_share(b):
    readers = [b.hold(["-s"]), b.hold(["-s"])]
    equal(b.run(["-n", "-s", "-x"], ["true"]).returncode, BUSY)
    equal([end(reader) for reader in readers], [0, 0])
    b.hold(["-x"])
    equal(b.run(["-n", "-s"], ["true"]).returncode, BUSY)


@case()
def permits_count_or_are_refused(b):
    if KIND in ("file", "redlock", "mysql", "postgres"):
        return equal(b.run(["--permits", "2"], ["true"]).returncode, 64)
    first, _ = b.hold(["--permits", "2"]), b.hold(["--permits", "2"])
    equal(b.run(["-n", "--permits", "2"], ["true"]).returncode, BUSY)
    end(first)
    equal(b.run(["-n", "--permits", "2"], ["true"]).returncode, 0)


@case()
def commands_that_cannot_run_release_the_lock(b):
    for program, code in ("no-such-program", 127), (str(b.dir), 126):
        done = b.run([], [program])
        assert done.returncode == code and program.encode() in done.stderr, done
        assert b.is_free()


@case()
def messages_name_the_holder(b):
    (b.dir / "backup.sh").symlink_to("/bin/sh")
    holder = b.hold(["--note", "night\x1b[2Jly"], ["./backup.sh", *HOLD[1:]])
    b.start(b.words([], ["true"]))
    b.until_waiting(1)
    who = rf"held by {holder.pid} \(backup.sh\) on {socket.gethostname()} for [\d.]+ s .*1 waiting"
    for text in b.run(["-n"], ["true"]).stderr, b.verb("status").stdout:
        assert re.search(who, text.decode()) and b"\x1b" not in text, text
    shown = b.status()["holders"][0]
    equal((shown["pid"], shown["command"], shown["note"][:5]), (holder.pid, "backup.sh", "night"))
    assert KIND == "file" or shown["since"] <= shown["until"], shown
    done = b.run(["-n", "--skip-ok"], ["echo", "ran"])
    equal((done.returncode, done.stdout, done.stderr), (0, b"", b""))
    event = json.loads(b.run(["-n", "--json"], ["true"]).stderr)
    equal((event["event"], event["status"]["holders"][0]["pid"]), ("busy", holder.pid))


@case()
def watch_shows_each_change(b):
    watch = b.start([LOCKSET, "status", "--watch", "--json", b.lock])
    is_held = lambda: json.loads(" ".join(line(watch)))["held"]
    assert not is_held()
    holder = b.hold()
    eventually("held", is_held)
    end(holder)
    eventually("free", lambda: not is_held())


@case(KIND != "file")
def fences_rise(b):
    done = [b.run(["--json"], ["printenv", "LOCKSET_FENCE"]) for _ in range(2)]
    assert int(done[0].stdout) < int(done[1].stdout), done
    acquired, ended = map(json.loads, done[0].stderr.splitlines())
    equal((acquired["fence"], ended["code"]), (int(done[0].stdout), 0))


@case()
def signals_are_forwarded_once(b):
    wrapper = b.hold([], LISTEN)
    for name in "HUP", "INT", "QUIT", "TERM", "USR1", "WINCH":
        for send in os.kill, os.killpg:
            send(wrapper.pid, Signals["SIG" + name])
            equal(line(wrapper), ["SIG" + name, str(wrapper.pid)])
    assert not b.is_free()
    for _ in range(2):
        wrapper.send_signal(SIGUSR2)
        equal(line(wrapper)[0], "SIGUSR2")
    equal(end(wrapper), 0)


@case()
def term_ends_the_whole_group(b):
    wrapper = b.hold([], ["sh", "-c", "sleep 600 & echo $$ $!; wait"])
    wrapper.terminate()
    equal(wrapper.wait(PATIENCE), 128 + SIGTERM)
    eventually("the group has ended", lambda: have_ended(wrapper.pids))
    assert b.is_free()


@case()
def command_that_ignores_term_is_killed_on_request(b):
    wrapper = b.hold(["--kill-after", "0.3"], STUBBORN)
    began = time.monotonic()
    wrapper.terminate()
    equal(wrapper.wait(PATIENCE), 128 + SIGKILL)
    assert time.monotonic() - began > 0.3
    eventually("the group has ended", lambda: have_ended(wrapper.pids))


@case()
def signal_ends_a_wait_unless_it_is_ignored(b):
    holder = b.hold()
    waiter = b.start(b.words([], ["echo", "ran"]))
    b.until_waiting(1)
    waiter.terminate()
    equal((waiter.wait(PATIENCE), waiter.stdout.read()), (128 + SIGTERM, b""))
    b.until_waiting(0)
    words = b.words([], ["sh", "-c", "kill -HUP $$; exit 6"])
    waiter = b.start(["env", "--ignore-signal=HUP,CHLD", *words])
    b.until_waiting(1)
    waiter.send_signal(SIGHUP)
    equal((end(holder), end(waiter)), (0, 6))


@case(KIND == "file", like_flock=True)
def command_keeps_the_file_of_a_killed_wrapper(b):
    wrapper = b.hold()
    wrapper.kill()
    wrapper.wait()
    assert not b.is_free()
    wrapper.stdin.close()
    eventually("the lock is free", b.is_free)


@case(KIND == "file", like_flock=True)
def daemon_keeps_the_file_unless_it_is_closed(b):
    for options, is_free in (["-o"], True), ([], False):
        equal(end(b.hold(options, ["sh", "-c", "sleep 600 & echo $!"])), 0)
        equal(b.is_free(), is_free)


@case(KIND == "file")
def file_lock_is_that_of_flock(b):
    holder = b.ready(b.start(["flock", b.lock, *HOLD]))
    assert not b.is_free()
    # This wrapper has to wait, so it gets the lock through another descriptor than usual.
    wrapper = b.start(b.words([], HOLD))
    b.until_waiting(1)
    end(holder)
    b.ready(wrapper).kill()
    wrapper.wait()
    equal(b.call(["flock", "-n", b.lock, "true"]).returncode, 1)


@case(KIND != "file")
def killed_wrapper_takes_its_command_along(b):
    wrapper = b.hold(LONG_TTL, STUBBORN)
    # SQLite ends the lease together with the wrapper, so the guard has no head start.
    waiter = b.successor([0] if KIND == "sqlite" else wrapper.pids)
    os.killpg(wrapper.pid, SIGKILL)
    eventually("the group has ended", lambda: have_ended(wrapper.pids))
    wrapper.wait(PATIENCE)
    b.verb("unlock")
    equal(end(waiter), 0)


@case(KIND != "file")
def killed_command_takes_its_group_along(b):
    wrapper = b.hold(["-k", "0.3"], STUBBORN)
    waiter = b.successor(wrapper.pids)
    os.kill(wrapper.pids[0], SIGKILL)
    equal((end(wrapper), end(waiter)), (128 + SIGKILL, 0))


@case(KIND != "file")
def children_in_other_groups_end_too(b):
    for mover in "timeout 600", shlex.join([LOCKSET, "run", f"{b.dir}/inner.lock"]):
        for victim in "wrapper", "command":
            script = f"echo $$; {mover} {shlex.join(STUBBORN)}; exit"
            wrapper = b.hold([*TTL, "-k", "0.3"], ["sh", "-c", script])
            command = wrapper.pids[0]
            b.ready(wrapper)
            os.kill(wrapper.pid if victim == "wrapper" else command, SIGKILL)
            wrapper.wait(PATIENCE)
            eventually("all have ended", lambda: have_ended(wrapper.pids))
            b.verb("unlock")


@case(KIND != "file")
def command_of_a_paused_wrapper_ends_before_the_lease(b):
    wrapper = b.hold(TTL, STUBBORN)
    waiter = b.successor(wrapper.pids)
    wrapper.send_signal(SIGSTOP)
    equal(end(waiter), 0)
    wrapper.send_signal(SIGCONT)
    equal(end(wrapper), LOST)


@case(KIND != "file")
def command_that_is_cut_off_ends_before_the_lease(b):
    url, cut = b.behind_a_wire()
    # The command fills stderr, so that the wrapper cannot write there either.
    script = "trap 'echo TERM' TERM; (trap '' TERM; exec yes >&2) & echo $$ $!; wait; wait"
    wrapper = b.ready(b.start([LOCKSET, "run", *TTL, url, "sh", "-c", script]))
    waiter = b.successor(wrapper.pids)
    cut()
    equal(line(wrapper), ["TERM"])
    if KIND == "sqlite":
        b.blocker.close()
    # The waiter gets the lock when the lease ends, and fails if the group still runs then.
    equal(end(waiter), 0)
    assert b"the lease was lost" in wrapper.stderr.read()
    equal(end(wrapper), LOST)


@case(KIND not in ("file", "sqlite"))
def silent_server_is_no_busy_lock(b):
    url, cut = b.behind_a_wire()
    cut()
    equal(b.call([LOCKSET, "run", "-w", "0.2", "--skip-ok", url, "true"]).returncode, 69)


@case(KIND != "file")
def on_lost_chooses_what_happens(b):
    wrapper = b.hold([*TTL, "--on-lost", "kill"], LISTEN)
    b.verb("unlock", "--force")
    equal((end(wrapper), wrapper.stdout.read()), (LOST, b""))
    wrapper = b.hold([*TTL, "--on-lost", "ignore"])
    b.verb("unlock", "--force")
    assert b"the command goes on" in wrapper.stderr.readline()
    assert not have_ended(wrapper.pids)
    equal(end(wrapper), 0)


@case()
def unlock_needs_force_while_the_holder_lives(b):
    equal((b.verb("unlock").returncode, list(b.dir.iterdir())), (0, []))
    wrapper = b.hold(TTL)
    done = b.verb("unlock")
    assert done.returncode == BUSY and f"held by {wrapper.pid} ".encode() in done.stdout, done
    assert not b.is_free()
    equal(b.verb("unlock", "--force").returncode, 0)
    assert b.is_free()
    equal(wrapper.wait(PATIENCE), 128 + SIGTERM if KIND == "file" else LOST)


@case(KIND != "file")
def unlock_frees_the_lock_of_a_dead_holder(b):
    wrapper = b.hold(LONG_TTL)
    wrapper.kill()
    wrapper.wait()
    equal(b.verb("unlock").returncode, 0)
    equal(b.run(["-w", str(PATIENCE // 2)], ["true"]).returncode, 0)


@case()
def one_of_many_runs_a_slot(b):
    # The slots are a year long, so that none ends during the case. Each `--at` gives another slot.
    def once(at):
        at = time.strftime("%H:%M", time.gmtime(time.time() - at))
        command = ["sh", "-c", "echo $LOCKSET_SLOT; exit 3"]
        return [LOCKSET, "once", "--every", "366d", "--at", at, b.lock, *command]

    for words in once(60), once(43200):
        fleet = [b.start(words) for _ in range(4)]
        equal(sorted(end(machine) for machine in fleet), [0, 0, 0, 3])
        equal(len(b"".join(machine.stdout.read() for machine in fleet).split()), 1)
        equal(b.call(words).returncode, 0)


@case()
def another_leader_takes_over(b):
    lead = lambda: b.start([LOCKSET, "lead", *TTL, b.lock, *HOLD])
    first = b.ready(lead())
    second = lead()
    b.until_waiting(1)
    if KIND != "file":
        # A leader that has lost the lock becomes a candidate again.
        b.verb("unlock", "--force")
        first, second = b.ready(second), first
        eventually("the old leader has stopped", lambda: have_ended(second.pids))
        b.until_waiting(1)
    for pid in first.pid, *first.pids:
        with suppress(ProcessLookupError):
            os.kill(pid, SIGKILL)
    b.ready(second).terminate()
    equal(second.wait(PATIENCE), 128 + SIGTERM)


ASK = ["sh", "-c", "echo pid-$$.; read word; echo got-$word; exit 7"]


@case(like_flock=True)
def job_control_works(b):
    terminal = Terminal(b)
    # A lease that outlasts the stops, even on a busy machine.
    words = shlex.join(b.words(LONG_TTL * ("run" in b.tool), ASK))
    # By itself, in a pipeline, and in a script.
    for typed in words, f"{words} | cat", shlex.join(["sh", "-c", f"{words}; exit $?"]):
        pid = terminal.type(f"set -o pipefail; {typed}\n", r"pid-(\d+)\.")[1]
        b.pids.append(int(pid))
        eventually("the command reads", lambda: state(pid) == "S")
        terminal.type("\x1a", "Stopped")
        eventually("the command is stopped", lambda: state(pid) == "T")
        assert not b.is_free()
        terminal.type("bg\n", "Stopped")
        terminal.type("fg; echo code-$?\nhello\n", r"got-hello[\s\S]*code-7")


@case(like_flock=True)
def terminal_returns_to_a_script(b):
    script = shlex.join(b.words([], ASK)) + "; read word; echo then-$word"
    terminal = Terminal(b)
    terminal.type(shlex.join(["sh", "-c", script]) + "\n", "pid-")
    terminal.type("one\ntwo\n", r"got-one\s+then-two")


@case(like_flock=True)
def ctrl_c_ends_a_loop(b):
    loop = f"for round in 1 2; do {shlex.join(b.words([], ASK))}; done"
    terminal = Terminal(b)
    for typed in loop, shlex.join(["bash", "-c", loop]):
        pid = terminal.type(typed + "\n", r"pid-(\d+)\.")[1]
        assert "pid-" not in terminal.type("\x03", "[^>]*ready> ")[0]
        # flock(1) ends before its command, which could still read what is typed next.
        eventually("the command has ended", lambda: have_ended([pid]))
        terminal.type("echo code-$?\n", f"code-{128 + SIGINT}")
        eventually("the lock is free", b.is_free)


# Adds one to the last number in the file `count`. Like any resource behind a lease, the file refuses
# a fence that is lower than one it has seen. flock(1) makes each check and access one step.
INCREMENT = """
exec 9>>fences
check() { flock 9; [ "${LOCKSET_FENCE-0}" -ge "$(tail -n 1 fences)" ] || exit 9; }
check; echo "${LOCKSET_FENCE-0}" >&9; count=$(tail -n 1 count); flock -u 9
check; echo $((count + 1)) >>count
cat
"""


def count(b, runs):
    for name in "count", "fences":
        (b.dir / name).write_text("0\n")
    words = b.words(["--ttl", "4"], ["sh", "-c", INCREMENT])

    def increment(seed):
        dice = random.Random(seed)
        # Every second victim reads a pipe at its end, so that it cannot end before it is killed.
        stdin = PIPE if seed % 50 == 12 else DEVNULL
        wrapper = Popen(words, cwd=b.dir, stdin=stdin, stdout=DEVNULL, stderr=DEVNULL)
        if seed % 25 == 12:
            # Those victims are killed as soon as they have started their command.
            children = Path(f"/proc/{wrapper.pid}/task/{wrapper.pid}/children")
            while seed % 2 == 0 and wrapper.poll() is None and not children.read_text():
                time.sleep(0.001)
            time.sleep(dice.uniform(0, 0.01 if seed % 2 == 0 else 0.1))
            wrapper.kill()
        wrapper.communicate(timeout=5 * PATIENCE)
        return wrapper.returncode

    with ThreadPoolExecutor(8) as pool:
        codes = list(pool.map(increment, range(runs)))
    equal(b.run([], ["true"]).returncode, 0)
    counts = [int(number) for number in (b.dir / "count").read_text().split()]
    done, killed = codes.count(0), codes.count(-SIGKILL)
    print(f"{KIND}: {runs} runs, {done} done, {killed} killed, counted to {counts[-1]}")
    equal(counts, list(range(len(counts))))
    # On a busy machine, a server may be late (69), or a lease lost. But the fence (9) must never
    # refuse the command of a wrapper that has noticed nothing.
    assert set(codes) <= {0, -SIGKILL, 69, LOST} and killed > 0, set(codes)
    assert runs * 0.8 <= done <= counts[-1] <= runs


def overhead(b):
    programs = {"flock": ["flock", b.lock, "true"], "lockset": b.words([], ["--", "true"])}
    programs["flock (again)"] = programs["flock"]
    times = {name: [] for name in programs}
    for _ in range(2000):
        for name, words in programs.items():
            began = time.perf_counter()
            equal(os.waitpid(os.posix_spawnp(words[0], words, {"PATH": "/usr/bin:/bin"}), 0)[1], 0)
            times[name].append(time.perf_counter() - began)
    for name, all in times.items():
        ratio = statistics.median(own / base for own, base in zip(all, times["flock"]))
        print(f"{name}: {statistics.median(all) * 1000:.2f} ms, {ratio:.2f} of flock's")


if WORDS[:1] == ["--count"]:
    main(lambda b: count(b, int(WORDS[1])))
main(overhead if WORDS == ["--overhead"] else None)
