"""Cases for `lockset status`, `unlock` and `list`. `bench.py` documents the arguments."""

import json
import os
import re
import socket
import sqlite3
import sys
from contextlib import closing
from itertools import product
from signal import SIGCONT, SIGKILL, SIGSTOP, SIGTERM

from bench import BUSY, HOLD, KIND, LOCKSET, LONG_TTL, LOST, PATIENCE, SERVER, STUBBORN, TTL
from bench import CONTAINER, NAMESPACES, ROOT, case, end, equal, eventually, have_ended, line, main

NOBODY = ["setpriv", "--reuid", "65534", "--regid", "65534", "--clear-groups"]
IS_LEASE = KIND != "file"
# SQLite ends a lease together with its wrapper.
OUTLASTS_WRAPPER = KIND not in ("file", "sqlite")
HAS_PERMITS = KIND in ("sqlite", "redis")
# At TERM, this command prints a line, and ends when it has read one.
SLOW_TO_END = ["sh", "-c", "trap 'echo TERM; read line; exit' TERM; echo $$; while :; do sleep 0.1; done"]
# Starts a process with the given pid, by clone3(2). That pid is printed.
WITH_PID = """
import ctypes, os, signal, sys
pid = ctypes.c_int(int(sys.argv[1]))
arguments = (ctypes.c_uint64 * 10)(0, 0, 0, 0, signal.SIGCHLD, 0, 0, 0, ctypes.addressof(pid), 1)
while (child := ctypes.PyDLL(None).syscall(435, arguments, ctypes.sizeof(arguments))) < 0:
    os.sched_yield()
if child:
    print(child)
sys.stdin.read()
"""
# Until its stdin ends, this keeps its locked descriptor in a socket, where no search finds it. A
# search also misses a holder that forks and ends meanwhile.
OUT_OF_SIGHT = """
import fcntl, os, signal, socket, sys
sender, receiver = socket.socketpair()
with open("lock", "a") as file:
    fcntl.flock(file, fcntl.LOCK_EX)
    socket.send_fds(sender, [b"."], [file.fileno()])
print(os.getpid())
sys.stdin.read()
socket.recv_fds(receiver, 1, 1)
print(os.getpid())
signal.pause()
"""


def unlock(b, *options):
    done = b.verb("unlock", "--json", *options)
    return done.returncode, json.loads(done.stdout)["holders"]


def server_of(b):
    return b.lock.split("#")[0]


def as_nobody(b, *words):
    """Returns the words that run a copy of the command, because its folder may be private."""
    b.dir.chmod(0o755)
    # If this process wrote the copy, another thread's new process could still have it open for
    # writing. The copy could then not be started.
    copy = str(b.dir / "lockset")
    equal(b.call(["install", LOCKSET, copy]).returncode, 0)
    return [*NOBODY, copy, *words]


@case(KIND in ("file", "sqlite"))
def missing_file_is_mentioned(b):
    for verb in "status", "unlock":
        done = b.verb(verb)
        assert done.returncode == 0 and b"no such file" in done.stderr, done


@case(KIND == "file")
def child_without_the_descriptor_is_ended_too(b):
    parent = [sys.executable, "-c", "import subprocess, sys; subprocess.run(sys.argv[1:])", *STUBBORN]
    for options in ["-F"], []:
        wrapper = b.hold(options, parent)
        if not options:
            wrapper.kill()
        equal(unlock(b, "--force", "--wait", "0.2")[0], 0)
        assert have_ended(wrapper.pids)


@case(OUTLASTS_WRAPPER)
def zombie_is_dead(b):
    wrapper = b.hold(LONG_TTL)
    equal(b.status()["holders"][0]["alive"], True)
    os.kill(wrapper.pid, SIGKILL)
    eventually("all have ended", lambda: have_ended([wrapper.pid, *wrapper.pids]))
    equal(b.status()["holders"][0]["alive"], False)
    code, [holder] = unlock(b)
    equal((code, holder["freed"], holder["job"]), (0, True, "ended"))


