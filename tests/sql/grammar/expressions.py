"""Values, conditions, and their sub-queries. No expression can fail, so the order of evaluation does not matter."""

from grammar.scope import Request, Scope
from grammar.syntax import Part, fixed_list, loose_list
from grammar.tables import ARRAY, BOOL, DOUBLE, INT, LITERALS, MOMENT, NUMERIC, TEXT

COMPARISONS = ["=", "<>", "<>", "<", "<=", "<=", ">", ">=", ">="]
# Each result type has templates, with the types of their operands.
OPERATIONS = {
    INT: [
        ("({} + {})", [INT, INT]),
        ("({} - {})", [INT, INT]),
        ("({} % 2)", [INT]),
        ("(- {})", [INT]),
        ("length({})", [TEXT]),
        ("extract(hour FROM {})::int", [MOMENT]),
        ("extract(day FROM {})::int", [MOMENT]),
    ],
    TEXT: [
        ("({} || {})", [TEXT, TEXT]),
        ("upper({})", [TEXT]),
        ("{}::text", [INT]),
        ("{}::text", [MOMENT]),
        ("{}::date::text", [MOMENT]),
    ],
    NUMERIC: [("({} + {})", [NUMERIC, INT]), ("({} * 0.5)", [INT]), ("coalesce({}, {})", [INT, NUMERIC])],
    DOUBLE: [("({} - {})", [DOUBLE, DOUBLE]), ("({} * {})", [DOUBLE, INT]), ("(- {})", [DOUBLE])],
    MOMENT: [
        ("date_trunc('day', {})", [MOMENT]),
        ("({} + interval '1 day')", [MOMENT]),
        ("({}::timestamp AT TIME ZONE 'UTC')", [MOMENT]),
    ],
}


def make_value(scope: Scope, kind: str) -> Part:
    dice = scope.dice
    if kind == ARRAY:
        return make_array(scope, scope.choose_type())
    if kind == BOOL and dice.chance(70):
        return make_condition(scope)
    if scope.may_nest and dice.spend(13):
        return make_scalar_query(scope, kind)
    if dice.chance(15):
        return make_operation(scope, kind)
    return make_leaf(scope, kind)


def make_leaf(scope: Scope, kind: str) -> Part:
    dice = scope.dice
    ungrouped = [column for column in scope.ungrouped if column.level > 0 and column.kind == kind]
    if ungrouped and kind != BOOL and dice.chance(30):
        function = dice.choice(["min", "max", "sum", "count"] if kind == INT else ["min", "max"])
        return Part("{}({})", function, dice.choice(ungrouped).write(), form="outer aggregate", kind=kind)
    outer = [column for column in scope.outer if column.kind == kind]
    local = scope.choose_local(kind)
    if outer and dice.chance(15 if local else 70):
        return dice.choice(outer).write()
    return local if local and dice.chance(90) else make_literal(scope, kind)


def make_literal(scope: Scope, kind: str) -> Part:
    return Part(scope.dice.choice(LITERALS[kind]), kind=kind)


def make_local_value(scope: Scope, kind: str) -> Part:
    """Returns a value that reads this query's rows: an aggregate of it belongs here, and as a key it is no position."""
    local = scope.choose_local(kind)
    if local and scope.dice.chance(80):
        return local
    if local:
        return combine(scope, local)
    tested = scope.choose_local() or "1"
    return Part("CASE WHEN {} IS NOT NULL THEN {} END", tested, make_value(scope, kind), kind=kind)


def combine(scope: Scope, first: Part) -> Part:
    function = scope.dice.choice(["coalesce", "coalesce", "nullif", "greatest", "least"])
    return Part("{}({}, {})", function, first, make_value(scope, first.kind), kind=first.kind)


def make_operation(scope: Scope, kind: str) -> Part:
    dice = scope.dice
    present = {kind, INT} | {column.kind for column in scope.columns}
    fitting = [(template, kinds) for template, kinds in OPERATIONS.get(kind, []) if kinds[0] in present]
    if fitting and dice.chance(65):
        template, kinds = dice.choice(fitting)
        operands = [make_value(scope, operand) for operand in kinds]
        return Part(template, *operands, form="session time zone" if MOMENT in kinds else "", kind=kind)
    if dice.chance(55):
        return combine(scope, make_value(scope, kind))
    operands = [make_condition(scope), make_value(scope, kind), make_leaf(scope, kind)]
    return Part("CASE WHEN {} THEN {} ELSE {} END", *operands, form="CASE", kind=kind)


