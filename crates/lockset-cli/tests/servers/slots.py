"""Tries `lockset once` on one kind of lock. `bench.py` has the arguments."""

import json
import os
import pty
import sqlite3
import threading
from datetime import datetime, timedelta
from pathlib import Path
from signal import SIGCONT
from subprocess import run
from time import monotonic

from bench import BUSY, HOLD, KIND, LOCKSET, LONG_TTL, LOST, PATIENCE, SERVER, TTL
from bench import NAMESPACES, ROOT, UNSHARE, case, end, equal, eventually, have_ended, main

LEFT_OUT = 78
ECHO = ["sh", "-c", "echo $LOCKSET_SLOT"]
NIGHTLY = ["--every", "1d", "--at", "01:30", "--zone", "Europe/Berlin"]
FAKETIME = str(next(Path("/usr/lib").glob("**/faketime/libfaketimeMT.so.1"), "libfaketime is missing"))
assert os.path.exists(FAKETIME), FAKETIME


def clock(time, speed=1):
    """Returns the environment of a machine in Berlin whose wall clock shows this time."""
    fake = {"FAKETIME": f"@{time} x{speed}", "DONT_FAKE_MONOTONIC": "1", "TZ": "Europe/Berlin"}
    return {**os.environ, **fake, "LD_PRELOAD": FAKETIME}


def words(b, options, command=ECHO):
    return [LOCKSET, "once", *options, b.lock, *command]


def once(b, time, options=NIGHTLY, command=ECHO):
    """Returns the exit code, what the command has printed, and the wrapper's messages."""
    done = b.call(words(b, options, command), env=clock(time))
    return done.returncode, done.stdout.decode().strip(), done.stderr.decode()


def running(b, time, options=NIGHTLY):
    return b.ready(b.start(words(b, [*TTL, *options], HOLD), env=clock(time)))


def ran(slot):
    return 0, slot, ""


SILENT = ran("")


def said(result, code, text):
    equal(result[:2], (code, ""))
    assert text in result[2], result


def slots(b, *fields):
    return [tuple(slot[field] for field in fields) for slot in b.status()["slots"]]


@case()
def early_call_waits_for_its_slot(b):
    equal(once(b, "2027-01-10 01:30:01"), ran("2027-01-10T01:30:00"))
    equal(once(b, "2027-01-11 01:29:58"), ran("2027-01-11T01:30:00"))
    equal(once(b, "2027-01-11 01:30:01"), SILENT)
    assert slots(b, "began")[0][0] >= "2027-01-11T00:30:00Z"


@case()
def call_that_misses_its_slot_fails(b):
    equal(once(b, "2027-01-10 01:30:01"), ran("2027-01-10T01:30:00"))
    said(once(b, "2027-01-11 01:25:00"), LEFT_OUT, "the next slot begins in")
    equal(once(b, "2027-01-11 01:30:01"), ran("2027-01-11T01:30:00"))
    equal(once(b, "2027-01-12 01:30:01"), ran("2027-01-12T01:30:00"))
    said(once(b, "2027-01-13 01:25:00"), LEFT_OUT, "the next slot begins in")


@case()
def fleet_that_is_spread_over_the_slot_fails_only_at_first(b):
    for hour in "01", "02", "03":
        assert once(b, f"2027-01-10 {hour}:03:00", ["--every", "1h"])[1]
        late = once(b, f"2027-01-10 {hour}:56:00", ["--every", "1h"])
        if hour == "01":
            said(late, LEFT_OUT, "the job has run in it")
        else:
            equal(late, SILENT)


@case()
def night_that_summer_time_swallows_fails_on_each_machine(b):
    equal(once(b, "2027-03-28 01:30:00", ["--every", "1d"]), ran("2027-03-28T00:00:00"))
    for options in [], ["-w", "1h"], ["-n", "--skip-ok"]:
        said(once(b, "2027-03-29 01:30:00", ["--every", "1d", *options]), LEFT_OUT, "--zone")
    equal(once(b, "2027-03-30 01:30:00", ["--every", "1d"]), ran("2027-03-29T00:00:00"))