@case(OUTLASTS_WRAPPER)
def job_of_a_dead_wrapper_keeps_the_lease(b):
    for prefix in [], ["env", "-i"]:
        wrapper = b.hold([*LONG_TTL, "--on-lost", "ignore"], [*prefix, *STUBBORN])
        wrapper.kill()
        wrapper.wait()
        code, [holder] = unlock(b)
        equal((code, holder["freed"], holder["job"]), (BUSY, False, "unknown" if prefix else "running"))
        os.killpg(os.getpgid(wrapper.pids[0]), SIGKILL)
        eventually("the job has ended", lambda: have_ended(wrapper.pids))
        equal(b.verb("unlock").returncode, 0)


@case(IS_LEASE)
def paused_wrapper_learns_that_its_job_was_ended_by_force(b):
    wrapper = b.hold(LONG_TTL, ["sh", "-c", "trap 'exit 0' TERM; echo $$; sleep 600 & wait"])
    wrapper.send_signal(SIGSTOP)
    equal(b.verb("unlock", "--force").returncode, 0)
    wrapper.send_signal(SIGCONT)
    equal(end(wrapper), LOST)


@case(IS_LEASE, needs=[ROOT, NAMESPACES])
def holder_out_of_sight_may_be_alive(b):
    (b.dir / "boot").write_text("another machine of the same name\n")
    other_boot = 'mount --bind boot /proc/sys/kernel/random/boot_id && exec "$@"'
    places = [CONTAINER, ["unshare", "--time", "--boottime", "1000", "--fork"]]
    places += [["unshare", "--mount", "sh", "-c", other_boot, "sh"]] * (KIND != "sqlite")
    for place in places:
        wrapper = b.start([*place, *b.words(LONG_TTL, HOLD)])
        assert line(wrapper), wrapper.stderr.read()
        code, [holder] = unlock(b)
        equal((code, holder["alive"], holder["host"]), (BUSY, None, socket.gethostname()))
        equal(end(wrapper), 0)


@case(KIND == "redis", needs=[ROOT, NAMESPACES])
def hidden_holder_may_be_alive(b):
    b.hold(LONG_TTL)
    hide = 'mount -t proc -o hidepid=2 proc /proc && exec "$@"'
    done = b.call(["unshare", "--mount", "sh", "-c", hide, "sh", *as_nobody(b, "unlock", b.lock)])
    equal(done.returncode, BUSY)
    assert b"may be alive" in done.stderr, done


@case(KIND == "file" or OUTLASTS_WRAPPER, needs=[ROOT, NAMESPACES])
def new_process_with_the_holders_pid_is_left_alone(b):
    if IS_LEASE:
        wrapper = b.hold(LONG_TTL)
        wrapper.kill()
        wrapper.wait()
        pid = wrapper.pid
    else:
        script = 'exec 9>"$0"; flock 9 & wait; echo $!; read line'
        pid = b.ready(b.start(["sh", "-c", script, b.lock])).pids[0]
    b.ready(b.start([sys.executable, "-uISc", WITH_PID, str(pid)]))
    assert b"python" not in b.verb("status").stdout
    equal(b.verb("unlock", *["--force"] * (not IS_LEASE)).returncode, 0)
    assert not have_ended([pid])
    assert b.is_free()


@case()
def forced_job_ends_before_the_next_begins(b):
    for options in [], ["-o"]:
        wrapper = b.hold([*LONG_TTL, *options], SLOW_TO_END)
        waiter = b.successor(wrapper.pids)
        forced = b.start([LOCKSET, "unlock", "--force", "--wait", str(PATIENCE), b.lock])
        equal(line(wrapper), ["TERM"])
        equal(b.status()["holders"][0]["pid"], wrapper.pid)
        equal(forced.poll(), None)
        code = end(wrapper)
        assert code == LOST or not IS_LEASE, code
        equal((end(forced), end(waiter)), (0, 0))


