"""Runs the recipes of docs/src/run.md as they are printed, with other hosts and paths.

    recipes.py LOCKSET SERVER [NAME...]         the recipes for this kind of server
    recipes.py LOCKSET REDIS --database URL     the recipe that also needs PostgreSQL
"""

import os
import re
import shlex
from pathlib import Path
from signal import SIGTERM
from urllib.parse import urlsplit

from bench import BUSY, KIND, LOCKSET, PATIENCE, SERVER, WORDS
from bench import case, end, equal, have_ended, main

BOOK = Path(__file__).parents[4] / "docs/src"
PAGE = (BOOK / "run.md").read_text() + (BOOK / "cli-rules.md").read_text()
# The text under each heading.
SECTIONS = dict(re.findall(r"^#+ (.*)\n((?:(?!#+ ).*\n)*)", PAGE, re.M))
RECIPES = re.findall(r"^### (.*)", re.search(r"^## Recipes\n(.*?)^## ", PAGE, re.M | re.S)[1], re.M)
TESTED = set()
HAS_SERVER = KIND not in ("file", "sqlite")
IS_DATABASE = KIND in ("mysql", "postgres")
# A job that prints its process id, and ends with its stdin.
STAY = "echo $$; read line; exit 0"


def recipe(title, where):
    """Like `case`. The function also gets a machine with the section whose heading begins so."""
    [heading] = [heading for heading in SECTIONS if heading.startswith(title)]
    TESTED.add(heading)

    def add(function):
        def on_a_machine(b):
            function(b, Machine(b, SECTIONS[heading]))
        on_a_machine.__name__ = function.__name__
        case(where)(on_a_machine)
        return on_a_machine
    return add


class Machine:
    """Has the hosts and paths of the recipes, and starts commands as a shell, cron or systemd does."""

    def __init__(self, b, section):
        self.b = b
        for folder in "/usr/local/bin", "/run/lock", "/var/lib/app", "/opt/app", "/etc/app":
            (b.dir / folder[1:]).mkdir(parents=True)
            section = section.replace(folder, f"{b.dir}{folder}")
        self.bin = b.dir / "usr/local/bin"
        (self.bin / "lockset").symlink_to(LOCKSET)
        section = re.sub(r"\b(locks|e\d)\.example", urlsplit(SERVER).netloc, section)
        self.section = section
        self.blocks = re.findall(r"^```\w+\n(.*?)^```", section, re.M | re.S)
        assert ".example" not in "".join(self.blocks), "a recipe has a host that was not replaced"
        self.lines = self.blocks[0].replace("\\\n", "").splitlines()
        self.env = {"PATH": f"{self.bin}:{os.environ['PATH']}", "HOME": str(b.dir), "LOCK_SERVER": SERVER}

    def install(self, path, script):
        # Another process writes the script. A child of this one could inherit the open file.
        self.b.call(["sh", "-c", 'cat >"$0"; chmod +x "$0"', path], input=f"#!/bin/sh\n{script}\n".encode())

    def shell(self, text, **variables):
        return self.b.start(["sh", "-c", text], env={**self.env, **variables})

    def lock_of(self, text):
        """Makes the bench watch the lock in this command line."""
        lock = re.search(r"\w+:[^ ']+#[\w/]+", text)[0]
        self.b.lock = lock.replace("env:LOCK_SERVER", self.env["LOCK_SERVER"])

    def cron(self):
        """Starts the job of a crontab, which also has the settings that the first recipe asks for."""
        first = SECTIONS[RECIPES[0]].replace("/usr/local/bin", str(self.bin))
        env = {"PATH": "/usr/bin:/bin", **dict(re.findall(r"^(\w+)=(.*)", first, re.M))}
        [job] = [text.split(None, 5)[5] for text in self.lines if not re.match(r"\w+=", text)]
        # The first plain `%` ends the command.
        return self.b.start(["/bin/sh", "-c", re.split(r"(?<!\\)%", job)[0].replace("\\%", "%")], env=env)

    def systemd(self):
        unit = dict(text.split("=", 1) for text in self.lines if "=" in text)
        equal(unit["KillMode"], "mixed")
        env = {"PATH": "/usr/bin:/bin"}
        if "EnvironmentFile" in unit:
            Path(unit["EnvironmentFile"]).write_text(f"LOCK_SERVER={SERVER}\n")
            env["LOCK_SERVER"] = SERVER
        assert not re.search(r"[$%;\\]", unit["ExecStart"]), "systemd gives these characters a meaning"
        words = shlex.split(unit["ExecStart"])
        assert words[0].startswith("/"), words
        self.lock_of(unit["ExecStart"])
        return self.b.start(words, env=env)

    def kubernetes(self):
        items = re.search(r"command: \[(.*)\]", self.blocks[0])[1].split(", ")
        for item in items:
            # Without quotes, YAML takes `30` for a number, and Kubernetes accepts only strings.
            assert re.fullmatch(r'"[^"\\$]*"|(--|\./)?[a-z-]*', item), f"{item} is no plain string"
        words = [item.strip('"') for item in items]
        variables = re.findall(r"- name: (\w+)\n +valueFrom", self.blocks[0])
        self.lock_of(" ".join(words))
        return self.b.start(words, env={"PATH": self.env["PATH"], **dict.fromkeys(variables, SERVER)})

    def databases(self, name):
        """Creates the database `name` and one for locks. Returns a function that runs SQL in the first."""
        url = urlsplit(SERVER)
        self.env |= {"PGHOST": url.hostname, "PGPORT": str(url.port), "PGUSER": url.username}
        (self.b.dir / ".my.cnf").write_text(f"[client]\nhost={url.hostname}\nport={url.port}\nuser=root\n")
        client = ["psql", "-XAtc"] if KIND == "postgres" else ["mariadb", "-Ne"]

        def sql(text, database=name):
            done = self.b.call([*client, text, database], env=self.env)
            assert done.returncode == 0, done
            return done.stdout.decode().split()

        locks = f"{name}_locks"
        for database in name, locks:
            sql(f"CREATE DATABASE {database}", url.path[1:])
        if KIND == "mysql":
            sql(f"GRANT ALL ON {locks}.* TO {url.username}")
        self.env["LOCK_SERVER"] = url._replace(path=locks).geturl()
        return sql