@case()
def call_by_hand_hides_no_swallowed_night(b):
    equal(once(b, "2027-03-28 01:30:00", ["--every", "1d"]), ran("2027-03-28T00:00:00"))
    equal(once(b, "2027-03-28 12:00:00", ["--every", "1d"]), SILENT)
    said(once(b, "2027-03-29 01:30:00", ["--every", "1d"]), LEFT_OUT, "--zone")


@case()
def frequent_calls_are_silent_when_the_clocks_change(b):
    equal(once(b, "2027-03-28 01:30:00", ["--every", "1d"]), ran("2027-03-28T00:00:00"))
    for time in "28 21:30", "28 23:30", "29 01:30":
        equal(once(b, f"2027-03-{time}:00", ["--every", "1d"]), SILENT)


@case()
def trial_by_hand_hides_no_wrong_zone(b):
    equal(once(b, "2027-07-05 16:00:00", NIGHTLY[:4]), ran("2027-07-05T01:30:00"))
    said(once(b, "2027-07-06 01:30:01", NIGHTLY[:4]), LEFT_OUT, "the next slot begins in 119 min")
    # A scheduler that always calls twice hears that only once.
    equal(once(b, "2027-07-06 16:00:00", NIGHTLY[:4]), ran("2027-07-06T01:30:00"))
    equal(once(b, "2027-07-07 01:30:01", NIGHTLY[:4]), SILENT)


@case()
def status_shows_a_missed_slot(b):
    equal(once(b, "2027-03-27 01:30:01"), ran("2027-03-27T01:30:00"))
    status = lambda time: b.call([LOCKSET, "status", b.lock], env=clock(time)).stdout.decode()
    assert "no run" not in status("2027-03-28 01:00:00")
    assert "no run of the job with --every 1d since 2027-03-28T00:30:00Z" in status("2027-03-28 08:00:00")


@case()
def person_hears_of_a_skip(b):
    equal(once(b, "2027-01-10 01:30:01", NIGHTLY, ["false"])[0], 1)
    master, terminal = pty.openpty()
    equal(end(b.start(words(b, NIGHTLY, ["false"]), env=clock("2027-01-10 08:00:00"), stderr=terminal)), 0)
    os.close(terminal)
    assert b"has failed with exit code 1; --retry 1" in os.read(master, 4096)


@case()
def frequent_calls_are_silent(b):
    equal(once(b, "2027-01-10 01:30:01"), ran("2027-01-10T01:30:00"))
    for time in "10 05:30", "10 13:30", "10 21:30", "10 23:00", "10 23:30", "11 00:30", "11 01:20":
        equal(once(b, f"2027-01-{time}:00"), SILENT)


@case()
def regular_calls_need_not_divide_a_slot(b):
    equal(once(b, "2027-01-10 01:00:00", ["--every", "1h"])[0], 0)
    for minute in 26, 52:
        equal(once(b, f"2027-01-10 01:{minute}:00", ["--every", "1h"]), SILENT)


@case()
def each_job_of_a_lock_has_its_slots(b):
    jobs = [["--every", every] for every in ("1h", "1d", "1w", "1mo")]
    jobs += [["--every", "1d", "--job", name] for name in ("report", "x" * 40)]
    # This month begins on a Monday.
    for wanted in ran("2027-02-01T00:00:00"), SILENT:
        for job in jobs:
            equal(once(b, "2027-02-01 01:00:05", job), wanted)


@case()
def frequent_job_does_not_crowd_out_a_rare_one(b):
    midnight = datetime(2027, 1, 10, 1)
    equal(once(b, midnight - timedelta(days=1), ["--every", "1w"]), ran("2027-01-04T00:00:00"))
    for minute in range(-1, 14):
        time = midnight + timedelta(minutes=minute)
        equal(once(b, time, ["--every", "1m"])[0], 0)
    equal(once(b, time, ["--every", "1d"]), ran("2027-01-10T00:00:00"))
    equal(once(b, time, ["--every", "1w"]), SILENT)
    said(once(b, midnight, ["--every", "1m"]), LEFT_OUT, "check the clock")
    equal(slots(b, "every").count(("1m",)), 11)
    assert b"(every 1w): succeeded" in b.verb("status").stdout


