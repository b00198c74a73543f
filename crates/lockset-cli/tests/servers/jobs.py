"""Tries whether a lock outlasts the whole job, and how signals and the terminal reach the job.

`bench.py` documents the arguments. The cases for containers need unshare(1), and either root or
user namespaces. Only root runs su(1), runuser(1) and setpriv(1). For other users, `setsid -fw`
takes the place of the first two.
"""

import ctypes
import json
import os
import re
import shlex
import sys
from contextlib import suppress
from pathlib import Path
from signal import SIGCONT, SIGHUP, SIGINT, SIGKILL, SIGQUIT, SIGSTOP, SIGTERM, SIGUSR1, SIGUSR2

from bench import BUSY, HOLD, KIND, LISTEN, LOCKSET, LONG_TTL, LOST, PATIENCE, STUBBORN, TTL
from bench import CONTAINER, IS_ROOT, NAMESPACES, ROOT, UNSHARE
from bench import Terminal, case, end, equal, eventually, have_ended, line, main, state

HAS_LEASE = KIND != "file"
# A shell gives its background jobs /dev/null as stdin, so they read descriptor 7 instead.
KEEP_STDIN = "exec 7<&0"
# Prints its id. After TERM, it says so, and ends when stdin is closed.
WORKER = [sys.executable, "-uISc", """
import os, signal as s
s.pthread_sigmask(s.SIG_BLOCK, {s.SIGTERM})
print(os.getpid())
s.sigwait({s.SIGTERM})
print("TERM")
os.read(7, 1)
"""]
ASK = ["sh", "-c", 'echo pid-$$.; echo "got-$(head -n 1 /dev/tty)"']
PTRACE_SEIZE = 0x4206


def script(text):
    return ["sh", "-c", f"{KEEP_STDIN}; {text}"]


def escapes(command):
    """Returns scripts that run `command` outside their group, session or environment."""
    words = shlex.join(command)
    users = [f"su -s /bin/sh nobody -c {shlex.quote(words)}", f"runuser -u root -- {words}"]
    others = [f"timeout 600 {words}", f"env -i setsid {words}"]
    others.append(f"(env -i setsid {words} &); sleep 600")
    return others + (users if IS_ROOT else [f"setsid -fw {words}"])


def children(pid):
    found = []
    for other in filter(str.isdigit, os.listdir("/proc")):
        # That process may end at any moment.
        with suppress(OSError):
            if f"\nPPid:\t{pid}\n" in Path(f"/proc/{other}/status").read_text():
                found.append(int(other))
    return found


def lead(b, options, command):
    return b.start(["env", "--default-signal", LOCKSET, "lead", *options, b.lock, *command])


def has_handled(pid):
    """Returns whether a process has received all signals that were sent to it."""
    return "ShdPnd:\t0000000000000000" in Path(f"/proc/{pid}/status").read_text()


@case()
def worker_ends_before_the_lock_however_its_script_ends(b):
    for trap in ":", "trap 'exit 143' TERM", "trap 'exit 0' TERM":
        for mover in "", "env -i setsid":
            # With -o, the worker has no lock file of its own.
            wrapper = b.hold(["-o"], script(f"{trap}; {mover} {shlex.join(WORKER)} & wait"))
            wrapper.terminate()
            equal(line(wrapper), ["TERM"])
            assert not b.is_free()
            assert wrapper.poll() is None
            equal(end(wrapper), 0 if "0" in trap else 143)
            assert have_ended(wrapper.pids)


@case()
def signal_ends_a_stopped_job(b):
    for signal in SIGTERM, SIGHUP, SIGINT, SIGQUIT:
        wrapper = b.ready(b.start(["env", "--default-signal", *b.words([], HOLD)]))
        os.kill(wrapper.pids[0], SIGSTOP)
        eventually("the command is stopped", lambda: state(wrapper.pids[0]) == "T")
        wrapper.send_signal(signal)
        equal(wrapper.wait(PATIENCE), 128 + signal)
        assert b.is_free()


