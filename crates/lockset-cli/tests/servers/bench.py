"""What the scripts that try the command share. Each of them is called like this:

    SCRIPT LOCKSET SERVER [NAME...]    its cases, or those whose names contain a NAME

SERVER is `file`, `sqlite`, or the URL of a server without a lock's name. For `file`, the cases that
are marked `like_flock` also run with flock(1), and have to pass there, too.

A case that needs root or namespaces is reported as not run if the system lacks them.
"""

import json
import os
import pty
import re
import select
import shutil
import signal
import socket
import sqlite3
import sys
import tempfile
import threading
import time
import traceback
from collections.abc import Callable, Collection
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import cache
from pathlib import Path
from signal import SIGKILL
from subprocess import PIPE, Popen, run

LOCKSET, SERVER, *WORDS = sys.argv[1:]
LOCKSET = os.path.abspath(LOCKSET)
KIND = SERVER.split(":")[0]
BUSY, LOST = 75, 79
# Only a real failure takes this many seconds, even on a busy machine.
PATIENCE = 60
# Short enough to wait for its end, and long enough to be renewed in time on a busy machine.
TTL = ["--ttl", "9"]
# So long that a case fails if it has to wait for the lease's end. The ZooKeeper of the tests allows
# sessions of two minutes at most, and a session lasts a third longer than its lease.
LONG_TTL = ["--ttl", "85" if KIND == "zk" else "3600"]

# Commands. Each prints one or two process ids when it is ready.
HOLD = ["sh", "-c", "echo $$; read line; exit 0"]
STUBBORN = ["sh", "-c", "trap '' TERM; sleep 600 & echo $$ $!; wait"]
# This one then prints each signal and its sender, and ends at the second USR2.
LISTEN = [sys.executable, "-uISc", """
import os, signal as s
all, left = {s.SIGHUP, s.SIGINT, s.SIGQUIT, s.SIGTERM, s.SIGUSR1, s.SIGUSR2, s.SIGWINCH}, 2
s.pthread_sigmask(s.SIG_BLOCK, all)
print(os.getpid())
while left:
    got = s.sigwaitinfo(all)
    print(s.Signals(got.si_signo).name, got.si_pid)
    left -= got.si_signo == s.SIGUSR2
"""]

IS_ROOT = os.geteuid() == 0
UNSHARE = ["unshare"] if IS_ROOT else ["unshare", "--map-root-user"]
CONTAINER = [*UNSHARE, "--pid", "--fork", "--mount-proc", "--kill-child"]
# What a case may need of the system.
ROOT, NAMESPACES = "root", "namespaces"

CASES = []


def forget_the_caller() -> None:
    """Gives all commands the same signals and variables, whatever has started this script."""
    # A command inherits an ignored signal, as under nohup(1), but not a handler. So with a handler
    # that does nothing, this script still survives the signal. Python itself restores the last two.
    for number in signal.valid_signals() - {signal.SIGPIPE, signal.SIGXFSZ}:
        if signal.getsignal(number) == signal.SIG_IGN:
            signal.signal(number, lambda *_: None)
    signal.pthread_sigmask(signal.SIG_SETMASK, [])
    for name in list(os.environ):
        if name.startswith(("PG", "MYSQL", "MARIADB", "REDISCLI", "LOCKSET_", "LC_")):
            del os.environ[name]
    path = os.environ.get("PATH", os.defpath)
    # This folder has none of the files that the clients of databases read from a home.
    home = str(Path(__file__).resolve().parent)
    os.environ.update(PATH=f"{path}:/usr/sbin", HOME=home, LC_ALL="C.UTF-8")
    os.environ["SHELL"] = shutil.which("bash") or "/bin/sh"


forget_the_caller()


def case(where: bool = True, like_flock: bool = False, needs: Collection[str] = ()) -> Callable:
    def add(function):
        tools = [[LOCKSET, "run"]] + [["flock", "-E", str(BUSY)]] * (like_flock and KIND == "file")
        CASES.extend((function, tool, needs) for tool in tools if where)
    return add


@cache
def system_has(need: str) -> bool:
    if need == ROOT:
        return IS_ROOT
    return bool(shutil.which("unshare")) and not run([*CONTAINER, "true"], stderr=PIPE).returncode


def eventually(what, happened):
    end = time.monotonic() + PATIENCE
    while not happened():
        assert time.monotonic() < end, f"did not happen: {what}"
        time.sleep(0.02)


def equal(got, wanted):
    assert got == wanted, f"{got!r} instead of {wanted!r}"


def state(pid):
    """Returns the letter of a process's state: T if it is stopped, Z if it has ended."""
    with suppress(OSError):
        return Path(f"/proc/{pid}/stat").read_text().rsplit(") ")[1][0].replace("X", "Z")
    return "Z"


def have_ended(pids):
    return all(state(pid) == "Z" for pid in pids)


def line(process):
    assert select.select([process.stdout], [], [], PATIENCE)[0], "the command prints nothing"
    return process.stdout.readline().decode().split()