@case()
def second_job_without_a_name_fails(b):
    equal(once(b, "2027-01-10 01:30:01"), ran("2027-01-10T01:30:00"))
    said(once(b, "2027-01-10 01:30:02", NIGHTLY, ["echo", "other"]), LEFT_OUT, "from the next slot on, give each job its own --job NAME")
    said(once(b, "2027-01-10 12:00:00", NIGHTLY[:4]), LEFT_OUT, "--zone")
    equal(once(b, "2027-01-10 01:30:02", NIGHTLY, ["/bin/sh", *ECHO[1:]]), SILENT)
    named = [*NIGHTLY, "--job", "report"]
    equal(once(b, "2027-01-10 01:30:03", named, ["echo", "web-1"]), ran("web-1"))
    equal(once(b, "2027-01-10 01:30:03", named, ["echo", "web-2"]), SILENT)


@case()
def second_job_fails_while_the_first_one_runs(b):
    running(b, "2027-01-10 01:30:00")
    for options in [], ["-n"], ["-w", "0.1"], ["-n", "--retry", "1"]:
        said(once(b, "2027-01-10 01:30:01", [*NIGHTLY, "--skip-ok", *options]), LEFT_OUT, "--job NAME")


@case()
def call_that_waits_fails_unless_a_run_has_succeeded(b):
    fail = ["sh", "-c", "echo $$; read line; exit 3"]
    for day, is_killed, why in (10, False, "exit code 3"), (11, True, "no known end"):
        time = f"2027-01-{day} 01:30:00"
        first = b.ready(b.start(words(b, [*TTL, *NIGHTLY], fail), env=clock(time)))
        # This call leaves as soon as the start is noted.
        equal(once(b, time, NIGHTLY, fail), SILENT)
        second = b.start(words(b, [*NIGHTLY, "-w", "1h"], fail), env=clock(time))
        b.until_waiting(1)
        if is_killed:
            first.kill()
        end(first)
        equal((end(second), second.stdout.read()), (LEFT_OUT, b""))
        assert why.encode() in second.stderr.read()
        said(once(b, time, [*NIGHTLY, "-w", "1h", "--skip-ok"], fail), LEFT_OUT, why)


@case()
def arguments_that_are_not_unicode_are_told_apart(b):
    equal(once(b, "2027-01-10 01:30:01", NIGHTLY, ["true", b"\xff"]), SILENT)
    said(once(b, "2027-01-10 01:30:02", NIGHTLY, ["true", b"\xfe"]), LEFT_OUT, "--job NAME")


@case()
def call_inside_the_run_of_its_own_slot_is_refused(b):
    named = [*NIGHTLY, "--job", "report"]
    said(once(b, "2027-01-10 01:30:01", named, words(b, named)), 64, "its own wrapper")


def on_host(name):
    """Returns the words that start a command on a host of this name."""
    return [*UNSHARE, "--uts", "sh", "-c", f'hostname {name} && exec "$@"', "sh"]


def install(b, folder, script):
    # Another process writes the script. A child of this one could inherit the open file.
    b.call(["sh", "-c", 'mkdir "$0"; cat >"$0/job"; chmod +x "$0/job"', folder], input=f"#!/bin/sh\n{script}\n".encode())


def once_in(b, folder, command, options=(), host=()):
    """Like `once`, in a working folder, and on another host if there is one."""
    enter = ["sh", "-c", 'cd "$0" && exec "$@"', b.dir / folder]
    done = b.call([*host, *enter, *words(b, [*NIGHTLY, *options], command)], env=clock("2027-01-10 01:30:01"))
    return done.returncode, done.stdout.decode().strip(), done.stderr.decode()


@case()
def program_of_the_same_name_fails(b):
    for folder in "shop", "blog":
        install(b, folder, "exit 3")
    equal(once_in(b, ".", [f"{b.dir}/shop/job"])[0], 3)
    equal(once_in(b, ".", ["./shop//job"]), SILENT)
    said(once_in(b, ".", [f"{b.dir}/blog/job"]), LEFT_OUT, "another file")
    said(once_in(b, "blog", ["./job"]), LEFT_OUT, "another file")