@case(HAS_LEASE)
def shutdown_outlasts_the_ttl(b):
    wrapper = b.hold(["--ttl", "6"], script(f"{shlex.join(WORKER)}; exit"))
    wrapper.terminate()
    equal(line(wrapper), ["TERM"])
    assert b"--kill-after limits this wait" in wrapper.stderr.readline()
    assert not have_ended(wrapper.pids)
    assert not b.is_free()
    equal(end(wrapper), 143)


@case(HAS_LEASE)
def shutdown_is_killed_if_the_lease_is_lost(b):
    wrapper = b.hold([*TTL, "-k", "600"], script(f"setsid {shlex.join(WORKER)} & wait"))
    wrapper.terminate()
    equal(line(wrapper), ["TERM"])
    b.verb("unlock", "--force")
    equal(wrapper.wait(PATIENCE), LOST)
    assert have_ended(wrapper.pids)


@case()
def kill_after_reaches_the_whole_job(b):
    for options in [], ["--on-lost", "ignore"]:
        text = f"trap 'exit 3' TERM; env -i setsid {shlex.join(STUBBORN)} & wait"
        wrapper = b.hold(["-k", "1", *options], script(text))
        wrapper.terminate()
        assert wrapper.wait(PATIENCE) in (3, 128 + SIGKILL)
        assert have_ended(wrapper.pids)


@case(HAS_LEASE)
def killed_wrapper_takes_escaped_processes_along(b):
    for text in escapes(STUBBORN):
        wrapper = b.hold(LONG_TTL, script(f"{text}; exit"))
        wrapper.kill()
        wrapper.wait()
        eventually(f"all have ended: {text}", lambda: have_ended(wrapper.pids))
        b.verb("unlock")


def hold_escaped(b):
    """Starts a wrapper whose job uses all ways to escape at once."""
    texts = escapes(STUBBORN)
    wrapper = b.start(b.words(TTL, script("".join(f"({text}) & " for text in texts) + "wait")))
    return wrapper, [pid for _ in texts for pid in b.ready(wrapper).pids]


@case(HAS_LEASE)
def escaped_processes_of_a_paused_wrapper_end_before_the_lease(b):
    wrapper, pids = hold_escaped(b)
    waiter = b.successor(pids)
    wrapper.send_signal(SIGSTOP)
    equal(end(waiter), 0)
    wrapper.send_signal(SIGCONT)
    equal(end(wrapper), LOST)


@case(HAS_LEASE)
def escaped_processes_end_after_a_loss(b):
    wrapper, pids = hold_escaped(b)
    b.verb("unlock", "--force")
    equal(wrapper.wait(PATIENCE), LOST)
    assert have_ended(pids)


@case(HAS_LEASE, needs=[ROOT])
def process_that_cannot_be_killed_is_named_and_awaited(b):
    other_user = ["setpriv", "--reuid=65534", *HOLD]
    for command in other_user, script(f"{shlex.join(other_user)}; exit"):
        words = b.words([*TTL, "-k", "0.1"], command)
        powerless = ["setpriv", "--bounding-set=-kill"]
        wrapper = b.ready(b.start([*powerless, *words]))
        equal(b.call([*powerless, LOCKSET, "unlock", "--force", b.lock]).returncode, BUSY)
        assert f"KILL has not ended {wrapper.pids[0]} (sh)".encode() in wrapper.stderr.readline()
        assert wrapper.poll() is None
        equal(end(wrapper), LOST)


@case(HAS_LEASE)
def job_of_a_killed_guard_ends_before_the_lease(b):
    wrapper = b.hold([], script(f"setsid {shlex.join(WORKER)} & wait"))
    os.kill(*children(wrapper.pid), SIGKILL)
    equal(line(wrapper), ["TERM"])
    assert not b.is_free()
    equal(end(wrapper), 128 + SIGKILL)


@case(KIND == "sqlite")
def command_ends_with_a_guard_that_is_killed_during_its_start(b):
    # strace holds the new process up just before it ties itself to the guard.
    slowly = ["strace", "-fqq", "-e", "trace=prctl", "-e", "inject=prctl:delay_enter=1s"]
    tracer, said = b.start([*slowly, *b.words(LONG_TTL, HOLD)]), b""
    while not (found := re.search(rb"(\d+)\] prctl\(PR_SET_PDEATHSIG", said)):
        said += (more := tracer.stderr.read(4096))
        assert more, said
    b.pids.append(command := int(found[1]))
    parent = lambda pid: int(re.search(r"PPid:\t(\d+)", Path(f"/proc/{pid}/status").read_text())[1])
    guard = parent(command)
    # A wrapper that lives on would adopt the process, and take it along.
    for pid in parent(guard), guard:
        os.kill(pid, SIGKILL)
    eventually("the command has ended", lambda: have_ended([command]))


