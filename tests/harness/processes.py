"""Child processes of the tests: their ports, their environment, and waiting for them.

No child outlives the tests: the kernel kills it when they end, also if they end by SIGKILL.
"""

import os
import random
import socket
import subprocess
import time
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import TypeVar

T = TypeVar("T")

HOST = "127.0.0.1"
# Far longer than anything takes on a busy machine. Only a failing test waits this long.
PATIENCE_SECONDS = 90
# A look often costs a statement, which slows down what is awaited. So the pauses grow with the time that has passed.
POLL_SECONDS_MIN = 0.05
POLL_SECONDS_MAX = 0.5
POLL_SHARE = 0.2
# Below the range from which Linux numbers outgoing connections, so none of them takes the port of a restarting server.
PORTS = range(20_000, 32_000, 2)
_unused_ports = random.sample(PORTS, len(PORTS))
# As in the demo, a socket on the odd port keeps other test runs from the even one below it.
_locks: list[socket.socket] = []


def find_free_port() -> int:
    """A port that is free for TCP and UDP, and that no earlier call has returned."""
    while True:
        port = _unused_ports.pop()
        lock = socket.socket(type=socket.SOCK_DGRAM)
        with socket.socket() as tcp, socket.socket(type=socket.SOCK_DGRAM) as udp:
            try:
                lock.bind((HOST, port + 1))
                tcp.bind((HOST, port))
                udp.bind((HOST, port))
            except OSError:
                lock.close()
                continue
        _locks.append(lock)
        return port


def wait_for(
    what: str,
    condition: Callable[[], T | None],
    seconds: float = PATIENCE_SECONDS,
    tolerated: tuple[type[Exception], ...] = (OSError,),
    poll_seconds: float | None = None,
) -> T:
    """The first true value of `condition`. A `tolerated` error means that a server is not ready yet."""
    begin = time.monotonic()
    last: Exception | None = None
    while (waited := time.monotonic() - begin) < seconds:
        try:
            if found := condition():
                return found
        except tolerated as error:
            last = error
        growing_seconds = min(max(waited * POLL_SHARE, POLL_SECONDS_MIN), POLL_SECONDS_MAX)
        time.sleep(growing_seconds if poll_seconds is None else poll_seconds)
    raise TimeoutError(f"{what}: not within {seconds} s ({last})")


class Process:
    """A server with its output in `log`. It inherits no variables, so it finds no keys, proxies or settings."""

    def __init__(self, command: Sequence[str], log: Path, variables: Mapping[str, str]) -> None:
        self.log = log
        self._command = command
        environment = {"PATH": os.environ["PATH"], "HOME": str(log.parent), "AWS_EC2_METADATA_DISABLED": "true"}
        self._environment = environment | dict(variables)
        self.start()

    def start(self) -> None:
        """Starts the server again after it has ended. The kernel kills it when the calling thread ends."""
        with self.log.open("a") as output:
            self._child = subprocess.Popen(
                ["setpriv", "--pdeathsig", "KILL", *self._command],
                cwd=self.log.parent,
                env=self._environment,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=subprocess.STDOUT,
                # Linux can share the processors between sessions. The threads that a node gives a lower priority then
                # yield only to its other threads, as on a machine of its own, and not to all other tests.
                start_new_session=True,
            )

    def wait_for(self, what: str, condition: Callable[[], T | None]) -> T:
        """Like `wait_for`, but fails at once if the process has ended."""

        def check() -> T | None:
            if self._child.poll() is not None:
                raise RuntimeError(f"{what}: the process has ended:\n{self.log.read_text()[-4000:]}")
            return condition()

        return wait_for(what, check)

    def measure_peak_bytes(self) -> int:
        return 1024 * int(Path(f"/proc/{self._child.pid}/status").read_text().split("VmHWM:")[1].split()[0])

    @property
    def pid(self) -> int:
        return self._child.pid

    def is_running(self) -> bool:
        return self._child.poll() is None

    def send_signal(self, number: int) -> None:
        self._child.send_signal(number)

    def wait_for_log(self, text: str) -> None:
        self.wait_for(f"`{text}` in the log", lambda: text in self.log.read_text())

    def wait_for_exit(self) -> int:
        return self._child.wait(PATIENCE_SECONDS)

    def stop(self, seconds: float = PATIENCE_SECONDS) -> int:
        """Sends SIGTERM, and returns the exit code. A server that does not end in time is killed, which is an error."""
        self._child.terminate()
        try:
            return self._child.wait(seconds)
        except subprocess.TimeoutExpired:
            self.kill()
            raise

    def kill(self) -> None:
        self._child.kill()
        self._child.wait()
