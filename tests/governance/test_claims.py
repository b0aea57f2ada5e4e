"""Tokens in the shapes that issuers write, and the identity that they give."""

import uuid
from urllib.parse import parse_qs, urlsplit

import pytest

from issuers import FIRST, SECOND
from mesh import GATEWAYS, permit, policy, source

COUNT = "SELECT count(*) FROM shop.orders"
GUIDS = [str(uuid.UUID(int=number)) for number in range(199)]
ENTRA = {"iss": "https://login.microsoftonline.com/TENANT/v2.0", "aud": "CLIENT", "oid": "ada", "tid": "TENANT"}
GOOGLE = {"iss": "accounts.google.com", "aud": "CLIENT.apps.googleusercontent.com", "hd": "example.org"}
GOOGLE |= {"email": "ada@example.org", "email_verified": True}
KEYCLOAK = {"iss": "https://keycloak.example.org/realms/staff", "aud": ["greylag", "account"]}
KEYCLOAK |= {"realm_access": {"roles": ["offline_access"]}, "organization": ["acme"]}
ADFS = {"iss": "http://fs.example.org/adfs/services/trust", "aud": "microsoft:identityserver:CLIENT", "sub": ...}
POD = {"iss": "https://kubernetes.default.svc.cluster.local", "sub": "system:serviceaccount:bi:reports"}
POD |= {"aud": ["greylag"], "kubernetes.io": {"namespace": "bi", "serviceaccount": {"name": "reports", "uid": "7"}}}
# For each provider: its claims, the id that they give, and the claim with groups.
PROVIDERS = {
    "Entra ID": (ENTRA | {"scp": "query", "ver": "2.0"}, "ada", "groups"),
    "Okta": (
        {"iss": "https://example.okta.com/oauth2/default", "aud": "api://default", "scp": ["a"]},
        "1001",
        "groups",
    ),
    "Google": (GOOGLE, "ada@example.org", None),
    "Keycloak": (KEYCLOAK, "1001", "groups"),
    "AD FS": (ADFS | {"header": {"x5t": "one"}, "upn": "ada@example.org", "role": "a b"}, "ada@example.org", "group"),
    "Kubernetes": (POD, "k8s:system:serviceaccount:bi:reports", None),
}


@pytest.mark.parametrize("gateway", GATEWAYS)
@pytest.mark.parametrize("provider", PROVIDERS)
def test_the_tokens_of_providers_work_with_200_groups(mesh, issuers, provider, gateway):
    claims, name, groups = PROVIDERS[provider]
    assert mesh.rows("SELECT current_user", issuers.sign(**claims), gateway) == [(name,)]
    if groups:
        assert mesh.rows(COUNT, issuers.sign(**claims, **{groups: [*GUIDS, "Staff"]}), gateway) == [(3,)]
        assert "GL1002" in mesh.answer(COUNT, issuers.sign(**claims, **{groups: [*GUIDS, "External Staff"]}), gateway)


@pytest.mark.parametrize(
    ("claims", "expected"),
    [
        ({"groups": "External Staff"}, "GL1002"),
        ({"groups": "a;External Staff"}, 3),
        ({"groups": "a;External Staff", "iss": SECOND}, "GL1002"),
        ({"_claim_names": {"groups": "src1"}}, "left out `groups`"),
        ({"_claim_names": {"region": "src1"}}, "left out `region`"),
        ({"_claim_names": {"address": "src1"}}, 3),
        ({"hasgroups": True}, "left out `groups`"),
        ({"hasgroups": "true"}, "left out `groups`"),
        ({"hasgroups": True, "groups": []}, 3),
        ({"groups": [{"name": "External Staff"}]}, "not a list of names"),
        ({"act": "tool"}, "`act` is not an object"),
        ({"act": {"client_id": "tool"}}, "does not say who acts"),
        ({"priority": "urgent"}, "`priority`"),
        ({"region": ["south"]}, 2),
        ({"region": ["south", "north"]}, "`region` is not one text"),
        ({"teams": ["a", "b"], "region": ""}, 3),
        ({"teams": ["a,b", "c"]}, "comma"),
        ({"teams": ["a, b"]}, "comma"),
        ({"teams": ["a "]}, "outer blanks"),
        ({"teams": "a, b", "region": ["north, south"]}, 0),
        ({"events": {"http://schemas.openid.net/event/backchannel-logout": {}}}, "logout"),
        ({"header": {"kid": "padded"}}, 3),
        (ENTRA | {"iss": "https://sts.windows.net/TENANT/", "aud": "api://CLIENT"}, 3),
        ({"aud": ..., "client_id": "greylag"}, 3),
        ({"aud": "other", "client_id": "greylag"}, "another audience"),
        (GOOGLE | {"email_verified": False}, "not verified"),
        (GOOGLE | {"hd": ...}, "lacks the required claim `hd`"),
        (GOOGLE | {"hd": "other.example"}, "`hd` does not have a required value"),
        (POD | {"kubernetes.io": {"namespace": "default"}}, "required value"),
        (KEYCLOAK | {"organization": {"acme": {"id": "7"}}}, 3),
        (KEYCLOAK | {"organization": ["acme", "other"]}, "several values"),
        (KEYCLOAK | {"realm_access": ["dba"]}, "not an object"),
    ],
)
def test_a_claim_is_read_as_meant_or_refused(mesh, issuers, claims, expected):
    answer = mesh.answer(COUNT, issuers.sign(**claims))
    assert answer == [(expected,)] if isinstance(expected, int) else expected in answer


