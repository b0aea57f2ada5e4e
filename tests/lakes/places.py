"""Where tables lie: on the local disk or in a bucket. Each place tells writers and the mesh how to reach it."""

from collections.abc import Mapping
from pathlib import Path
from typing import Protocol

from mesh import Source
from proxy import Proxy
from store import BUCKET, KEY_VARIABLE, REGION, SECRET, SECRET_VARIABLE, WRITER, Store


class Place(Protocol):
    delta_options: dict[str, str]
    iceberg_properties: dict[str, str]

    def locate(self, folder: str) -> str:
        """The path or URL of a folder."""

    def put(self, folder: str, files: Mapping[str, bytes]) -> None: ...

    def get(self, file: str) -> bytes: ...

    def source(self, name: str, connector: str, folder: str, **options: str) -> Source: ...


class Disk:
    def __init__(self, root: Path) -> None:
        self.root = root
        self.delta_options: dict[str, str] = {}
        self.iceberg_properties: dict[str, str] = {}

    def locate(self, folder: str) -> str:
        return str(self.root / folder)

    def put(self, folder: str, files: Mapping[str, bytes]) -> None:
        for name, content in files.items():
            file = self.root / folder / name
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_bytes(content)

    def get(self, file: str) -> bytes:
        return (self.root / file).read_bytes()

    def source(self, name: str, connector: str, folder: str, **options: str) -> Source:
        return Source(name, connector, {"path": self.locate(folder)} | options, "disk")


class Bucket:
    def __init__(self, store: Store, proxy: Proxy) -> None:
        self._store = store
        self.source_options = {
            "endpoint": proxy.endpoint,
            "region": REGION,
            "access_key_id": f"env:{KEY_VARIABLE}",
            "secret_access_key": f"env:{SECRET_VARIABLE}",
        }
        self.delta_options = {
            "aws_endpoint_url": store.endpoint,
            "aws_region": REGION,
            "aws_access_key_id": WRITER,
            "aws_secret_access_key": SECRET,
            "aws_allow_http": "true",
        }
        self.iceberg_properties = {
            "s3.endpoint": store.endpoint,
            "s3.region": REGION,
            "s3.resolve-region": "false",
            "s3.request-timeout": "90",
            "s3.access-key-id": WRITER,
            "s3.secret-access-key": SECRET,
        }

    def locate(self, folder: str) -> str:
        return f"s3://{BUCKET}/{folder}"

    def put(self, folder: str, files: Mapping[str, bytes]) -> None:
        for name, content in files.items():
            with self._store.files.open_output_stream(f"{BUCKET}/{folder}/{name}", compression=None) as stream:
                stream.write(content)

    def get(self, file: str) -> bytes:
        with self._store.files.open_input_stream(f"{BUCKET}/{file}", compression=None) as stream:
            return bytes(stream.read())

    def source(self, name: str, connector: str, folder: str, **options: str) -> Source:
        return Source(name, connector, {"path": self.locate(folder)} | self.source_options | options, "cloud")