@case()
def retry_runs_a_new_release_and_fails_for_another_command(b):
    install(b, "1", "exit 3")
    install(b, "2", "echo mended")
    equal(once_in(b, "1", ["./job"])[0], 3)
    said(once_in(b, "2", ["./job", "other"], ["--retry", "1"]), LEFT_OUT, "another command")
    equal(once_in(b, "2", ["./job"], ["--retry", "1"]), ran("mended"))


@case()
def retry_behind_leftovers_says_so(b):
    job = ["sh", "-c", "sleep 600 & echo $!; exit 1"]
    b.ready(b.start(words(b, NIGHTLY, job), env=clock("2027-01-10 01:30:00")))
    retry = lambda: once(b, "2027-01-10 01:30:01", [*NIGHTLY, "-n", "--retry", "1"], job)
    eventually("it says so", lambda: "with -o" in retry()[2])


@case(needs=[NAMESPACES])
def script_in_another_folder_fails(b):
    for folder in "shop", "blog":
        install(b, folder, f"echo {folder}")
    equal(once_in(b, "shop", ["-c", "./job"]), ran("shop"))
    said(once_in(b, "blog", ["-c", "./job"]), LEFT_OUT, "another working folder")
    equal(once_in(b, "blog", ["-c", "./job"], host=on_host("web-2")), SILENT)


@case(needs=[NAMESPACES])
def programs_of_two_hosts_differ_by_path_and_content(b):
    for folder, text in ("shop", "shop"), ("copy", "shop"), ("blog", "blog"):
        install(b, folder, f"echo {text}")
    equal(once_in(b, ".", ["shop/job"]), ran("shop"))
    equal(once_in(b, ".", ["copy/job"], host=on_host("web-2")), SILENT)
    said(once_in(b, ".", ["blog/job"], host=on_host("web-2")), LEFT_OUT, "another file")
    install(b, "shop", "echo a later version")
    equal(once_in(b, ".", ["shop/job"], host=on_host("web-2")), SILENT)


@case()
def new_release_behind_a_link_is_the_same_job(b):
    for release, wanted in ("1", ran("1")), ("2", SILENT):
        install(b, release, f"echo {release}")
        b.call(["ln", "-sfn", release, "current"])
        equal(once_in(b, "current", ["./job"]), wanted)


@case()
def command_that_cannot_start_leaves_the_slot(b):
    (b.dir / "broken").write_text("#!/no/such/shell\n")
    (b.dir / "broken").chmod(0o755)
    for _ in range(2):
        assert once(b, "2027-01-10 01:30:01", NIGHTLY, ["./broken"])[0] in (126, 127)
    equal(slots(b, "result", "command"), [("not_started", "broken")])
    equal(once(b, "2027-01-10 01:30:02"), ran("2027-01-10T01:30:00"))
    equal(slots(b, "result", "attempt"), [("succeeded", 1)])


@case()
def calls_leave_while_their_slot_runs(b):
    blocker = b.hold()
    fleet = [b.start(words(b, [*TTL, *NIGHTLY], HOLD), env=clock("2027-01-10 01:30:00")) for _ in range(3)]
    b.until_waiting(3)
    end(blocker)
    eventually("two have left", lambda: sum(one.poll() is not None for one in fleet) == 2)
    for options in [], ["-n"], ["-n", "--skip-ok"], ["-n", "--retry", "1"]:
        equal(once(b, "2027-01-10 01:40:00", [*NIGHTLY, *options], HOLD), SILENT)
    equal(slots(b, "result"), [("running",)])
    equal([(end(one), one.stderr.read()) for one in fleet], [(0, b"")] * 3)


