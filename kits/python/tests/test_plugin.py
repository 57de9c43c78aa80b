"""The kit's error messages and failure reports."""

import pytest
from clients import create, transactional

from verdict_broker import VerdictBroker, VerdictError


def test_wait_times_out_when_fault_does_not_fire(verdict: VerdictBroker) -> None:
    fault = verdict.lose_response("EndTxn", client="unused").optional()
    with pytest.raises(TimeoutError, match=r"`lose-response` at response=EndTxn client=unused \(nth=1\) did not fire"):
        fault.wait(0.1)
    assert not fault.fired


def test_each_method_injects_its_fault(verdict: VerdictBroker) -> None:
    for fault, expected in [
        (verdict.lose_request("EndTxn"), "`lose-request` at request=EndTxn"),
        (verdict.lose_response("EndTxn"), "`lose-response` at response=EndTxn"),
        (verdict.withhold_response("EndTxn"), "`hang-response` at response=EndTxn"),
        (verdict.delay_response("EndTxn", seconds=2), "`delay-response 2000` at response=EndTxn"),
        (verdict.reject("EndTxn", "NOT_COORDINATOR"), "`reject NOT_COORDINATOR` at request=EndTxn"),
        (verdict.hold_at("txn.prepare.persisted"), "`block` at mark=txn.prepare.persisted"),
    ]:
        assert expected in str(fault.optional())
    assert verdict.inject("advance-clock 1").fired


def test_fault_with_unknown_api_is_rejected(verdict: VerdictBroker) -> None:
    with pytest.raises(VerdictError, match="EndTransaction"):
        verdict.lose_response("EndTransaction")


def test_check_passes_after_committed_transaction(verdict: VerdictBroker) -> None:
    create(verdict.bootstrap_servers, "receipts")
    producer = transactional(verdict.bootstrap_servers, "payments")
    producer.begin_transaction()
    producer.produce("receipts", "order 1")
    producer.commit_transaction()
    result = verdict.check()
    assert result, str(result)
    assert '"committed"' in verdict.history()


def test_startup_error_names_invalid_property() -> None:
    with pytest.raises(RuntimeError, match=r"num\.partitions"), VerdictBroker.start({"num.partitions": "many"}):
        pass


def test_failure_report_includes_recent_events(pytester: pytest.Pytester) -> None:
    pytester.makepyfile(
        """
        from confluent_kafka.admin import AdminClient

        def test_fails(verdict):
            admin = AdminClient({"bootstrap.servers": verdict.bootstrap_servers, "client.id": "test-admin"})
            admin.list_topics()
            assert False
        """
    )
    result = pytester.runpytest()
    result.assert_outcomes(failed=1)
    result.stdout.re_match_lines([".* recent Verdict events .*", r".*request +test-admin +Metadata.*"])


UNFIRED = """
    def test_misspelled(verdict):
        verdict.lose_response("EndTxn", transactional_id="paymnets")

    def test_optional(verdict):
        verdict.lose_response("EndTxn").optional()
        verdict.lose_request("EndTxn").remove()
        verdict.inject("jump-clock 1")
    """


def test_unfired_fault_can_be_made_a_warning(pytester: pytest.Pytester, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("VERDICT_STRICT_FAULTS", "0")
    pytester.makepyfile(UNFIRED)
    result = pytester.runpytest()
    result.assert_outcomes(passed=2, warnings=1)
    result.stdout.re_match_lines([".*id=paymnets.* never fired.*"])


def test_fault_that_never_fired_fails_its_test(pytester: pytest.Pytester) -> None:
    pytester.makepyfile(UNFIRED)
    pytester.runpytest().assert_outcomes(passed=1, failed=1)


def test_check_without_any_record_does_not_hold(verdict: VerdictBroker) -> None:
    assert not verdict.check()


def test_fault_of_a_broker_that_has_crashed_is_not_taken_as_fired() -> None:
    broker = VerdictBroker.start()
    broker.lose_response("EndTxn")
    assert broker._process
    broker._process.stop()
    with pytest.raises(AssertionError, match="cannot be checked"):
        broker.check_faults()
