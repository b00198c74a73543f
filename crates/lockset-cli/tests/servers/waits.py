"""Tries waits that may never end: for an enclosing wrapper, and for a server that is not there.

`bench.py` documents the arguments.
"""

import json
import re
import shlex
import socket
import sqlite3
import ssl
import threading
import time
from contextlib import closing, suppress
from signal import SIGHUP, SIGTERM

from bench import BUSY, KIND, LOCKSET, PATIENCE, case, end, equal, line, main

HAS_SERVER = KIND not in ("file", "sqlite")
HAS_READERS = KIND not in ("redlock", "mysql")
HAS_PERMITS = KIND in ("sqlite", "redis", "etcd", "zk")
ADDRESS = r"127\.0\.0\.1:(\d+)"


def respelled(b):
    return b.lock.replace("127.0.0.1", "localhost") if HAS_SERVER else b.lock.replace("/lock", "/./lock")


def is_refused(process):
    equal(process.wait(PATIENCE), 64)
    told = process.stderr.read()
    assert b"its own wrapper" in told, told


@case()
def own_wrapper_is_recognized_at_any_depth(b):
    between = [LOCKSET, "run", f"sqlite:{b.dir}/other.db#job", "env", "-i"]
    is_refused(b.start(b.words(["-o"], [*between, LOCKSET, "run", "-w", "1h", respelled(b), "true"])))
    assert b.is_free()


@case()
def own_wrapper_is_recognized_by_once(b):
    is_refused(b.start([LOCKSET, "lead", b.lock, LOCKSET, "once", "--every", "1d", b.lock, "true"]))


@case()
def own_wrapper_is_recognized_by_lead(b):
    is_refused(b.start(b.words([], [LOCKSET, "lead", b.lock, "true"])))


@case(HAS_READERS)
def writer_inside_a_reader_is_refused(b):
    b.hold(["-s"])
    is_refused(b.start(b.words(["-s"], b.words([], ["true"]))))


@case(HAS_READERS)
def reader_inside_a_reader_runs_unless_a_writer_is_queued(b):
    inner = shlex.join(b.words(["-s"], ["true"]))
    outer = b.hold(["-s"], ["sh", "-c", f"{inner} && echo $$; read x; {inner}"])
    writer = b.start(b.words([], ["true"]))
    b.until_waiting(1)
    outer.stdin.close()
    if KIND == "file":
        equal(outer.wait(PATIENCE), 0)
    else:
        is_refused(outer)
    equal(end(writer), 0)


@case(HAS_PERMITS)
def permits_nest_while_one_is_free(b):
    one = b.words(["--permits", "2"], [])
    equal(b.call([*one, *one, "true"]).returncode, 0)
    is_refused(b.start([*one, *one, *one, "true"]))


@case()
def try_inside_is_only_busy(b):
    equal(b.run([], b.words(["-n"], ["true"])).returncode, BUSY)
    done = b.run([], b.words(["-n", "--skip-ok"], ["echo", "ran"]))
    equal((done.returncode, done.stdout, done.stderr), (0, b"", b""))


@case()
def child_in_the_background_follows_its_wrapper(b):
    script = f"{shlex.join(b.words([], ['echo', 'ran']))} & echo $!; read x; exit 0"
    outer = b.ready(b.start(["env", "--default-signal", *b.words(["-o"], ["sh", "-c", script])]))
    assert b"its own wrapper" in outer.stderr.readline()
    equal(end(outer), 0)
    equal(line(outer), ["ran"])


@case()
def child_in_the_background_needs_an_option(b):
    done = b.run([], ["sh", "-c", f"({shlex.join(b.words([], ['true']))}; echo $?) &"])
    equal(done.stdout, b"64\n")
    assert b"give the outer call -o" in done.stderr, done


@case()
def child_in_the_background_is_refused_if_its_script_waits(b):
    script = f"{shlex.join(b.words([], ['true']))} & wait $!"
    is_refused(b.start(["env", "--default-signal", *b.words(["-o"], ["sh", "-c", script])]))


