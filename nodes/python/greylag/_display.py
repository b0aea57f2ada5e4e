"""The first and last rows of a result, for a terminal or a notebook. Names and values stay text in both."""

import html
import unicodedata

from ._native import Batches, escape_controls
from ._types import NUMBER

ROWS_MAX = 20
COLUMNS_MAX = 40
CELL_CHARS_MAX = 60
# Notebooks typeset text between dollar signs, except in these classes.
NO_MATH = "tex2jax_ignore mathjax_ignore"


def shorten_text(text: str) -> str:
    text = escape_controls(text[: CELL_CHARS_MAX + 1]).replace("\n", "\\n").replace("\t", "\\t")
    return text if len(text) <= CELL_CHARS_MAX else text[: CELL_CHARS_MAX - 1] + "…"


def measure_text(text: str) -> int:
    return sum(0 if unicodedata.combining(c) else 2 if unicodedata.east_asian_width(c) in "WF" else 1 for c in text)


def count_things(count: int, thing: str, shown_max: int) -> str:
    return f"{count:,} {thing}{'' if count == 1 else 's'}" + (f" ({shown_max} shown)" if count > shown_max else "")


class Preview:
    def __init__(self, batches: Batches) -> None:
        columns, count = batches.describe_columns(), len(batches)
        self.names = [shorten_text(name) for name, _, _ in columns[:COLUMNS_MAX]]
        self.types = [name for _, name, _ in columns[:COLUMNS_MAX]]
        shown = range(count) if count <= ROWS_MAX else [*range(ROWS_MAX // 2), *range(count - ROWS_MAX // 2, count)]
        self.rows = [[cell and shorten_text(cell) for cell in batches.spell_row(row)[:COLUMNS_MAX]] for row in shown]
        if count > ROWS_MAX:
            self.rows.insert(ROWS_MAX // 2, ["…"] * len(self.names))
        self.footer = f"{count_things(count, 'row', ROWS_MAX)}, {count_things(len(columns), 'column', COLUMNS_MAX)}"
        if missing := batches.list_missing_sources():
            self.footer += f"; partial, without {escape_controls(', '.join(missing))}"

    def render_text(self) -> str:
        if not self.names:
            return self.footer
        rows = [self.names, self.types, *(["NULL" if cell is None else cell for cell in row] for row in self.rows)]
        widths = [max(map(measure_text, column)) for column in zip(*rows)]

        def pad_cell(cell: str, width: int, type_name: str) -> str:
            blanks = " " * (width - measure_text(cell))
            return blanks + cell if type_name == NUMBER else cell + blanks

        def draw_rule(left: str, cross: str, right: str) -> str:
            return left + cross.join("─" * (width + 2) for width in widths) + right

        lines = ["│ " + " │ ".join(map(pad_cell, row, widths, self.types)) + " │" for row in rows]
        return "\n".join([draw_rule(*"┌┬┐"), *lines[:2], draw_rule(*"├┼┤"), *lines[2:], draw_rule(*"└┴┘"), self.footer])

    def render_html(self) -> str:
        def write_row(tag: str, cells: list[str]) -> str:
            sides = ("right" if type_name == NUMBER else "left" for type_name in self.types)
            marked = (
                f'<{tag} style="text-align:{side};white-space:pre">{cell}</{tag}>' for side, cell in zip(sides, cells)
            )
            return f"<tr>{''.join(marked)}</tr>"

        def fade_text(text: str) -> str:
            return f'<small style="opacity:.65;font-weight:normal">{html.escape(text)}</small>'

        head = write_row(
            "th", [f"{html.escape(name)}<br>{fade_text(kind)}" for name, kind in zip(self.names, self.types)]
        )
        body = (
            write_row("td", [fade_text("NULL") if cell is None else html.escape(cell) for cell in row])
            for row in self.rows
        )
        table = f'<table class="dataframe"><thead>{head}</thead><tbody>{"".join(body)}</tbody></table>'
        return f'<div class="{NO_MATH}" style="overflow-x:auto">{table}{fade_text(self.footer)}</div>'
