"""What pgcli offers to complete statements, after it has read the catalog as it does when it starts.

Usage: pgcli_names.py URL. Prints a JSON object of results by name.
"""

import json
import sys

from pgcli.completion_refresher import CompletionRefresher
from pgcli.pgcompleter import PGCompleter
from pgcli.pgexecute import PGExecute
from prompt_toolkit.document import Document

# The text so far, and the kind of completion that is compared.
TYPED = {
    "completes tables": ("SELECT * FROM desk.", "table"),
    "completes columns": ("SELECT * FROM desk.tickets t WHERE t.", "column"),
    "completes joins": ("SELECT * FROM desk.replies r JOIN desk.tickets t ON ", "fk join"),
}


def main(url: str) -> None:
    completer, executor = PGCompleter(smart_completion=True), PGExecute(dsn=url)
    for refresh in CompletionRefresher.refreshers.values():
        refresh(completer, executor)
    results = {}
    for name, (text, kind) in TYPED.items():
        offered = completer.get_completions(Document(text), None)
        results[name] = "\n".join(sorted(one.text for one in offered if one.display_meta_text == kind))
    print(json.dumps(results))


if __name__ == "__main__":
    main(sys.argv[1])
