"""Tries the forms of flock(1) with `lockset run`. `bench.py` documents the arguments."""

import json
import os
import shlex
import shutil
import time
from signal import SIGTERM

from bench import BUSY, HOLD, LOCKSET, PATIENCE, case, end, equal, eventually, line, main


def shell(b, script):
    """Starts a script in which `lock` is the tool, and $1 is the lock file."""
    return b.start(["sh", "-c", f'lock() {{ {shlex.join(b.tool)} "$@"; }}; {script}', "sh", b.lock])


def step(script):
    script.stdin.write(b"\n")
    return line(script)


def excludes_and_is_shown(b):
    holder = b.hold()
    equal(b.call(["flock", "-n", b.lock, "true"]).returncode, 1)
    equal([one["pid"] for one in b.status()["holders"]], [holder.pid])
    waiter = b.start(b.words(["-w", str(PATIENCE)], ["true"]))
    b.until_waiting(1)
    equal(end(holder), 0)
    equal(end(waiter), 0)


@case(like_flock=True)
def script_locks_itself(b):
    b.lock = str(b.dir / "job")
    again = f'[ "$LOCKED" = "$0" ] || LOCKED=$0 exec {shlex.join(b.tool)} -e "$0" "$0" "$@"'
    # Another process writes the script. A child of this one could inherit the open file.
    b.call(["sh", "-c", "cat >job; chmod +x job"], input=f"#!/bin/sh\n{again}\necho $$; read x; exit $1".encode())
    first = b.ready(b.start([b.lock, "3"]))
    # A waiter gets the lock through a second descriptor.
    second = b.start([b.lock, "4"])
    b.until_waiting(1)
    equal(end(first), 3)
    equal(end(b.ready(second)), 4)


@case(like_flock=True)
def running_program_is_locked(b):
    b.lock = str(b.dir / "sh")
    b.call(["cp", shutil.which("sh"), b.lock])
    b.ready(b.start([b.lock, *HOLD[1:]]))
    excludes_and_is_shown(b)


@case(like_flock=True)
def read_only_file_is_locked(b):
    (b.dir / "lock").touch(0o444)
    excludes_and_is_shown(b)


@case(like_flock=True)
def directory_is_locked(b):
    b.lock = f"{b.dir}/"
    excludes_and_is_shown(b)


@case(like_flock=True)
def link_locks_its_target(b):
    os.symlink("target", b.lock)
    excludes_and_is_shown(b)
    b.hold()
    b.lock = str(b.dir / "target")
    assert not b.is_free()


@case(like_flock=True)
def terminal_is_locked(b):
    ends = os.openpty()
    b.lock = os.ttyname(ends[1])
    excludes_and_is_shown(b)


@case()
def url_names_a_directory(b):
    b.ready(b.start([LOCKSET, "run", f"file:{b.dir}", *HOLD]))
    equal(b.call(["flock", "-n", b.dir, "true"]).returncode, 1)


@case(like_flock=True)
def descriptor_keeps_its_lock(b):
    steps = "; read x; ".join(f"{one}; echo $?" for one in ("lock -n -n 9", "lock -s 9", "lock -u 9"))
    script = shell(b, f'exec 9>>"$1"; {steps}; read x')
    equal(line(script), ["0"])
    equal(b.run(["-n", "-s"], ["true"]).returncode, BUSY)
    assert b.status()["held"]
    equal(step(script), ["0"])
    equal(b.run(["-n", "-s"], ["true"]).returncode, 0)
    assert not b.is_free()
    equal(step(script), ["0"])
    assert b.is_free()


@case(like_flock=True)
def descriptor_waits(b):
    holder = b.hold()
    began = time.monotonic()
    script = shell(b, 'exec 9<"$1"; lock -n 9; a=$?; lock -w .3 -E 7 9; echo $a $?; lock 9; echo $?; read x')
    equal(line(script), [str(BUSY), "7"])
    assert time.monotonic() - began > 0.3
    b.until_waiting(1)
    end(holder)
    equal(line(script), ["0"])
    assert not b.is_free()


@case()
def descriptor_is_never_skipped_with_success(b):
    b.hold()
    script = shell(b, 'exec 9>>"$1"; lock -n --skip-ok 9; a=$?; lock -n -E 0 9; echo $a $?')
    equal(line(script), ["64", "0"])


@case()
def closed_stream_is_not_locked(b):
    script = shell(b, ': >"$1"; lock 0 <&-; a=$?; lock 1 >&-; b=$?; lock 0 <"$1"; echo $a $b $?')
    equal(line(script), ["64", "64", "0"])


@case()
def busy_descriptor_names_the_holder(b):
    holder = b.hold()
    event = json.loads(shell(b, 'lock -n --json 9 9<"$1"').stderr.read())
    equal(event["lock"], b.lock)
    equal(event["status"]["holders"][0]["pid"], holder.pid)


@case()
def lock_of_an_inherited_descriptor_is_not_awaited(b):
    for inner in 'lock "$1" true', 'lock 8 8<"$1"':
        script = shell(b, f'exec 9>>"$1"; lock 9; {inner}')
        equal(script.wait(PATIENCE), 64)
        assert b"descriptor 9" in script.stderr.read()


@case(like_flock=True)
def no_fork_becomes_the_command(b):
    first = b.hold(["-F"])
    equal(first.pids, [first.pid])
    second = b.start(b.words(["--no-fork"], HOLD))
    b.until_waiting(1)
    first.terminate()
    equal(first.wait(PATIENCE), -SIGTERM)
    equal(b.ready(second).pids, [second.pid])
    assert not b.is_free()
    end(second)
    eventually("the lock is free", b.is_free)


@case()
def network_file_system_needs_an_option(b):
    # strace replaces the type of each file system by that of NFS.
    on_nfs = ["strace", "-fqqo", os.devnull, "-e", "inject=fstatfs:poke_exit=@arg2=6969000000000000", LOCKSET]
    done = b.call([*on_nfs, "run", b.lock, "true"])
    equal(done.returncode, 64)
    assert b"add --network-fs" in done.stderr, done
    b.ready(b.start([*on_nfs, "run", "--network-fs", b.lock, *HOLD]))
    assert not b.is_free()
    done = b.call([*on_nfs, "status", b.lock])
    assert b"held by" in done.stdout, done
    assert b"other machines" in done.stderr, done
    equal(b.call([*on_nfs, "unlock", b.lock]).returncode, BUSY)


@case()
def file_that_exists_is_no_slip(b):
    for name in "localhost", "10.0.0.5", "null", "BACKUP_SERVER", "a%b%c.lock", "Outer$Inner.lock", "LOCK":
        (b.dir / name).touch()
        done = b.call([LOCKSET, "run", name, "flock", "-nE", "9", name, "true"])
        equal((done.returncode, done.stderr), (9, b""))


main()
