"""The items of FROM and their joins. All queries choose from the same few aliases, so inner ones hide outer ones."""

from dataclasses import replace

from grammar.expressions import make_condition, make_leaf, make_literal
from grammar.scope import JOIN_PREFIX, Query, Relation, Request, Scope, list_unique
from grammar.syntax import FROM, NOTHING, Part, fixed_list, loose_list, optional
from grammar.tables import BOOL, INT, LIKELY_TABLES, TABLES, TYPE_OF, UNQUALIFIED_TABLE, VIEWS

ALIASES = [*"abcpqr", *(f"r{number}" for number in range(30))]
JOINS = ["JOIN", "JOIN", "LEFT JOIN", "LEFT JOIN", "RIGHT JOIN", "FULL JOIN"]


def make_values(scope: Scope, kinds: list[str]) -> Part:
    dice = scope.dice
    make_cell = make_leaf if dice.chance(15) else make_literal
    rows = [Part("({})", fixed_list(make_cell(scope, kind) for kind in kinds)) for _ in range(dice.randint(1, 4))]
    if dice.chance(25):
        rows.append(rows[0])
    return Part("VALUES {}", loose_list(rows), form="VALUES")


def put_together(left: Relation, right: Relation) -> Relation:
    return Relation(
        NOTHING,
        left.columns + right.columns,
        left.aliases | right.aliases,
        left.keyed_aliases + right.keyed_aliases,
        left.merged_columns + right.merged_columns,
        is_join=True,
    )