def make_scalar_query(scope: Scope, kind: str) -> Part:
    if kind == TEXT and scope.dice.chance(35):
        return Part("array_to_string({}, ',', '*')", make_array_query(scope, INT), kind=TEXT)
    query = scope.make_query(Request([kind], is_single_row=True))
    return Part("({})", query.part, form="scalar sub-query", kind=kind)


def make_array_query(scope: Scope, kind: str) -> Part:
    return Part("ARRAY({})", scope.make_query(Request([kind], is_sorted=True)).part, form="ARRAY(query)", kind=ARRAY)


def make_array(scope: Scope, kind: str) -> Part:
    if scope.may_nest and scope.dice.spend(60):
        return make_array_query(scope, kind)
    return Part("ARRAY[{}]", loose_list([make_leaf(scope, kind), make_literal(scope, kind)]), kind=ARRAY)


def make_condition(scope: Scope) -> Part:
    dice = scope.dice
    if dice.chance(14):
        word = dice.choice(["AND", "OR", "OR"])
        return Part("({} {} {})", make_condition(scope), word, make_condition(scope), form=word, kind=BOOL)
    if dice.chance(9):
        template = dice.choice(["(NOT {})", "(NOT {})", "({} IS NOT TRUE)", "({} IS NOT FALSE)"])
        return Part(template, make_condition(scope), form="negation", kind=BOOL)
    if scope.may_nest and dice.spend(45):
        return make_query_test(scope)
    if scope.outer and dice.chance(60):
        outer = dice.choice(scope.outer)
        operator = dice.choice([*COMPARISONS, *["="] * 7, "IS NOT DISTINCT FROM"])
        return Part("({} {} {})", make_leaf(scope, outer.kind), operator, outer.write(), kind=BOOL)
    return make_value_test(scope)


def make_value_test(scope: Scope) -> Part:
    dice = scope.dice
    kind = scope.choose_type()
    left = make_leaf(scope, kind) if kind == BOOL else make_value(scope, kind)
    if dice.chance(15):
        return Part("({} IS {})", left, dice.choice(["NULL", "NOT NULL", "NOT NULL"]), kind=BOOL)
    if dice.chance(10):
        values = loose_list([make_leaf(scope, kind), make_literal(scope, kind)])
        return Part("({} {} ({}))", left, dice.choice(["IN", "IN", "NOT IN"]), values, form="IN list", kind=BOOL)
    if dice.chance(8):
        word = dice.choice(["ANY", "ALL"])
        array = make_array(scope, kind)
        return Part("({} {} {} ({}))", left, dice.choice(COMPARISONS), word, array, form=f"{word} array", kind=BOOL)
    right = make_value(scope, kind)
    if right.text == left.text or dice.chance(30):
        right = make_literal(scope, kind)
    return Part("({} {} {})", left, dice.choice([*COMPARISONS, "IS DISTINCT FROM"]), right, kind=BOOL)


def make_query_test(scope: Scope) -> Part:
    dice = scope.dice
    word = dice.choice(["EXISTS", "EXISTS", "NOT EXISTS", "IN", "IN", "IN", "NOT IN", "ANY", "ALL"])
    if "EXISTS" in word:
        return Part("({} ({}))", word, scope.make_query(Request()).part, form=word, kind=BOOL)
    operator = word if "IN" in word else f"{dice.choice(COMPARISONS)} {word}"
    kinds = [scope.choose_type() for _ in range(2 if dice.chance(20) else 1)]
    left = fixed_list(make_value(scope, kind) for kind in kinds)
    if len(kinds) == 1:
        query = scope.make_query(Request(kinds))
        return Part("({} {} ({}))", left, operator, query.part, form=f"{word} query", kind=BOOL)
    is_single_row = dice.chance(20)
    if is_single_row:
        word = "compared with"
        operator = dice.choice(COMPARISONS)
    query = scope.make_query(Request(kinds, is_single_row=is_single_row))
    return Part("(({}) {} ({}))", left, operator, query.part, form=f"row {word} query", kind=BOOL)