@case()
def other_holder_of_an_equal_name_is_awaited(b):
    holder = b.hold()
    same_name = f"sqlite:{b.dir}/other.db#{b.lock.rpartition('#')[2].replace('/', '')}"
    done = b.call([LOCKSET, "run", same_name, *b.words(["-w", "3"], ["true"])])
    equal(done.returncode, BUSY)
    assert b"wrapper" not in done.stderr, done
    equal(end(holder), 0)


def behind_closed_ports(b):
    """Returns the lock's URL at ports that refuse connections, and their sockets and servers."""
    ports = []

    def port(address):
        closed = socket.socket()
        closed.bind(("127.0.0.1", 0))
        ports.append((closed, int(address[1])))
        return f"127.0.0.1:{closed.getsockname()[1]}"

    return re.sub(ADDRESS, port, b.lock), ports


def connect(listener, port):
    def forward(source, sink):
        with suppress(OSError):
            while data := source.recv(65536):
                sink.sendall(data)
            sink.shutdown(socket.SHUT_WR)

    while True:
        ends = listener.accept()[0], socket.create_connection(("127.0.0.1", port))
        for pair in ends, ends[::-1]:
            threading.Thread(target=forward, args=pair, daemon=True).start()


@case(HAS_SERVER)
def late_server_is_awaited_on_request(b):
    url, ports = behind_closed_ports(b)
    done = b.call([LOCKSET, "run", "-w", "1", url, "true"])
    equal(done.returncode, 69)
    assert b"add --wait-for-server" in done.stderr, done
    equal(b.call([LOCKSET, "run", "-w", "0.5", "--wait-for-server", "--skip-ok", url, "true"]).returncode, 69)
    verbs = ["run", "-w", "1h"], ["once", "--every", "1d"], ["run", "-n", "-E", "0"]
    waiters = [b.start([LOCKSET, *verb, "--wait-for-server", "--json", url, "true"]) for verb in verbs]
    for waiter in waiters:
        equal(json.loads(waiter.stderr.readline())["event"], "retrying")
    for listener, port in ports:
        listener.listen()
        threading.Thread(target=connect, args=(listener, port), daemon=True).start()
    equal([end(waiter) for waiter in waiters], [0, 0, 0])


@case()
def standby_without_its_program_says_so(b):
    holder = b.hold()
    standby = b.start([LOCKSET, "lead", b.lock, "./later"])
    assert b'this standby could not run "./later"' in standby.stderr.readline()
    (b.dir / "later").symlink_to("/bin/true")
    equal((end(holder), end(standby)), (0, 0))


@case(KIND in ("redis", "mysql", "postgres"))
def wrong_login_is_not_awaited(b):
    url = re.sub(r"//([^@]*@)?", "//stranger:wrong@", b.lock)
    equal(b.call([LOCKSET, "run", "--wait-for-server", url, "true"]).returncode, 77)


@case(KIND == "redis")
def rejected_certificate_is_not_awaited(b):
    for name in "server", "client":
        make = f"""openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN={name}
            -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE -keyout {name}.key -out {name}.pem"""
        equal(b.call(make.split()).returncode, 0)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(b.dir / "server.pem", b.dir / "server.key")
    tls.load_verify_locations(b.dir / "server.pem")
    tls.verify_mode = ssl.CERT_REQUIRED
    listener, connections = socket.create_server(("127.0.0.1", 0)), []

    def reject():
        while True:
            # The connections stay open, because a reset could overtake the alert.
            connections.append(listener.accept()[0])
            with suppress(OSError):
                tls.wrap_socket(connections[-1].dup(), server_side=True)

    threading.Thread(target=reject, daemon=True).start()
    for parameters, why in [
        ("sslrootcert=client.pem", b"UnknownIssuer"),
        ("sslrootcert=server.pem", b"CertificateRequired"),
        ("sslrootcert=server.pem&sslcert=client.pem&sslkey=client.key", b"UnknownCA"),
    ]:
        url = f"rediss://127.0.0.1:{listener.getsockname()[1]}?{parameters}#job"
        for verb in ["run", "--wait-for-server"], ["once", "--every", "1d", "--wait-for-server"], ["lead"], ["run"]:
            done = b.call([LOCKSET, *verb, url, "true"])
            equal(done.returncode, 69)
            assert why in done.stderr, done
            assert b"--wait-for-server" not in done.stderr, done


