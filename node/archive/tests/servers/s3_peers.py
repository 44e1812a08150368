"""Services with S3's API that others have written: the emulator ministack, and MinIO."""

import os
import socket
import subprocess
import sys
from pathlib import Path
from typing import Any

import boto3
import botocore.config
from botocore.exceptions import ClientError

from store import BUCKET, PREFIX, Store


class Peer(Store):
    features = ("conditions", "versions", "locks")
    url = f"s3://{BUCKET}/{PREFIX}"

    def create_bucket(self, port: int, key: str, secret: str) -> None:
        self.endpoint = f"http://127.0.0.1:{port}"
        self.write_aws_credentials(key, secret)
        # The retries wait for a server that is starting.
        config = botocore.config.Config(
            retries={"max_attempts": 8}, request_checksum_calculation="when_required"
        )
        self.s3 = boto3.Session(key, secret, region_name="us-east-1").client(
            "s3", endpoint_url=self.endpoint, config=config
        )
        self.s3.create_bucket(Bucket=BUCKET, ObjectLockEnabledForBucket=True)

    def read(self, key: str, **version: Any) -> bytes:
        return self.s3.get_object(Bucket=BUCKET, Key=key, **version)["Body"].read()

    def is_missing(self, error: Exception) -> bool:
        code = error.response["Error"]["Code"] if isinstance(error, ClientError) else None
        return code in ("NoSuchKey", "NoSuchVersion")

    def keys_with(self, part: str) -> list[str]:
        listed = self.s3.list_objects_v2(Bucket=BUCKET).get("Contents", [])
        return [one["Key"] for one in listed if part in one["Key"]]

    def recoverable(self) -> list[tuple[str, bytes]]:
        versions = self.s3.list_object_versions(Bucket=BUCKET).get("Versions", [])
        return [(one["Key"], self.read(one["Key"], VersionId=one["VersionId"])) for one in reversed(versions)]

    def duplicate(self, part: str) -> None:
        for key in self.keys_with(part):
            self.s3.put_object(Bucket=BUCKET, Key=key, Body=self.read(key))

    def overwrite(self, part: str) -> None:
        for key in self.keys_with(part):
            self.s3.put_object(Bucket=BUCKET, Key=key, Body=b"ransom")

    def hide(self, part: str) -> None:
        for key in self.keys_with(part):
            self.s3.delete_object(Bucket=BUCKET, Key=key)


class Ministack(Peer):
    def start(self) -> None:
        program = Path(__file__).resolve().parents[4] / "keyring/aws/tests/emulator/serve.py"
        self.process = subprocess.Popen(
            [sys.executable, "-B", program], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
        )
        # An access key of twelve digits is the root of that account.
        self.create_bucket(int(self.process.stdout.readline().split()[1]), "111122223333", "secret")


class Minio(Peer):
    def start(self) -> None:
        with socket.create_server(("127.0.0.1", 0)) as free:
            port = free.getsockname()[1]
        settings = {"ROOT_USER": "owner", "ROOT_PASSWORD": "password", "UPDATE": "off", "BROWSER": "off"}
        self.process = subprocess.Popen(
            ["minio", "server", "--quiet", "--address", f"127.0.0.1:{port}", self.folder / "minio"],
            env={**os.environ, **{f"MINIO_{name}": value for name, value in settings.items()}},
            stdout=subprocess.DEVNULL,
            text=True,
        )
        self.create_bucket(port, "owner", "password")
