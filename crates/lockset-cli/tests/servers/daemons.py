"""Tries what becomes of the daemons and background processes of a job. `bench.py` has the arguments."""

import json
import os
import shlex
from signal import SIGCONT, SIGHUP, SIGINT, SIGKILL, SIGSTOP, SIGTERM, SIGUSR1

from bench import BUSY, HOLD, KIND, LISTEN, LOCKSET, PATIENCE, ROOT, TTL
from bench import Terminal, case, end, equal, eventually, have_ended, line, main

HAS_LEASE = KIND != "file"
SKIP = ["-n", "--skip-ok"]
# Writes its id into the pipe `id`.
SERVICE = "sh -c 'echo $$ >id; exec sleep 600'"


def start(b, words, text, signals="--default-signal"):
    """Starts `lockset WORDS sh -c TEXT`, and waits until the script has printed some ids."""
    if not (b.dir / "id").exists():
        os.mkfifo(b.dir / "id")
    return b.ready(b.start(["env", signals, LOCKSET, *words, "sh", "-c", text]))


def daemon_survives(b, cut, words, starter=f"setsid -f {SERVICE} >log 2>&1", **more):
    wrapper = start(b, words, f"{starter}; echo $$ $(cat id); exec sleep 600", **more)
    command, daemon = wrapper.pids
    cut(wrapper)
    eventually("the command has ended", lambda: have_ended([command]))
    wrapper.send_signal(SIGCONT)
    wrapper.wait(PATIENCE)
    if HAS_LEASE:
        equal(b.run([], ["true"]).returncode, 0)
    assert not have_ended([daemon])
    os.kill(daemon, SIGKILL)


@case()
def daemon_survives_a_signal(b):
    for verb in "run", "lead":
        for signal in SIGINT, SIGHUP, SIGTERM:
            daemon_survives(b, lambda it: it.send_signal(signal), [verb, "-k", "0", b.lock])


@case(HAS_LEASE)
def daemon_survives_the_guard(b):
    for signal in SIGKILL, SIGSTOP:
        daemon_survives(b, lambda it: it.send_signal(signal), ["run", *TTL, b.lock])


@case(HAS_LEASE)
def daemon_survives_unlock(b):
    daemon_survives(b, lambda _: b.verb("unlock", "--force"), ["run", b.lock])


@case()
def daemon_may_keep_its_output_with_o(b):
    for cut in (lambda it: it.terminate()), (lambda _: b.verb("unlock", "--force")):
        daemon_survives(b, cut, ["run", "-o", b.lock], f"setsid -f {SERVICE}")


@case()
def daemon_survives_under_two_wrappers(b):
    for inner in "inner.lock", "sqlite:inner.db#job":
        daemon_survives(b, lambda it: it.terminate(), ["run", b.lock, LOCKSET, "run", inner])


@case()
def daemon_that_forks_twice_survives_a_wrapper_in_the_background(b):
    starter = f"setsid -w sh -c {shlex.quote(SERVICE + ' &')} >log 2>&1"
    words = ["run", b.lock]
    daemon_survives(b, lambda it: it.terminate(), words, starter, signals="--ignore-signal=INT,QUIT")


@case()
def command_under_setsid_is_no_daemon(b):
    equal(b.run([], ["setsid", "sh", "-c", "exit 3"]).returncode, 3)
    wrapper = start(b, ["run", b.lock, "setsid"], "echo $$; exec sleep 600 >log 2>&1")
    equal(b.run(["-n"], ["true"]).returncode, BUSY)
    wrapper.terminate()
    wrapper.wait(PATIENCE)
    assert have_ended(wrapper.pids)


@case(HAS_LEASE)
def orphan_of_a_shutdown_is_no_daemon(b):
    worker = "setsid sh -c 'trap \"\" TERM; echo $$; exec sleep 600 >log 2>&1'; exit"
    for options in ["-k", "0.3"], TTL:
        wrapper = start(b, ["run", *options, b.lock], f"echo $$; {worker}")
        command = wrapper.pids
        b.ready(wrapper).terminate()
        eventually("the command has ended", lambda: have_ended(command))
        if options == TTL:
            wrapper.kill()
        eventually("the worker has ended", lambda: have_ended(wrapper.pids))