@case(HAS_LEASE)
def lease_waits_for_a_background_worker(b):
    worker = "sh -c 'echo $$; exec cat <&7 >/dev/null 2>&1' &"
    as_under_su = f"setsid -fw sh -c {shlex.quote(worker)}"
    for text in worker, "setsid sh -c 'echo $$; exec cat' <&7 &", as_under_su:
        words = b.words(["--json"], script(f"{text}\nexit 5"))
        wrapper = b.ready(b.start(["env", "--default-signal", *words]))
        events = (json.loads(text) for text in wrapper.stderr)
        event = next(event for event in events if event["event"] == "lingering")
        assert f"{wrapper.pids[0]} (" in event["message"], event
        assert not b.is_free()
        equal(end(wrapper), 5)


@case(HAS_LEASE)
def background_worker_gets_the_signals_of_its_script(b):
    wrapper = b.hold([], script(f"{shlex.join(LISTEN)} &"))
    assert b"with -o" in wrapper.stderr.readline()
    for signal in SIGHUP, SIGUSR1, SIGTERM, SIGUSR2, SIGUSR2:
        wrapper.send_signal(signal)
        equal(line(wrapper)[0], signal.name)
    equal(end(wrapper), 128 + SIGTERM)


@case(HAS_LEASE)
def signal_that_ends_a_background_worker_is_no_success(b):
    once = ["once", "--every", "366d", "--retry", "9"]
    for verb in ["run"], once:
        for signal in SIGTERM, SIGINT, SIGHUP:
            words = [LOCKSET, *verb, b.lock, *script("sleep 600 & echo $$ $!")]
            wrapper = b.ready(b.start(["env", "--default-signal", *words]))
            eventually("the command has ended", lambda: have_ended(wrapper.pids[:1]))
            wrapper.send_signal(signal)
            equal(wrapper.wait(PATIENCE), 128 + signal)
    equal([(slot["result"], slot["attempt"]) for slot in b.status()["slots"]], [("failed", 3)])


def end_unreaped(wrapper, command):
    """Ends a command that reads stdin. Its guard can reap it only after the caller's `waitpid`."""
    equal(ctypes.CDLL(None).ptrace(PTRACE_SEIZE, command, None, None), 0)
    wrapper.stdin.close()
    eventually("the command has ended", lambda: have_ended([command]))


@case(KIND == "sqlite")
def signal_is_no_success_if_the_guard_reaps_the_command_meanwhile(b):
    # strace holds the wrapper up after each kill(2), also after one that only looks for a process.
    slowly = ["strace", "-qq", "-e", "trace=kill", "-e", "inject=kill:delay_exit=300ms"]
    words = b.words(LONG_TTL, script("sleep 600 & echo $$ $!; read line; exit 0"))
    tracer, said = b.ready(b.start([*slowly, *words])), b""
    end_unreaped(tracer, command := tracer.pids[0])
    os.kill(*children(tracer.pid), SIGTERM)
    while not re.search(rf"kill\(({command}, 0|-{command}, SIGTERM)\) +=".encode(), said):
        said += (more := tracer.stderr.read(4096))
        assert more, said
    os.waitpid(command, 0)
    equal(tracer.wait(PATIENCE), 128 + SIGTERM)


