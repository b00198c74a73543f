"""Simulates the nights of four fleets that start a job with `lockset once`, each on three machines.

    nights.py LOCKSET REDIS_URL FIRST_NIGHT NIGHTS [SEED]

The processes and the server are real. The wall clocks are wrong, answers get lost, machines are cut
off or down, and commands cannot start. Each night, the job has to run once, or a machine has to
fail and say why. A machine that is minutes early may also make up for the night before. If such calls
are the rule, `status` has to report the night.
"""

import random
import socket
import tempfile
import threading
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from datetime import date, datetime, time, timedelta, timezone
from pathlib import Path
from subprocess import DEVNULL, PIPE, Popen, check_output
from time import monotonic
from zoneinfo import ZoneInfo

from bench import LOCKSET, PATIENCE, SERVER, WORDS, equal
from slots import clock

BERLIN = ZoneInfo("Europe/Berlin")
FIRST, NIGHTS, SEED = date.fromisoformat(WORDS[0]), int(WORDS[1]), WORDS[2:] or ["1"]

# The seconds for which a machine is cut off. Only a call that waits for the lock outlasts them.
OUTAGE = 10

# When cron in Berlin starts the job, the job's options, and whether an hourly job shares the lock.
FLEETS = {
    "usual": (time(1, 30), "--every 1d --at 01:30 --zone Europe/Berlin", False),
    "in the hour that changes": (time(2, 30), "--every 1d --at 02:30 --zone Europe/Berlin", False),
    "beside an hourly job": (time(1), "--every 1d --at 01:00 --zone Europe/Berlin", True),
    "without its zone": (time(1, 30), "--every 1d", False),
}


class Wire:
    """One call's way to the server. It loses one answer, and may stay broken for a while."""

    def __init__(self, lost_answer, stays_broken):
        self.left, self.stays_broken, self.has_lost = lost_answer, stays_broken, False
        self.mended = 0
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.url = f"redis://127.0.0.1:{self.listener.getsockname()[1]}"
        threading.Thread(target=self.serve, daemon=True).start()

    def serve(self):
        with suppress(OSError), self.listener:
            while True:
                client = self.listener.accept()[0]
                server = socket.create_connection(("127.0.0.1", int(SERVER.split(":")[-1].strip("/"))))
                for ends in (client, server, False), (server, client, True):
                    threading.Thread(target=self.forward, args=ends, daemon=True).start()

    def forward(self, source, sink, is_answer):
        with suppress(OSError):
            while (data := source.recv(65536)) and monotonic() >= self.mended:
                self.left -= is_answer
                if is_answer and self.left == 0:
                    self.has_lost = True
                    self.mended = monotonic() + OUTAGE * self.stays_broken
                    break
                sink.sendall(data)
        with suppress(OSError):
            sink.shutdown(socket.SHUT_RDWR)
        source.close()

    def close(self):
        self.listener.shutdown(socket.SHUT_RDWR)


def scheduled(night, at):
    """Returns when cron starts a job. If the clocks skip its time, that is right after the change."""
    local = datetime.combine(night, at, BERLIN)
    moment = local.astimezone(timezone.utc)
    return moment if moment.astimezone(BERLIN).time() == at else moment.replace(minute=0)


def start(moment, words):
    # A fast wall clock shortens the wait of an early call.
    env = {**clock(moment.strftime("%F %T"), speed=50), "TZ": "UTC"}
    return Popen([LOCKSET, "once", *words], env=env, stdin=DEVNULL, stdout=PIPE, stderr=PIPE, text=True)


def fleet(name, folder):
    at, options, has_hourly_job = FLEETS[name]
    dice, lock = random.Random(f"{SEED} {name}"), f"#{folder.name}/{list(FLEETS).index(name)}"
    seen, slots, missed, was_early = Counter(), set(), None, False
    for night in (FIRST + timedelta(days=days) for days in range(NIGHTS)):
        moment = scheduled(night, at)
        # The scheduler of the whole fleet, or of one machine, may be far off.
        far = lambda: dice.uniform(-600, 600) * (dice.random() < 0.03)
        common, machines = far(), []
        hourly = [start(moment, ["--every", "1h", SERVER + lock, "echo", "ran"])] if has_hourly_job else []
        for _ in range(dice.choice([1, 2, 3, 3, 3, 3])):
            skew = common + far() + dice.uniform(-40, 40)
            can_start = dice.random() > 0.2
            wire = Wire(dice.randint(1, 14) if dice.random() < 0.4 else -1, dice.random() < 0.05)
            program = folder / ("good" if can_start else "broken") / "report"
            words = [*options.split(), "--ttl", "6", wire.url + lock, str(program)]
            machines.append((start(moment + timedelta(seconds=skew), words), wire, skew, can_start))
        ends = [(*call.communicate(timeout=5 * PATIENCE), call.returncode) for call, *_ in machines]
        for call in hourly:
            equal(call.communicate(timeout=5 * PATIENCE), ("ran\n", ""))
        runs = sorted(slot for printed, *_ in ends for slot in printed.split())
        is_reported = any(code for *_, code in ends)
        story = f"{name}, {night}: {ends}, skews {[round(skew) for _, _, skew, _ in machines]}"

        assert len(set(runs) - slots) == len(runs), f"a slot has run twice: {story}"
        assert all(said or code == 0 for _, said, code in ends), f"an error has no message: {story}"
        is_early = any(skew < -45 for _, _, skew, _ in machines)
        if not runs and not is_reported and was_early:
            status = check_output([LOCKSET, "status", SERVER + lock], env=clock(f"{night} 08:00:00"))
            is_reported = b"no run of the job with --every 1d" in status
        was_early = is_early
        makes_up = len(runs) == 2 and is_early and missed is not False
        assert len(runs) == 1 or makes_up or not runs and is_reported, story
        # Only a machine that is cut off can take the night from a machine that is in order.
        is_cut = any(wire.has_lost and wire.stays_broken for _, wire, *_ in machines)
        is_in_order = any(can and skew > -45 and not wire.has_lost for _, wire, skew, can in machines)
        assert runs or is_cut or not is_in_order or "--zone" not in options, f"a night is lost: {story}"

        slots.update(runs)
        missed = not any(run.startswith(str(night)) for run in runs)
        seen["nights"] += 1
        seen[["with a report and no run", "with one run", "that also make up for the last"][len(runs)]] += 1
        for _, wire, skew, can_start in machines:
            wire.close()
            seen["lost answers"] += wire.has_lost
            seen["machines cut off"] += wire.has_lost and wire.stays_broken
            seen["broken commands"] += not can_start
            seen["early calls"] += skew < 0
    return seen


with tempfile.TemporaryDirectory() as temporary:
    for kind, shell in ("good", "/bin/sh"), ("broken", "/no/such/shell"):
        script = Path(temporary, kind, "report")
        script.parent.mkdir()
        script.write_text(f"#!{shell}\necho $LOCKSET_SLOT\n")
        script.chmod(0o755)
    with ThreadPoolExecutor(len(FLEETS)) as pool:
        total = sum(pool.map(lambda name: fleet(name, Path(temporary)), FLEETS), Counter())
print(", ".join(f"{count} {what}" for what, count in total.items()))
equal(total["nights"], NIGHTS * len(FLEETS))
assert total["lost answers"] and total["broken commands"] and total["early calls"], total
