"""Tests clusters on real PostgreSQL servers: tests.py BINARY [--failovers N] [TEST...].

Needs Linux, PgBouncer and openssl.
"""

import argparse
import contextlib
import re
import select
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Sequence
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from urllib.parse import quote

from servers import ENVIRONMENT, OWNER, PASSWORD, Broker, Server, binaries, pair, pooler, tool, url, wait_until

WAITING = "FROM pg_stat_activity WHERE wait_event = 'SyncRep'"


def cancel_results(log: Path) -> list[str]:
    """Returns the reasons why PgBouncer has closed the connections of cancel requests."""
    return re.findall(r"verdict/\(nouser\)\S* closing because: (.*) \(age", log.read_text())


def anonymous_bytes(status: Path) -> int:
    [kib] = re.findall(r"RssAnon:\s+(\d+)", status.read_text())
    return int(kib) << 10


class Tests:
    def __init__(self, binary: str, work: Path, failovers: int) -> None:
        self.binary = binary
        self.work = work
        self.failovers = failovers

    def run(self, *arguments: object, text: str = "", succeeds: bool = True, **variables: str) -> str:
        command = [self.binary, *map(str, arguments)]
        environment = ENVIRONMENT | variables
        result = subprocess.run(command, input=text, env=environment, capture_output=True, text=True, check=False)
        output = result.stdout + result.stderr
        assert (result.returncode == 0) == succeeds, output
        assert PASSWORD not in output, output
        return result.stdout if succeeds else output

    def broker(self, bucket: str, *options: str) -> Broker:
        return Broker(self.binary, self.work, bucket, *options)

    def member(self, node: int, journal: Server) -> Broker:
        work = self.work / f"node-{node}"
        work.mkdir(exist_ok=True)
        option = f"verdict.bucket.journal={url(journal)}"
        return Broker(self.binary, work, str(self.work / "main"), "-o", option, node=node)

    def write(self, broker: Broker, value: str) -> None:
        if "t" not in self.run("topic", "list", "--bootstrap", broker.address).split():
            self.run("topic", "create", "t", "--bootstrap", broker.address)
        self.run("topic", "produce", "t", "--bootstrap", broker.address, "--transaction", "commit", text=value)

    def assert_contains(self, broker: Broker, values: list[str]) -> None:
        # The command fails while the broker has no lease.
        command = [self.binary, "topic", "consume", "t", "--bootstrap", broker.address, "--until-end"]
        read = partial(subprocess.run, command, capture_output=True, text=True, check=False)
        wait_until(f"the topic contains {values!s:.100}", lambda: read().stdout.split() == values)

    def test_failovers_and_broker_crashes_lose_nothing(self) -> None:
        with pair() as (primary, standby):
            script = f"{sys.executable} {Path(__file__).with_name('servers.py')}"
            commands = [
                f"--{flag}={script} {action} {primary.data.parent}"
                for flag, action in [("kill", "kill"), ("start", "promote")]
            ]
            faults = ["--faults=bucket,kill-broker,bucket,long-crash", f"--rounds={2 * self.failovers}"]
            options = ["--brokers=3", "-o", "verdict.lease.ms=2000", *commands, *faults]
            print(self.run("torture", "--bucket", url(primary, standby), *options))
            timelines = [int(it.stem, 16) for it in primary.data.parent.glob("*/pg_wal/*.history")]
            assert max(timelines) == 1 + self.failovers, timelines

    def test_row_that_the_standby_lacks_is_not_acknowledged(self) -> None:
        with pair() as (primary, standby), self.broker(url(primary), "-o", "verdict.lease.ms=60000") as broker:
            broker.wait_for()
            self.write(broker, "first")
            standby.signal(signal.SIGSTOP)
            command = [self.binary, "topic", "produce", "t", "--bootstrap", broker.address]
            with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.DEVNULL, text=True) as producer:
                assert producer.stdin
                print("unreplicated", file=producer.stdin)
                producer.stdin.close()
                visible = "SELECT count(*) FROM verdict_objects WHERE position('unreplicated' IN data) > 0"
                cancel = f"SELECT count(pg_cancel_backend(pid)) {WAITING}"
                wait_until("the row is visible", lambda: primary.sql(cancel) and primary.sql(visible) != "0")
                # The broker now repeats its PUT, finds the row and reads it back.
                for function in ["pg_cancel_backend", "pg_terminate_backend"] * 3:
                    wait_until("a commit waits", partial(primary.sql, f"SELECT {function}(pid) {WAITING}"))
                    assert producer.poll() is None
                primary.kill()
                primary.start()
                wait_until("a commit waits after the restart", lambda: primary.sql(f"SELECT count(*) {WAITING}") != "0")
                assert producer.poll() is None
                standby.signal(signal.SIGCONT)
                assert producer.wait(120) == 0
            self.assert_contains(broker, ["first", "unreplicated"])

    def test_read_waits_for_the_standby(self) -> None:
        with pair() as (primary, standby):
            with self.broker(url(primary)) as broker:
                broker.wait_for()
            standby.signal(signal.SIGSTOP)
            with subprocess.Popen([self.binary, "check", "--bucket", url(primary)], stdout=subprocess.DEVNULL) as check:
                reads = f"SELECT count(*) {WAITING} AND query LIKE '/* GET */%'"
                wait_until("a read waits", lambda: check.poll() is not None or primary.sql(reads) != "0")
                assert check.poll() is None
                standby.signal(signal.SIGCONT)
                assert check.wait(120) == 0

    def test_first_start_without_the_standby_leaves_no_waiting_backends(self) -> None:
        with pair() as (primary, standby):
            standby.signal(signal.SIGSTOP)
            with self.broker(url(primary, connect_timeout=1)) as broker:
                broker.wait_for("commits wait for a synchronous standby")
                sessions = "SELECT sessions FROM pg_stat_database WHERE datname = 'verdict'"
                wait_until("the broker has retried", lambda: int(primary.sql(sessions, "postgres")) > 12)
                assert int(primary.sql("SELECT count(*) FROM pg_stat_activity WHERE usename = 'verdict'")) <= 10
                standby.signal(signal.SIGCONT)
                broker.wait_for()

    def test_failover_that_loses_a_write_stops_every_process(self) -> None:
        with pair(is_synchronous=False) as (primary, standby):
            bucket = url(primary, standby)
            with self.broker(bucket) as broker:
                broker.wait_for("no synchronous standby")
                broker.wait_for()
                self.write(broker, "kept")
                self.assert_contains(broker, ["kept"])
                position = primary.sql("SELECT pg_current_wal_lsn()")
                replayed = f"SELECT pg_last_wal_replay_lsn() >= '{position}'"
                wait_until("the standby has the record", lambda: standby.sql(replayed) == "t")
                standby.kill()
                self.write(broker, "lost")
                primary.kill()
                standby.start()
                standby.promote()
                broker.assert_fails("has lost acknowledged writes")
            with self.broker(bucket) as broker:
                broker.assert_fails("has lost acknowledged writes")
            assert "has lost acknowledged writes" in self.run("check", "--bucket", bucket, succeeds=False)
            standby.sql("DELETE FROM verdict_data_loss")
            self.run("check", "--bucket", bucket)
            with self.broker(bucket) as broker:
                broker.wait_for()
                self.assert_contains(broker, ["kept"])

    def test_database_that_goes_back_in_time_stops_the_broker(self) -> None:
        with pair(is_synchronous=False) as (primary, standby), self.broker(url(primary)) as broker:
            broker.wait_for()
            standby.kill()
            self.write(broker, "lost")
            primary.kill()
            # This is a restored disk snapshot, which keeps its timeline.
            shutil.rmtree(primary.data)
            standby.data.rename(primary.data)
            (primary.data / "standby.signal").unlink()
            primary.start()
            broker.assert_fails("has lost acknowledged writes")

    def test_former_primary_is_not_used(self) -> None:
        with pair() as (former, primary):
            with self.broker(url(former, primary)) as broker:
                broker.wait_for()
                self.write(broker, "before")
                # The former primary keeps running, but no commit ends there.
                primary.promote()
                primary.configure("synchronous_standby_names", "")
                self.write(broker, "after")
                former.configure("synchronous_standby_names", "")
                primary.kill()
                broker.wait_for("is a former primary")
                primary.start()
                self.assert_contains(broker, ["before", "after"])
            for bucket in [url(former, primary), url(primary, former)]:
                with self.broker(bucket) as broker:
                    broker.wait_for()
                    self.assert_contains(broker, ["before", "after"])

    def test_broker_continues_after_a_switchover_and_an_upgrade(self) -> None:
        with pair(is_synchronous=False) as (former, primary):
            former.kill()
            primary.promote()
            with self.broker(url(former, primary)) as broker:
                broker.wait_for()
                self.write(broker, "before")
                primary.upgrade()
                broker.wait_for("timeline=1")
                self.assert_contains(broker, ["before"])

    def test_restored_dump_stops_a_connected_broker(self) -> None:
        with pair() as (primary, _), self.broker(url(primary), "-o", "verdict.lease.ms=60000") as broker:
            broker.wait_for()
            dump = primary.dump()
            self.write(broker, "lost")
            primary.restore(dump)
            broker.assert_fails("has lost acknowledged writes")
            primary.sql("CREATE PUBLICATION everything FOR ALL TABLES; DELETE FROM verdict_data_loss")

    def test_restarted_broker_accepts_only_a_complete_move(self) -> None:
        with pair(is_synchronous=False) as (old, new):
            with self.broker(url(old)) as broker:
                broker.wait_for()
                early = old.dump()
                self.write(broker, "late")
                self.assert_contains(broker, ["late"])
            new.recreate()
            with self.broker(url(new)) as broker:
                broker.assert_fails("an empty or another database")
            self.run("check", "--bucket", url(old, new))
            assert new.sql("SELECT to_regclass('verdict_objects')") == ""
            new.restore(early)
            with self.broker(url(new)) as broker:
                broker.assert_fails("has lost acknowledged writes")
            new.restore(old.dump())
            with self.broker(url(new)) as broker:
                broker.wait_for()
                self.assert_contains(broker, ["late"])

    def test_main_bucket_shows_a_loss_without_the_data_directory(self) -> None:
        with pair() as (primary, _):
            main = str(self.work / "main")
            with self.broker(main, "-o", f"verdict.bucket.journal={url(primary)}") as broker:
                broker.wait_for()
                dump = primary.dump()
                self.write(broker, "lost")
                broker.stop()
            primary.restore(dump)
            output = self.run("check", "--bucket", main, succeeds=False, VERDICT_BUCKET_JOURNAL=url(primary))
            assert "has lost acknowledged writes" in output
            assert primary.sql("SELECT count(*) FROM verdict_data_loss") == "0", "a tool has recorded a loss"

    def test_evidence_from_a_copy_does_not_stop_the_original(self) -> None:
        with pair(is_synchronous=False) as (production, staging):
            main, staging_main = str(self.work / "main"), str(self.work / "staging")
            journal = f"verdict.bucket.journal={url(production)}"
            with self.broker(main, "-o", journal) as broker:
                broker.wait_for()
                broker.stop()
            staging.recreate()
            staging.restore(production.dump())
            shutil.copytree(main, staging_main)
            with self.broker(staging_main, "-o", f"verdict.bucket.journal={url(staging)}") as broker:
                broker.wait_for()
                broker.stop()
            with self.broker(staging_main, "-o", journal) as broker:
                broker.assert_fails("another copy of the database")
            assert production.sql("SELECT count(*) FROM verdict_data_loss") == "0"

    def test_broker_joins_only_on_the_database_of_the_live_brokers(self) -> None:
        with pair(is_synchronous=False) as (original, copy):
            copy.recreate()
            with self.member(1, original) as first:
                first.wait_for()
                self.write(first, "before")
                copy.restore(original.dump())
                with self.member(2, copy) as second:
                    second.assert_fails("another copy of the")
                self.write(first, "after")
                with self.member(2, original) as second:
                    second.wait_for()
                    self.assert_contains(second, ["before", "after"])

    def test_broker_does_not_join_on_a_stale_copy_while_the_original_is_down(self) -> None:
        with pair(is_synchronous=False) as (original, copy):
            copy.recreate()
            with self.member(1, original) as first:
                first.wait_for()
                self.write(first, "before")
                wait_until("the broker has stored evidence", lambda: list(self.work.glob("main/acknowledged/1/*")))
                copy.restore(original.dump())
                self.write(first, "after")
                original.kill()
                with self.member(2, copy) as second:
                    second.assert_fails("has lost acknowledged writes")
                original.start()
                self.assert_contains(first, ["before", "after"])

    def test_sigterm_ends_a_broker_whose_database_is_down(self) -> None:
        with pair(is_synchronous=False) as (primary, _):
            primary.kill()
            with self.broker(url(primary)) as broker:
                broker.wait_for("retrying")
                broker.stop()

    def test_health_follows_the_standby(self) -> None:
        with pair() as (primary, standby):
            with self.broker(url(primary)) as broker:
                broker.wait_for()
                healthy = f"ready\ndatabase: 127.0.0.1:{primary.port}, synchronous copies: 2\n"
                standby.kill()
                wait_until("the wait is reported", lambda: "standby_unavailable" in broker.readiness())
                primary.configure("synchronous_standby_names", "")
                wait_until("the single copy is reported", lambda: broker.readiness().startswith("ready\nsingle_copy"))
                standby.start()
                primary.configure("synchronous_standby_names", "*")
                wait_until("both problems have ended", lambda: broker.readiness() == healthy)
            primary.configure("synchronous_standby_names", "")
            with self.broker(url(primary, durability="standby")) as broker:
                broker.wait_for("synchronous_standby_names is empty")
                assert broker.readiness().startswith("not ready")
                primary.configure("synchronous_standby_names", "*")
                broker.wait_for()

    def test_rotated_password_keeps_the_connections_and_is_read_again(self) -> None:
        file = self.work / "password"
        file.write_text(f"{PASSWORD}\n")
        with pair() as (primary, _), self.broker(url(primary, password="", password_file=file)) as broker:
            broker.wait_for()
            self.write(broker, "first")
            primary.sql("ALTER ROLE verdict PASSWORD 'second'")
            primary.sql("BEGIN; LOCK verdict_objects; SELECT pg_sleep(4); COMMIT")
            broker.wait_for("cannot open another connection")
            self.write(broker, "second")
            file.write_text("second")
            primary.sql("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'verdict'")
            self.write(broker, "third")

    def test_pooler_works_only_in_session_mode(self) -> None:
        with pair() as (primary, _):
            with pooler(primary, "transaction") as front, self.broker(url(front)) as broker:
                broker.assert_fails("pooler in transaction mode")
            with pooler(primary, "session") as front, self.broker(url(front)) as broker:
                broker.wait_for()
                self.write(broker, "first")

    def test_pooler_receives_every_cancel_request(self) -> None:
        for mode in ("disable", "require"):
            self.cancel_through_pooler(mode)

    def cancel_through_pooler(self, mode: str) -> None:
        with pair() as (primary, standby):
            own = self.certificate(primary, "own")
            files = f"client_tls_cert_file = {own}\nclient_tls_key_file = {own.with_suffix('.key')}\n"
            standby.signal(signal.SIGSTOP)
            settings = f"client_tls_sslmode = {mode}\n{files}"
            # The broker is killed last. PgBouncer 1.18 exits if a client dies during a cancel request
            # (https://github.com/pgbouncer/pgbouncer/issues/801).
            with contextlib.ExitStack() as brokers, pooler(primary, "session", settings) as front:
                log = primary.data.with_name(f"pooler-{front.port}.log")
                brokers.enter_context(self.broker(url(front, sslmode=mode)))
                wait_until("requests are cancelled", lambda: len(cancel_results(log)) >= 4)
                assert "client unexpected eof" not in cancel_results(log), log.read_text()
            standby.signal(signal.SIGCONT)

    def test_restrictions_of_managed_services_are_accepted(self) -> None:
        with pair(is_synchronous=False) as (primary, _):
            primary.configure("fsync", "off")
            primary.sql("CREATE DATABASE other TEMPLATE template0 ENCODING 'LATIN1'")
            primary.sql('CREATE SCHEMA "Own" AUTHORIZATION verdict', "other")
            primary.sql("REVOKE ALL ON FUNCTION pg_current_wal_lsn, pg_control_system FROM public", "other")
            primary.sql("REVOKE ALL ON pg_stat_replication FROM public", "other")
            with self.broker(url(primary, path="other", schema="Own", durability="storage")) as broker:
                broker.wait_for()
                self.write(broker, "first")
                assert "single_copy" not in broker.readiness()

    def test_database_of_release_0_2_0_opens(self) -> None:
        self.assert_opens("6a4f516c.dump")

    def test_database_of_release_0_3_0_opens(self) -> None:
        self.assert_opens("0.3.0.dump")

    def assert_opens(self, fixture: str) -> None:
        with pair() as (primary, _):
            dump = shutil.copy(Path(__file__).with_name(fixture), primary.data.with_name("fixture"))
            tool("pg_restore", *primary.login, "-d", "verdict", dump)
            with self.broker(url(primary)) as broker:
                broker.wait_for()
                self.write(broker, "new")
                self.assert_contains(broker, ["checkpointed", "journaled", "new"])

    def test_corrupt_page_is_damage_of_its_objects_and_no_outage(self) -> None:
        with pair(is_synchronous=False) as (primary, _):
            bucket = url(primary)
            values = [f"{number:05}" * 200 for number in range(40)]
            with self.broker(bucket) as broker:
                broker.wait_for()
                self.write(broker, "intact")
                self.run("topic", "create", "large", "--bootstrap", broker.address)
                self.run("topic", "produce", "large", "--bootstrap", broker.address, text="\n".join(values))
                broker.stop()
            toast = primary.sql("SELECT reltoastrelid::regclass FROM pg_class WHERE relname = 'verdict_objects'")
            primary.corrupt(toast, values[20][:50])
            assert "XX001" in self.run("check", "--bucket", bucket, succeeds=False)
            self.run("repair", "--bucket", bucket, "--apply")
            self.run("check", "--bucket", bucket)
            with self.broker(bucket) as broker:
                broker.wait_for()
                self.assert_contains(broker, ["intact"])

    def test_clean_stop_replaces_a_corrupt_journal_row(self) -> None:
        with pair(is_synchronous=False) as (primary, _):
            bucket = url(primary)
            value = "".join(f"{number:05}" for number in range(8000))
            later = [str(number) for number in range(10)]
            with self.broker(bucket) as broker:
                broker.wait_for()
                self.write(broker, value)
                toast = primary.sql("SELECT reltoastrelid::regclass FROM pg_class WHERE relname = 'verdict_objects'")
                primary.corrupt(toast, value[20000:20020])
                # The last objects of a journal are never deleted unread, because one may be a seal.
                for text in later:
                    self.write(broker, text)
                broker.stop()
            self.run("check", "--bucket", bucket)
            with self.broker(bucket) as broker:
                broker.wait_for()
                self.assert_contains(broker, [value, *later])
                # PostgreSQL cannot delete a row whose chunks it cannot read.
                hidden = "SELECT count(*) FROM verdict_objects WHERE starts_with(key, chr(127) || 'corrupt/')"
                wait_until("the row is renamed", lambda: primary.sql(hidden) == "1")

    def test_corrupt_page_of_rows_is_repaired_as_the_manual_says(self) -> None:
        with pair(is_synchronous=False) as (primary, _):
            with self.broker(url(primary)) as broker:
                broker.wait_for()
                self.write(broker, "intact")
                broker.stop()
            primary.sql("INSERT INTO verdict_objects VALUES ('other/key', 'a neighbour')")
            primary.corrupt("verdict_objects", "a neighbour")
            assert "A corrupt page" in self.run("check", "--bucket", url(primary), succeeds=False)
            statements = ["-c", "SET ignore_checksum_failure = on", "-c", "VACUUM FULL verdict_objects"]
            tool("psql", *primary.login, *statements, "verdict")
            with self.broker(url(primary)) as broker:
                broker.wait_for()
                self.assert_contains(broker, ["intact"])

    def test_corrupt_index_fails_with_a_remedy(self) -> None:
        with pair(is_synchronous=False) as (primary, _):
            with self.broker(url(primary)) as broker:
                broker.wait_for()
                self.write(broker, "kept")
                broker.stop()
            primary.corrupt("verdict_objects_pkey", "metadata/")
            assert "the database is corrupt" in self.run("repair", "--bucket", url(primary), "--apply", succeeds=False)
            primary.sql("REINDEX TABLE verdict_objects")
            with self.broker(url(primary)) as broker:
                broker.wait_for()
                self.assert_contains(broker, ["kept"])

    def test_bulk_load_stays_within_the_memory_limit(self) -> None:
        limit = 128 << 20
        with pair() as (primary, _), self.broker(url(primary), "-o", f"verdict.memory.bytes={limit}") as broker:
            broker.wait_for()
            self.run("topic", "create", "t", "--partitions", 8, "--bootstrap", broker.address)
            records = self.work / "records"
            records.write_text(("x" * 500_000 + "\n") * 50)
            produce = [self.binary, "topic", "produce", "t", "--bootstrap", broker.address]
            with ExitStack() as stack:
                inputs = [stack.enter_context(records.open()) for _ in range(16)]
                producers = [subprocess.Popen(produce, stdin=it, stdout=subprocess.DEVNULL) for it in inputs]
                assert {producer.wait() for producer in producers} == {0}
            status = Path(f"/proc/{broker.process.pid}/status")
            wait_until("the memory is released", lambda: anonymous_bytes(status) < limit * 3 // 4, 30)

    def test_unsafe_server_is_refused(self) -> None:
        with pair() as (primary, standby):
            with self.broker(url(standby)) as broker:
                broker.wait_for("it is a standby")
            for name, value in [("fsync", "off"), ("synchronous_commit", "off"), ("synchronous_commit", "local")]:
                primary.configure(name, value)
                with self.broker(url(primary)) as broker:
                    broker.assert_fails(f"{name}={value}")
                primary.configure(name, "on")
            with self.broker(url(primary)) as broker:
                broker.wait_for()
                primary.configure("fsync", "off")
                broker.wait_for("fsync=off")

    def test_wrong_url_fails_with_a_remedy(self) -> None:
        with pair() as (primary, _):
            for bucket, remedy in [
                (url(primary, password=f"{PASSWORD}-2"), "correct the password"),
                (url(primary, password=""), "check the password"),
                (url(primary, password=f"a/{PASSWORD}"), "percent-encoded"),
                (url(primary, path="missing"), "create the database"),
                (url(primary, path="postgres"), "make the user the owner"),
                (url(primary, sslmode="require"), "sslmode"),
            ]:
                with self.broker(bucket) as broker:
                    broker.assert_fails(remedy)

    def certificate(self, server: Server, name: str) -> Path:
        path = server.data.parent / f"{name}.pem"
        command = ["openssl", "req", "-x509", "-nodes", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256"]
        command += ["-subj", f"/CN={name}", "-addext", "subjectAltName=DNS:localhost"]
        subprocess.run(
            [*command, "-out", path, "-keyout", path.with_suffix(".key")], user=OWNER, check=True, capture_output=True
        )
        return path

    def enable_tls(self, server: Server) -> Path:
        own = self.certificate(server, "own")
        for name, value in [("ssl_cert_file", own), ("ssl_key_file", own.with_suffix(".key")), ("ssl", "on")]:
            server.configure(name, value)
        return own

    def encryption(self, server: Server, *command: object) -> set[bool]:
        """Runs a client, and returns for its accepted connections whether they had TLS."""
        log = Path(f"{server.data}.log")
        start = len(log.read_text())
        environment = ENVIRONMENT | {"HOME": str(self.work)}
        subprocess.run(list(map(str, command)), env=environment, capture_output=True, check=False)
        logins = re.findall("connection authorized: user=verdict.*", log.read_text()[start:])
        return {"SSL enabled" in it for it in logins}

    def test_sslmode_connects_as_psql_does(self) -> None:
        with pair(is_synchronous=False) as (primary, _):
            own, other = self.enable_tls(primary), self.certificate(primary, "other")
            primary.configure("log_connections", "on")
            modes = ["disable", "allow", "prefer", "require"]
            options = [f"sslmode={mode}{roots}" for mode in modes for roots in ("", f"&sslrootcert={other}")]
            options += [f"sslmode={mode}&sslrootcert={own}" for mode in ("verify-ca", "verify-full")]
            socket_directory = quote(str(primary.data.parent), safe="")
            outcomes = set()
            rules = [(rule, "127.0.0.1") for rule in ("host", "hostssl", "hostnossl")]
            for rule, host in [*rules, ("host", socket_directory)]:
                primary.allow_only(rule)
                for option in options:
                    address = f"{url(primary, durability=None)}?{option}".replace("127.0.0.1", host)
                    expected = self.encryption(primary, binaries() / "psql", "--no-psqlrc", "-c", "SELECT", address)
                    found = self.encryption(primary, self.binary, "check", "--bucket", address)
                    assert found == expected, (rule, host, option, found, expected)
                    outcomes.add(tuple(expected))
            assert outcomes == {(), (False,), (True,)}, outcomes

    def test_error_after_the_login_is_not_retried_without_tls(self) -> None:
        with pair(is_synchronous=False) as (primary, _):
            self.enable_tls(primary)
            primary.configure("log_connections", "on")
            primary.sql("REVOKE CONNECT ON DATABASE postgres FROM public")
            for database in ("missing", "postgres"):
                assert self.encryption(primary, self.binary, "check", "--bucket", url(primary, path=database)) == {True}

    def test_wrong_password_is_reported_whichever_encryption_is_allowed(self) -> None:
        with pair(is_synchronous=False) as (primary, _):
            self.enable_tls(primary)
            for rule in ("hostssl", "hostnossl"):
                primary.allow_only(rule)
                for mode in ("allow", "prefer"):
                    with self.broker(url(primary, password="wrong", sslmode=mode)) as broker:
                        broker.assert_fails("correct the password")

    def test_frozen_standby_does_not_hide_the_primary_without_a_connect_timeout(self) -> None:
        with pair(is_synchronous=False) as (primary, standby):
            standby.signal(signal.SIGSTOP)
            with self.broker(url(primary, standby, connect_timeout=0)) as broker:
                broker.wait_for()

    def assert_invalid_configuration(self, arguments: Sequence[object], texts: Sequence[str], **variables: str) -> None:
        """`{database}` in an argument or a variable is the URL of a socket, to which the broker must not connect."""
        with socket.create_server(("127.0.0.1", 0)) as listener:
            database = url(Server(Path(str(listener.getsockname()[1]))), durability=None)
            command = [self.binary, "serve", "--node-id=1", "--listen=127.0.0.1:0"]
            command += [str(it).format(database=database) for it in arguments]
            environment = ENVIRONMENT | {name: it.format(database=database) for name, it in variables.items()}
            result = subprocess.run(command, env=environment, capture_output=True, text=True, check=False, timeout=60)
            assert result.returncode == 2 and PASSWORD not in result.stderr, result.stderr
            assert all(text in result.stderr for text in texts), result.stderr
            assert not select.select([listener], [], [], 0)[0], "the broker has connected"

    def test_broker_requires_durability(self) -> None:
        values = [f"durability={it}" for it in ("standby", "storage", "any")]
        data, main = ["--data", self.work / "cache"], ["--bucket", self.work / "main"]
        self.assert_invalid_configuration([*data, "--bucket", "{database}"], values)
        self.assert_invalid_configuration([*data, "--bucket", "{database}?durability="], values)
        self.assert_invalid_configuration([*data, *main, "-o", "verdict.bucket.journal={database}"], values)
        self.assert_invalid_configuration([*data, *main], values, VERDICT_BUCKET_JOURNAL="{database}")

    def test_broker_requires_a_data_directory_if_the_database_is_the_main_bucket(self) -> None:
        arguments = ["--bucket", "{database}?durability=any"]
        self.assert_invalid_configuration(arguments, ["--data or log.dirs"], TMPDIR=str(self.work))

    def test_tools_need_no_durability(self) -> None:
        with pair() as (primary, _):
            with self.broker(url(primary, path="verdict/a", durability="standby")) as broker:
                broker.wait_for()
                broker.stop()
            bucket, backups, restored = (url(primary, path=f"verdict/{it}", durability=None) for it in "abc")
            self.run("check", "--bucket", bucket)
            self.run("backup", "--bucket", bucket, backups)
            self.run("restore", backups, "--bucket", restored)

    def test_tls_verifies_the_server_as_requested(self) -> None:
        with pair() as (primary, _):
            own, other = self.enable_tls(primary), self.certificate(primary, "other")
            for host, options, is_accepted in [
                ("localhost", f"sslmode=verify-full&sslrootcert={own}&channel_binding=require", True),
                ("127.0.0.1", f"sslmode=verify-full&sslrootcert={own}", False),
                ("127.0.0.1", f"sslmode=verify-ca&sslrootcert={own}", True),
                ("localhost", f"sslmode=require&sslrootcert={other}", False),
                ("localhost", f"sslrootcert={other}", False),
                ("127.0.0.1", "sslmode=prefer", True),
            ]:
                with self.broker(f"{url(primary)}&{options}".replace("127.0.0.1", host)) as broker:
                    if is_accepted:
                        broker.wait_for()
                        encrypted = "SELECT bool_and(ssl) FROM pg_stat_ssl JOIN pg_stat_activity USING (pid)"
                        assert primary.sql(f"{encrypted} WHERE usename = 'verdict'") == "t"
                    else:
                        broker.assert_fails("check the server's certificate")

    def test_tools_work_with_a_journal_and_backups_in_the_database(self) -> None:
        with pair() as (primary, _):
            main = str(self.work / "main")
            journal, backups, restored = (url(primary, path=f"verdict/{it}") for it in ("journal", "backups", "new"))
            # An object of this size is read in several parts.
            values = [letter * 900_000 for letter in "abc"]
            with self.broker(main, "-o", f"verdict.bucket.journal={journal}") as broker:
                broker.wait_for()
                self.write(broker, "\n".join(values))
                self.assert_contains(broker, values)
                broker.stop()
            self.run("check", "--bucket", main, VERDICT_BUCKET_JOURNAL=journal)
            self.run("backup", "--bucket", main, backups, VERDICT_BUCKET_JOURNAL=journal)
            self.run("restore", backups, "--bucket", restored)
            primary.sql("DELETE FROM verdict_objects WHERE key = 'new/metadata/00000000000000000001'")
            self.run("check", "--bucket", restored, succeeds=False)
            self.run("repair", "--bucket", restored, "--apply")
            self.run("check", "--bucket", restored)
            self.run("import", "--bucket", restored, "--data", self.work / "standalone")
            # A standalone directory is uploaded when a broker of a cluster starts on it.
            shutil.rmtree(self.work / "cache")
            (self.work / "standalone").rename(self.work / "cache")
            with self.broker(url(primary, path="verdict/uploaded")) as broker:
                broker.wait_for()
                self.assert_contains(broker, values)
            files = [it for it in self.work.rglob("*") if it.is_file() and it.stat().st_size < 1 << 20]
            assert not [it for it in files if PASSWORD.encode() in it.read_bytes()]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary")
    parser.add_argument("tests", nargs="*", help="parts of the names of the tests to run (default: all)")
    parser.add_argument("--failovers", type=int, default=2)
    options = parser.parse_intermixed_args()
    names = [it for it in vars(Tests) if it.startswith("test_") and any(part in it for part in options.tests or [""])]
    assert names, "no test has such a name"
    for name in names:
        start = time.monotonic()
        with tempfile.TemporaryDirectory() as work:
            getattr(Tests(str(Path(options.binary).resolve()), Path(work), options.failovers), name)()
        print(f"ok {name} ({time.monotonic() - start:.0f} s)", flush=True)


if __name__ == "__main__":
    main()
