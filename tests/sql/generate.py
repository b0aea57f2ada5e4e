"""Generates random statements that PostgreSQL, DuckDB and DataFusion all support, as trees of typed parts.

Each tree has a kind (`int`, `bool`, `query int text`, ..), so that `reduce.py` can replace a part with a smaller one.
Statements without a single correct result are never generated: limits without a total order, and errors that depend on
which rows a condition removes first (so divisors are constants, and factors are small).

Some statements have gaps for values, such as `<int>`. They run several times with other values (`filled`), because the
mesh may then reuse a plan.
"""

import random
import re

KINDS = {
    "smallint": "int",
    "integer": "int",
    "bigint": "int",
    "numeric": "dec",
    "double precision": "dbl",
    "text": "text",
    "boolean": "bool",
    "date": "date",
    "timestamp without time zone": "stamp",
}
# Overflowing sums, dates outside DataFusion's range, long texts, special names.
NOT_USED = ("extremes", "ages", "essays", "calls", "pg_lookalikes")
DEPTH = 3
LIKELY = "int int int text text text dec dec bool bool date stamp dbl".split()  # As frequent as in the tables.
LITERALS = {
    "int": "0 1 2 3 7 -2 100 NULL::integer",
    "dec": "0.0 1.00 8.05 2.5 -7.25 0.1 NULL::decimal(10,2)",
    "dbl": "0e0 1e0 2.5e0 -0.5e0 0.1e0 NULL::float8",
    "text": "'' 'a' 'apple' 'Apple' 'b' '10' 'x' 'north' 'bob' 'team1' NULL::text",
    "bool": "true false NULL::boolean",
    "date": "DATE'2024-01-31' DATE'2023-12-31' DATE'1970-01-01' NULL::date",
    "stamp": "TIMESTAMP'2024-01-01_00:00:00' TIMESTAMP'1969-07-20_20:17:40.25' NULL::timestamp",
}
GAP = r"<(\w+)>"
VALUES = {
    "int": "0 1 2 3 7 9 100 5000000000 2.5",
    "dec": "0 1 2 3 8 12 -7 8.05",
    "dbl": "0 1 2 2.5 -0.5 1e0",
    "text": "'' 'a' 'apple' 'Apple' 'b' 'it''s' '10' 'north' 'a_' 'bob'",
    "date": "'2024-01-31' '2023-12-31' '1970-01-01'",
    "stamp": "'2024-01-01' '2024-01-31_12:30:00'",
}
RUNS = 4  # The mesh plans the first two, and keeps the plan of the second.


def filled(sql):
    """The statement of each run, with values in its gaps."""
    return [fill(sql, random.Random(f"{run} {sql}")) for run in range(RUNS)] if re.search(GAP, sql) else [sql]


def fill(sql, random):
    return re.sub(GAP, lambda gap: random.choice(VALUES[gap[1]].split()).replace("_", " "), sql)


class Tree:
    """A sequence of texts and trees, joined by `between`."""

    def __init__(self, kind, *parts, between=" "):
        self.kind, self.parts, self.between = kind, parts, between

    def __str__(self):
        return self.between.join(filter(None, map(str, self.parts)))

    def with_parts(self, parts):
        return Tree(self.kind, *parts, between=self.between)


