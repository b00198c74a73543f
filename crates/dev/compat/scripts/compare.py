"""Runs each script of `scripts.sh` on two versions of the command, and compares the results.

    compare.py RELEASED_LOCKSET TODAYS_LOCKSET

A script has to give the same result on both, or exactly the results that `differences.md` lists.
"""

import os
import re
import shutil
import socket
import sys
import tempfile
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from pathlib import Path
from signal import SIGKILL
from subprocess import DEVNULL, PIPE, Popen, run

HERE = Path(__file__).resolve().parent
KINDS = "file", "lease"
SLEEPERS = "helper", "service", "work"
# The seconds that a process gets to start or end after its script. No event says that it will not.
SETTLING = 1


def main(released: str, today: str) -> bool:
    names = re.findall(r"^script_(\w+)\(\)", (HERE / "scripts.sh").read_text(), re.MULTILINE)
    listed = differences()
    has_failed = not names
    with redis() as server, ThreadPoolExecutor(8) as pool:
        runs = {
            (name, kind): [pool.submit(result, one, name, kind, server) for one in (released, today)]
            for name in names
            for kind in KINDS
        }
        for (name, kind), futures in runs.items():
            results = [future.result() for future in futures]
            wanted = listed.pop((name, kind), results[:1] * len(results))
            if results == wanted and results[-1] != "nothing":
                print(f"ok {name}, {kind}: {results[-1]}")
            else:
                print(f"FAILED | {name} | {kind} | {' | '.join(results)} |")
                has_failed = True
    for name, kind in listed:
        print(f"FAILED {name}, {kind}: it is listed, but there is no such script")
    return not has_failed and not listed


def differences() -> dict[tuple[str, str], list[str]]:
    """Returns the listed results of each script and kind of lock."""
    rows = [line for line in (HERE / "differences.md").read_text().splitlines() if line.startswith("|")]
    listed = {}
    for row in rows[2:]:
        name, kinds, *results, reason = (cell.strip() for cell in row.split("|")[1:-1])
        assert reason, f"the difference of {name} has no reason"
        listed |= {(name, kind): results for kind in (KINDS if kinds == "both" else [kinds])}
    return listed


def result(command: str, name: str, kind: str, server: str) -> str:
    """Returns what a script has printed, and which of its processes have survived it."""
    with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as temporary:
        folder = Path(temporary)
        (folder / "lockset").symlink_to(Path(command).resolve())
        for sleeper in SLEEPERS:
            (folder / sleeper).symlink_to(shutil.which("sleep") or "/bin/sleep")
        lock = f"{folder}/job.lock" if kind == "file" else f"{server}#{folder.name}"
        env = {"PATH": f"{folder}:{os.environ['PATH']}", "LOCK": lock, "SHELL": "/bin/sh", "TZ": "UTC"}
        words = ["setsid", "env", "--default-signal", "bash", str(HERE / "scripts.sh"), name]
        try:
            with (folder / "stdout").open("a") as out, (folder / "stderr").open("a") as err:
                run(words, cwd=folder, env=env, stdin=DEVNULL, stdout=out, stderr=err, timeout=120)
            time.sleep(SETTLING)
            parts = [line.strip() for line in (folder / "stdout").read_text().splitlines()]
            for line in (folder / "stderr").read_text().splitlines():
                parts.append("message" if line.startswith("lockset: ") else f"stderr: {line}")
            parts += sorted(f"{one} lives" for _, one in processes(lock) if one != "lockset")
            return ", ".join(parts) or "nothing"
        finally:
            for pid, _ in processes(lock):
                with suppress(OSError):
                    os.kill(pid, SIGKILL)


def processes(lock: str) -> Iterator[tuple[int, str]]:
    """Yields the id and the program of each process of the script that has this lock."""
    for process in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):
            if f"LOCK={lock}".encode() in (process / "environ").read_bytes().split(b"\0"):
                yield int(process.name), Path((process / "cmdline").read_text().split("\0")[0]).name


@contextmanager
def redis() -> Iterator[str]:
    """Runs a Redis, and yields its URL."""
    with socket.create_server(("127.0.0.1", 0)) as unused:
        port = unused.getsockname()[1]
    words = ["redis-server", "--bind", "127.0.0.1", "--port", str(port), "--save", ""]
    with tempfile.TemporaryDirectory() as folder, Popen(words, cwd=folder, stdout=PIPE) as server:
        try:
            assert any(b"Ready to accept" in line for line in server.stdout or []), "Redis has ended"
            yield f"redis://127.0.0.1:{port}"
        finally:
            server.kill()


if __name__ == "__main__":
    sys.exit(not main(*sys.argv[1:]))
