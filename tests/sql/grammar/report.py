"""Counts outcomes and forms. A form is covered only by a statement whose results were compared."""

import itertools
from collections import Counter, defaultdict

from grammar.queries import Statement
from grammar.syntax import Part
from grammar.trial import Outcome, Verdict

SEEDS_SHOWN_MAX = 4
SILENT_SEEDS_SHOWN_MAX = 200


def collect_forms(part: Part, nestings: set[tuple[str, str]]) -> set[str]:
    """Returns the forms in a part, and adds each pair of a form and one within it to `nestings`."""
    forms: set[str] = set()
    for child in part.children:
        if isinstance(child, Part):
            forms |= collect_forms(child, nestings)
    if part.form:
        nestings.update((part.form, inner) for inner in forms)
        forms.add(part.form)
    return forms


class Report:
    def __init__(self) -> None:
        self.verdicts: Counter[Verdict] = Counter()
        self.seeds: dict[tuple[Verdict, str], list[int]] = defaultdict(list)
        self.with_rows = 0
        self.generated: Counter[str] = Counter()
        self.covered: Counter[str] = Counter()
        self.pairs: set[tuple[str, str]] = set()
        self.generated_nestings: set[tuple[str, str]] = set()
        self.covered_nestings: set[tuple[str, str]] = set()

    def add(self, statement: Statement, outcome: Outcome) -> None:
        self.verdicts[outcome.verdict] += 1
        self.with_rows += outcome.has_rows
        if outcome.verdict != Verdict.SAME:
            self.seeds[outcome.verdict, outcome.reason].append(statement.seed)
        nestings: set[tuple[str, str]] = set()
        forms = collect_forms(statement.part, nestings)
        self.generated.update(forms)
        self.generated_nestings |= nestings
        if outcome.verdict in (Verdict.SAME, Verdict.SILENT):
            self.covered.update(forms)
            self.covered_nestings |= nestings
            self.pairs.update(itertools.combinations(sorted(forms), 2))

    def count_compared(self) -> int:
        return self.verdicts[Verdict.SAME] + self.verdicts[Verdict.SILENT]

    def count_failed(self) -> int:
        return self.verdicts[Verdict.SILENT] + self.verdicts[Verdict.ERROR]

    def print_coverage(self, with_gaps: bool) -> None:
        forms = sorted(self.generated)
        pairs = set(itertools.combinations(forms, 2))
        counts = ", ".join(f"{form} {self.covered[form]}/{self.generated[form]}" for form in forms)
        print(f"forms, compared/generated: {counts}")
        if with_gaps:
            for one, other in sorted(pairs - self.pairs):
                print(f"not covered: {one} beside {other}")
            for outer, inner in sorted(self.generated_nestings - self.covered_nestings):
                print(f"not covered: {inner} within {outer}")
        print(
            f"covered: {len(self.covered)} of {len(forms)} generated forms,",
            f"{len(self.pairs)} of their {len(pairs)} pairs in one statement,",
            f"{len(self.covered_nestings)} of {len(self.generated_nestings)} generated nestings",
        )

    def print_reasons(self) -> None:
        for (verdict, reason), seeds in sorted(self.seeds.items(), key=lambda item: (item[0][0].value, -len(item[1]))):
            count = SILENT_SEEDS_SHOWN_MAX if verdict == Verdict.SILENT else SEEDS_SHOWN_MAX
            shown = " ".join(map(str, sorted(seeds)[:count]))
            print(f"{verdict.value:7} {len(seeds):5}  {reason} (seeds {shown})")

    def summarise(self) -> str:
        counts = self.verdicts
        return (
            f"{counts[Verdict.SAME]} passed, {self.count_failed()} failed"
            f" ({counts[Verdict.SILENT]} silent, {counts[Verdict.ERROR]} errors);"
            f" {counts[Verdict.REFUSED]} refused, {counts[Verdict.SKIPPED]} not judged;"
            f" {self.with_rows} equal results had rows"
        )