@case()
def call_with_a_timeout_waits_for_the_job(b):
    first = running(b, "2027-01-10 01:30:00")
    # This call leaves as soon as the start is noted.
    equal(once(b, "2027-01-10 01:30:01", NIGHTLY, HOLD), SILENT)
    said(once(b, "2027-01-10 01:30:01", [*NIGHTLY, "-w", "0.3"], HOLD), BUSY, "gave up")
    said(once(b, "2027-01-10 01:30:01", [*NIGHTLY, "-w", "0"], HOLD), BUSY, "held by")
    b.until_waiting(0)
    second = b.start(words(b, [*NIGHTLY, "-w", "1h"], HOLD), env=clock("2027-01-10 01:30:01"))
    b.until_waiting(1)
    equal((end(first), end(second), second.stdout.read(), second.stderr.read()), (0, 0, b"", b""))
    # It does not wait for another job.
    b.hold()
    equal(once(b, "2027-01-10 01:30:01", [*NIGHTLY, "-w", "1h"], HOLD), SILENT)


@case(KIND in ("file", "sqlite"))
def retry_of_a_dead_run_fails_behind_another_job(b):
    first = running(b, "2027-01-10 01:30:00")
    equal(once(b, "2027-01-10 01:30:01", NIGHTLY, HOLD), SILENT)
    first.kill()
    end(first)
    b.hold()
    said(once(b, "2027-01-10 01:30:01", [*NIGHTLY, "-n", "--retry", "1"], HOLD), BUSY, "leaves out")


@case()
def fleet_that_does_not_wait_is_silent(b):
    for day in range(10, 13):
        fleet = [b.start(words(b, [*NIGHTLY, "-n"]), env=clock(f"2027-01-{day} 01:30:00")) for _ in range(3)]
        equal([(end(one), one.stderr.read()) for one in fleet], [(0, b"")] * 3)
        equal(len(b"".join(one.stdout.read() for one in fleet).split()), 1)


@case()
def holder_gets_time_to_claim_whatever_the_clocks_say(b):
    b.hold(["--note", "slow to claim"])
    began = monotonic()
    said(once(b, "2099-01-10 01:30:00", [*NIGHTLY, "-n"]), BUSY, "held by")
    assert monotonic() - began >= 1.5


@case(KIND == "file")
def call_runs_its_slot_if_the_holder_leaves_without_a_claim(b):
    holder = b.hold()
    # strace stops the call after its first try, which has found the lock busy.
    stop = ["strace", "-e", "trace=flock", "-e", "inject=flock:signal=STOP:when=1"]
    tracer = b.start([*stop, *words(b, [*NIGHTLY, "-n", "--skip-ok"], ["echo", "ran"])])
    assert any(b"stopped by SIGSTOP" in said for said in tracer.stderr)
    equal(end(holder), 0)
    os.killpg(tracer.pid, SIGCONT)
    equal((tracer.communicate(timeout=PATIENCE)[0], tracer.returncode), (b"ran\n", 0))


@case(KIND == "file", needs=[ROOT])
def skip_leaves_the_files_of_another_user_alone(b):
    equal(once(b, "2027-01-10 01:30:00")[0], 0)
    for file in b.dir.iterdir():
        os.chown(file, 65534, 65534)
    equal(once(b, "2027-01-10 09:00:00"), SILENT)
    equal({file.stat().st_uid for file in b.dir.iterdir()}, {65534})


@case()
def run_of_another_slot_is_no_silent_excuse(b):
    running(b, "2027-01-10 01:30:00")
    said(once(b, "2027-01-11 01:30:00", [*NIGHTLY, "-n"]), BUSY, "held by")
    said(once(b, "2027-01-11 01:30:00", [*NIGHTLY, "-n", "--skip-ok"]), 0, "leaves out the slot of 2027-01-11")


@case()
def failed_slot_is_repeated_on_request(b):
    fail = ["sh", "-c", "echo ran; exit $(cat code)"]
    attempt = lambda *options: once(b, "2027-01-10 02:00:00", [*NIGHTLY, *options], fail)
    (b.dir / "code").write_text("3")
    equal([attempt(), attempt()], [(3, "ran", ""), SILENT])
    equal(attempt("--retry", "1"), (3, "ran", ""))
    said(attempt("--retry", "1"), LEFT_OUT, "the retries are used up")
    equal(attempt("--retry", "1", "-n", "--skip-ok"), SILENT)
    said(attempt("--retry", "1", "-w", "1h", "--skip-ok"), LEFT_OUT, "the retries are used up")
    equal(slots(b, "result", "code", "attempt"), [("failed", 3, 2)])
    assert b"failed with exit code 3" in b.verb("status").stdout
    (b.dir / "code").write_text("0")
    equal([attempt("--retry", "9"), attempt("--retry", "9")], [ran("ran"), SILENT])