@case(like_flock=True)
def stubborn_job_is_killed_and_its_successor_is_not(b):
    for options in [], ["-o"]:
        wrapper = b.hold([*options, *LONG_TTL * IS_LEASE], STUBBORN)
        waiter = b.start(b.words([], HOLD))
        b.until_waiting(1)
        code, [holder] = unlock(b, "--force", "--wait", "0.2")
        equal((code, holder["job"]), (0, "ended"))
        assert have_ended(wrapper.pids)
        equal(end(b.ready(waiter)), 0)


@case()
def stopped_holder_is_ended(b):
    wrapper = b.hold(LONG_TTL)
    for pid in wrapper.pid, *wrapper.pids:
        os.kill(pid, SIGSTOP)
    equal(b.verb("unlock", "--force").returncode, 0)
    assert have_ended(wrapper.pids)
    equal(b.run(["-w", str(PATIENCE // 2)], ["true"]).returncode, 0)


@case(KIND == "file")
def heirs_are_ended(b):
    script = "trap 'setsid sleep 600 & exit' TERM; setsid sleep 600 & echo $$ $!; wait"
    wrapper = b.hold([], ["sh", "-c", script])
    equal(b.verb("unlock", "--force", "--wait", "1").returncode, 0)
    assert have_ended(wrapper.pids)
    assert b.is_free()


def pause_unlock(b, holder, *options):
    """Starts `unlock --force`, which stops right after it has named this holder."""
    paused = ["strace", "-Dqqo", os.devnull, "-e", "trace=write", "-e", "inject=write:signal=STOP:when=1"]
    forced = b.start([*paused, LOCKSET, "unlock", "--force", *options, b.lock])
    assert f"held by {holder} " in (said := " ".join(line(forced))), said
    return forced


def resume(forced):
    forced.send_signal(SIGCONT)
    return end(forced)


@case(KIND == "file")
def heir_of_a_holder_that_ends_during_unlock_is_ended(b):
    for options, is_named in product([[], ["-F"]], [False, True]):
        # In a container, the kernel forgets who took a lock, unless that pid still names a session.
        holder = b.hold(options, ["sh", "-c", "sleep 600 & echo $!; wait"], start_new_session=False)
        forced = pause_unlock(b, holder.pid, *["--holder", str(holder.pid)] * is_named)
        holder.kill()
        holder.wait()
        equal(resume(forced), 0)
        assert have_ended(holder.pids)
        assert b.is_free()


@case(KIND == "file", needs=[ROOT, NAMESPACES])
def container_finds_that_heir_too(b):
    done = b.call([*CONTAINER, sys.executable, "-B", __file__, LOCKSET, SERVER, "ends_during_unlock"])
    assert done.returncode == 0, done


@case(KIND == "file")
def successor_that_starts_during_unlock_is_left_alone(b):
    holder = b.hold()
    forced = pause_unlock(b, holder.pid)
    equal(end(holder), 0)
    successor = b.hold()
    equal((resume(forced), end(successor)), (0, 0))


@case(KIND == "file")
def heir_that_starts_during_unlock_is_ended_or_reported(b):
    script = "exec 9>>lock; flock 9; echo $$; read line; sleep 600 & echo $!"
    holder = b.ready(b.start(["sh", "-c", script]))
    forced = pause_unlock(b, holder.pid)
    equal(end(holder), 0)
    heirs = b.ready(holder).pids
    # In a container, nothing links this orphan to the old holder.
    equal((resume(forced) == 0, b.is_free()), (have_ended(heirs),) * 2)


@case(KIND == "file")
def holder_that_shows_up_during_unlock_is_ended(b):
    holder = b.ready(b.start([sys.executable, "-uISc", OUT_OF_SIGHT]))
    forced = pause_unlock(b, "a hidden process")
    holder.stdin.close()
    b.ready(holder)
    equal(resume(forced), 0)
    assert have_ended([holder.pid])
    assert b.is_free()


@case(IS_LEASE)
def job_that_ignores_the_loss_is_reported(b):
    for options, wanted in ([], 0), (["--wait", "1"], BUSY):
        wrapper = b.hold([*LONG_TTL, "--on-lost", "ignore"])
        code, [holder] = unlock(b, "--force", *options)
        equal((code, holder["freed"], holder["job"]), (wanted, True, "running"))
        equal(end(wrapper), 0)


@case(IS_LEASE, needs=[ROOT, NAMESPACES])
def unseen_job_is_awaited_within_a_bound(b):
    wrapper = b.hold(TTL, STUBBORN)
    done = b.call([*CONTAINER, LOCKSET, "unlock", "--force", b.lock])
    assert done.returncode == 0, done
    assert have_ended(wrapper.pids)
    b.hold(LONG_TTL)
    done = b.call([*CONTAINER, LOCKSET, "unlock", "--force", b.lock])
    assert done.returncode == 0, done
    assert b"not known" in done.stdout, done


@case(KIND == "file" or HAS_PERMITS)
def one_of_several_holders_is_freed(b):
    share = ["--permits", "4"] if HAS_PERMITS else ["-s"]
    wrappers = [b.hold([*share, *LONG_TTL]) for _ in range(4)]
    if HAS_PERMITS:
        equal(b.status()["permits"], 4)
        assert b"4 of 4 permits" in b.verb("status").stdout
    ids = {holder["pid"]: holder["id"] for holder in b.status()["holders"]}
    first, second, third, last = (wrapper.pid for wrapper in wrappers)
    equal(b.verb("unlock", "--force", "--holder", "1@nowhere").returncode, BUSY)
    for name in first, f"{second}@{socket.gethostname()}", ids[third] or third:
        equal(b.verb("unlock", "--force", "--holder", str(name)).returncode, 0)
    equal([holder["pid"] for holder in b.status()["holders"]], [last])
    codes = [end(wrapper) for wrapper in wrappers]
    equal(codes, [LOST if IS_LEASE else 128 + SIGTERM] * 3 + [0])


@case(KIND == "file", needs=[ROOT, NAMESPACES])
def container_neither_locks_nor_guesses(b):
    wrapper = b.hold()
    trace = ["strace", "-f", "-o", "trace", "-e", "trace=flock"]
    done = b.call([*CONTAINER, *trace, LOCKSET, "status", "--json", b.lock])
    equal(json.loads(done.stdout)["unknown"], True)
    assert "flock(" not in (b.dir / "trace").read_text()
    for options, code in ([], BUSY), (["--force"], 77):
        equal(b.call([*CONTAINER, LOCKSET, "unlock", *options, b.lock]).returncode, code)
    equal(end(wrapper), 0)
    equal(b.call([*CONTAINER, LOCKSET, "unlock", b.lock]).returncode, 0)


@case(KIND == "sqlite")
def looking_changes_no_database(b):
    with closing(sqlite3.connect(b.dir / "locks.db")) as database:
        database.execute("CREATE TABLE own (id)")
    for _ in "without tables", "with tables":
        before = {path: path.read_bytes() for path in b.dir.iterdir()}
        equal(b.status()["held"], False)
        equal(b.call([LOCKSET, "list", server_of(b)]).returncode, 0)
        assert before == {path: path.read_bytes() for path in b.dir.iterdir()}
        assert b.is_free()


@case(KIND in ("postgres", "mysql"))
def first_look_finds_a_free_lock(b):
    server = f"{server_of(b)}{'&' if '?' in SERVER else '?'}prefix=unused_"
    assert b": free" in b.call([LOCKSET, "status", f"{server}#job"]).stdout
    done = b.call([LOCKSET, "list", server])
    equal((done.returncode, done.stdout), (0, b""))


@case(KIND == "sqlite", needs=[ROOT])
def reader_of_a_database_sees_its_locks(b):
    status = as_nobody(b, "status", b.lock)
    wrapper = b.hold(umask=0o022)
    assert f"held by {wrapper.pid} ".encode() in b.call(status).stdout, b.call(status)
    end(wrapper)
    assert b": free" in b.call(status).stdout, b.call(status)


@case()
def printed_names_mean_the_same_lock(b):
    (b.dir / "a?b#c%41, d").mkdir()
    folder = "a%3Fb%23c%2541, d"
    locks = {
        "file": ["relative", "./a?b#c%41, d/lock", "./two\nlines", "./blank ", f"file:{folder}/x"],
        "sqlite": ["sqlite:relative.db#job", f"sqlite:{folder}/x.db#job"],
        "redis": [b.lock.replace("#", "/3#"), b.lock.replace("#", "/2?prefix=a%26b&keys=plain#")],
    }.get(KIND, [])
    locks += [b.lock + end for end in ["", " a,b@c", "100%", "%2317", "%2541", "%20", "%24JOB", "%3Fa=b", "%26db=1"]]
    script = 'cd /; "$0" status --json "$LOCKSET_LOCK"; "$0" status --json env:LOCKSET_LOCK'
    # A printed name has no password, so the job takes it from a file.
    if login := re.search(":([^:/@]+)@", b.lock):
        (b.dir / "password").write_text(login[1])
        parameter = f"{'&' if '?' in SERVER else '?'}password_file=password#"
        locks = [lock.replace(login[0], "@").replace("#", parameter) for lock in locks]
    for lock in locks:
        done = b.call([LOCKSET, "run", "--json", lock, "sh", "-c", script, LOCKSET])
        events = [json.loads(line) for line in done.stderr.splitlines()]
        printed = events[0]["lock"]
        shown = [json.loads(text) for text in done.stdout.splitlines()]
        equal([(one["lock"], one["held"]) for one in shown], [(printed, True)] * 2)


@case(KIND in ("file", "sqlite"))
def missing_file_has_its_full_name(b):
    env = {**os.environ, "LOCK": b.lock.replace(f"{b.dir}/", "")}
    equal(b.call([LOCKSET, "status", "env:LOCK"], env=env).stdout.decode(), f"{b.lock}: free\n")
    equal(list(b.dir.iterdir()), [])


@case(IS_LEASE)
def list_shows_the_held_locks(b):
    prefix = b.lock.split("#")[1]
    names = [f"{prefix}/a b", f"{prefix}/c"]
    hold = lambda name: b.ready(b.start([LOCKSET, "run", f"{server_of(b)}#{name}", *HOLD]))
    pids = [hold(name).pid for name in names]
    hold(f"other-{prefix}")
    env = {**os.environ, "SERVER": server_of(b)}
    table = b.call([LOCKSET, "list", "env:SERVER", prefix], env=env).stdout.decode().splitlines()
    rows = [re.split("  +", row)[:2] for row in table]
    holders = [f"{pid} (sh) on {socket.gethostname()}" for pid in pids]
    equal(rows, [["NAME", "HOLDER"], *map(list, zip(names, holders))])
    lines = b.call([LOCKSET, "list", "--json", server_of(b), prefix]).stdout.splitlines()
    for listed, name, pid in zip(map(json.loads, lines), names, pids, strict=True):
        lock = listed["lock"] if "@" not in SERVER else f"{SERVER}#{name}"
        status = json.loads(b.call([LOCKSET, "status", "--json", lock]).stdout)
        equal((listed["name"], status["holders"][0]["pid"]), (name, pid))
    reader, writer = os.pipe()
    os.close(reader)
    piped = b.start([LOCKSET, "list", server_of(b)], stdout=writer)
    os.close(writer)
    equal((end(piped), piped.stderr.read()), (0, b""))


@case()
def wrong_arguments_point_to_the_right_verb(b):
    wrong = [(["list", b.lock], b"lockset status"), (["list"], b"SERVER"), (["list", "env:UNSET"], b"variable")]
    for words, advice in wrong + [(["status", server_of(b)], b"lockset list")] * IS_LEASE:
        done = b.call([LOCKSET, *words])
        equal((done.returncode, len(done.stderr.splitlines())), (64, 1))
        assert advice in done.stderr, done


main()