@case()
def short_wait_skips_only_a_busy_lock(b):
    assert b.is_free()
    far, _ = b.behind_a_wire(lambda _: time.sleep(0.01))
    options = ["-w", "0.01", "--skip-ok", far, "echo", "ran"]
    holder = b.hold()
    done = b.call([LOCKSET, "run", *options])
    equal((done.returncode, done.stdout, done.stderr), (0, b"", b""))
    equal(end(holder), 0)
    for verb in ["run"], ["once", "--every", "1d"]:
        done = b.call([LOCKSET, *verb, *options])
        equal((done.returncode, done.stdout), (0, b"ran\n"))


@case(KIND in ("mysql", "postgres"))
def short_wait_reaches_a_server_that_a_try_reaches(b):
    equal(b.call([LOCKSET, "once", "--every", "1d", b.lock, "true"]).returncode, 0)
    short = ["-w", "0.1"]
    for verb in ["run"], ["once", "--every", "1d"]:
        # As with a distant server, the first session takes seconds.
        answers_at = time.monotonic() + 2.5
        slow, _ = b.behind_a_wire(lambda _: time.sleep(max(0, answers_at - time.monotonic())))
        ways = ["-n"], short, [*short, "-v"], [*short, "--wait-for-server"]
        calls = [b.start([LOCKSET, *verb, *way, slow + way[-1], "echo", "ran"]) for way in ways]
        equal([(line(call), end(call)) for call in calls], [(["ran"], 0)] * len(ways))


@case(KIND == "postgres")
def short_wait_reaches_a_server_that_is_too_slow_for_its_status(b):
    assert b.is_free()
    # Only the status begins with this question.
    slow, _ = b.behind_a_wire(lambda data: b"WHERE to_regclass" in data and threading.Event().wait())
    equal(b.call([LOCKSET, "status", slow]).returncode, 69)
    equal(b.call([LOCKSET, "run", "-w", "0.5", "--wait-for-server", slow, "true"]).returncode, 0)


@case(KIND == "sqlite")
def leader_waits_for_a_database_that_is_locked_at_its_start(b):
    assert b.is_free()
    with closing(sqlite3.connect(b.dir / "locks.db", isolation_level=None)) as other:
        other.executescript("PRAGMA locking_mode = EXCLUSIVE; BEGIN EXCLUSIVE; CREATE TABLE orders (id)")
        leader = b.start(["env", "--default-signal", LOCKSET, "lead", "--json", b.lock, "echo", "ran"])
        equal(json.loads(leader.stderr.readline())["event"], "retrying")
        leader.send_signal(SIGHUP)
    equal((line(leader), end(leader)), (["ran"], 0))
    assert b"retrying" not in leader.stderr.read()


@case(KIND == "sqlite")
def slow_refusal_does_not_end_a_short_wait(b):
    path = b.dir / "own.db"
    call = [LOCKSET, "run", "-w", "5", f"sqlite:{path}#job", "true"]
    equal(b.call(call).returncode, 0)
    with closing(sqlite3.connect(path, isolation_level=None)) as other:
        # A try is refused after 4.5 seconds.
        other.execute("BEGIN IMMEDIATE")
        began = time.monotonic()
        equal(b.call(call).returncode, 69)
        assert time.monotonic() - began >= 5


@case(HAS_SERVER)
def silent_server_costs_one_try_and_holds_up_no_signal(b):
    url, ports = behind_closed_ports(b)
    for listener, _ in ports:
        listener.listen()
    waiter = b.start([LOCKSET, "run", "-v", url, "true"])
    connection = ports[0][0].accept()
    waiter.terminate()
    began = time.monotonic()
    equal(waiter.wait(PATIENCE), 128 + SIGTERM)
    equal(b.call([LOCKSET, "run", "-v", "-w", "3.5", "--skip-ok", url, "true"]).returncode, 69)
    # An exchange times out after five seconds. Only the second call may wait for that, and only once.
    assert time.monotonic() - began < 9
    connection[0].close()


main()