@case(KIND == "sqlite")
def signal_is_no_success_if_the_command_ends_just_before_it_is_forwarded(b):
    for signal in SIGTERM, SIGHUP, SIGUSR1:
        # The worker has a group of its own, so a signal for the command misses it.
        text = "echo $$; setsid sh -c 'echo $$; exec sleep 600' & read line; exit 0"
        wrapper = b.ready(b.start(["env", "--default-signal", *b.words(LONG_TTL, script(text))]))
        [command] = wrapper.pids
        b.ready(wrapper)
        # A shell blocks all signals while it starts a process.
        eventually("the command reads", lambda: state(command) == "S")
        # strace stops the wrapper when it has seen the command alive for the last time. The first
        # of these reads belongs to the search for the job's processes.
        stop = ["-P", f"/proc/{command}/stat", "-e", "trace=close", "-e", "inject=close:signal=STOP:when=2"]
        tracer = b.start(["strace", *stop, "-p", str(wrapper.pid)])
        assert b"attached" in tracer.stderr.readline()
        wrapper.send_signal(signal)
        assert any(b"stopped by SIGSTOP" in said for said in tracer.stderr)
        wrapper.stdin.close()
        eventually("the command has ended", lambda: have_ended([command]))
        wrapper.send_signal(SIGCONT)
        equal(wrapper.wait(PATIENCE), 128 + signal)
        assert have_ended(wrapper.pids)


@case()
def command_that_awaits_a_signal_decides_the_code(b):
    waits = "import os, signal as s; s.pthread_sigmask(s.SIG_BLOCK, {15}); print(os.getpid()); s.sigwait({15}); os._exit(0)"
    for _ in range(5):
        wrapper = b.hold([], script(f"sleep 600 & exec {shlex.join([sys.executable, '-uISc', waits])}"))
        eventually("the command waits", lambda: state(wrapper.pids[0]) == "S")
        wrapper.terminate()
        equal(wrapper.wait(PATIENCE), 0)


@case(KIND == "sqlite")
def background_worker_gets_signals_before_the_guard_reports_the_end(b):
    text = f"echo $$; setsid {shlex.join(LISTEN)} & read line; exit 0"
    wrapper = b.hold(LONG_TTL, script(text))
    [command] = wrapper.pids
    end_unreaped(b.ready(wrapper), command)
    for signal in SIGHUP, SIGUSR1, SIGTERM, SIGUSR2, SIGUSR2:
        wrapper.send_signal(signal)
        equal(line(wrapper)[0], signal.name)
    os.waitpid(command, 0)
    equal(wrapper.wait(PATIENCE), 128 + SIGTERM)


@case()
def passwords_leave_the_list_of_processes(b):
    lock = b.lock.replace("redis://", "redis://default:hush@") if KIND == "redis" else b.lock
    secrets = ["postgres://app:hush@db/shop", "--password=hush"]
    job = ["sh", "-c", 'echo $$; echo "$@"; read line; exit 0', "sh", *secrets]
    holder = b.ready(b.start([LOCKSET, "run", lock, *job]))
    equal(line(holder), secrets)
    waiter = b.start([LOCKSET, "lead", lock, "true", *secrets])
    b.until_waiting(1)
    watcher = b.start([LOCKSET, "status", "--watch", lock])
    assert line(watcher)
    for pid in {holder.pid, *children(holder.pid), waiter.pid, watcher.pid} - set(holder.pids):
        shown = Path(f"/proc/{pid}/cmdline").read_text()
        assert "lockset" in shown, shown
        assert not any(secret in shown for secret in ("hush", *re.findall(r":([^:/@]+@)", lock))), shown


@case()
def daemons_are_left_alone_after_a_normal_end(b):
    for options, mover in (["-o"], ""), ([], "setsid"):
        wrapper = b.hold(options, script(f"{mover} sleep 600 >/dev/null 2>&1 & echo $!"))
        equal(end(wrapper), 0)
        assert not have_ended(wrapper.pids)
        equal(b.is_free(), HAS_LEASE or options == ["-o"])


@case()
def processes_from_before_the_wrapper_are_left_alone(b):
    words = shlex.join(b.words([], HOLD))
    wrapper = b.ready(b.start(["sh", "-c", f"sleep 600 & echo $!; exec {words}"]))
    strangers = wrapper.pids
    b.ready(wrapper).terminate()
    equal(wrapper.wait(PATIENCE), 128 + SIGTERM)
    assert not have_ended(strangers)


