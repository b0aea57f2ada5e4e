"""The manual's source of memories, and an agent that uses it over HTTP."""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from manual import list_examples
from mesh import Mesh


@contextmanager
def declare_notes(mesh: Mesh, folder: Path, options: str = "") -> Iterator[Path]:
    """Yields the table's folder. The restricted edge writes it."""
    text = list_examples("agent-memory.md", "yaml")[0].replace("/srv/notes", f"{folder}{options}")
    mesh.apply("notes.yaml", text.replace("connector:", "labels: {site: cloud}\nconnector:"))
    try:
        mesh.await_sources({"notes"})
        yield folder / "memories"
    finally:
        mesh.rows("DROP SOURCE IF EXISTS notes")
        mesh.run("drop", "policy", "agents-remember")


class Agent:
    def __init__(self, mesh: Mesh, *principal: str) -> None:
        self._mesh, self.token = mesh, mesh.issue_token(*principal)

    def call(self, path: str, **arguments: object) -> Any:
        return self._mesh.call_json("POST", f"/v1/memories{path}", arguments, self.token)

    def remember(self, **texts: str) -> None:
        """By their ids."""
        for name, text in texts.items():
            self.call("", id=name, text=text)

    def recall(self, query: str | None = None) -> list[str]:
        return [memory["id"] for memory in self.call("/recall", query=query)["memories"]]

    def read_texts(self) -> list[tuple[str, str]]:
        return sorted(self._mesh.rows("SELECT id, text FROM notes.memories", self.token))