@case(HAS_LEASE, needs=[ROOT])
def ctrl_c_ends_a_quiet_job_under_su(b):
    # The worker lets go of the job's output before it reports its id.
    job = "sh -c 'echo pid-$$. >&3; exec sleep 600 3>&-' 3>&1 >/dev/null 2>&1 & wait"
    terminal = Terminal(b)
    # For root, su(1) would start no new session.
    words = shlex.join(b.words([], ["su", "-s", "/bin/sh", "nobody", "-c", job]))
    b.pids.append(worker := int(terminal.type(words + "\n", r"pid-(\d+)\.")[1]))
    terminal.type("\x03", "ready> ")
    assert have_ended([worker])


@case()
def leader_ends_the_rest_of_its_job(b):
    for before, code in (":", 1), (":", 0), ("trap '' TERM", 1):
        text = f"{before}; sleep 600 & echo $!; read line; exit {code}"
        leader = start(b, ["lead", b.lock], text)
        standby = b.successor(leader.pids)
        equal((end(leader), end(standby)), (code, 0))


@case()
def leader_with_o_leaves_its_background_alone(b):
    leader = start(b, ["lead", "-o", b.lock], f"nohup {SERVICE} >log 2>&1 & cat id")
    equal(end(leader), 0)
    assert b.is_free()
    assert not have_ended(leader.pids)


@case()
def leaders_daemon_keeps_a_lock_file_only_after_a_success(b):
    for code in 1, 0:
        leader = start(b, ["lead", b.lock], f"setsid -f {SERVICE} >log 2>&1; cat id; exit {code}")
        equal(end(leader), code)
        equal(b.is_free(), HAS_LEASE or code != 0)
        assert not have_ended(leader.pids)


@case()
def reload_goes_to_the_leaders_command_alone(b):
    leader = start(b, ["lead", b.lock], f"sleep 600 & echo $!; exec {shlex.join(LISTEN)}")
    task = leader.pids
    b.ready(leader)
    for signal in SIGHUP, SIGUSR1:
        leader.send_signal(signal)
        equal(line(leader)[0], signal.name)
    assert not b.is_free()
    assert not have_ended(task)


@case()
def call_behind_leftovers_fails(b):
    wrapper = b.hold([], ["sh", "-c", "env -i sleep 600 & echo $!; read line"])
    equal(b.run(SKIP, ["true"]).stderr, b"")
    wrapper.stdin.close()
    eventually("it says so", lambda: b"with -o" in b.run(SKIP, ["true"]).stderr)
    for words in ["run", *SKIP], ["run", "-w", "0.1"], ["run", "-n", "-E", "0"], ["once", "--every", "366d", *SKIP]:
        done = b.call([LOCKSET, *words, b.lock, "echo", "ran"])
        equal((done.returncode, done.stdout), (BUSY, b""))
        assert b"with -o" in done.stderr, done
    if HAS_LEASE:
        assert b"leftovers" not in b.call([LOCKSET, "list", b.lock.split("#")[0]]).stdout
    os.kill(*wrapper.pids, SIGKILL)
    b.hold()
    equal(b.run(SKIP, ["true"]).stderr, b"")


@case(KIND in ("sqlite", "redis"))
def lost_mark_of_leftovers_comes_back(b):
    b.hold(TTL, ["sh", "-c", "sleep 600 & echo $!"])
    eventually("the call fails", lambda: b.run(SKIP, ["true"]).returncode == BUSY)
    mark = f"{b.lock.split('#')[0]}#lockset-leftovers-{b.status()['holders'][0]['id']}"
    fence = lambda: json.loads(b.call([LOCKSET, "status", "--json", mark]).stdout)["fence"]
    first = fence()
    assert b.call([LOCKSET, "unlock", "--force", mark]).stdout.count(b"freed from"), mark
    eventually("the mark is back", lambda: (fence() or 0) > first)
    equal(b.run(SKIP, ["true"]).returncode, BUSY)


@case(KIND == "file")
def call_behind_leftovers_of_a_command_without_a_wrapper_fails(b):
    equal(b.hold(["-F"], ["sh", "-c", "sleep 600 & echo $!"]).wait(PATIENCE), 0)
    equal(b.run(SKIP, ["true"]).returncode, BUSY)


@case(KIND == "file")
def command_without_a_wrapper_is_no_leftover(b):
    by_descriptor = ["sh", "-c", f"exec 9>>lock; {LOCKSET} run 9; {HOLD[-1]}"]
    for words in by_descriptor, b.words(["-F"], HOLD), b.words([], HOLD):
        holder = b.ready(b.start(words))
        if holder.pids != [holder.pid]:
            holder.kill()
            holder.wait()
        done = b.run(SKIP, ["echo", "ran"])
        equal((done.stdout, done.stderr), (b"", b""))
        end(holder)


main()