@case()
def waiter_repeats_the_slot_of_a_machine_that_has_died(b):
    first = running(b, "2027-01-10 01:30:00")
    # This call leaves as soon as the start is noted.
    equal(once(b, "2027-01-10 01:30:01", NIGHTLY, HOLD), SILENT)
    second = b.start(words(b, [*NIGHTLY, "--retry", "1"], HOLD), env=clock("2027-01-10 01:30:01"))
    b.until_waiting(1)
    first.kill()
    first.wait(PATIENCE)
    first.stdin.close()
    eventually("the job has ended", lambda: have_ended(first.pids))
    b.ready(second)
    equal(end(second), 0)
    equal(slots(b, "result", "attempt", "pid"), [("succeeded", 2, second.pid)])


@case(KIND != "file")
def status_shows_a_lost_lease_and_a_dead_wrapper(b):
    wrapper = running(b, "2027-01-10 01:30:00")
    b.verb("unlock", "--force")
    wrapper.wait(PATIENCE)
    wrapper = running(b, "2027-01-11 01:30:00")
    wrapper.kill()
    wrapper.wait(PATIENCE)
    eventually("the lock is free", lambda: b.verb("unlock").returncode == 0)
    equal(slots(b, "slot", "result"), [("2027-01-11T01:30:00", "unknown"), ("2027-01-10T01:30:00", "lost")])


@case(KIND == "redis", needs=[NAMESPACES])
def dead_run_is_not_taken_for_a_holder_with_its_pid(b):
    def in_a_container(host, day, command):
        container = [*on_host(host), "unshare", "--pid", "--fork", "--mount-proc", "--kill-child"]
        time = [f"{name}={value}" for name, value in clock(f"2027-01-{day} 01:30:00").items() - os.environ.items()]
        wrapper = b.start([*container, "env", *time, *command])
        assert wrapper.stdout.readline(), wrapper.stderr.read()
        return wrapper

    dead = in_a_container("web-1", 10, words(b, [*TTL, *NIGHTLY], HOLD))
    dead.kill()
    other = in_a_container("web-2", 10, b.words([], HOLD))
    equal(b.status()["holders"][0]["pid"], 1)
    equal(slots(b, "pid", "result"), [(1, "unknown")])
    end(other)
    restarted = in_a_container("web-1", 11, words(b, NIGHTLY, HOLD))
    equal(slots(b, "pid", "result"), [(1, "running"), (1, "unknown")])
    end(restarted)


@case(KIND == "redis")
def claim_that_arrives_after_another_run_is_given_up(b):
    is_held_up, may_pass = threading.Event(), threading.Event()

    def hold_up(data):
        if b"claimed" in data:
            is_held_up.set()
            may_pass.wait()

    url, _ = b.behind_a_wire(hold_up)
    late = b.start([LOCKSET, "once", *LONG_TTL, *NIGHTLY, url, *ECHO], env=clock("2027-01-10 01:30:00"))
    assert is_held_up.wait(PATIENCE)
    # The server loses the lease, and its holder does not know that yet.
    run(["redis-cli", "-u", SERVER, "del", "lockset:{%s}" % b.dir.name], check=True, capture_output=True)
    equal(once(b, "2027-01-10 01:30:00"), ran("2027-01-10T01:30:00"))
    may_pass.set()
    assert end(late) != 0
    equal(late.stdout.read(), b"")
    assert b"another call has claimed the slot" in late.stderr.read()


