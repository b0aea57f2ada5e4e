"""Lints the files for containers, and runs what they say as plain processes, each on a loopback address of its own."""

import base64
import json
import random
import re
import shlex
import ssl
import urllib.error
import urllib.request
from pathlib import Path

import kubernetes_validate
import pytest
import yaml
from processes import Process, wait_for

from machines import BINARY, ROOT, TIMING, need_namespaces, need_tools, run

PACKAGES = ROOT / "nodes/packages"
CHART = [PACKAGES / "helm", "--set=image.repository=greylag,workers.keySecret=workers"]
RESTRICTED = "--set=workers.keySecret=,workers.tokenSecret=machines"
MEMBERS = "SELECT count(*), count(*) FILTER (WHERE status = 'up') FROM system.nodes"


class Container:
    def __init__(self, folder, address, variables):
        self.folder, self.address, self.process = folder, address, None
        self.variables = {name: self.relocate(value) for name, value in variables.items()}
        self.variables["PATH"] = f"{Path(BINARY).parent}:/usr/bin:/bin"
        self.variables |= dict(f"GREYLAG_{pair}".upper().replace(".", "__").split("=") for pair in TIMING)
        folder.mkdir()

    def relocate(self, text):
        return re.sub("/(etc|var/lib)/greylag", rf"{self.folder}\g<0>", text).replace("0.0.0.0", self.address)

    def wrap(self, command):
        with_hosts = f'mount --bind "{self.folder.parent}/hosts" /etc/hosts && exec "$@"'
        return ["unshare", "-m", "sh", "-c", with_hosts, "sh", *map(self.relocate, command)]

    def start(self, command):
        self.process = Process(self.wrap(command), self.folder / "log", self.variables)

    def run(self, *command):
        return run(*self.wrap(command), env=self.variables)

    def wait_for_row(self, sql, row):
        command = ["sh", "-c", 'greylag sql --format csv -c "$0" || true', sql]
        self.process.wait_for(f"{sql}: {row}", lambda: self.run(*command).split()[1:] == [row])

    def probe(self, check):
        # As a kubelet, it verifies no certificate.
        handlers = (
            urllib.request.ProxyHandler({}),
            urllib.request.HTTPSHandler(context=ssl._create_unverified_context()),
        )
        # Unlike a pod's server, one on loopback checks the name that it is called by.
        url, headers = f"https://{self.address}:8000{check['httpGet']['path']}", {"Host": "localhost"}
        try:
            return urllib.request.build_opener(*handlers).open(urllib.request.Request(url, headers=headers)).status
        except urllib.error.HTTPError as error:
            return error.code


@pytest.fixture
def add_container(tmp_path):
    need_namespaces()
    network, containers = f"127.{random.randrange(1, 255)}.{random.randrange(255)}", []

    def add(host, variables):
        containers.append(Container(tmp_path / host, f"{network}.{len(containers) + 1}", variables))
        with open("hosts", "a") as hosts:
            print(containers[-1].address, host, file=hosts)
        return containers[-1]

    yield add
    for container in containers:
        if container.process:
            container.process.kill()


def render_chart(*options):
    need_tools("helm")
    documents = filter(None, yaml.safe_load_all(run("helm", "template", "mesh", *CHART, *options)))
    return {(document["kind"], document["metadata"]["name"]): document for document in documents}


def test_the_dockerfile_and_the_workflow_pass_their_linters():
    need_tools("dockerfile-utils", "actionlint")
    assert run("dockerfile-utils", "lint", PACKAGES / "Dockerfile") == ""
    run("actionlint", ROOT / ".github/workflows/release.yml")