class Generator:
    """Generates one statement: `Generator(tables, seed).statement()`."""

    def __init__(self, tables, seed):
        self.random, self.names, self.named = random.Random(seed), 0, []
        self.tables = {name: table for name, table in tables.items() if name not in NOT_USED and table.fits("parquet")}

    def statement(self):
        named = ""
        if self.chance(20):
            kinds = self.some_kinds()
            named = Tree("clause", "WITH named AS (", self.query(1, [], kinds), ")")
            self.named = [(f"c{at}", kind) for at, kind in enumerate(kinds)]
        query = self.compared() if self.chance(20) else self.query(DEPTH, [], outermost=True)
        return Tree(query.kind, named, query)

    def compared(self):
        """A query whose columns are compared with values that change."""
        kinds, alias = self.some_kinds(), self.name("q")
        columns = [(f"{alias}.c{at}", kind) for at, kind in enumerate(kinds) if kind in VALUES]
        conditions = []
        for name, kind in self.random.choices(columns, k=self.random.randint(1, 3)) if columns else ():
            conditions += [self.one("AND", "AND", "OR")] if conditions else []
            conditions.append(self.compare(kind, name, f"<{kind}>"))
        query = self.query(DEPTH - 1, [], kinds)
        where = Tree("clause", "WHERE", *conditions) if conditions else ""
        return Tree(query.kind, "SELECT * FROM (", query, f") {alias}", where)

    def one(self, *choices):
        return self.random.choice(choices)

    def chance(self, percent):
        return self.random.random() * 100 < percent

    def name(self, letter):
        self.names += 1
        return f"{letter}{self.names}"

    def some_kinds(self):
        return [self.one(*LIKELY) for _ in range(self.random.randint(1, 3))]

    # Queries. A scope is a list of the columns, as (name, kind), that expressions may use.

    def query(self, depth, outer, kinds=None, outermost=False):
        kinds = kinds or self.some_kinds()
        kind = "query " + " ".join(kinds)
        if depth > 0 and self.chance(15):
            op = self.one("UNION", "UNION ALL", "INTERSECT", "EXCEPT", "INTERSECT ALL", "EXCEPT ALL")
            sides = [self.query(depth - 1, outer, kinds) for _ in range(2)]
            body = Tree(kind, "(", sides[0], ")", op, "(", sides[1], ")")
        else:
            body = self.select(kind, kinds, depth, outer)
        if outermost and self.chance(30) or self.chance(5):
            # Sorts by every column, so that only equal rows can be in any order.
            columns = list(range(1, len(kinds) + 1))
            self.random.shuffle(columns)
            order = ", ".join(f"{c} {self.one('', 'DESC', 'NULLS FIRST', 'DESC NULLS LAST')}".strip() for c in columns)
            limit = (
                Tree("limit clause", f"LIMIT {self.random.randint(0, 9)}", self.one("", "OFFSET 1"))
                if self.chance(60)
                else ""
            )
            # The parentheses make ORDER BY apply to the whole set operation.
            body = Tree(kind, "SELECT * FROM (", body, f") {self.name('q')}", Tree("clause", "ORDER BY", order, limit))
        return body

    def select(self, kind, kinds, depth, outer):
        source, scope = self.source(depth)
        visible = scope + outer
        where = Tree("clause", "WHERE", self.expression("bool", visible, depth)) if self.chance(50) else ""
        style = self.one("plain", "plain", "grouped", "total", "distinct", "window")
        group = having = ""
        if style == "grouped":
            # Only columns: PostgreSQL reads a constant in GROUP BY as a column's position.
            keys = [
                Tree(key, name) for name, key in self.random.sample(scope, min(len(scope), self.random.randint(1, 2)))
            ]
            group = Tree("clause", "GROUP BY", self.grouping(Tree("list", *keys, between=", ")))
            items = [
                self.one(*same)
                if (same := [k for k in keys if k.kind == want]) and self.chance(60)
                else self.aggregate(want, scope)
                for want in kinds
            ]
            if self.chance(30):
                having = Tree(
                    "clause", "HAVING", self.compare("int", self.aggregate("int", scope), self.literal("int"))
                )
        elif style == "total":
            items = [self.aggregate(want, scope) for want in kinds]
        elif style == "window":
            items = [self.window(want, scope) for want in kinds]
        else:
            items = [self.expression(want, visible, depth) for want in kinds]
        named = [Tree(item.kind, item, f"AS c{at}") for at, item in enumerate(items)]
        distinct = "DISTINCT" if style == "distinct" else ""
        return Tree(kind, "SELECT", distinct, Tree("list", *named, between=", "), "FROM", source, where, group, having)

    def grouping(self, keys):
        return (
            Tree("keys", self.one("ROLLUP (", "CUBE ("), Tree("keys", keys), ")")
            if self.chance(15)
            else Tree("keys", keys)
        )

    def source(self, depth):
        """A FROM clause, and its columns."""
        if depth > 0 and self.chance(45):
            (left, one), (right, two) = self.source(depth - 1), self.source(0)
            join = self.one("JOIN", "LEFT JOIN", "RIGHT JOIN", "FULL JOIN", "CROSS JOIN", "LEFT JOIN")
            if join == "CROSS JOIN":
                return Tree("from", left, join, right), one + two
            on = self.equal_columns(one, two)
            if join != "FULL JOIN" and self.chance(40):  # PostgreSQL supports full joins only on equality.
                on = Tree("bool", on, self.one("AND", "OR"), self.expression("bool", one + two, 0))
            return Tree("from", left, join, right, "ON", on), one + two
        alias = self.name("t")
        if depth > 0 and self.chance(25):
            kinds = self.some_kinds()
            columns = [(f"{alias}.c{at}", kind) for at, kind in enumerate(kinds)]
            return Tree("from", "(", self.query(depth - 1, [], kinds), f") {alias}"), columns
        if self.named and self.chance(40):
            return Tree("from", f"named {alias}"), [(f"{alias}.{name}", kind) for name, kind in self.named]
        table = self.tables[self.one(*sorted(self.tables))]
        return Tree("from", f"{table.name} {alias}"), [
            (f"{alias}.{name}", KINDS[kind]) for name, kind, *_ in table.columns
        ]

    def equal_columns(self, one, two):
        """A join condition on two columns of the same kind."""
        pairs = [(a, b) for a, kind in one for b, other in two if kind == other and kind != "dbl"]
        if not pairs:
            return Tree("bool", "1 = 1")
        a, b = self.one(*pairs)
        return Tree("bool", a, "=", b)

    # Aggregates and windows.

    def aggregate(self, want, scope):
        argument = self.expression(want, scope, 0)
        distinct = self.one("", "", "DISTINCT ")
        clause = Tree("clause", "FILTER (WHERE", self.expression("bool", scope, 0), ")") if self.chance(25) else ""
        if want == "int" and self.chance(60):
            inner = self.expression(self.one(*LIKELY), scope, 0)
            return Tree(want, self.one("count(*)", Tree(want, f"count({distinct}", inner, ")")), clause)
        functions = {"bool": ["bool_and", "bool_or"], "int": ["sum", "min", "max"], "dec": ["sum", "min", "max"]}
        function = self.one(*functions.get(want, ["min", "max"]))
        distinct = distinct if function == "sum" else ""
        call = Tree(want, f"{function}({distinct}", argument, ")", clause)
        return Tree(want, "CAST(", call, "AS bigint)") if want == "int" and function == "sum" else call

    def window(self, want, scope):
        order = Tree(
            "clause", "ORDER BY", self.expression(self.one("int", "text", "date"), scope, 0), self.one("", "DESC")
        )
        partition = (
            Tree("clause", "PARTITION BY", self.expression(self.one("int", "text"), scope, 0))
            if self.chance(50)
            else ""
        )
        over = Tree("over", "OVER (", partition, order if self.chance(70) else "", ")")
        if want == "int" and self.chance(40):
            return Tree(want, self.one("rank()", "dense_rank()", "count(*)"), over)
        if want == "bool":
            return self.expression(want, scope, 1)
        return Tree(want, f"{self.one('min', 'max')}(", self.expression(want, scope, 0), ")", over)

    # Expressions.

    def literal(self, kind):
        return Tree(kind, self.one(*LITERALS[kind].split()).replace("_", " "))

    def expression(self, kind, scope, depth):
        columns = [name for name, other in scope if other == kind]
        if columns and self.chance(45 if depth else 75):
            return Tree(kind, self.one(*columns))
        if depth <= 0 and self.chance(60 if columns else 40) or depth < -2:
            return self.literal(kind)
        inner = lambda other=kind: self.expression(other, scope, depth - 1)  # noqa: E731
        if self.chance(20):
            return self.any_kind(kind, inner, scope, depth)
        return getattr(self, f"of_{kind}")(inner, scope, depth)

    def any_kind(self, kind, inner, scope, depth):
        if depth > 0 and self.chance(25):
            return self.scalar(kind, scope, depth)
        return self.one(
            lambda: Tree(kind, "coalesce(", inner(), ",", inner(), ")"),
            lambda: Tree(kind, "nullif(", inner(), ",", inner(), ")"),
            lambda: Tree(kind, "CASE WHEN", inner("bool"), "THEN", inner(), Tree("clause", "ELSE", inner()), "END"),
        )()

    def scalar(self, kind, scope, depth):
        """A scalar sub-query, correlated or not."""
        source, own = self.source(0)
        where = Tree("clause", "WHERE", self.correlated(own, scope))
        return Tree(kind, "(SELECT", self.aggregate(kind, own), "FROM", source, where, ")")

    def correlated(self, own, outer):
        pairs = [(a, b) for a, kind in own for b, other in outer if kind == other and kind != "dbl"]
        if not pairs or self.chance(20):
            return self.expression("bool", own, 0)
        a, b = self.one(*pairs)
        condition = Tree("bool", a, self.one("=", "=", "=", "<", "<>"), b)
        return Tree("bool", condition, "AND", self.expression("bool", own, 0)) if self.chance(30) else condition

    def of_int(self, inner, scope, depth):
        return self.one(
            lambda: Tree("int", "(", inner(), self.one("+", "-"), inner(), ")"),
            lambda: Tree("int", "(", inner(), self.one("* 2", "% 3", "/ 2", "* -1"), ")"),
            lambda: Tree("int", "abs(", inner(), ")"),
            lambda: Tree("int", "length(", inner("text"), ")"),
        )()

    def of_dec(self, inner, scope, depth):
        return self.one(
            lambda: Tree("dec", "(", inner(), self.one("+", "-"), inner(), ")"),
            lambda: Tree("dec", "(", inner(), self.one("* 2", "* 1.5", "+ 1"), ")"),
            lambda: Tree("dec", "(", inner(), "+", inner("int"), ")"),
            lambda: Tree("dec", "abs(", inner(), ")"),
        )()

    def of_dbl(self, inner, scope, depth):
        return self.one(
            lambda: Tree("dbl", "(", inner(), self.one("+", "-"), inner(), ")"),
            lambda: Tree("dbl", "(", inner(), self.one("* 2", "/ 2"), ")"),
            lambda: Tree("dbl", "CAST(", inner(self.one("int", "dec")), "AS double precision)"),
        )()

    def of_text(self, inner, scope, depth):
        return self.one(
            lambda: Tree("text", "(", inner(), "||", inner(), ")"),
            lambda: Tree("text", "substr(", inner(), self.one(", 1, 2)", ", 2)")),
            lambda: Tree("text", self.one("trim(", "reverse("), inner(), ")"),
            lambda: Tree("text", "replace(", inner(), ", 'p', 'q')"),
            lambda: Tree("text", "CAST(", inner("int"), "AS text)"),
        )()

    def of_date(self, inner, scope, depth):
        return self.one(
            lambda: Tree("date", "(", inner(), self.one("+ 1", "- 30"), ")"),
            lambda: Tree("date", "CAST(", inner("stamp"), "AS date)"),
        )()

    def of_stamp(self, inner, scope, depth):
        return self.one(
            lambda: Tree(
                "stamp", "(", inner(), self.one("+", "-"), f"INTERVAL '{self.one('1 day', '36 hours', '1 month')}')"
            ),
            lambda: Tree("stamp", "date_trunc('month',", inner(), ")"),
            lambda: Tree("stamp", "CAST(", inner("date"), "AS timestamp)"),
        )()

    def compare(self, kind, a, b):
        return Tree("bool", a, self.one("=", "<>", "<", "<=", ">", ">="), b)

    def of_bool(self, inner, scope, depth):
        kind = self.one("int", "int", "dec", "text", "date", "stamp")
        choices = [
            lambda: self.compare(kind, inner(kind), inner(kind)),
            lambda: self.compare("int", inner("int"), inner("dec")),
            lambda: Tree("bool", "(", inner(), self.one("AND", "OR"), inner(), ")"),
            lambda: Tree("bool", "(", inner(), self.one("AND", "OR"), inner(), ")"),
            lambda: Tree("bool", "NOT (", inner(), ")"),
            lambda: Tree("bool", "(", inner(kind), self.one("IS NULL", "IS NOT NULL"), ")"),
            lambda: Tree("bool", "((", inner(), self.one(") IS TRUE)", ") IS NOT TRUE)", ") IS NOT FALSE)")),
            lambda: Tree(
                "bool", "(", inner(kind), self.one("IS DISTINCT FROM", "IS NOT DISTINCT FROM"), inner(kind), ")"
            ),
            lambda: Tree(
                "bool",
                "(",
                inner(kind),
                self.one("BETWEEN", "NOT BETWEEN"),
                self.literal(kind),
                "AND",
                inner(kind),
                ")",
            ),
            lambda: Tree(
                "bool",
                "(",
                inner(kind),
                self.one("IN (", "NOT IN ("),
                Tree("list", *[self.literal(kind) for _ in range(3)], between=", "),
                "))",
            ),
            lambda: Tree(
                "bool",
                "(",
                inner("text"),
                self.one("LIKE", "NOT LIKE"),
                self.one("'a%'", "'%p_'", "'%e'", "'_'", "'%'"),
                ")",
            ),
        ]
        if depth > 0:
            choices += [lambda: self.exists(scope), lambda: self.member(inner, scope, kind)] * 2
        return self.one(*choices)()

    def exists(self, scope):
        source, own = self.source(0)
        return Tree(
            "bool",
            self.one("", "NOT"),
            "EXISTS (SELECT 1 FROM",
            source,
            Tree("clause", "WHERE", self.correlated(own, scope)),
            ")",
        )

    def member(self, inner, scope, kind):
        source, own = self.source(0)
        where = Tree("clause", "WHERE", self.correlated(own, scope)) if self.chance(40) else ""
        value = self.expression(kind, own, 0)
        return Tree(
            "bool", "(", inner(kind), self.one("IN (", "NOT IN ("), "SELECT", value, "FROM", source, where, "))"
        )
