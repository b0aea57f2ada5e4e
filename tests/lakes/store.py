"""A private SeaweedFS on loopback: an S3 store and an Iceberg REST catalog.

Every client gets keys, a region and the endpoint from here, so none of them looks for a cloud. For 15 s after
each start, the store answers reads but lets writes wait.
"""

import json
import secrets
import subprocess
import urllib.request
from pathlib import Path

import pyarrow.fs

from processes import HOST, PATIENCE_SECONDS, Process, find_free_port

REGION = "us-east-1"
BUCKET = "lake"
CATALOG_BUCKET = "ice"
# Anybody may read it.
OPEN_BUCKET = "open"
SECRET = secrets.token_hex(20)
# Each client has a key of its own, so that a request shows who sent it. All keys have the same secret.
WRITER = "writer"
KEY_IDS = (WRITER, "node-1", "node-2", "node-3", "edge", "twin-1", "twin-2")
KEY_VARIABLE, SECRET_VARIABLE = "LAKE_KEY", "LAKE_SECRET"
LISTENERS = ("master", "volume", "filer", "s3")


class Store:
    def __init__(self, weed: Path, folder: Path) -> None:
        self._weed, self._folder = str(weed), folder
        names = [f"{listener}.{port}" for listener in LISTENERS for port in ("port", "port.grpc")]
        self._ports = {name: find_free_port() for name in [*names, "s3.port.iceberg"]}
        self.port = self._ports["s3.port"]
        self.endpoint = f"http://{HOST}:{self.port}"
        self.catalog_port = self._ports["s3.port.iceberg"]
        self.catalog = f"http://{HOST}:{self.catalog_port}"
        self.files = pyarrow.fs.S3FileSystem(
            access_key=WRITER,
            secret_key=SECRET,
            region=REGION,
            endpoint_override=self.endpoint,
            allow_bucket_creation=True,
            allow_delayed_open=True,
            request_timeout=PATIENCE_SECONDS,
        )

    def start(self) -> None:
        keys = [{"accessKey": key, "secretKey": SECRET} for key in KEY_IDS]
        identity = {"name": "admin", "credentials": keys, "actions": ["Admin", "Read", "Write", "List"]}
        anybody = {"name": "anonymous", "actions": [f"Read:{OPEN_BUCKET}", f"List:{OPEN_BUCKET}"]}
        (self._folder / "keys.json").write_text(json.dumps({"identities": [identity, anybody]}))
        command = [self._weed, "server", "-dir=.", f"-ip={HOST}", f"-ip.bind={HOST}", "-master.telemetry=false"]
        command += ["-master.volumeSizeLimitMB=64", "-volume.max=64", "-volume.minFreeSpace=0", "-master.peers=none"]
        command += ["-s3", "-s3.config=keys.json", "-filer.localSocket=filer.sock", "-s3.localSocket=s3.sock"]
        command += [f"-{name}={port}" for name, port in self._ports.items()]
        self._process = Process(command, self._folder / "weed.log", {})

    def wait_until_ready(self) -> None:
        def ask() -> bool:
            with urllib.request.urlopen(f"{self.endpoint}/status", timeout=PATIENCE_SECONDS):
                return True

        self._process.wait_for("the store", ask)

    def create_buckets(self) -> None:
        for bucket in (BUCKET, OPEN_BUCKET):
            self.files.create_dir(bucket)
        master = f"-master={HOST}:{self._ports['master.port']}.{self._ports['master.port.grpc']}"
        subprocess.run(
            [self._weed, "shell", master],
            input=f"s3tables.bucket -create -name {CATALOG_BUCKET} -account admin\n",
            env={"HOME": str(self._folder)},
            text=True,
            capture_output=True,
            check=True,
            timeout=PATIENCE_SECONDS,
        )
        for bucket in (BUCKET, OPEN_BUCKET, CATALOG_BUCKET):
            self._keep_upload_folder(bucket)

    def _keep_upload_folder(self, bucket: str) -> None:
        """The store deletes its hidden folder of uploads once that is empty, and loses an upload that begins then."""
        url = f"http://{HOST}:{self._ports['filer.port']}/buckets/{bucket}/.uploads/kept/"
        urllib.request.urlopen(urllib.request.Request(url, method="POST"), timeout=PATIENCE_SECONDS).close()

    def send_signal(self, number: int) -> None:
        self._process.send_signal(number)

    def kill(self) -> None:
        self._process.kill()
        for listener in LISTENERS:  # No option moves these sockets.
            Path(f"/tmp/seaweedfs-{listener}-grpc-{self._ports[f'{listener}.port.grpc']}.sock").unlink(missing_ok=True)