def test_the_default_command_of_the_image_is_reached_from_outside_with_tls_and_a_token(tmp_path: Path) -> None:
    need_namespaces()
    need_tools("curl")
    command = json.loads(re.findall(r"^CMD (.*)", (PACKAGES / "Dockerfile").read_text(), re.MULTILINE)[0])
    (example,) = re.findall(r"^curl .*", (ROOT / "docs/install.md").read_text(), re.MULTILINE)
    # In a network of its own, this address stands for the container's, to which Docker forwards a published port.
    script = f"""
    ip link set lo up && ip address add 192.0.2.2/32 dev lo
    greylag {shlex.join(command)} > log 2>&1 &
    until greylag sql -c 'SELECT 1' && grep 'console at' log; do kill -0 $!; sleep 0.2; done
    grep 'open to the network' log
    test "$(grep -cFf data/admin.token log)" = 0
    cp data/gateway.pem . && GREYLAG_TOKEN=$(cat data/admin.token)
    curl() {{ command curl -sS --connect-to localhost:8000:192.0.2.2:8000 "$@"; }}
    {example} | grep 42
    curl --cacert gateway.pem https://localhost:8000/v1/sql -d 'SELECT 1' | grep GL2001
    if curl http://localhost:8000/health/live; then exit 1; fi
    """
    variables = {"PATH": f"{Path(BINARY).parent}:/usr/sbin:/usr/bin:/bin", "GREYLAG_DATA_DIR": str(tmp_path / "data")}
    run("unshare", "-npf", "--kill-child", "bash", "-ec", script, env=variables)


def test_the_chart_requests_all_the_memory_by_which_a_node_sets_its_limits() -> None:
    values = yaml.safe_load((PACKAGES / "helm/values.yaml").read_text())
    for kind in ("voters", "workers"):
        resources = values[kind]["resources"]
        assert resources["requests"]["memory"] == resources["limits"]["memory"]


def test_the_chart_fits_the_schemas_of_kubernetes():
    scaling = render_chart("--set=workers.maxReplicas=8,serviceAccount=reader,podLabels.identity=true")
    pod = scaling["StatefulSet", "mesh-voter"]["spec"]["template"]
    assert (pod["spec"]["serviceAccountName"], pod["metadata"]["labels"]["identity"]) == ("reader", "true")
    assert ("HorizontalPodAutoscaler", "mesh-worker") in scaling
    assert "replicas" not in scaling["StatefulSet", "mesh-worker"]["spec"]
    own = render_chart("--set=voters.replicas=1,voters.storageClass=fast,tlsSecret=a,joinSecret=b,workers.keySecret=")
    assert sorted(kind for kind, _ in own) == ["ConfigMap", "PodDisruptionBudget", "Service", "Service", "StatefulSet"]
    for document in [*scaling.values(), *own.values()]:
        kubernetes_validate.validate(document, "1.34", strict=True)
    run("helm", "lint", "--strict", *CHART)
    assert "1, 3 or 5" in run("helm", "template", *CHART, "--set=voters.replicas=2", fails=True)


def test_restricted_workers_of_the_chart_get_nothing_but_their_token() -> None:
    shared = "serviceAccount=reader,config=hushed,envFrom[0].secretRef.name=hushed,volumes[0].name=hushed"
    chart = render_chart(RESTRICTED, f"--set={shared},volumeMounts[0].name=hushed,volumeMounts[0].mountPath=/a")
    voter = json.dumps(chart["StatefulSet", "mesh-voter"])
    worker = json.dumps([chart["StatefulSet", "mesh-worker"], chart["ConfigMap", "mesh-worker"]])
    for word in ("reader", "hushed", "mesh-tls", "mesh-join"):
        assert word in voter and word not in worker
    for document in chart.values():
        kubernetes_validate.validate(document, "1.34", strict=True)
    assert "either" in run("helm", "template", *CHART, "--set=workers.tokenSecret=machines", fails=True)


def test_the_services_of_the_compose_file_form_a_mesh(add_container, tmp_path):
    need_tools("docker-compose", "openssl")
    services = json.loads(run("docker-compose", "-f", PACKAGES / "compose.yaml", "config", "--format=json"))["services"]
    secrets = services.pop("secrets")
    run(*secrets["entrypoint"], secrets["command"][0].replace("$$", "$"))
    of_image = dict(re.findall(r"^ENV (GREYLAG_\w+)=(\S+)", (PACKAGES / "Dockerfile").read_text(), re.MULTILINE))
    nodes = [add_container(name, of_image | service["environment"]) for name, service in services.items()]
    for node, service in zip(nodes, services.values()):
        (node.folder / "etc").mkdir()
        (node.folder / "etc/greylag").symlink_to(tmp_path)
        node.start(["greylag", *service["command"]])
    nodes[0].wait_for_row(MEMBERS, "3,3")
    nodes[0].run(*services["node1"]["healthcheck"]["test"][1:])
    program = f"""import greylag; token = open("/var/lib/greylag/admin.token").read()
print(greylag.connect("node1:50051", token=token).sql("{MEMBERS}").fetchall())"""
    assert nodes[0].run("python", "-c", program) == "[(3, 3)]\n"