class Bench:
    """A lock and a folder for one case. It kills the processes that the case leaves behind."""

    def __init__(self, tool):
        self.temporary = tempfile.TemporaryDirectory()
        self.dir, self.tool, self.pids = Path(self.temporary.name), tool, []
        places = {"file": f"{self.dir}/lock", "sqlite": f"sqlite:{self.dir}/locks.db#job"}
        self.lock = places.get(KIND, f"{SERVER}#{self.dir.name}")

    def close(self):
        for pid in self.pids:
            if not have_ended([pid]):
                with suppress(OSError):
                    os.kill(pid, SIGKILL)
        self.temporary.cleanup()

    def words(self, options, command):
        return [*self.tool, *options, self.lock, *command]

    def run(self, options, command, **more):
        return self.call(self.words(options, command), **more)

    def call(self, words, **more):
        more = {"input": b"", "cwd": self.dir, "start_new_session": True, **more}
        return run(words, capture_output=True, timeout=PATIENCE, **more)

    def verb(self, *words):
        return self.call([LOCKSET, words[0], self.lock, *words[1:]])

    def start(self, words, **more):
        more = {"stdin": PIPE, "stdout": PIPE, "stderr": PIPE, "start_new_session": True, **more}
        process = Popen(words, bufsize=0, cwd=self.dir, **more)
        self.pids.append(process.pid)
        return process

    def hold(self, options=(), command=HOLD, **more):
        """Starts a wrapper, and waits until its command has printed its process ids."""
        return self.ready(self.start(self.words(options, command), **more))

    def ready(self, wrapper):
        wrapper.pids = [int(pid) for pid in line(wrapper)]
        assert wrapper.pids, wrapper.stderr.read()
        self.pids += wrapper.pids
        return wrapper

    def status(self):
        return json.loads(self.verb("status", "--json").stdout)

    def until_waiting(self, count):
        eventually(f"{count} wait", lambda: len(self.status()["waiters"]) == count)

    def is_free(self):
        code = self.run(["-n"], ["true"]).returncode
        assert code in (0, BUSY), code
        return code == 0

    def successor(self, pids):
        """Starts a waiter whose command fails if one of these processes still runs."""
        files = " ".join(f"/proc/{pid}/status" for pid in pids)
        check = ["sh", "-c", f"! grep -s '^State:.[^ZX]' {files} | grep ."]
        waiter = self.start(self.words([], check))
        self.until_waiting(1)
        return waiter

    def behind_a_wire(self, before_sending=lambda data: None):
        """Returns this lock's URL for one client, and a function that cuts this client off."""
        if KIND == "sqlite":
            def cut():
                # A transaction of another program blocks the renewals, and all other clients.
                self.blocker = sqlite3.connect(self.dir / "locks.db", isolation_level=None)
                self.blocker.execute("BEGIN IMMEDIATE")
            return self.lock, cut
        is_cut = threading.Event()

        def forward(source, sink):
            with suppress(OSError):
                while data := source.recv(65536):
                    before_sending(data)
                    if not is_cut.is_set():
                        sink.sendall(data)

        def serve(listener, port):
            while True:
                ends = listener.accept()[0], socket.create_connection(("127.0.0.1", port))
                # The sockets stay open, so that neither side notices the cut.
                self.sockets += ends
                for pair in ends, ends[::-1]:
                    threading.Thread(target=forward, args=pair, daemon=True).start()

        def wire(address):
            listener = socket.create_server(("127.0.0.1", 0))
            threading.Thread(target=serve, args=(listener, int(address[1])), daemon=True).start()
            return f"127.0.0.1:{listener.getsockname()[1]}"

        self.sockets = []
        return re.sub(r"127\.0\.0\.1:(\d+)", wire, self.lock), is_cut.set


def end(wrapper):
    """Lets a command end that waits for its stdin. Returns the wrapper's exit code."""
    wrapper.stdin.close()
    return wrapper.wait(PATIENCE)


class Terminal:
    """An interactive shell on a terminal of its own."""

    def __init__(self, bench):
        self.master, slave = pty.openpty()
        self.seen, env = "", {**os.environ, "PS1": "ready> ", "TERM": "dumb", "HISTFILE": ""}
        shell = "setsid -c env --default-signal bash --norc --noediting -bi".split()
        bench.start(shell, stdin=slave, stdout=slave, stderr=slave, start_new_session=False, env=env)
        os.close(slave)
        self.type("stty -echo\n", "ready> [^>]*ready> ")

    def type(self, keys, answer):
        os.write(self.master, keys.encode())
        while not (found := re.search(answer, self.seen)):
            assert select.select([self.master], [], [], PATIENCE)[0], f"no {answer}: {self.seen!r}"
            self.seen += os.read(self.master, 4096).decode()
        self.seen = self.seen[found.end():]
        return found


def passes(function, tool):
    bench = Bench(tool)
    try:
        function(bench)
        return True
    except Exception:
        print(f"FAILED {function.__name__} with {Path(tool[0]).name}\n{traceback.format_exc()}")
        return False
    finally:
        bench.close()


def main(only=None):
    """Runs the cases that the command line selects, or else the function `only`."""
    chosen = [one for one in CASES if not WORDS or any(word in one[0].__name__ for word in WORDS)]
    runnable = []
    for function, tool, needs in [(only, [LOCKSET, "run"], ())] if only else chosen:
        if lacking := [need for need in needs if not system_has(need)]:
            # Rust's tests report this in the same words, and `cargo xtask` counts them.
            print(f"case {function.__name__} on {KIND} ... ignored, needs {lacking[0]}")
        else:
            runnable.append((function, tool))
    with ThreadPoolExecutor(6) as pool:
        results = list(pool.map(lambda one: passes(*one), runnable))
    print(f"{KIND}: {results.count(True)} cases hold, {results.count(False)} do not")
    sys.exit(not results or not all(results))