class FromClause:
    """Generates one FROM clause. `scope` is that of the query around its SELECT."""

    def __init__(self, scope: Scope) -> None:
        self.scope = replace(scope, ungrouped=[])
        self.dice = scope.dice
        self.free_aliases = list(ALIASES)

    def make(self) -> Relation:
        left = self.make_item(36)
        if not self.dice.spend(6):
            return left
        right = self.make_lateral(left) if self.dice.chance(45) else self.make_item(15)
        part = Part("{}, {}", left.part, right.part, form="comma join", kind=FROM)
        return replace(put_together(left, right), part=part)

    def take_alias(self) -> str:
        return self.free_aliases.pop(self.dice.randrange(5))

    def make_item(self, join_percent: int) -> Relation:
        dice = self.dice
        if dice.spend(join_percent):
            return self.make_join()
        if self.scope.ctes and dice.chance(65):
            name = dice.choice(list(self.scope.ctes))
            return self.give_alias(Query(Part(name), self.scope.ctes[name]), "{}", "CTE reference")
        if dice.spend(18):
            return self.give_alias(self.scope.make_query(Request()), "({})", "derived table")
        source = dice.choice(dice.sources)
        if source == "values":
            kinds = [INT, *dice.choose_types()[:2]]
            return self.name_columns(Part("({})", make_values(self.scope, kinds)), kinds)
        if dice.chance(6):
            name = dice.choice(list(VIEWS))
            return self.give_alias(Query(Part(f"views.{name}"), VIEWS[name].columns), "{}", "view")
        return self.make_table(source)

    def make_table(self, source: str) -> Relation:
        name = self.dice.choice(LIKELY_TABLES)
        table = TABLES[name]
        if name == UNQUALIFIED_TABLE:
            source = "pg"
        is_bare = name == UNQUALIFIED_TABLE and name not in self.scope.ctes
        text = name if is_bare else f"{source}.{name}"
        form = f"{source} table" if table.rows else "empty table"
        if name in self.free_aliases and self.dice.chance(50):
            self.free_aliases.remove(name)
            relation = Relation(Part(text, form=form, kind=FROM), table.columns, {name: table.columns})
        else:
            relation = self.give_alias(Query(Part(text), table.columns), "{}", form)
        if table.has_key and source == "pg" and relation.columns == table.columns:
            relation.keyed_aliases = list(relation.aliases)
        return relation

    def give_alias(self, query: Query, template: str, form: str, prefix: str = "") -> Relation:
        alias = prefix + self.take_alias()
        columns = query.columns
        renaming = NOTHING
        if self.dice.chance(8) or not list_unique(columns):
            names = self.dice.choose_names([TYPE_OF[name] for name in columns[: self.dice.randint(1, 4)]])
            columns = names + columns[len(names) :]
            renaming = optional("({})", ", ".join(names), form="column aliases")
        part = Part(template + " {}{}", query.part, alias, renaming, form=form, kind=FROM)
        return Relation(part, columns, {alias: columns})

    def name_columns(self, part: Part, kinds: list[str]) -> Relation:
        alias = self.take_alias()
        names = self.dice.choose_names(kinds)
        return Relation(Part("{} {}({})", part, alias, ", ".join(names), kind=FROM), names, {alias: names})

    def make_lateral(self, left: Relation) -> Relation:
        scope = self.scope.enter(left)
        if self.dice.chance(80):
            return self.give_alias(scope.make_query(Request()), "LATERAL ({})", "LATERAL")
        template = self.dice.choice(["generate_series(1, {} % 4)", "unnest(ARRAY[{}, 2])"])
        call = Part(template, make_leaf(scope, INT), form="function in FROM")
        if self.dice.chance(30):
            return self.name_columns(Part("{} WITH ORDINALITY", call, form="WITH ORDINALITY"), [INT, INT])
        return self.name_columns(call, [INT])

    def make_join(self) -> Relation:
        dice = self.dice
        word = dice.choice(JOINS)
        left = self.make_item(20)
        is_lateral = word in ("JOIN", "LEFT JOIN") and dice.chance(22)
        right = self.make_lateral(left) if is_lateral else self.make_item(15)
        joined = self.connect(left, word, right)
        if dice.chance(8) and list_unique(joined.columns):
            return self.give_alias(Query(joined.part, joined.columns), "({})", "join with an alias", JOIN_PREFIX)
        if dice.chance(8):
            return replace(joined, part=Part("({})", joined.part, form="join in brackets", kind=FROM), is_join=False)
        return joined

    def connect(self, left: Relation, word: str, right: Relation) -> Relation:
        dice = self.dice
        joined = put_together(left, right)
        shared = [name for name in left.columns if name in right.columns]
        usable = [name for name in shared if joined.columns.count(name) == 2]
        merged: list[str] = []
        condition = NOTHING
        if word == "JOIN" and dice.chance(15):
            word = "CROSS JOIN"
        elif shared == usable and dice.chance(16):
            word = f"NATURAL {word}"
            merged = shared
        elif usable and dice.chance(42):
            merged = dice.sample(usable, min(len(usable), dice.choice([1, 1, 2])))
            condition = Part(" USING ({})", loose_list(merged), form="USING")
            if dice.chance(6):
                alias = self.take_alias()
                joined.aliases[alias] = merged
                condition = Part("{}{}", condition, optional(f" AS {alias}", form="USING with an alias"))
        else:
            condition = Part(" ON {}", self.make_join_condition(left, word, right), form="ON")
        operand = right.part
        if right.is_join and condition.text and dice.chance(50):
            operand = Part("{}", operand, form="nested join without brackets")
        elif right.is_join:
            operand = Part("({})", operand, form="join in brackets", kind=FROM)
        joined.part = Part("{} {} {}{}", left.part, word, operand, condition, form=word, kind=FROM)
        joined.columns = merged + [name for name in joined.columns if name not in merged]
        joined.merged_columns += merged
        return joined

    def make_join_condition(self, left: Relation, word: str, right: Relation) -> Part:
        scope = self.scope.enter(put_together(left, right))
        # PostgreSQL runs a full join only by an equality or a constant.
        if word != "FULL JOIN" and self.dice.chance(25):
            return make_condition(scope)
        others = right.list_qualified()
        pairs = [(one, other) for one in left.list_qualified() for other in others if one.kind == other.kind]
        if not pairs or self.dice.chance(8):
            return Part("true", kind=BOOL)
        equality = Part("{} = {}", *(column.write() for column in self.dice.choice(pairs)), kind=BOOL)
        return Part("{} AND {}", equality, make_condition(scope), kind=BOOL) if self.dice.chance(25) else equality
