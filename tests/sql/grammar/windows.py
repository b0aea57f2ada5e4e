"""Window functions, their frames, and the WINDOW clause.

A SELECT with windows reads only a few values of its rows. A call that tells peers apart sorts by all of them, so its
peers are equal. There is at most one such call, since two could take equal rows in different orders.
"""

import re
from dataclasses import replace

from grammar.aggregates import FUNCTIONS, make_filter
from grammar.expressions import make_leaf, make_local_value
from grammar.ordering import make_sort_keys
from grammar.scope import Scope
from grammar.syntax import NOTHING, Part, loose_list, optional
from grammar.tables import ARRAY, DOUBLE, INT, MOMENT, NUMERIC

BOUNDS = ["UNBOUNDED PRECEDING", "{} PRECEDING", "CURRENT ROW", "{} FOLLOWING", "UNBOUNDED FOLLOWING"]
DISTANCES = {
    INT: ["0", "1", "1", "2"],
    NUMERIC: ["0.5", "1"],
    DOUBLE: ["0.5", "2"],
    MOMENT: ["interval '1 hour'", "'30 days'::interval"],
}
# This pattern matches a frame of rows that lacks the current row, and excludes its ties.
TIES_BESIDE_FRAME = re.compile(r"ROWS BETWEEN ([12] FOLLOWING AND \w+ \w+|\w+ \w+ AND [12] PRECEDING) EXCLUDE TIES")


class Windows:
    """The windows of one SELECT, whose select list and ORDER BY must keep to `scope`."""

    def __init__(self, scope: Scope) -> None:
        self.dice = scope.dice
        columns = list(dict.fromkeys(self.dice.sample(scope.columns, min(len(scope.columns), self.dice.randint(2, 3)))))
        self.scope = replace(scope, columns=columns, computed=scope.computed[:1], ungrouped=[])
        self.all_keys = [column.write() for column in columns] + self.scope.computed
        self.may_split_peers = bool(self.all_keys)
        self.definitions: list[Part] = []

    def make_call(self, kind: str) -> Part:
        if self.may_split_peers and (kind == ARRAY or self.dice.chance(50)):
            self.may_split_peers = False
            return self.make_positional_call(kind)
        if kind == ARRAY:
            return Part("ARRAY[{}]", self.make_call(INT), kind=ARRAY)
        keys = [self.make_key() for _ in range(self.dice.choice([0, 1, 1, 1, 2]))]
        if kind == INT and self.dice.chance(25):
            function = self.dice.choice(["rank", "dense_rank"])
            return Part("{}() OVER {}", function, self.make_window(keys, []), form="rank", kind=kind)
        if kind == NUMERIC and self.dice.chance(30):
            function = self.dice.choice(["percent_rank", "cume_dist"])
            template = "round(({}() OVER {})::numeric, 3)"
            return Part(template, function, self.make_window(keys, []), form="relative rank", kind=kind)
        return self.make_aggregate(kind, self.make_window(keys, ["RANGE", "GROUPS"] if keys else ["RANGE"]))

    def make_key(self) -> Part:
        return make_local_value(self.scope, self.scope.choose_type())

    def make_aggregate(self, kind: str, window: Part) -> Part:
        function = "array_agg" if kind == ARRAY else self.dice.choice(FUNCTIONS[kind])
        value: Part | str = make_local_value(self.scope, INT if kind == ARRAY else kind)
        if function == "count" and self.dice.chance(50):
            value = "*"
        only = make_filter(self.scope, "window FILTER")
        return Part("{}({}){} OVER {}", function, value, only, window, form="window aggregate", kind=kind)

    def make_positional_call(self, kind: str) -> Part:
        dice = self.dice
        if kind == INT and dice.chance(20):
            call = dice.choice(["row_number()", "row_number()", "ntile(2)", "ntile(4)"])
            return Part("{} OVER {}", call, self.make_window(self.all_keys, []), form="numbering", kind=kind)
        if kind != ARRAY and dice.chance(35):
            return self.make_shift(kind)
        window = self.make_window(self.all_keys, ["ROWS", "ROWS", "ROWS", "RANGE", "GROUPS"])
        if kind == ARRAY or dice.chance(55):
            return self.make_aggregate(kind, window)
        # PostgreSQL's `first_value` and its like contradict its own `array_agg` over such a frame.
        if TIES_BESIDE_FRAME.search(f"{window}{self.write()}"):
            return self.make_aggregate(kind, window)
        call = dice.choice(["first_value({})", "last_value({})", "nth_value({}, 2)"])
        return Part(call + " OVER {}", make_local_value(self.scope, kind), window, form="value of a frame", kind=kind)

    def make_shift(self, kind: str) -> Part:
        dice = self.dice
        default = optional(", {}", make_leaf(self.scope, kind), form="lag default") if dice.chance(50) else NOTHING
        rest = optional(", {}{}", dice.choice(["1", "1", "2", "0", "-1"]), default) if dice.chance(75) else NOTHING
        value = make_local_value(self.scope, INT if kind == NUMERIC and dice.chance(50) else kind)
        window = self.make_window(self.all_keys, [])
        return Part("{}({}{}) OVER {}", dice.choice(["lag", "lead"]), value, rest, window, form="lag", kind=kind)

    def make_window(self, keys: list[Part], units: list[str]) -> Part:
        """Builds a window clause by clause. After each, a name may take the place of what there is so far."""
        dice = self.dice
        window = optional("PARTITION BY {}", self.make_key(), form="PARTITION BY") if dice.chance(50) else NOTHING
        if dice.chance(18):
            window = self.define(window, "window built on a named one")
        if keys:
            # A column loses its kind here, so that the reducer cannot make ties by replacing it.
            kept = [key if key.children else Part(key.text, form=key.form) for key in keys]
            window = Part("{} ORDER BY {}", window, make_sort_keys(dice, kept))
        if dice.chance(12):
            window = self.define(window, "window built on a named one")
        if units and dice.chance(65):
            window = Part("{}{}", window, self.make_frame(dice.choice(units), keys))
        return self.define(window, "named window") if dice.chance(18) else Part("({})", window)

    def define(self, window: Part, form: str) -> Part:
        name = f"w{len(self.definitions)}"
        self.definitions.append(Part("{} AS ({})", name, window))
        return Part(name, form=form)

    def make_frame(self, unit: str, keys: list[Part]) -> Part:
        dice = self.dice
        distances = DISTANCES[INT]
        if unit == "RANGE":
            distances = DISTANCES.get(keys[0].kind, []) if len(keys) == 1 else []
        bounds = BOUNDS if distances else BOUNDS[::2]
        first = dice.randrange(len(bounds) - 1)
        last = dice.randrange(max(first, 1), len(bounds))
        start = bounds[first].format(dice.choice(distances or [""]))
        end = bounds[last].format(dice.choice(distances or [""]))
        extent = start if end == "CURRENT ROW" and dice.chance(60) else f"BETWEEN {start} AND {end}"
        excluded = dice.choice(["CURRENT ROW", "GROUP", "TIES", "NO OTHERS"])
        exclusion = optional(f" EXCLUDE {excluded}", form="EXCLUDE") if dice.chance(18) else NOTHING
        return optional(" {} {}{}", unit, extent, exclusion, form=f"{unit} frame")

    def write(self) -> Part:
        return optional(" WINDOW {}", loose_list(self.definitions)) if self.definitions else NOTHING