def create_pod(add_container, chart, kind, number):
    name, spec = f"mesh-{kind}-{number}", chart["StatefulSet", f"mesh-{kind}"]["spec"]
    (container,) = spec["template"]["spec"]["containers"]
    variables = {entry["name"]: entry.get("value", name).replace("$(GREYLAG_NAME)", name) for entry in container["env"]}
    pod = add_container(f"{name}.{spec['serviceName']}.default.svc", variables)
    mounts = {mount["name"]: Path(pod.relocate(mount["mountPath"])) for mount in container["volumeMounts"]}
    for volume in spec["template"]["spec"]["volumes"]:
        files = chart["ConfigMap", volume["configMap"]["name"]]["data"] if "configMap" in volume else {}
        if "secret" in volume:
            files = {
                key: base64.b64decode(data).decode()
                for key, data in chart["Secret", volume["secret"]["secretName"]]["data"].items()
            }
        for file, text in files.items():
            mounts[volume["name"]].mkdir(parents=True, exist_ok=True)
            (mounts[volume["name"]] / file).write_text(text)
    pod.spec = container
    return pod


def start_pods(*pods):
    for pod in pods:
        pod.start(pod.spec["command"])
    for pod in pods:
        for check in ("startupProbe", "livenessProbe", "readinessProbe"):
            pod.process.wait_for(check, lambda pod=pod, check=check: pod.probe(pod.spec[check]) == 200)


def test_the_pods_of_the_chart_restart_and_scale(add_container):
    chart = render_chart()
    voters = [create_pod(add_container, chart, "voter", number) for number in range(3)]
    start_pods(*voters)
    for voter in voters:
        voter.wait_for_row(MEMBERS, "3,3")
    key = voters[0].run(
        *re.search("-- (greylag key create .*) > key", (ROOT / "docs/install.md").read_text())[1].split()
    )
    chart["Secret", "workers"] = {"data": {"key": base64.b64encode(key.encode())}}
    worker = create_pod(add_container, chart, "worker", 0)
    start_pods(worker)
    worker.process.kill()
    start_pods(worker)
    voters[0].wait_for_row(MEMBERS, "4,4")
    voters[0].wait_for_row("SELECT count(*) FROM system.roles WHERE role = 'worker'", "4")

    for voter in reversed(voters):
        voter.run(*voter.spec["lifecycle"]["preStop"]["exec"]["command"])
        wait_for("no readiness", lambda voter=voter: voter.probe(voter.spec["readinessProbe"]) == 503)
        voter.process.kill()
        start_pods(voter)
        voter.wait_for_row(MEMBERS, "4,4")
    worker.run(*worker.spec["lifecycle"]["preStop"]["exec"]["command"])
    voters[0].wait_for_row(MEMBERS, "3,3")

    restricted = chart | {key: value for key, value in render_chart(RESTRICTED).items() if key[1] == "mesh-worker"}
    command = re.search("-- (greylag token create .*) > token", (ROOT / "docs/install.md").read_text())[1]
    restricted["Secret", "machines"] = {"data": {"token": base64.b64encode(voters[0].run(*command.split()).encode())}}
    machine = create_pod(add_container, restricted, "worker", 1)
    machine.start(machine.spec["command"])
    readiness = shlex.join(machine.spec["readinessProbe"]["exec"]["command"])
    machine.process.wait_for("readiness", lambda: machine.run("sh", "-c", f"{readiness} >&2 && echo ready || true"))
    voters[0].wait_for_row("SELECT name FROM system.nodes WHERE allowed = 'worker'", "mesh-worker-1")
    voters[0].wait_for_row("SELECT count(*) FROM system.roles WHERE role = 'worker'", "4")
