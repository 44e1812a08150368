"""Starts real programs from the Helm chart and the Compose file, without a container engine.

Needs Coffer's programs, helm, kubectl, kube-apiserver, etcd and openssl on PATH, and a network namespace
and a mount namespace of its own, which `make containers` gives it.
"""

import contextlib
import os
import re
import shutil
import socket
import subprocess
import tempfile
import tomllib
from pathlib import Path

import yaml

import chart
from kubelet import moved
from processes import run, start, until

CONFIG = Path(__file__).parents[3] / "config"
HOSTS = {number: f"127.77.0.{number}" for number in (1, 2, 3)}
EXIT_LOST_DATA = 78


def compose(folder):
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = str(free.getsockname()[1])
    text = (
        moved((CONFIG / "compose.yaml").read_text(), folder, "127.0.0.1")
        .replace("$$", "$")
        .replace("8443", port)
    )
    services = yaml.safe_load(
        re.sub(r"member-(\d):27101", lambda member: HOSTS[int(member[1])] + ":27101", text)
    )["services"]
    commands = {
        name: service.get("entrypoint", ["cofferd"]) + service["command"]
        for name, service in services.items()
    }
    member = {name: value for name, value in services["member-1"]["environment"].items() if value}
    options = {
        "cwd": folder,
        "env": {"PATH": os.environ["PATH"], "COFFER_LOG__LEVEL": "error", "RUST_LOG": "error"},
    }
    # The second time, everything exists.
    for _ in range(2):
        with contextlib.ExitStack() as stack:
            run(*commands["setup"], **options)
            for name in ("member-1", "member-2", "member-3", "admin"):
                start(stack, commands[name], **options)
            until(f"https://localhost:{port}/health", verify=member["COFFER_CA_FILE"])
            assert "CN=coffer-admin" in run("coffer", "user", "list", env=options["env"] | member)

    # The founding member refuses to start after it has lost its volume.
    data = Path(tomllib.loads((folder / "etc/coffer/member-1.toml").read_text())["storage"]["data_dir"])
    shutil.rmtree(data)
    data.mkdir(mode=0o700)
    refused = subprocess.run(commands["member-1"], capture_output=True, timeout=60, check=False, **options)
    assert refused.returncode == EXIT_LOST_DATA, refused.stderr


def chart_forbids_founding(*arguments):
    values = (
        "image=coffer,clusterId=00000000-0000-4000-8000-000000000001,"
        "key.arn=arn:aws:kms:eu-central-1:111122223333:key/example"
    )
    text = run("helm", "template", "orders", CONFIG / "helm/coffer", "--set", values, *arguments)
    return "- --set=cluster.may_found=false" in text


assert not chart_forbids_founding()
assert chart_forbids_founding("--is-upgrade")
assert chart_forbids_founding("--set=mayFound=false")
assert not chart_forbids_founding("--is-upgrade", "--set=mayFound=true")

for check in (chart.with_own_certificates, chart.with_cert_manager, compose):
    with tempfile.TemporaryDirectory() as directory:
        check(Path(directory))
    print(f"{check.__name__}: three members have served")
