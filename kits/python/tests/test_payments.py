"""The check detects the bug in examples/payments and passes the fixed version."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from verdict_broker import VerdictBroker

PAYMENTS = Path(__file__).parents[1] / "examples" / "payments"


@pytest.mark.parametrize(("variant", "duplicates"), [("broken", ["order-2"]), ("fixed", [])])
def test_only_broken_service_charges_twice_when_commit_times_out(
    verdict: VerdictBroker, variant: str, duplicates: list[str]
) -> None:
    verdict.withhold_response("EndTxn", client="payments", nth=3)

    environment = {**os.environ, "KAFKA_BOOTSTRAP_SERVERS": verdict.bootstrap_servers, "PAYMENTS": variant}
    subprocess.run([sys.executable, PAYMENTS], env=environment, check=True, timeout=60)

    result = verdict.check("orders", "receipts")
    assert len(result.violations) == len(duplicates), str(result)
    for key, violation in zip(duplicates, result.violations, strict=True):
        assert key in violation.what
    assert result.holds == (not duplicates)
