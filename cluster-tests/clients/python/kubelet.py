"""Does for Kubernetes what its nodes and cert-manager would, with plain processes.

Each pod is a directory and a loopback address. What it runs is read back from a real API server.
"""

import base64
import json
import os
import re
import shutil
import subprocess
from pathlib import Path

import yaml

from processes import run, start, until

CUSTOM_KINDS = {
    "cert-manager.io": ("Certificate", "Issuer"),
    "monitoring.coreos.com": ("ServiceMonitor", "PrometheusRule"),
}


def moved(text, root, host):
    return re.sub(r"(/etc|/var/lib)/coffer", lambda path: f"{root}{path[0]}", text).replace("0.0.0.0", host)


def get(kind, *name):
    found = json.loads(run("kubectl", "get", kind, *name, "--output=json"))
    return found if name else found["items"]


def create(item, *options):
    run("kubectl", "create", "--filename=-", *options, input=json.dumps(item))


def start_api_server(stack, folder):
    """Starts one that refuses pods below the standard "restricted", and points kubectl and helm at it."""
    quiet = {"cwd": folder, "stdout": subprocess.DEVNULL, "stderr": subprocess.DEVNULL}
    run("openssl", "genrsa", "-out", folder / "accounts.key")
    (folder / "tokens.csv").write_text("token,admin,1,system:masters")
    start(stack, ["etcd", "--data-dir=etcd", "--unsafe-no-fsync"], **quiet)
    server = """kube-apiserver --etcd-servers=http://127.0.0.1:2379 --cert-dir=api
        --token-auth-file=tokens.csv
        --bind-address=127.0.0.1 --advertise-address=127.0.0.1 --endpoint-reconciler-type=none
        --service-account-key-file=accounts.key --service-account-signing-key-file=accounts.key
        --service-account-issuer=test --service-cluster-ip-range=10.0.0.0/24"""
    start(stack, server.split(), **quiet)
    url, ca = "https://127.0.0.1:6443", folder / "api/apiserver.crt"
    until(f"{url}/readyz", verify=ca, headers={"Authorization": "Bearer token"})
    os.environ["KUBECONFIG"] = str(folder / "kubeconfig")
    run("kubectl", "config", "set-cluster", "test", f"--server={url}", f"--certificate-authority={ca}")
    run("kubectl", "config", "set-credentials", "test", "--token=token")
    run("kubectl", "config", "set-context", "test", "--cluster=test", "--user=test")
    run("kubectl", "config", "use-context", "test")
    run("kubectl", "label", "namespace", "default", "pod-security.kubernetes.io/enforce=restricted")
    run("kubectl", "create", "serviceaccount", "default")
    for group, kinds in CUSTOM_KINDS.items():
        for kind in kinds:
            define(group, kind)
    run("kubectl", "wait", "--for=condition=Established", "crd", "--all")


def define(group, kind):
    """A custom resource that takes any fields."""
    plural = f"{kind.lower()}s"
    definition = f"""
        apiVersion: apiextensions.k8s.io/v1
        kind: CustomResourceDefinition
        metadata: {{name: {plural}.{group}}}
        spec:
          group: {group}
          scope: Namespaced
          names: {{kind: {kind}, plural: {plural}}}
          versions:
            - name: v1
              served: true
              storage: true
              schema: {{openAPIV3Schema: {{type: object, x-kubernetes-preserve-unknown-fields: true}}}}
    """
    create(yaml.safe_load(definition))


