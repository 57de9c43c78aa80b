"""Does an operator's jobs in the web console. `run` starts this file."""

import argparse
import contextlib
import re
import shutil
import signal
import tempfile
import time
from collections.abc import Iterator, Mapping
from pathlib import Path

from confluent_kafka import Consumer, Producer, TopicPartition
from harness import Broker, Console, chromium, minio
from playwright.sync_api import Page, sync_playwright
from servers import pair, url, wait_until

OPEN = "--transaction open --transaction-timeout 15min --transactional-id"
# The columns of a list of records.
PARTITION, OFFSET, STATUS, TIME, KEY, VALUE = range(6)


def keyed(count: int, value: str = "v") -> bytes:
    return "".join(f"order-{number}={value}\n" for number in range(count)).encode()


def assert_contains(text: str, *parts: str) -> None:
    for part in parts:
        assert part in text, f"{part!r} is missing from: {text}"


@contextlib.contextmanager
def stopped_consumer(broker: Broker, group: str) -> Iterator[Consumer]:
    """Yields a member that has committed half of the records of a topic with the group's name."""
    broker.run(f"topic create {group}")
    broker.run(f"topic produce {group}", b"job\n" * 100)
    settings = {"bootstrap.servers": broker.address, "group.id": group, "auto.offset.reset": "earliest"}
    with contextlib.closing(Consumer({**settings, "enable.auto.commit": False, "max.poll.interval.ms": 3_600_000})) as member:
        member.subscribe([group])
        wait_until("the consumer has a record", lambda: member.poll(0.1) is not None)
        member.commit(offsets=[TopicPartition(group, 0, 50)], asynchronous=False)
        yield member


class Jobs:
    """The jobs that must work on a standalone broker and on a cluster. Each has topics of its own."""

    def __init__(self, console: Console) -> None:
        self.console = console
        self.broker = console.broker

    def job_key_is_found_among_more_records_than_a_page_reads(self) -> None:
        self.broker.run("topic create large --partitions 6")
        self.broker.run("topic produce large -K = -z lz4", keyed(50_000, "x" * 1_500))
        self.console.search("large", {"Key is": "order-42"})
        assert_contains(self.console.text(), "of 50,000 offsets", "Continue the search")
        assert "No records were found" not in self.console.text()
        assert [row[KEY] for row in self.console.all_rows("Continue the search")] == ["order-42"]
        assert_contains(self.console.text(), "Searched 50,000 of 50,000 offsets", "The search is complete.")

    def job_every_match_is_on_one_page(self) -> None:
        self.broker.run("topic create matches --partitions 6")
        self.broker.run("topic produce matches -K =", keyed(5_000))
        for start in ("", "0"):
            self.console.search("matches", {"Contains": "42 ", "Start at": start})
            found = [row[KEY] for row in self.console.all_rows("Continue the search")]
            assert sorted(found) == sorted(f"order-{it}" for it in range(5_000) if "42" in str(it))

    def job_every_record_is_on_one_page(self) -> None:
        self.broker.run("topic create wide --partitions 48")
        self.broker.run("topic produce wide -K =", keyed(220))
        for start, link in (("", "Older"), ("2020-01-01", "Newer")):
            self.console.search("wide", {"Start at": start})
            assert sorted(row[KEY] for row in self.console.all_rows(link)) == sorted(f"order-{it}" for it in range(220))

    def job_key_and_time_are_accepted_as_shown(self) -> None:
        self.broker.run("topic create binary")
        producer = Producer({"bootstrap.servers": self.broker.address})
        now_ms = int(time.time()) * 1_000 + 500
        for number in range(3):
            producer.produce("binary", b"v", bytes([0, 0xFF, number]), timestamp=now_ms + number)
        assert producer.flush(120) == 0
        self.console.open("/records?name=binary")
        _, second, third = self.console.rows()
        self.console.search("binary", {"Key is": second[KEY]})
        assert self.console.rows() == [second]
        self.console.search("binary", {"Start at": second[TIME]})
        assert self.console.rows() == [second, third]

    def job_second_transaction_waits_behind_the_first(self) -> None:
        self.broker.run("topic create held")
        for name in ("first", "second"):
            self.broker.run(f"topic produce held {OPEN} {name}", b"v\n")
        self.broker.run("topic produce held", b"v\n")
        text = self.console.wait_for("/transactions?search=second", "waits behind", "held-0: behind first at offset 0")
        assert "blocks no records" not in text
        self.console.open("/records?name=held")
        assert [row[STATUS] for row in self.console.rows()] == ["pending", "pending", "blocked"]
        self.broker.run("txn abort first")
        self.console.wait_for("/transactions?search=second", "blocks 3 offsets (records and transaction markers)")
        self.broker.run("txn abort second")

    def job_large_transaction_has_its_outcome(self) -> None:
        self.broker.run("topic create bulk")
        self.broker.run("topic produce bulk --transaction commit", b"v\n" * 30_000)
        self.broker.run(f"topic produce bulk {OPEN} holder", b"v\n")
        self.broker.run("topic produce bulk --transaction abort", b"v\n" * 30_000)
        for offset, outcome in ((5, "Committed at"), (29_000, "Committed at"), (30_005, "never receive")):
            self.console.wait_for(f"/record?name=bulk&partition=0&from={offset}", outcome)
            assert self.console.rows()[0][:2] == ["bulk-0", "30,000"]
        self.broker.run("txn abort holder")

    def job_group_without_a_commit_is_listed(self) -> None:
        self.broker.run("topic create unread")
        self.broker.run("topic produce unread", b"v\n" * 500)
        settings = {"bootstrap.servers": self.broker.address, "group.id": "newcomer", "enable.auto.commit": False}
        with contextlib.closing(Consumer(settings)) as member:
            member.subscribe(["unread"])
            wait_until("the consumer has its partition", lambda: member.poll(0.1) is None and member.assignment())
            self.console.wait_for("/topic?name=unread", "newcomer: lag unknown")
            self.console.wait_for("/", "newcomerNo committed offset")

    def job_records_fit_on_a_phone(self) -> None:
        self.broker.run("topic create phone")
        self.broker.run("topic produce phone -K =", keyed(3, "word " * 40))
        page = self.console.page
        page.set_viewport_size({"width": 360, "height": 640})
        self.console.open("/records?name=phone")
        edges = page.eval_on_selector_all("td code, input", "all => all.map(it => it.getBoundingClientRect().right)")
        page.set_viewport_size({"width": 1280, "height": 720})
        assert len(edges) > 6 and max(edges) <= 360, edges

    def job_mistyped_address_is_explained(self) -> None:
        assert_contains(self.console.open("/topcs"), "Not found")
        self.broker.run("topic create paged --partitions 60")
        self.console.wait_for("/topic?name=paged&page=99", "page 2 of 2")

    def run_all(self) -> None:
        # A group counts as stalled after a minute, in which the other jobs run.
        with stopped_consumer(self.broker, "stuck") as member, stopped_consumer(self.broker, "done") as finished:
            # This group has only aborted records left, and a lag in a topic that it has given up.
            self.broker.run("topic produce done --transaction abort", b"v\n" * 100)
            finished.commit(offsets=[TopicPartition("done", 0, 100), TopicPartition("stuck", 0, 1)], asynchronous=False)
            committed_at = time.monotonic()
            for name in vars(Jobs):
                if name.startswith("job_"):
                    getattr(self, name)()
                    print(f"  ok {name}")

            def is_stalled() -> bool:
                # A repeated commit is no progress.
                member.commit(offsets=[TopicPartition("stuck", 0, 50)], asynchronous=False)
                time.sleep(1)
                return "stuckIt has active members. Stalled in 1" in self.console.open("/")

            wait_until("the group is shown as stalled", is_stalled)
            assert re.search(r"not advanced for \d+ min", self.console.open("/group?name=stuck"))
            time.sleep(max(0, committed_at + 62 - time.monotonic()))
            assert "stalled" not in self.console.wait_for("/group?name=done", "Total lag: 99.", "no member").lower()
            member.commit(offsets=[TopicPartition("stuck", 0, 51)], asynchronous=False)
            assert "Stalled" not in self.console.wait_for("/group?name=stuck", "Total lag: 49.")


