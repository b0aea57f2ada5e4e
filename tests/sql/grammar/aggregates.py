"""Aggregates and GROUP BY. An aggregate that depends on the order of its input sorts by its argument."""

from dataclasses import replace

from grammar.expressions import make_condition, make_local_value
from grammar.ordering import make_sort_keys
from grammar.scope import JOIN_PREFIX, Column, Relation, Scope
from grammar.syntax import NOTHING, Part, loose_list, optional
from grammar.tables import ARRAY, BOOL, DOUBLE, INT, MOMENT, NUMERIC, TEXT

FUNCTIONS = {
    INT: ["sum", "sum", "count", "count", "min", "max"],
    TEXT: ["min", "max"],
    NUMERIC: ["sum", "min", "max"],
    DOUBLE: ["sum", "min", "max"],
    BOOL: ["bool_and", "bool_or"],
    MOMENT: ["min", "max"],
}
GROUPING_SETS = {
    "ROLLUP": ["ROLLUP ({}, {})", "{}, ROLLUP ({})", "ROLLUP (({}, {}))"],
    "CUBE": ["CUBE ({}, {})", "CUBE ({}), ROLLUP ({})"],
    "GROUPING SETS": ["GROUPING SETS (({}), ({}))", "GROUPING SETS (({}, {}), ())", "GROUPING SETS ({}, (), {}, ())"],
    "nested grouping sets": ["GROUPING SETS (ROLLUP ({}), ({}))"],
    "GROUP BY DISTINCT": ["DISTINCT ROLLUP ({0}, {1}), ROLLUP ({0})"],
}


def make_filter(scope: Scope, form: str) -> Part:
    if not scope.dice.chance(15):
        return NOTHING
    return optional(" FILTER (WHERE {})", make_condition(scope), form=form)


def make_aggregate(rows: Scope, relation: Relation, kind: str) -> Part:
    dice = rows.dice
    if kind == INT and dice.chance(20):
        # With a filter of outer columns alone, the count would belong to the outer query.
        only = make_filter(replace(rows, outer=[]), "aggregate FILTER")
        return Part("count(*){}", only, form="count(*)", kind=kind)
    distinct = optional("DISTINCT ", form="aggregate DISTINCT") if dice.chance(30) else NOTHING
    only = make_filter(rows, "aggregate FILTER")
    # PostgreSQL 15 counts the whole row of a join also where an outer join has not found it.
    tables = [alias for alias in relation.aliases if not alias.startswith(JOIN_PREFIX)]
    if kind == INT and tables and dice.chance(18):
        alias = dice.choice(tables)
        return Part("count({}{}.*){}", distinct, alias, only, form="count(t.*)", kind=kind)
    if kind == ARRAY or (kind == TEXT and dice.chance(70)):
        return make_sorted_aggregate(rows, kind, distinct, only)
    if kind == NUMERIC and dice.chance(40):
        return Part("round(avg({}{}){}, 2)", distinct, make_local_value(rows, INT), only, form="aggregate", kind=kind)
    value = make_local_value(rows, kind)
    if dice.chance(5):
        function = dice.choice(["mode()", "percentile_disc(0.5)"])
        return Part("{} WITHIN GROUP (ORDER BY {}){}", function, value, only, form="WITHIN GROUP", kind=kind)
    return Part("{}({}{}){}", dice.choice(FUNCTIONS[kind]), distinct, value, only, form="aggregate", kind=kind)


def make_sorted_aggregate(rows: Scope, kind: str, distinct: Part, only: Part) -> Part:
    value = make_local_value(rows, rows.choose_type() if kind == ARRAY else rows.dice.choice([INT, TEXT]))
    keys = [value]
    if not distinct.text and rows.dice.chance(40):
        keys.append(make_local_value(rows, rows.choose_type()))
    if kind == ARRAY:
        template = "array_agg({}{} ORDER BY {}){}"
    elif value.kind == TEXT:
        template = "string_agg({}{}, ',' ORDER BY {}){}"
    else:
        template = "array_to_string(array_agg({}{} ORDER BY {}){}, ',', '*')"
    return Part(template, distinct, value, make_sort_keys(rows.dice, keys), only, form="aggregate ORDER BY", kind=kind)


class Grouping:
    """The groups of one SELECT. `scope` has the values of a group, among them an aggregate of each of `kinds`."""

    def __init__(self, rows: Scope, relation: Relation, kinds: list[str], has_keys: bool) -> None:
        self.rows = replace(rows, ungrouped=[])
        self.relation = relation
        read = self.rows
        # Aggregates of one column can share their work in a plan.
        if rows.dice.chance(35):
            read = replace(read, columns=[rows.dice.choice(rows.columns)])
        self.aggregates = [make_aggregate(read, relation, kind) for kind in kinds]
        self.scope = replace(rows, columns=[], computed=list(self.aggregates), ungrouped=rows.columns)
        self.keys: list[Part] = []
        if not has_keys or not rows.columns:
            return
        if relation.keyed_aliases and rows.dice.chance(45):
            self.add_primary_key()
        elif rows.dice.chance(25):
            self.add_sets()
        else:
            for _ in range(rows.dice.choice([1, 1, 2])):
                self.add_key()

    def add_primary_key(self) -> None:
        alias = self.rows.dice.choice(self.relation.keyed_aliases)
        self.scope.columns += [Column(alias, name) for name in self.relation.aliases[alias]]
        self.keys.append(Part(f"{alias}.id", form="GROUP BY primary key"))

    def add_sets(self) -> None:
        """Groups by columns only, because PostgreSQL 15 confuses computed keys of grouping sets with their operands."""
        dice = self.rows.dice
        self.scope.columns += dice.choices(self.rows.columns, k=2)
        keys = [column.write() for column in self.scope.columns]
        form = dice.choice(list(GROUPING_SETS))
        self.keys.append(Part(dice.choice(GROUPING_SETS[form]), *keys, form=form))
        self.scope.computed.append(Part("grouping({})", loose_list(keys), form="grouping()", kind=INT))

    def add_key(self) -> None:
        column = self.rows.dice.choice(self.rows.columns)
        if self.rows.dice.chance(55):
            self.scope.columns.append(column)
            self.keys.append(column.write())
        else:
            key = make_local_value(self.rows, column.kind)
            self.scope.computed += [key, key]
            self.keys.append(key)

    def write(self, values: list[Part], names: list[str]) -> Part:
        """Returns GROUP BY and HAVING for this select list."""
        keys = loose_list(self.refer_to(key, values, names) for key in self.keys)
        group_by = optional(" GROUP BY {}", keys, form="GROUP BY") if self.keys else NOTHING
        if not self.rows.dice.chance(22):
            return group_by
        return Part("{}{}", group_by, optional(" HAVING {}", make_condition(self.scope), form="HAVING"))

    def refer_to(self, key: Part, values: list[Part], names: list[str]) -> Part:
        texts = [value.text for value in values]
        if key.text not in texts or self.rows.dice.chance(35):
            return key
        at = texts.index(key.text)
        # A column of the input wins over an alias.
        if names[at] and names[at] not in self.relation.columns:
            return Part(names[at], form="GROUP BY alias")
        return Part(str(at + 1), form="GROUP BY position")
