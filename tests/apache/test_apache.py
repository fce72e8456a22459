"""Apache Kafka's own integration tests against our binary: those of subset.txt, or all with --long."""

import pytest
from apache import verdict, workers


# Each case has its own limit. This one is for all of them on a busy machine.
@pytest.mark.timeout(6 * 3600)
def test_kafkas_integration_tests(request, long_run, tmp_path):
    if request.config.getoption("--kafka") or request.config.getoption("--bootstrap"):
        pytest.skip("needs brokers of its own")
    listed = verdict.not_passing()
    results = workers.run(workers.discover(), tmp_path, jvms=3) if long_run else workers.run(verdict.subset(), tmp_path, jvms=1)
    outcome = verdict.judge(results, listed, is_complete=long_run)
    print(outcome.summary())
    assert not outcome.problems, "\n".join([*outcome.problems, f"{outcome.summary()}; the logs are in {tmp_path}/failed"])
