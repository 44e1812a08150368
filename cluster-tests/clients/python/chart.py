"""Installs the Helm chart by the commands of docs/kubernetes.md, and follows its notes to a login."""

import contextlib
import os
import re
import shlex
import signal
import ssl
import subprocess
import time
from pathlib import Path

import pymongo
import yaml

from kubelet import Pod, get, issue_certificates, start_api_server
from processes import WEB, run, until

ROOT = Path(__file__).parents[3]
DOMAIN = "default.svc.cluster.local"
ADDRESSES = {f"orders-{pod}.orders.{DOMAIN}": f"127.77.0.{pod + 1}" for pod in range(3)}
CONSOLE = f"orders-console.{DOMAIN}"
ROLE = "arn:aws:iam::111122223333:role/members"
PASSWORD = "correct horse battery staple"


class Release:
    def __init__(self, stack, folder, section):
        self.stack, self.folder = stack, folder
        self.kms = ["coffer", "dev-kms", "--dir", folder / "kms"]
        self.key = run(*self.kms, "create", "--region", "eu-central-1")
        start_api_server(stack, folder)
        self.resolve(ADDRESSES | {CONSOLE: "127.0.0.1", "localhost": "127.0.0.1"})
        self.install(section)

    def resolve(self, addresses):
        (self.folder / "hosts").write_text("".join(f"{ip} {name}\n" for name, ip in addresses.items()))
        run("mount", "--bind", self.folder / "hosts", "/etc/hosts")
        self.stack.callback(run, "umount", "/etc/hosts")

    def install(self, section):
        page = (ROOT / "docs/kubernetes.md").read_text()
        (block, *_) = re.findall(r"```sh\n(.*?)```", page.split(f"\n## {section}\n")[1], re.DOTALL)
        values = {
            "options": {"encryption.provider": "local", "encryption.local_dir": str(self.folder / "kms")},
            "env": [{"name": "COFFER_LOG__LEVEL", "value": "error"}],
            "extraVolumes": [{"name": "backups", "emptyDir": {}}],
            "extraVolumeMounts": [{"name": "backups", "mountPath": "/var/lib/coffer-backups"}],
            "console": {"env": [{"name": "RUST_LOG", "value": "error"}]},
            "monitoring": {"enabled": True, "consoleClientSecret": "prometheus"},
            "networkPolicy": {
                "enabled": True,
                "clients": [{"podSelector": {"matchLabels": {"app": "shop"}}}],
            },
        }
        (self.folder / "values.yaml").write_text(yaml.safe_dump(values))
        script = block.replace("config/helm/coffer", f"{ROOT}/config/helm/coffer --values values.yaml")
        given = {"IMAGE": "coffer", "CMK": self.key, "ROLE": ROLE}
        self.notes = run("bash", "-euc", script, cwd=self.folder, env=os.environ | given)

    def start(self):
        members = get("statefulset", "orders")
        self.members = [Pod(self.folder, name.split(".")[0], ip, members) for name, ip in ADDRESSES.items()]
        self.operator = Pod(self.folder, "operator", "127.0.0.1", get("deployment", "orders-operator"))
        self.console = Pod(self.folder, "orders-console-0", "127.0.0.1", get("statefulset", "orders-console"))
        for pod in [*self.members, self.console]:
            pod.start(self.stack)
        self.probe("readiness", 200)

    def probe(self, *expected):
        for pod in self.members:
            pod.probe(*expected)

    def follow_notes(self):
        """Runs each command; `kubectl exec` in its pod, with a file in place of the terminal."""
        (self.folder / "password").write_text(PASSWORD)
        for line in re.findall(r"^    (kubectl .*)", self.notes, re.MULTILINE):
            target, _, command = line.partition(" -- ")
            if not command:
                run("bash", "-euo", "pipefail", "-c", line, cwd=self.folder)
                continue
            pod = self.operator if "deployment/orders-operator" in target else self.console
            words = shlex.split(command.removesuffix(" >records.key"))
            if " -it " in target:
                flag = "--new-password-file" if pod is self.operator else "--password-file"
                words += [flag, str(self.folder / "password")]
            assert pod.execute(*words), line

    def log_in(self):
        ca = str(self.folder / "ca.pem")
        uri = re.search(r"mongodb://\S+", self.notes)[0].replace("=ca.pem", f"={ca}")
        with pymongo.MongoClient(uri, password=PASSWORD) as client:
            client.shop.orders.replace_one({"_id": 1}, {"customer": "Ada"}, upsert=True)
            assert client.shop.orders.find_one() == {"_id": 1, "customer": "Ada"}
        self.sign_in()

    def sign_in(self):
        ca, url = str(self.folder / "ca.pem"), re.search(r"Sign in at (\S+),", self.notes)[1]
        # The name by which Prometheus knows it.
        self.console.probe("readiness", 200, host=CONSOLE, verify=ca)
        form = {"email": "you@example.com", "password": PASSWORD}
        WEB.cookies.clear()
        deadline = time.monotonic() + 60
        # The console reads a new owner from its records within a second.
        while not (reply := WEB.post(f"{url}/login", data=form, headers={"Origin": url}, verify=ca)).ok:
            assert time.monotonic() < deadline, reply.text
            time.sleep(1)
        until(url, text="Sign out", verify=ca)


