"""HashiCorp Vault in development mode, on loopback and with TLS."""

import http.client
import json
import re
import ssl
from contextlib import closing

from processes import HOST, PATIENCE_SECONDS, Process, find_free_port

ROOT_TOKEN = "root-for-tests"
# Vault and the drivers in it must report to nobody, and look for neither a cloud nor a desktop's keyring.
QUIET = {
    "CHECKPOINT_DISABLE": "1",
    "OPTOUT_LICENSE_REPORTING": "true",
    "SNOWFLAKE_DISABLE_PLATFORM_DETECTION": "true",
    "DBUS_SESSION_BUS_ADDRESS": "/dev/null",
}


class Vault(Process):
    def __init__(self, program, folder):
        self.port = find_free_port()
        self.url = f"https://{HOST}:{self.port}"
        self.ca = folder / "vault-ca.pem"
        options = [f"-dev-listen-address={HOST}:{self.port}", f"-dev-root-token-id={ROOT_TOKEN}"]
        options += ["-dev-tls", f"-dev-tls-cert-dir={folder}", "-dev-no-store-token"]
        super().__init__([str(program), "server", *options], folder / "vault.log", QUIET)
        self.unseal_key = self.wait_for("Vault", lambda: re.search(r"Unseal Key: (\S+)\n", self.log.read_text()))[1]

    def call(self, path, method="POST", **body):
        tls = ssl.create_default_context(cafile=self.ca)
        with closing(http.client.HTTPSConnection(HOST, self.port, timeout=PATIENCE_SECONDS, context=tls)) as connection:
            connection.request(method, f"/v1/{path}", json.dumps(body), {"X-Vault-Token": ROOT_TOKEN})
            response = connection.getresponse()
            text = response.read()
        assert response.status < 300, text
        return json.loads(text or "{}")