@case()
def signals_to_the_jobs_group_spare_its_caller(b):
    terminal = Terminal(b)
    # Without the terminal as its stdin, the job does not get the terminal.
    for stdin in "", "</dev/null":
        for signal, group in (SIGTERM, "0"), (SIGTERM, "-$$"), (SIGINT, "0"), (SIGHUP, "0"):
            words = shlex.join(b.words([], ["bash", "-c", f"kill -{signal:d} -- {group}"]))
            caller = ["sh", "-c", f"{words} {stdin}; echo code-$?"]
            assert f"code-{128 + signal}" in terminal.type(shlex.join(caller) + "\n", r"[\s\S]*?ready> ")[0]
            equal(b.call(caller).stdout.decode(), f"code-{128 + signal}\n")


@case()
def ctrl_c_reaches_the_caller_of_a_job_that_has_the_terminal(b):
    job = ["sh", "-c", "trap 'exit 3' INT; echo pid-$$.; while :; do sleep 0.1; done"]
    terminal = Terminal(b)
    for command in job, [LOCKSET, "run", "inner.lock", *job]:
        text = f"trap 'echo interrupted' INT; {shlex.join(b.words([], command))}; echo code-$?"
        b.pids.append(int(terminal.type(shlex.join(["sh", "-c", text]) + "\n", r"pid-(\d+)\.")[1]))
        terminal.type("\x03", r"interrupted\s+code-3")


@case()
def term_to_the_wrappers_children_ends_the_job(b):
    wrapper = b.hold()
    for child in children(wrapper.pid):
        b.call(["sh", "-c", f"kill {child}"])
    equal(wrapper.wait(PATIENCE), 128 + SIGTERM)


@case()
def signal_to_the_parent_reaches_the_wrapper(b):
    equal(b.run([], ["sh", "-c", "kill $PPID; exec sleep 600"]).returncode, 128 + SIGTERM)


@case()
def nested_wrappers_forward_once(b):
    inner = [LOCKSET, "run", f"sqlite:{b.dir}/inner.db#job", "--", *LISTEN]
    for command, code in (inner, 0), (script(f"{shlex.join(inner)}; exit"), 128 + SIGTERM):
        wrapper = b.hold([], command)
        wrapper.terminate()
        equal(line(wrapper)[0], "SIGTERM")
        assert not b.is_free()
        for _ in range(2):
            os.kill(wrapper.pids[0], SIGUSR2)
            equal(line(wrapper)[0], "SIGUSR2")
        equal(end(wrapper), code)


@case(HAS_LEASE)
def leader_that_survives_int_and_quit_leads_again(b):
    leader = b.ready(lead(b, TTL, LISTEN))
    for signal in SIGINT, SIGQUIT:
        leader.send_signal(signal)
        equal(line(leader)[0], signal.name)
    b.verb("unlock", "--force")
    equal(line(leader)[0], "SIGTERM")
    b.ready(leader)


@case(HAS_LEASE)
def int_that_ends_a_script_ends_its_worker(b):
    words = b.words([], script(f"trap 'exit 130' INT; {shlex.join(WORKER)} & wait"))
    wrapper = b.ready(b.start(["env", "--default-signal", *words]))
    wrapper.send_signal(SIGINT)
    equal(line(wrapper), ["TERM"])
    equal(end(wrapper), 130)


@case()
def standby_survives_a_reload(b):
    holder = b.hold()
    standby = lead(b, [], HOLD)
    b.until_waiting(1)
    for signal in SIGHUP, SIGUSR1, SIGUSR2:
        standby.send_signal(signal)
    end(holder)
    equal(end(b.ready(standby)), 0)


@case(KIND == "file")
def standby_survives_a_reload_while_it_retries(b):
    standby = b.start([LOCKSET, "lead", f"redis+unix://{b.dir}/absent.sock#job", "true"])
    assert b"trying again" in standby.stderr.readline()
    for signal in SIGHUP, SIGUSR1, SIGUSR2:
        standby.send_signal(signal)
    eventually("the signals have arrived", lambda: has_handled(standby.pid))
    standby.terminate()
    equal(standby.wait(PATIENCE), 128 + SIGTERM)


@case()
def standby_ends_with_its_terminal(b):
    b.hold()
    for prefix in "", "exec ":
        terminal = Terminal(b)
        terminal.type(f"{prefix}{shlex.join([LOCKSET, 'lead', b.lock, 'true'])}\n", "")
        b.until_waiting(1)
        os.close(terminal.master)
        b.until_waiting(0)