def check_objects(release):
    account = get("serviceaccount", "orders")
    assert account["metadata"]["annotations"]["eks.amazonaws.com/role-arn"] == ROLE
    pods = [*release.members, release.operator, release.console]
    service, policy = get("service", "orders"), get("networkpolicy", "orders")["spec"]

    def selected(labels):
        return [pod for pod in pods if labels.items() <= pod.labels.items()]

    assert selected(service["spec"]["selector"]) == release.members
    assert selected(get("pdb", "orders")["spec"]["selector"]["matchLabels"]) == release.members
    assert selected(policy["podSelector"]["matchLabels"]) == release.members
    (rule,) = policy["ingress"]
    assert {pod for peer in rule["from"] for pod in selected(peer["podSelector"]["matchLabels"])} == set(pods)
    # Otherwise the first pod would wait for a majority that can't be started or found.
    assert get("statefulset", "orders")["spec"]["podManagementPolicy"] == "Parallel"
    assert service["spec"]["publishNotReadyAddresses"]
    for monitor in get("servicemonitors"):
        service = get("service", monitor["metadata"]["name"])
        assert monitor["spec"]["selector"]["matchLabels"].items() <= service["metadata"]["labels"].items()
        assert monitor["spec"]["endpoints"][0]["port"] in [port["name"] for port in service["spec"]["ports"]]
    rules = (ROOT / "config/monitoring/alerts.yml").read_text()
    rules = rules.replace("{{ $externalLabels.coffer_console }}", "https://localhost:8443")
    assert get("prometheusrule", "orders")["spec"] == yaml.safe_load(rules)
    mistyped = [
        "helm",
        "upgrade",
        "orders",
        ROOT / "config/helm/coffer",
        "--reuse-values",
        "--set=consol.x=1",
    ]
    assert "consol" in subprocess.run(mistyped, capture_output=True, text=True, check=False).stderr


def with_own_certificates(folder):
    with contextlib.ExitStack() as stack:
        release = Release(stack, folder, "With your own certificates")
        release.start()
        check_objects(release)
        release.follow_notes()
        release.log_in()

        # A rolling restart, in the order of a StatefulSet.
        for pod in reversed(release.members):
            pod.process.terminate()
            pod.process.wait()
            pod.start(stack)
            release.probe("readiness", 200)

        # All pods start without the key: members wait for it, and owners can sign in to see why.
        run(*release.kms, "disable", release.key)
        for pod in [*release.members, release.console]:
            pod.process.kill()
            pod.process.wait()
            pod.start(stack)
        release.probe("readiness", 503, "sealed")
        release.probe("liveness", 200)
        release.sign_in()
        run(*release.kms, "enable", release.key)
        release.probe("readiness", 200)

        for pod in release.members[1:]:
            pod.process.kill()
        release.members[0].probe("readiness", 503, "no majority")


def with_cert_manager(folder):
    with contextlib.ExitStack() as stack:
        release = Release(stack, folder, "With cert-manager")
        issue_certificates(folder)
        release.start()
        release.follow_notes()
        release.log_in()

        # Renewed certificates are served without a restart.
        issue_certificates(folder)
        for number, pod in enumerate(release.members):
            pod.mount()
            pod.process.send_signal(signal.SIGHUP)
            renewed = ssl.PEM_cert_to_DER_cert((folder / f"orders-member-{number}-tls.crt").read_text())
            deadline = time.monotonic() + 60
            while ssl.PEM_cert_to_DER_cert(ssl.get_server_certificate((pod.address, 27101))) != renewed:
                assert time.monotonic() < deadline, f"{pod.name} serves its old certificate"
        release.log_in()
