"""The other stores: Azure by its emulator, and Google Cloud Storage by SeaweedFS, which has the same XML API."""

import json
from base64 import b64encode, urlsafe_b64decode

import deltalake
import pyarrow.fs
import pytest
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import padding, rsa

from cases import FIRST, LAST, SALES
from comparison import assert_same_table
from mesh import Source
from processes import HOST, Process, find_free_port
from proxy import Proxy
from store import OPEN_BUCKET, SECRET
from writers import to_csv, to_parquet


def copy_tables(folder, files, target):
    """Tables of three formats, each with the rows of `SALES`."""
    for name, content in {"text/a b.csv": to_csv(SALES), "parts/1.parquet": to_parquet(FIRST)}.items():
        (folder / name).parent.mkdir(parents=True)
        (folder / name).write_bytes(content)
    (folder / "parts/2.parquet").write_bytes(to_parquet(LAST))
    for mode in ("append", "overwrite"):
        deltalake.write_deltalake(folder / "delta", SALES, mode=mode, partition_by="region")
    pyarrow.fs.copy_files(str(folder), target, destination_filesystem=files)


def check_tables(mesh, source):
    with mesh.declare(source):
        for table in ("text", "parts", "delta"):
            assert_same_table(mesh, f'{source.name}."{table}"', SALES)


def test_google_gets_tokens_that_the_service_account_has_signed(mesh, store, tmp_path):
    copy_tables(tmp_path / "tables", store.files, f"{OPEN_BUCKET}/google")
    key = rsa.generate_private_key(65537, 2048)
    pem = key.private_bytes(serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
    account = {"client_email": "edge@example.com", "private_key_id": "1", "private_key": pem.decode()}
    (tmp_path / "key.json").write_text(json.dumps(account, indent=2))
    with Proxy(store.port, is_anonymous=True) as google:
        options = {"endpoint": google.endpoint, "service_account_key": f"file:{tmp_path}/key.json"}
        check_tables(mesh, Source("google", "files", {"path": f"gs://{OPEN_BUCKET}/google"} | options, "cloud"))
    for header in {request.authorization for request in google.requests}:
        signed, signature = header.removeprefix("Bearer ").rsplit(".", 1)
        key.public_key().verify(
            urlsafe_b64decode(signature + "=="), signed.encode(), padding.PKCS1v15(), hashes.SHA256()
        )
        assert json.loads(urlsafe_b64decode(signed.split(".")[1] + "=="))["iss"] == account["client_email"]


def test_azure_is_read_only_with_the_key_of_its_account(mesh, pytestconfig, tmp_path):
    if not (azurite := pytestconfig.getoption("azurite")):
        pytest.skip("Azure's emulator runs with --long")
    port, key = find_free_port(), b64encode(SECRET.encode()).decode()
    command = [azurite, f"--blobHost={HOST}", f"--blobPort={port}", "--disableTelemetry", "--skipApiVersionCheck"]
    server = Process(command, tmp_path / "azurite.log", {"AZURITE_ACCOUNTS": f"lakes:{key}"})
    try:
        server.wait_for("the emulator", lambda: "listens" in server.log.read_text())
        where = {"authority": f"{HOST}:{port}", "scheme": "http"}
        where = {f"{api}_storage_{part}": value for api in ("blob", "dfs") for part, value in where.items()}
        files = pyarrow.fs.AzureFileSystem("lakes", account_key=key, **where)
        files.create_dir("container")
        copy_tables(tmp_path / "tables", files, "container/azure")
        options = {"path": "az://container/azure", "account": "lakes", "endpoint": f"http://{HOST}:{port}/lakes"}
        options["account_key"] = f"file:{tmp_path}/key"
        (tmp_path / "key").write_text(key)
        check_tables(mesh, Source("azure", "files", options, "cloud"))
        (tmp_path / "key").write_bytes(b64encode(b"another key"))
        with mesh.declare(Source("denied", "files", options, "cloud")):
            assert "check the keys" in mesh.error("SELECT * FROM denied.parts")
    finally:
        server.kill()