@case(needs=[NAMESPACES])
def first_process_reaps_orphans(b):
    text = "id=$(sleep 0.1 >/dev/null & echo $!); while [ -e /proc/$id ]; do sleep 0.02; done"
    equal(b.call([*CONTAINER, *b.words([], ["sh", "-c", text])]).returncode, 0)


@case(needs=[NAMESPACES])
def first_process_reaps_and_obeys_term_as_a_standby(b):
    b.hold()
    words = shlex.join([LOCKSET, "lead", "-v", b.lock, "true"])
    container = b.start([*CONTAINER, "sh", "-c", f"{KEEP_STDIN}; cat <&7 & exec {words}"])
    b.until_waiting(1)
    [standby] = children(container.pid)
    container.stdin.close()
    eventually("the child is reaped", lambda: not children(standby))
    os.kill(standby, SIGTERM)
    equal(container.wait(PATIENCE), 128 + SIGTERM)


# Leases in SQLite need /proc for another reason.
@case(KIND != "sqlite", needs=[NAMESPACES])
def job_runs_without_proc(b):
    words = shlex.join(b.words([], script(f"trap 'exit 3' TERM; {shlex.join(WORKER)} & wait")))
    hidden = f"mount -t tmpfs none /proc && exec {words}"
    wrapper = b.ready(b.start([*UNSHARE, "--mount", "sh", "-c", hidden]))
    wrapper.terminate()
    equal(line(wrapper), ["TERM"])
    assert not b.is_free()
    equal(end(wrapper), 3)


@case()
def signal_settings_are_those_of_flock(b):
    show = ["grep", "-E", "^Sig(Blk|Ign)", "/proc/self/status"]
    some = "PIPE,CHLD,WINCH,TERM,TTIN,RTMIN+3"
    partial = f"--ignore-signal={some}", f"--block-signal={some}"
    for setting in "--default-signal", "--ignore-signal", *partial:
        wanted = b.call(["env", setting, "flock", b.dir / "other", *show]).stdout
        assert b"SigIgn" in wanted
        equal(b.call(["env", setting, *b.words([], show)]).stdout, wanted)


@case(KIND == "file", like_flock=True)
def kill_and_stop_to_the_group_reach_the_job(b):
    wrapper = b.hold([], STUBBORN)
    for signal, wanted in (SIGSTOP, "T"), (SIGCONT, "S"), (SIGKILL, "Z"):
        os.killpg(wrapper.pid, signal)
        eventually(signal.name, lambda: all(state(pid) == wanted for pid in wrapper.pids))
    eventually("the lock is free", b.is_free)


@case(like_flock=True)
def prompts_work(b):
    terminal = Terminal(b)
    plain = shlex.join(b.words([], ASK))
    timed = shlex.join(b.words([], ["timeout", "--foreground", "600", *ASK]))
    texts = timed, f"true | {timed} | cat", f"{plain} & wait"
    in_scripts = [shlex.join(["sh", "-c", f"{text}; :"]) for text in texts]
    for typed in f"x=$({plain} >&2)", timed, f"{timed} | cat", f"timeout 600 {plain}", *in_scripts:
        b.pids.append(int(terminal.type(typed + "\n", r"pid-(\d+)\.")[1]))
        terminal.type("secret\n", r"got-secret[^>]*ready> ")


@case(like_flock=True)
def prompt_that_cannot_wait_for_the_terminal_works_in_a_script(b):
    words = shlex.join(b.words([], ["openssl", "passwd", "-1", "-noverify"]))
    terminal = Terminal(b)
    for output in "", ">hash":
        terminal.type(shlex.join(["sh", "-c", f"{words} {output}; echo code-$?"]) + "\n", "Password")
        equal(terminal.type("secret\n", r"code-(\d+)\s")[1], "0")


@case(like_flock=True)
def prompt_that_cannot_wait_for_the_terminal_works_between_two_files(b):
    words = shlex.join(b.words([], ["openssl", "enc", "-aes-128-cbc", "-pbkdf2"]))
    terminal = Terminal(b)
    terminal.type(f"{words} </dev/null >out; echo code-$?\n", "password")
    terminal.type("secret\n", "Verifying|bad password")
    equal(terminal.type("secret\n", r"code-(\d+)\s")[1], "0")


