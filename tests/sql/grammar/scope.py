"""What a rule of the grammar may use: the random choices of its statement, and the names that PostgreSQL would find."""

from __future__ import annotations

import random
from collections.abc import Callable
from dataclasses import dataclass, field, replace

from grammar.syntax import Part
from grammar.tables import LIKELY_TYPES, NAMES, TYPE_OF

# The alias of a join begins with this.
JOIN_PREFIX = "join_"
NESTING_BUDGETS = [1, 1, 2, 2, 2, 3, 3, 3, 4, 6]
PLACEMENTS = [["pg"], ["parquet"], ["parquet"], ["values"], ["pg", "parquet"], ["pg", "parquet", "values"]]


class Dice(random.Random):
    """The choices of one statement. Joins and nested queries use up its budget, which limits its size."""

    def __init__(self, seed: int) -> None:
        super().__init__(seed)
        self.budget = self.choice(NESTING_BUDGETS)
        self.sources = self.choice(PLACEMENTS)

    def chance(self, percent: int) -> bool:
        return self.random() * 100 < percent

    def spend(self, percent: int) -> bool:
        """Decides whether to nest something here."""
        if self.budget == 0 or not self.chance(percent):
            return False
        self.budget -= 1
        return True

    def choose_types(self) -> list[str]:
        return self.choices(LIKELY_TYPES, k=self.choice([1, 2, 2, 2, 3]))

    def choose_name(self, kind: str, taken: list[str]) -> str:
        free = [name for name in NAMES[kind] if name not in taken]
        return free[0] if self.chance(60) else self.choice(free)

    def choose_names(self, kinds: list[str]) -> list[str]:
        names: list[str] = []
        for kind in kinds:
            names.append(self.choose_name(kind, names))
        return names


@dataclass(frozen=True)
class Column:
    """One way to write a column. `level` counts the queries between the reference and the column's FROM."""

    alias: str
    name: str
    level: int = 0
    form: str = ""

    @property
    def kind(self) -> str:
        return TYPE_OF[self.name]

    def write(self) -> Part:
        form = self.form
        if self.level > 0:
            form = "outer column" if self.alias else "unqualified outer column"
        if self.level > 1:
            form += " over several levels"
        return Part(f"{self.alias}.{self.name}" if self.alias else self.name, form=form, kind=self.kind)


@dataclass
class Query:
    part: Part
    columns: list[str]
    # An operand of a set operation needs brackets unless it is a bare SELECT.
    needs_brackets: bool = True


@dataclass
class Relation:
    """An item of FROM. `columns` is what `*` stands for, and `aliases` has the same for each `alias.*`."""

    part: Part
    columns: list[str]
    aliases: dict[str, list[str]]
    keyed_aliases: list[str] = field(default_factory=list)
    merged_columns: list[str] = field(default_factory=list)
    is_join: bool = False

    def list_qualified(self) -> list[Column]:
        return [Column(alias, name) for alias, names in self.aliases.items() for name in list_unique(names)]

    def pass_through(self, outer: list[Column]) -> list[Column]:
        """Returns the outer columns that this relation does not hide."""
        return [
            Column(column.alias, column.name, column.level + 1)
            for column in outer
            if (column.alias not in self.aliases if column.alias else column.name not in self.columns)
        ]


def list_unique(names: list[str]) -> list[str]:
    return [name for name in names if names.count(name) == 1]


@dataclass(frozen=True)
class Request:
    """What a place needs of a query. Without `kinds`, any columns will do."""

    kinds: list[str] | None = None
    is_single_row: bool = False
    is_sorted: bool = False
    is_outermost: bool = False


@dataclass
class Scope:
    dice: Dice
    # The grammar is recursive, and its modules do not import each other in a circle.
    query_rule: Callable[[Scope, Request], Query]
    ctes: dict[str, list[str]] = field(default_factory=dict)
    columns: list[Column] = field(default_factory=list)
    outer: list[Column] = field(default_factory=list)
    # These aggregates and computed keys can stand where a column can, but not in a sub-query.
    computed: list[Part] = field(default_factory=list)
    # A sub-query may aggregate these columns of a grouped query around it.
    ungrouped: list[Column] = field(default_factory=list)
    may_nest: bool = True

    def make_query(self, request: Request) -> Query:
        return self.query_rule(replace(self, computed=[]), request)

    def enter(self, relation: Relation) -> Scope:
        """Returns the scope of the clauses that read a relation."""
        around = self.columns + self.outer
        outer_names = {column.name for column in around}
        columns = relation.list_qualified()
        for name in list_unique(relation.columns):
            form = "merged column" if name in relation.merged_columns else "unqualified column"
            if name in outer_names:
                form += " that hides an outer one"
            weight = 4 if name in relation.merged_columns else 1
            columns += [Column("", name, form=form)] * weight
        outer = relation.pass_through(around)
        return replace(self, columns=columns, outer=outer, computed=[], ungrouped=relation.pass_through(self.ungrouped))

    def choose_local(self, kind: str = "") -> Part | None:
        """Returns a value of this query's own rows, if there is one of the type."""
        fitting: list[Column | Part] = [*self.columns, *self.computed]
        if kind:
            fitting = [value for value in fitting if value.kind == kind]
        if not fitting:
            return None
        chosen = self.dice.choice(fitting)
        return chosen.write() if isinstance(chosen, Column) else chosen

    def choose_type(self) -> str:
        if self.columns and self.dice.chance(85):
            return self.dice.choice(self.columns).kind
        return self.dice.choice(LIKELY_TYPES)
