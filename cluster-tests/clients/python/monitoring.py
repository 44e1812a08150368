"""Prometheus, with the files that ship, watches a replica set and the console while the key is disabled."""

import contextlib
import json
import os
import re
import subprocess
import time
from pathlib import Path

import pymongo
import requests
import yaml

SCENE = json.loads(os.environ["SCENE"])
ROOT, HOME = Path(__file__).parents[3], Path(os.environ["HOME"])
SHIPPED = ROOT / "config/monitoring"
RULES = [
    rule
    for group in yaml.safe_load((SHIPPED / "alerts.yml").read_text())["groups"]
    for rule in group["rules"]
]


def api(path, **parameters):
    reply = requests.get(f"http://{SCENE['listen']}/api/v1/{path}", parameters, timeout=30)
    reply.raise_for_status()
    return reply.json()["data"]


def query(expression):
    return [series for series in api("query", query=expression)["result"] if series["value"][1] != "NaN"]


def until(what, look):
    deadline = time.monotonic() + 90
    while time.monotonic() < deadline:
        with contextlib.suppress(requests.RequestException):
            if found := look():
                return found
        time.sleep(0.2)
    raise TimeoutError(what)


def configuration():
    text = (
        (SHIPPED / "prometheus.yml").read_text().replace("10s", "1s").replace("CLIENT_ID", SCENE["clientId"])
    )
    text = text.replace("coffer.example.com:8443", SCENE["url"].removeprefix("https://")).replace(
        "alerts.yml", str(SHIPPED / "alerts.yml")
    )
    text = re.sub(r"db(\d).example.com:9464", lambda member: SCENE["members"][int(member[1]) - 1], text)
    assert "example.com" not in text
    (HOME / "coffer-secret").write_text(SCENE["secret"])
    (HOME / "prometheus.yml").write_text(text)
    return HOME / "prometheus.yml"


def every_alert_has_a_rule_and_a_page():
    source = (ROOT / "admin/src/alerts/condition.rs").read_text()
    # It names the members' alerts about backups, but doesn't raise them.
    raised = r'(?:Condition::new\(|lasting\(|&str =|else \{\s*\()\s*"(?!backup_)([a-z_]+)"'
    of_console = set(re.findall(raised, source))
    of_members = {series["metric"]["kind"] for series in query("coffer_alerts")}
    for metric, kinds in [("coffer_alerts", of_members), ("coffer_admin_alerts", of_console)]:
        assert {
            kind for rule in RULES for kind in re.findall(metric + r'\{kind="(\w+)"', rule["expr"])
        } == kinds, kinds
    known = {*api("label/__name__/values"), "coffer_admin_alerts"}
    for rule in RULES:
        assert (ROOT / f"docs/help/{rule['annotations']['runbook_url'][-6:]}.md").exists(), rule
        assert set(re.findall(r"coffer_\w+", rule["expr"])) <= known, rule


def every_query_of_the_dashboard_has_data():
    with pymongo.MongoClient(os.environ["MONGODB_URI"]) as client:
        for panel in json.loads((SHIPPED / "grafana.json").read_text())["panels"]:
            for target in panel["targets"]:
                expression = target["expr"].replace("$cluster", "orders").replace("$__rate_interval", "1m")
                until(
                    expression, lambda wanted=expression: client.shop.orders.insert_one({}) and query(wanted)
                )


def alerts(name, state="firing"):
    return [
        alert
        for alert in api("alerts")["alerts"]
        if (alert["labels"]["alertname"], alert["state"]) == (name, state)
    ]


def a_disabled_key_fires_its_rules():
    assert not query('ALERTS{severity="critical", alertstate="firing"}')
    subprocess.run(SCENE["disable"], check=True)
    until("the denial", lambda: alerts("CofferDenialPending"))
    until("the members to be gone", lambda: len(alerts("CofferMemberGone", "pending")) == 3)
    revoked = until("the revocation", lambda: alerts("CofferRevoked"))
    assert revoked[0]["annotations"]["runbook_url"] == SCENE["url"] + "/help/CK0031"
    down = until("the console's alert", lambda: alerts("CofferAdminMemberDown"))
    assert down[0]["labels"]["project"] == SCENE["project"]
    assert {rule["health"] for group in api("rules")["groups"] for rule in group["rules"]} == {"ok"}


flags = [
    f"--config.file={configuration()}",
    f"--web.listen-address={SCENE['listen']}",
    f"--storage.tsdb.path={HOME}/series",
]
with subprocess.Popen(["prometheus", *flags]) as prometheus:
    try:
        until("all targets", lambda: len(query("up == 1")) == 4)
        every_query_of_the_dashboard_has_data()
        every_alert_has_a_rule_and_a_page()
        a_disabled_key_fires_its_rules()
    finally:
        prometheus.kill()