def loses_its_lease_at_the_end(b, is_confirmed):
    """Returns the exit code and the result of a run whose lease is gone when its end is noted."""
    is_ending = threading.Event()

    def interfere(data):
        if b"exited" in data and is_ending.is_set():
            is_ending.clear()
            run(["redis-cli", "-u", SERVER, "del", "lockset:{%s}" % b.dir.name], check=True, capture_output=True)
        elif is_ending.is_set() and not is_confirmed and b"lockset:{%s}\r" % b.dir.name.encode() in data:
            raise OSError("the renewal never arrives")

    url, _ = b.behind_a_wire(interfere)
    wrapper = b.ready(b.start([LOCKSET, "once", *LONG_TTL, *NIGHTLY, url, *HOLD], env=clock("2027-01-10 01:30:00")))
    # This call leaves as soon as the start is noted.
    equal(once(b, "2027-01-10 01:30:01", NIGHTLY, HOLD), SILENT)
    is_ending.set()
    return end(wrapper), slots(b, "result")


@case(KIND == "redis")
def loss_after_the_job_is_no_failure(b):
    equal(loses_its_lease_at_the_end(b, is_confirmed=True), (0, [("succeeded",)]))


@case(KIND == "redis")
def loss_that_only_the_release_shows_is_recorded(b):
    equal(loses_its_lease_at_the_end(b, is_confirmed=False), (LOST, [("lost",)]))


@case()
def longest_names_fit_into_a_note(b):
    program = b.dir / ("\"ä\\\x1b" * 40)
    program.symlink_to("/bin/sh")
    options = ["--every", "31622399", "--job", "x" * 40]
    equal(once(b, "2027-01-10 01:30:00", options, [str(program), "-c", "exit 255"]), (255, "", ""))
    equal(slots(b, "command"), [("?" * 24,)])


def without_notes(b):
    """Leaves only what Lockset 0.1.1 would have stored."""
    if KIND == "file":
        (b.dir / "lock.runs").unlink()
    else:
        with sqlite3.connect(b.dir / "locks.db") as database:
            database.execute("DROP TABLE lockset_slot_note")


@case(KIND in ("file", "sqlite"))
def record_without_notes_counts(b):
    for day in "09", "10":
        equal(once(b, f"2027-01-{day} 01:30:00")[0], 0)
    without_notes(b)
    equal(once(b, "2027-01-10 01:30:05", [*NIGHTLY, "-n", "--retry", "1"]), SILENT)
    for options in ["-w", "1h"], ["--retry", "1"]:
        said(once(b, "2027-01-10 01:30:05", [*NIGHTLY, *options]), LEFT_OUT, "records no result")
    equal(slots(b, "slot", "result")[0], ("2027-01-10T01:30:00", "unknown"))
    holder = b.hold()
    said(once(b, "2027-01-10 01:30:05", [*NIGHTLY, "-w", "0.3"]), BUSY, "gave up")
    end(holder)
    equal(once(b, "2027-01-11 01:30:00")[0], 0)
    without_notes(b)
    said(once(b, "2027-01-12 00:30:00"), LEFT_OUT, "the next slot begins in")
    for hour in "00", "01":
        equal(once(b, f"2027-01-12 {hour}:00:00", ["--every", "1h"])[0], 0)
    without_notes(b)
    said(once(b, "2027-01-12 01:00:05", ["--every", "1d"]), LEFT_OUT, "perhaps for another job")


@case(KIND == "file")
def claim_without_a_start_is_reported(b):
    equal(once(b, "2027-01-10 01:30:00")[0], 0)
    runs = b.dir / "lock.runs"
    head, note = runs.read_text().splitlines()
    runs.write_text(f"{head}\r\n\r\n a note of somebody else\n{json.dumps({**json.loads(note), 'stage': 'claimed'})}\n")
    said(once(b, "2027-01-10 01:30:05"), LEFT_OUT, "--retry 1")
    equal(once(b, "2027-01-10 01:30:05", [*NIGHTLY, "--retry", "1"]), ran("2027-01-10T01:30:00"))
    assert "a note of somebody else" in runs.read_text()
    runs.write_text("")
    said(once(b, "2027-01-11 01:30:05"), 64, "delete it")


if __name__ == "__main__":
    main()