def issue_certificates(folder):
    """Creates or renews the Secret of each Certificate, laid out as cert-manager documents it."""
    purposes = {"client auth": "clientAuth", "server auth": "serverAuth"}
    specs = sorted((one["spec"] for one in get("certificates")), key=lambda spec: not spec.get("isCA"))
    ca = specs[0]["secretName"]
    for spec in specs:
        name = spec["secretName"]
        if name == ca and (folder / f"{ca}.crt").exists():
            continue
        command = ["openssl", "req", "-x509", "-noenc", "-keyout", f"{name}.key", "-out", f"{name}.crt"]
        command += ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256"]
        command += ["-days", str(int(spec["duration"].removesuffix("h")) // 24)]
        command += ["-subj", f"/CN={spec['commonName']}" if "commonName" in spec else "/"]
        if name != ca:
            names = [f"DNS:{host}" for host in spec.get("dnsNames", [])]
            names += [f"URI:{uri}" for uri in spec.get("uris", [])]
            usages = ",".join(purposes[usage] for usage in spec["usages"] if usage in purposes)
            command += ["-CA", f"{ca}.crt", "-CAkey", f"{ca}.key", "-addext", "basicConstraints=CA:FALSE"]
            command += ["-addext", f"extendedKeyUsage={usages}"]
            command += ["-addext", f"subjectAltName=critical,{','.join(names)}"] if names else []
        run(*command, cwd=folder, stderr=subprocess.DEVNULL)
        key, certificate = ((folder / f"{name}.{part}").read_text() for part in ("key", "crt"))
        data = {"ca.crt": (folder / f"{ca}.crt").read_text(), "tls-combined.pem": f"{key}\n{certificate}"}
        run("kubectl", "delete", "secret", name, "--ignore-not-found")
        create({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}, "stringData": data})


class Pod:
    def __init__(self, folder, name, address, workload):
        self.name, self.address, self.root = name, address, folder / name
        self.spec = workload["spec"]["template"]["spec"]
        self.labels = workload["spec"]["template"]["metadata"]["labels"]
        (self.container,) = self.spec["containers"]
        claims = [claim["metadata"]["name"] for claim in workload["spec"].get("volumeClaimTemplates", [])]
        self.volumes = self.spec["volumes"] + [{"name": claim, "emptyDir": {}} for claim in claims]
        pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}}
        create(pod | {"spec": self.spec | {"volumes": self.volumes}}, "--dry-run=server")
        self.mount()

    def mount(self):
        """Writes the present content of its volumes."""
        for container in [*self.spec.get("initContainers", []), self.container]:
            for mount in container["volumeMounts"]:
                (volume,) = (volume for volume in self.volumes if volume["name"] == mount["name"])
                path, files = Path(self.local(mount["mountPath"])), self.files(volume)
                if "subPathExpr" in mount:
                    path, files = path.parent, {path.name: files[self.local(mount["subPathExpr"])]}
                path.mkdir(parents=True, exist_ok=True)
                for name, text in files.items():
                    (path / "new").write_text(text)
                    shutil.move(path / "new", path / name)

    def files(self, volume):
        if "configMap" in volume:
            data = get("configmap", volume["configMap"]["name"])["data"]
            return {name: self.local(text) for name, text in data.items()}
        files = {}
        for source in volume.get("projected", {}).get("sources", [volume] if "secret" in volume else []):
            secret = source["secret"]
            data = get("secret", secret.get("name") or secret["secretName"])["data"]
            items = secret.get("items", [{"key": key, "path": key} for key in data])
            files |= {item["path"]: base64.b64decode(data[item["key"]]).decode() for item in items}
        return files

    def local(self, text):
        return moved(text.replace("$(POD)", self.name), self.root, self.address)

    def options(self, container):
        given = {one["name"]: self.local(one["value"]) for one in container["env"] if "value" in one}
        return {
            "cwd": self.local(container.get("workingDir", str(self.root))),
            "env": given | {"PATH": os.environ["PATH"]},
        }

    def command(self, container):
        return [
            self.local(word) for word in container.get("command", ["cofferd"]) + container.get("args", [])
        ]

    def start(self, stack):
        for container in self.spec.get("initContainers", []):
            run(*self.command(container), **self.options(container))
        self.process = start(stack, self.command(self.container), **self.options(self.container))

    def execute(self, *command, **options):
        return run(*map(self.local, command), **self.options(self.container), **options)

    def probe(self, kind, status, text="", host=None, **options):
        request = self.container[f"{kind}Probe"]["httpGet"]
        (port,) = (one["containerPort"] for one in self.container["ports"] if one["name"] == request["port"])
        url = f"{request['scheme'].lower()}://{host or self.address}:{port}{request['path']}"
        until(url, status, text, **options)