def result(process):
    out, errors = process.communicate(timeout=PATIENCE)
    return process.returncode, out.decode(), errors.decode()


def runs_once_a_slot(start):
    fleet = [start() for _ in range(3)]
    results = [result(machine) for machine in fleet] + [result(start())]
    equal([(code, errors) for code, _, errors in results], [(0, "")] * 4)
    # A slot may end during the test.
    slots = [out for _, out, _ in results if out]
    assert slots, "the job has not run"
    equal(len(set(slots)), len(slots))


@case()
def each_recipe_has_a_test(_):
    equal(set(RECIPES) - TESTED, set())


@recipe("Run a command", KIND == "redis")
def introduction_works(b, m):
    m.install(m.bin / "backup.sh", "echo backup")
    m.install("deploy", "echo deploy")
    code, out, errors = result(m.shell("set -e\n" + m.blocks[0]))
    equal((code, errors), (0, ""))
    assert re.match(r"backup\ndeploy\n.*#deploy: free", out), out


@recipe("1. ", KIND == "file")
def cron_job_never_overlaps(b, m):
    m.install(m.bin / "sync.sh", STAY)
    first = b.ready(m.cron())
    equal(result(m.cron()), (0, "", ""))
    equal(end(first), 0)
    equal(end(b.ready(m.cron())), 0)


@recipe("2. ", KIND == "redis")
def nightly_job_runs_once(b, m):
    m.install(m.bin / "report.sh", "echo $LOCKSET_SLOT")
    runs_once_a_slot(m.cron)


@recipe("3. ", HAS_SERVER)
def timer_runs_once(b, m):
    m.install("opt/app/cleanup", "echo $LOCKSET_SLOT")
    runs_once_a_slot(m.systemd)


@recipe("4. ", KIND == "etcd")
def standby_takes_over(b, m):
    m.install("opt/app/scheduler", STAY)
    leader = b.ready(m.systemd())
    standby = m.systemd()
    b.until_waiting(1)
    leader.terminate()
    b.ready(standby)
    assert have_ended(leader.pids)
    equal(leader.wait(PATIENCE), 128 + SIGTERM)