@case(like_flock=True)
def prompt_works_after_bg_and_fg(b):
    os.mkfifo(b.dir / "go")
    command = ["sh", "-c", "echo pid-$$.; read go <go; read word; echo got-$word"]
    timed = ["timeout", "--foreground", "600", *command]
    words = shlex.join(b.words(LONG_TTL * ("run" in b.tool), timed))
    terminal = Terminal(b)
    b.pids.append(pid := int(terminal.type(words + "\n", r"pid-(\d+)\.")[1]))
    terminal.type("\x1a", "Stopped")
    terminal.type("bg\n", "&")
    eventually("the command goes on", lambda: state(pid) == "S")
    terminal.type("fg\n", "timeout")
    shell = b.pids[0]
    eventually("the shell waits", lambda: os.tcgetpgrp(terminal.master) != shell)
    (b.dir / "go").write_text("\n")
    terminal.type("secret\n", "got-secret")


@case(like_flock=True)
def neighbour_in_a_pipeline_keeps_the_terminal(b):
    words = shlex.join(b.words([], ["sh", "-c", "echo first; exec yes"]))
    terminal = Terminal(b)
    terminal.type(f"x=$({words} | {{ read first; {shlex.join(ASK)} >&2; }})\n", "pid-")
    terminal.type("secret\n", "got-secret")


@case()
def signals_arrive_once_on_a_terminal(b):
    (b.dir / "listen.py").write_text(LISTEN[-1])
    words = shlex.join(b.words([], [sys.executable, "-uIS", "listen.py"]))
    terminal = Terminal(b)
    typed = shlex.join(["sh", "-c", f"trap : HUP INT TERM USR1; {words}; :"])
    command = int(terminal.type(typed + "\n", r"(\d+)\r\n")[1])
    b.pids.append(command)
    wrapper = b.status()["holders"][0]["pid"]

    def arrives_once(signal):
        equal(terminal.type("", r"SIG\w+(?= )")[0], signal.name)
        eventually("the wrapper has it", lambda: has_handled(wrapper))
        # The wrapper forwards this after any second copy.
        os.kill(wrapper, SIGQUIT)
        equal(terminal.type("", r"SIG\w+(?= )")[0], "SIGQUIT")

    terminal.type("\x03", "")
    arrives_once(SIGINT)
    for signal in SIGHUP, SIGINT, SIGUSR1, SIGTERM:
        os.killpg(os.getpgid(wrapper), signal)
        arrives_once(signal)
        os.kill(wrapper, signal)
        arrives_once(signal)


@case()
def ctrl_z_stops_a_command_that_stops_itself(b):
    ask = "echo pid-$$.; until read word; do :; done; echo got-$word"
    command = ["sh", "-c", f"trap 'kill -STOP $$' TSTP; {ask}"]
    terminal = Terminal(b)
    words = shlex.join(b.words(LONG_TTL, command))
    for typed in words, f"{words} | cat":
        b.pids.append(pid := int(terminal.type(typed + "\n", r"pid-(\d+)\.")[1]))
        eventually("the command reads", lambda: state(pid) == "S")
        terminal.type("\x1a", "Stopped")
        terminal.type("fg\nhello\n", "got-hello[^>]*ready> ")


@case(HAS_LEASE)
def job_in_a_script_on_a_terminal_ends_without_the_script(b):
    words = shlex.join(b.words(LONG_TTL, ["sh", "-c", "sleep 600 & echo pid-$!.; wait"]))
    terminal = Terminal(b)
    for signal in SIGTERM, SIGKILL:
        typed = shlex.join(["sh", "-c", f"{words}; echo code-$?"])
        worker = int(terminal.type(typed + "\n", r"pid-(\d+)\.")[1])
        b.pids.append(worker)
        os.kill(b.status()["holders"][0]["pid"], signal)
        terminal.type("", f"code-{128 + signal}")
        eventually("the worker has ended", lambda: have_ended([worker]))


main()