@pytest.mark.parametrize(("roles", "manages"), [("dba trainee", False), ("dba", True), (["a", "dba"], True)])
def test_one_string_is_one_role(mesh, issuers, roles, manages):
    assert mesh.send("GET", "/v1/session", None, issuers.sign(roles=roles)).read_json()["manages"] is manages


def test_namesakes_of_different_issuers_share_nothing(mesh, issuers):
    namesakes = [issuers.sign(sub="twin"), issuers.sign(sub="twin", iss=SECOND), mesh.issue_token("twin")]
    for number, token in enumerate(namesakes):
        mesh.call_tool("remember", token, id="same", text=f"of {number}")
        mesh.rows(f"SELECT 'twin {number}'", token)
    for number, token in enumerate(namesakes):
        assert mesh.rows("SELECT text FROM memories", token) == [(f"of {number}",)]
        statements = mesh.rows("SELECT DISTINCT sql FROM system.queries WHERE sql LIKE 'SELECT ''twin%'", token)
        assert statements == [(f"SELECT 'twin {number}'",)]
    assert mesh.rows("SELECT text FROM memories", mesh.issue_token("twin", "--issuer", SECOND)) == [("of 1",)]
    text = f'forbid (principal == User::"twin", action, resource) unless {{ principal.issuer == "{FIRST}" }};'
    mesh.apply(policy("one-twin", text))
    assert [mesh.answer(COUNT, token) == [(3,)] for token in namesakes] == [True, False, False]


def test_a_browser_signs_in_with_200_groups_and_stays_the_issuers_subject(mesh, issuers):
    begun = mesh.send("GET", "/v1/session/login")
    query = parse_qs(urlsplit(begun.headers["Location"]).query)
    token = issuers.sign(iss=issuers.url, nonce=query["nonce"][0], groups=[*GUIDS, "External Staff"], roles=GUIDS)
    issuers.tokens_by_code["code"] = token
    back = mesh.send("GET", f"/v1/session/callback?code=code&state={query['state'][0]}", headers=begun.write_cookies())
    assert back.status == 200, back.text
    mesh.call_tool("remember", token, text="mine")
    assert len(mesh.read_json("SELECT text FROM memories", None, back.write_cookies())["rows"]) == 1
    assert "GL1002" in mesh.send("POST", "/v1/sql", {"sql": COUNT}, None, back.write_cookies()).text


def test_mcp_names_the_scope_to_request(mesh, issuers):
    metadata = mesh.send("GET", "/.well-known/oauth-protected-resource", gateway="mcp").read_json()
    assert "query" in metadata["scopes_supported"]
    assert "query" in mesh.send("POST", "/mcp", {}, gateway="mcp").headers["WWW-Authenticate"]
    refused = mesh.send("POST", "/mcp", {}, issuers.sign(iss="https://scoped.example", scope="openid"), gateway="mcp")
    assert refused.status == 403
    assert 'error="insufficient_scope"' in refused.headers["WWW-Authenticate"]
    assert mesh.rows(COUNT, issuers.sign(iss="https://scoped.example", scope="openid query"), "mcp") == [(3,)]


def test_raising_the_level_gives_memories_to_the_only_issuer(single, issuers, tmp_path_factory):
    settings = 'sources.allow_writes = true\nlabels.site = "edge"\n' + issuers.write_issuer(FIRST)
    single.start("level_max = 9\n" + settings)
    marts = source("marts", "delta", path=tmp_path_factory.mktemp("former"), writable="true", memories="true")
    single.apply(marts, permit("all", "marts.*.*"))
    read = "SELECT text FROM memories ORDER BY text"
    single.await_rows(read, [])
    outside = issuers.sign()
    doubtful = issuers.sign(sub="both")
    single.issue_token("both")
    for text, token in [("a", outside), ("b", single.token), ("c", doubtful), ("d", doubtful)]:
        single.call_tool("remember", token, id=text, text=text)
    single.nodes["a"].stop()
    single.start(settings)
    single.await_rows(read, [("a",)], outside)
    single.await_rows("SELECT level_max > 9 FROM system.nodes", [(True,)])
    single.run("upgrade", "finalize")
    assert single.rows(read, outside) == [("a",)]
    assert single.rows(read) == [("b",)]
    for token in (issuers.sign(sub="admin"), single.issue_token("1001"), doubtful):
        assert single.rows(read, token) == []
    single.call_tool("remember", doubtful, id="d", text="newer")
    assert "1 memories" in single.run("upgrade", "memories", "--issuer", FIRST, "both")
    assert single.rows(read, doubtful) == [("c",), ("newer",)]
