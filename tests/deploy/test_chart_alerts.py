"""The chart's PrometheusRule, under the labels that the Prometheus operator gives a release."""

import re

import pytest
import yaml

from lib.chart import install, refusal
from lib.manifests import DEPLOY, only
from lib.prometheus import promtool

ENABLED = "--set metrics.serviceMonitor.enabled=true,metrics.prometheusRule.enabled=true"
SELECTOR = 'job="orders", namespace="hanzo"'


@pytest.fixture(scope="module")
def rules():
    return only(install(ENABLED)[0], "PrometheusRule")["spec"]


def test_the_rules_are_the_shared_ones_and_every_metric_selects_the_release(rules):
    shared = yaml.safe_load((DEPLOY / "prometheus/rules.yaml").read_text())
    pairs = zip(*([rule for group in spec["groups"] for rule in group["rules"]] for spec in (rules, shared)), strict=True)
    for own, original in pairs:
        unselected = own["expr"].replace(f"{{{SELECTOR}}}", "").replace(f"{SELECTOR}, ", "")
        assert unselected == re.sub(r'\{job=~".*?"\}', "", original["expr"]), "run deploy/kubernetes/copy-rules"
        assert own | {"expr": ""} == original | {"expr": ""}, "run deploy/kubernetes/copy-rules"

        # Any other name than those of selected metrics, labels, functions and operators would be a metric.
        rest = re.sub(rf"\w+\{{{SELECTOR}.*?\}}|\b(by|on|without|group_left) \(.*?\)|\w+\(", "", own["expr"], flags=re.DOTALL)
        assert set(re.findall(r"\b[a-z]\w*", rest)) <= {"sum", "max", "min", "and", "or", "unless", "offset"}, own["alert"]


def test_a_dead_release_pages_whatever_its_neighbours_do(rules, tmp_path):
    def case(own: str, others: str, firing: list[str]) -> dict:
        series = {SELECTOR: own, 'job="orders", namespace="other"': others, 'job="hanzo-stream", namespace="hanzo"': others}
        samples = [{"labels": f'{{alertname="{name}"}}', "value": 1} for name in firing]
        return {
            "interval": "1m",
            "input_series": [{"series": f"up{{{labels}}}", "values": values} for labels, values in series.items()],
            "promql_expr_test": [{"expr": 'sum by (alertname) (ALERTS{alertstate="firing"})', "eval_time": "5m", "exp_samples": samples}],
        }

    cases = [case("1+0x9", "0+0x9", []), case("0+0x9", "1+0x9", ["KafkaBrokerDown"]), case("1 stale", "1+0x9", ["KafkaNoBroker"])]
    (tmp_path / "rules.yaml").write_text(yaml.safe_dump(rules))
    (tmp_path / "tests.yaml").write_text(yaml.safe_dump({"rule_files": ["rules.yaml"], "tests": cases}))
    tested = promtool("test", "rules", tmp_path / "tests.yaml")
    assert tested.returncode == 0, tested.stdout + tested.stderr


def test_labels_are_added_as_text_and_change_no_selector():
    objects, notes = install(f"{ENABLED},metrics.serviceMonitor.labels.release=kps,metrics.prometheusRule.labels.tier=1")
    own = only(objects, "ServiceMonitor")["spec"]["selector"]["matchLabels"]
    assert "release" not in own
    assert only(objects, "ServiceMonitor")["metadata"]["labels"] == own | {"release": "kps"}
    assert only(objects, "PrometheusRule")["metadata"]["labels"] == own | {"tier": "1"}
    assert "WARNING" not in notes
    assert "metrics.prometheusRule.labels" in refusal(f"{ENABLED},metrics.prometheusRule.labels=kps")


def test_rules_without_the_monitor_are_warned_of():
    assert 'WARNING: the alerts select job="orders"' in install("--set metrics.prometheusRule.enabled=true")[1]


def test_the_production_values_render_the_same_each_time():
    flags = f"-f {DEPLOY}/helm/hanzo-stream/values-production.yaml --set clusterId=a,objectStore.url=s3://backups/a"
    objects, notes = install(flags)
    assert install(flags)[0] == objects
    assert "WARNING" not in notes