@recipe("5. ", HAS_SERVER)
def second_pod_waits(b, m):
    m.install("reindex", STAY)
    first = b.ready(m.kubernetes())
    second = m.kubernetes()
    b.until_waiting(1)
    equal(end(first), 0)
    equal(end(b.ready(second)), 0)


@recipe("6. ", HAS_SERVER)
def one_instance_migrates_an_empty_database(b, m):
    sql = m.databases("app") if IS_DATABASE else None
    m.install("migrate", "[ -e migrated ] && exit; echo $$; read line; : >migrated")
    m.install("server", "test -e migrated && echo serves")
    m.lock_of(m.lines[0])
    first = b.ready(m.shell(m.blocks[0]))
    second = m.shell(m.blocks[0])
    b.until_waiting(1)
    if sql:
        tables = "SELECT tablename FROM pg_tables WHERE schemaname !~ '^(pg_|information_)'"
        equal(sql(tables if KIND == "postgres" else "SHOW TABLES"), [])
    for instance in first, second:
        equal(result(instance), (0, "serves\n", ""))


@recipe("7. ", KIND == "redis")
def second_deployment_sees_the_note(b, m):
    m.install("deploy", STAY)
    b.ready(m.shell(m.blocks[0], USER="anna", VERSION="1.2"))
    code, _, errors = result(m.shell(m.blocks[0], USER="ben", VERSION="1.3"))
    equal(code, BUSY)
    assert "anna deploys 1.2" in errors, errors


@recipe("8. ", KIND == "sqlite")
def backup_gets_its_turn(b, m):
    importer, backup = m.lines
    m.install("import", STAY)
    m.lock_of(backup)
    (b.dir / "data").mkdir()
    early = [b.ready(m.shell(importer)) for _ in range(2)]
    waiter = m.shell(backup)
    b.until_waiting(1)
    late = m.shell(importer)
    b.until_waiting(2)
    equal([end(one) for one in early], [0, 0])
    b.ready(late)
    equal(b.call(["tar", "-tf", "backup.tar.gz"]).stdout, b"data/\n")
    equal(end(waiter), 0)


@recipe("9. ", KIND == "redis")
def fourth_export_waits(b, m):
    m.install("export", STAY)
    m.lock_of(m.lines[0])
    three = [b.ready(m.shell(m.blocks[0])) for _ in range(3)]
    fourth = m.shell(m.blocks[0])
    b.until_waiting(1)
    end(three[0])
    b.ready(fourth)


@recipe("10. ", False)
def late_write_is_refused(b, m):
    url = urlsplit(WORDS[1])
    m.env |= {"PGHOST": url.hostname, "PGPORT": str(url.port), "PGUSER": url.username}
    [column] = re.findall(r"`(fence .*?)`", m.section)
    sql = lambda text: equal(b.call(["psql", "-c", text], env=m.env).returncode, 0)
    sql(f"CREATE TABLE rates (euro numeric, {column}); INSERT INTO rates VALUES (1)")
    for _ in range(2):
        equal(result(m.shell(m.blocks[0])), (0, "UPDATE 1\n", ""))
    sql("UPDATE rates SET fence = 2 * fence")
    equal(result(m.shell(m.blocks[0])), (0, "UPDATE 0\n", ""))


@recipe("11. ", IS_DATABASE)
def dump_and_restore_keep_the_lease(b, m):
    sql = m.databases("shop")
    rows = "generate_series(1, 1000) AS seq" if KIND == "postgres" else "seq_1_to_1000"
    sql(f"CREATE TABLE orders AS SELECT seq FROM {rows}")
    dump, restore = m.lines[2:] if KIND == "postgres" else m.lines[:2]
    equal(result(m.shell(dump)), (0, "", ""))
    sql("DELETE FROM orders")
    equal(result(m.shell(restore)), (0, "", ""))
    equal(sql("SELECT count(*) FROM orders"), ["1000"])


@recipe("Lock files", KIND == "file")
def scripts_lock_themselves(b, m):
    equal(len(m.blocks), 2)
    for number, block in enumerate(m.blocks):
        m.install(f"job{number}", block + STAY)
        for start in f"./job{number}", f"sh job{number}":
            first = b.ready(m.shell(start))
            equal(result(m.shell(f"./job{number}"))[0], BUSY)
            equal(end(first), 0)


main(late_write_is_refused if WORDS[:1] == ["--database"] else None)
