"""Backward compatibility of the deprecated names."""

import pytest

from verdict_broker import CheckResult, Judgement, RequestFilter, VerdictBroker, Violation, broker, control, judgement


@pytest.mark.filterwarnings("error::DeprecationWarning")
def test_deprecated_names_still_work(verdict: VerdictBroker) -> None:
    assert Judgement is judgement.Judgement is CheckResult
    assert judgement.Violation is Violation
    assert broker.Which is RequestFilter
    assert control.PATIENCE_S == control.REQUEST_TIMEOUT_S

    pairs = [
        (verdict.lose_answer("EndTxn", nth=2), verdict.lose_response("EndTxn", nth=2)),
        (verdict.silence_answer("EndTxn", client="a"), verdict.withhold_response("EndTxn", client="a")),
        (verdict.delay_answer("EndTxn", seconds=2), verdict.delay_response("EndTxn", seconds=2)),
        (verdict.refuse("EndTxn", error="NOT_COORDINATOR"), verdict.reject("EndTxn", error="NOT_COORDINATOR")),
    ]
    for old, new in pairs:
        assert str(old) == str(new)
        assert not old.struck

    assert verdict.order(do="advance 1").struck
    verdict.go_on()
    assert not verdict.judge(read=None, written=None).holds