class Tests:
    def __init__(self, binary: str, work: Path, page: Page) -> None:
        self.binary = binary
        self.work = work
        self.page = page

    @contextlib.contextmanager
    def cluster(
        self, bucket: str, *options: str, environment: Mapping[str, str] | None = None
    ) -> Iterator[tuple[Console, list[Broker]]]:
        """Yields the console of broker 1. Each broker leads one partition of `spread`, which has 100 records."""
        with contextlib.ExitStack() as stack:
            brokers = []
            for node in "123":
                flags = ["--bucket", bucket, "--node-id", node, "-o", f"broker.rack=rack-{node}", *options]
                for topic in ("offsets.topic", "transaction.state.log"):
                    flags += ["-o", f"{topic}.num.partitions=3"]
                brokers.append(stack.enter_context(Broker(self.binary, self.work, *flags, environment=environment)))
                brokers[-1].wait_until_ready()
            console = Console(self.page, brokers[0])
            brokers[0].run("topic create spread --partitions 3")
            for partition in range(3):
                brokers[0].run(f"topic produce spread -p {partition}", b"v\n" * 100)
            console.wait_for("/topic?name=spread", "300 offsets", "broker 1", "broker 2", "broker 3")
            yield console, brokers

    def test_jobs_on_a_standalone_broker(self) -> None:
        with Broker(self.binary, self.work) as broker:
            broker.wait_until_ready()
            console = Console(self.page, broker)
            console.wait_for("/brokers", "(this broker)", "running")
            Jobs(console).run_all()

    def test_lag_that_is_too_costly_to_count_has_a_notice(self) -> None:
        with Broker(self.binary, self.work) as broker:
            broker.wait_until_ready()
            console = Console(self.page, broker)
            broker.run("topic create wide --partitions 30")
            broker.run("group reset readers --topic wide --to earliest")
            for partition in range(30):
                if partition == 2:
                    assert "may include" not in console.wait_for("/group?name=readers", "Total lag: 2.")
                broker.run(f"topic produce wide -p {partition} --transaction commit", b"v" * 900_000 + b"\n")
            console.wait_for("/group?name=readers", "may include transaction markers")
            broker.run("topic create narrow")
            broker.run("group reset small --topic narrow --to earliest")
            broker.run("topic produce narrow --transaction commit", b"v\n")
            assert "may include" not in console.wait_for("/group?name=small", "Total lag: 1.")
            console.open("/groups")
            assert [row[1] for row in console.rows()][1:] == ["1"]

    def test_first_page_of_a_new_broker_has_the_topics(self) -> None:
        bucket = str(self.work / "bucket")
        with self.cluster(bucket), contextlib.ExitStack() as stack:
            for node in "456":
                broker = stack.enter_context(Broker(self.binary, self.work, "--bucket", bucket, "--node-id", node))
                assert "spread" in broker.first_page("/topics")

    def test_jobs_on_a_cluster(self) -> None:
        with self.cluster(str(self.work / "bucket")) as (console, _):
            Jobs(console).run_all()

    def test_data_of_a_paused_broker_is_unknown(self) -> None:
        with self.cluster(str(self.work / "bucket"), "-o", "verdict.lease.ms=600000") as (console, brokers):
            leaders = {row[1]: row[0] for row in console.rows()[:3]}
            # Each broker coordinates one of the groups.
            for group in "abc":
                brokers[0].run(f"group reset {group} --topic spread --to earliest")
            console.wait_for("/", "No. No long-running")
            brokers[2].signal(signal.SIGSTOP)
            text = console.wait_for("/", "Broker 3 does not respond", "blocked?Unknown.", "≥ 200")
            assert "No lag" not in text
            assert self.page.locator("h2").first.inner_text() == "1 broker needs attention"
            console.open("/brokers")
            assert [row[1] for row in console.rows()] == ["running", "running", "not responding"]
            console.open("/topics?search=spread")
            assert console.rows()[0][2] == "≥ 200"
            groups = [console.open(f"/group?name={group}") for group in "abc"]
            assert sorted("Total lag: ≥ 200." in it for it in groups) == [False, True, True], groups
            assert not any("Not found" in it for it in groups), groups
            console.search("spread", {"Key is": "absent"})
            assert_contains(console.text(), "at least 200 offsets", f"Partition {leaders['broker 3']}:", "Continue")
            brokers[2].signal(signal.SIGCONT)
            console.click("Continue the search")
            assert_contains(console.text(), "Searched 300 of 300 offsets", "The search is complete.")

    def test_drained_broker_is_no_alarm(self) -> None:
        with self.cluster(str(self.work / "bucket")) as (console, brokers):
            brokers[0].run("broker drain 2")
            assert "attention" not in console.wait_for("/brokers", "drained")

    def departures(self, bucket: str, environment: Mapping[str, str] | None = None) -> None:
        with self.cluster(bucket, environment=environment) as (console, brokers):
            wait_until("the versions are known", lambda: "unknown" not in console.open("/brokers"))
            rows = console.rows()
            assert [row[3] for row in rows] == ["rack-1", "rack-2", "rack-3"] and len({row[2] for row in rows}) == 1
            brokers[2].signal(signal.SIGTERM)
            text = console.wait_for("/", "Broker 3 stopped cleanly", "since it started")
            assert "attention" not in text, text
            brokers[1].signal(signal.SIGKILL)
            console.wait_for("/", "1 broker needs attention", "Broker 2 is gone", "Broker 3 stopped cleanly")
            console.wait_for("/topic?name=spread", "It has 300 offsets")
            console.click("Brokers")
            assert [(row[1], row[4]) for row in console.rows()[1:]] == [("gone", "0"), ("stopped", "0")]

    def test_departures_on_a_directory(self) -> None:
        self.departures(str(self.work / "bucket"))

    def test_departures_on_postgresql(self) -> None:
        with pair() as (primary, _):
            self.departures(url(primary))

    def test_departures_on_s3(self) -> None:
        if not shutil.which("minio"):
            print("NOT CHECKED: MinIO is not installed")
            return
        with minio(self.work) as environment:
            self.departures("s3://verdict", environment)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", type=Path)
    parser.add_argument("tests", nargs="*")
    options = parser.parse_args()
    with sync_playwright() as playwright:
        page = playwright.chromium.launch(executable_path=chromium()).new_page()
        page.set_default_timeout(120_000)
        for name in options.tests or [it for it in vars(Tests) if it.startswith("test_")]:
            start = time.monotonic()
            with tempfile.TemporaryDirectory(prefix="verdict-console-") as work:
                getattr(Tests(str(options.binary.resolve()), Path(work), page), name)()
            print(f"ok {name} ({time.monotonic() - start:.0f} s)")


if __name__ == "__main__":
    main()
