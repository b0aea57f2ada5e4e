"""A mock of several issuers. Their settings are those of docs/identity.md, and one key signs all their tokens."""

import base64
import json
import re
import ssl
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.parse import parse_qs

import jwt
from cryptography.hazmat.primitives.asymmetric import rsa

from processes import HOST

MANUAL = Path(__file__).parents[2] / "docs/identity.md"
FIRST = "https://first.example"
SECOND = "https://second.example"


class Issuers:
    def __init__(self, certificates):
        self.ca = certificates / "ca.pem"
        self.key = rsa.generate_private_key(65537, 2048)
        self.key_set = certificates / "keys.json"
        public = jwt.algorithms.RSAAlgorithm.to_jwk(self.key.public_key(), as_dict=True)
        padded = base64.urlsafe_b64encode(self.key.public_key().public_numbers().n.to_bytes(257, "big")).decode()
        keys = [public | {"kid": "one"}, public | {"kid": "padded", "n": padded}]
        self.key_set.write_text(json.dumps({"keys": keys}))
        self.server = ThreadingHTTPServer((HOST, 0), SignInPages)
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(certificates / "server.pem", certificates / "server.key")
        self.server.socket = tls.wrap_socket(self.server.socket, server_side=True)
        self.server.issuers = self
        self.url = f"https://{HOST}:{self.server.server_port}"
        self.tokens_by_code = {}
        threading.Thread(target=self.server.serve_forever, daemon=True).start()

    def sign(self, header=None, **claims):
        """A claim that is `...` is left out."""
        claims = {"iss": FIRST, "aud": "greylag", "sub": "1001", "exp": int(time.time()) + 3600} | claims
        claims = {name: value for name, value in claims.items() if value is not ...}
        return jwt.encode(claims, self.key, "RS256", header or {"kid": "one"})

    def write_issuer(self, name, more="", keys=None):
        keys = keys or self.key_set.as_uri()
        head = f'[[identity.issuers]]\nissuer = "{name}"\naudience = ["greylag"]\n'
        return f'{head}algorithms = ["RS256"]\njwks = "{keys}"\n{more}\n'

    def write_settings(self):
        documented = "".join(re.findall(r"```toml\n(\[\[identity.issuers]].*?)```", MANUAL.read_text(), re.DOTALL))
        # No node may ask a real provider for its keys.
        documented = re.sub(r'jwks = ".*"', f'jwks = "{self.key_set.as_uri()}"', documented)
        signing_in = f'jwks_ca = "{self.ca}"\nsign_in.client_id = "greylag"'
        return (
            documented
            + self.write_issuer(FIRST, 'role_map.dba = "admin"\nclaims.attributes = ["region", "teams"]')
            + self.write_issuer(SECOND, 'separators.groups = ";"')
            + self.write_issuer("https://scoped.example", "scopes_limit = true")
            + self.write_issuer(self.url, signing_in, f"{self.url}/keys")
        )


class SignInPages(BaseHTTPRequestHandler):
    def do_GET(self):
        url = self.server.issuers.url
        if self.path == "/keys":
            self.reply(json.loads(self.server.issuers.key_set.read_text()))
        elif self.path == "/echo":
            self.reply([{"presented": self.headers["Authorization"]}])
        else:
            self.reply({"issuer": url, "authorization_endpoint": f"{url}/page", "token_endpoint": f"{url}/token"})

    def do_POST(self):
        [code] = parse_qs(self.rfile.read(int(self.headers["Content-Length"])).decode())["code"]
        token = self.server.issuers.tokens_by_code.pop(code)
        self.reply({"token_type": "Bearer", "expires_in": "3599", "access_token": "unused", "id_token": token})

    def reply(self, content):
        body = json.dumps(content).encode()
        self.send_response(200)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)
