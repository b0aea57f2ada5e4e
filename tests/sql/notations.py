"""Seeded texts, templates and patterns, for `functions.py` to compare with PostgreSQL."""

import datetime
import random
from collections.abc import Callable

import patterns

# A signature is the kind of a call, its name and the types of its arguments, as in `functions.Overload`.
Signature = tuple[str, str, tuple[str, ...]]

DATE_LAYOUTS = [
    *("%Y-%m-%d", "%Y/%-m/%-d", "%Y.%m.%d", "%m/%d/%Y", "%-m-%-d-%y", "%Y%m%d", "%y%m%d", "%Y.%j", "%Y %j", "%d.%m.%Y"),
    *("%B %-d, %Y", "%d %b %y", "%d-%b-%Y", "%Y-%b-%d", "%a %b %d %Y", "%Y %d %B", "1%Y-%m-%d", "J24%m%j"),
]
TIME_LAYOUTS = [
    "%H:%M",
    "%H:%M:%S",
    "%-H:%M:%S.%f",
    "%H:%M:%S.%f7",
    "%-I:%M %p",
    "%I:%M:%S%p",
    "%H%M%S",
    "%H%M",
    "%M:%S.5",
]
ZONES = ["Z", "+02", "-0330", "+5:45", "-08:00", " UTC", " pst", " IST", " GMT+3", " CET DST"]
CHANGING_ZONES = [" MSK", " VET", " Asia/Tokyo"]
UNITS = ["millennium", "centuries", "decade", "years", "mon", "weeks", "d", "hours", "min", "secs", "ms", "us"]
QUALIFIERS = [
    *("year", "month", "day", "hour", "minute", "second", "second(1)", "year to month", "day to hour", "day to minute"),
    *("day to second(0)", "hour to minute", "hour to second", "minute to second", "minute to second(2)"),
]
GREGORIAN = [
    ["YYYY", "YYY", "YY", "Y,YYY", "CC YY"],
    ["MM", "Mon", "MONTH", "RM", "WW", "DDD"],
    ["DD", "W", "DDth", "Dy"],
]
ISO_WEEKS = [["IYYY", "IY"], ["IW", "IDDD"], ["ID", "Day"]]
CLOCK = [["HH24", "HH12 AM", "HH p.m.", "SSSS"], ["MI"], ["SS"], ["MS", "US", "FF2", "FF5"], ["TZH", "TZH:TZM"]]
OTHER_PATTERNS = ["J", "Q", "D", "BC", "a.d.", "tz", "OF", "IYY", "Y", "rm", "YYYYTH", '"%"', '"at"']
INTERVAL_PATTERNS = ["YYYY", "YY", "MM", "DD", "HH24", "HH12", "MI", "SS", "SSSS", "MS", "US", "FF1", "RM", "AM"]
SEPARATORS = ["-", " ", "/", ":", ", ", "  ", ""]


def choose_moment(rng: random.Random) -> datetime.datetime:
    days = datetime.timedelta(days=rng.randrange(60_000), microseconds=rng.randrange(86_400_000_000))
    return datetime.datetime.fromisoformat("1920-01-01") + days


def make_time(rng: random.Random, zones: list[str]) -> str:
    text = choose_moment(rng).strftime(rng.choice(TIME_LAYOUTS))
    zone = rng.choice(["", rng.choice(zones)])
    # PostgreSQL refuses `1015-08:00`, which the mesh reads.
    return text + (zone.replace(":", "") if text.isdigit() else zone)


def make_timestamp(rng: random.Random) -> str:
    text = choose_moment(rng).strftime(rng.choice(DATE_LAYOUTS))
    if rng.random() < 0.8:
        text += rng.choice([" ", " ", "T" if text[-1].isdigit() and "-" not in text else " "])
        text += make_time(rng, ZONES + CHANGING_ZONES)
    return text + rng.choice(["", "", "", " BC", " AD"])


def make_amount(rng: random.Random) -> str:
    return rng.choice(["", "", "-"]) + str(rng.randrange(40)) + rng.choice(["", "", ".5", f".{rng.randrange(1000)}"])


def make_interval(rng: random.Random) -> str:
    clock = f"{rng.choice(['', '-', '+'])}{rng.randrange(70)}:{rng.randrange(62):02}"
    clock += rng.choice(["", ":07", ":59.996", ".25"])
    units = [unit for unit in UNITS if rng.random() < 0.25] or ["days"]
    # PostgreSQL refuses a fraction of a second beside smaller units, which the mesh adds up.
    units = units[: units.index("secs") + 1] if "secs" in units else units
    iso_date = "".join(make_amount(rng) + letter for letter in "YMWD" if rng.random() < 0.5)
    iso_time = "".join(make_amount(rng) + letter for letter in "HMS" if rng.random() < 0.5)
    return rng.choice(
        [
            " ".join(f"{make_amount(rng)} {unit}" for unit in units) + rng.choice(["", " ago"]),
            make_amount(rng),
            clock,
            f"{make_amount(rng)} {clock}",
            f"{rng.randrange(9)} {rng.randrange(30)}",
            f"{rng.choice(['', '-'])}{rng.randrange(9)}-{rng.randrange(13)}{rng.choice(['', f' 3 {clock}'])}",
            f"P{iso_date}T{iso_time}",
            choose_moment(rng).strftime(rng.choice(["P00%y-%m-%dT%H:%M:%S", "P00%y%m%dT%H%M%S", "P%y-%m", "PT%H:%M"])),
        ]
    )


def make_date_template(rng: random.Random, others: list[str]) -> str:
    groups = rng.choice([GREGORIAN, GREGORIAN, ISO_WEEKS]) + CLOCK[: rng.randrange(len(CLOCK) + 1)]
    patterns = [rng.choice(["", "", "", "FM"]) + rng.choice(group) for group in groups] + others
    return rng.choice(["", "", "", "FX"]) + "".join(pattern + rng.choice(SEPARATORS) for pattern in patterns)


def make_number_template(rng: random.Random) -> str:
    def make_digits(least: int) -> str:
        return "9" * least + "".join(rng.choices("90,G ", [12, 3, 2, 1, 1], k=rng.randrange(6)))

    if rng.random() < 0.1:
        return rng.choice(["RN", "FMrn", "9.99EEEE", "9EEEE", "99D9999eeee"])
    before, after = rng.choice(
        [("", ""), ("", ""), ("S", ""), ("", "S"), ("MI", ""), ("", "MI"), ("SG", ""), ("", "PL"), ("", "PR")]
    )
    fraction = rng.choice(["", "th", "V99", "." + make_digits(0), "D" + make_digits(1)])
    start = rng.choice(["", "FM"]) + rng.choice(["", "", "", "L", '"no. "'])
    return (
        start
        + before
        + make_digits(rng.randrange(4))
        + rng.choice("990")
        + fraction
        + after
        + rng.choice(["", "", " x"])
    )


def make_number(rng: random.Random) -> str:
    whole = rng.choice([0, rng.randrange(10), rng.randrange(1000), rng.randrange(200_000)])
    return f"{rng.choice(['', '-'])}{whole}{rng.choice(['', '.5', '.004', f'.{rng.randrange(1000)}'])}"


def list_calls(seed: int, count: int, ask: Callable[[str], str]) -> dict[Signature, list[tuple[str, ...]]]:
    """About `count` lists of arguments for each signature. `ask` returns PostgreSQL's value of an expression."""
    rng = random.Random(seed)

    def write_then_read(value: str, template: str) -> tuple[str, str]:
        text = ask(f"to_char({value}, '{template}')")
        return rng.choice([text, text, text.strip(), text.replace(" ", "  "), text[:-2]]), template

    def make_written_date() -> tuple[str, str]:
        template = make_date_template(rng, rng.choice([[], [], ["BC"], ['"%"']]))
        return write_then_read(f"timestamptz '{choose_moment(rng)}'", template)

    def make_date_to_write() -> tuple[str, str]:
        moment = f"{choose_moment(rng)}{rng.choice(['', '', ' BC'])}"
        return moment, make_date_template(rng, rng.sample(OTHER_PATTERNS, 3))

    def make_interval_to_write() -> tuple[str, str]:
        return make_interval(rng), " ".join(rng.sample(INTERVAL_PATTERNS, 5))

    def make_search() -> tuple[str, str]:
        return patterns.make_text(rng), patterns.make_pattern(rng)

    makers: dict[Signature, Callable[[], tuple[str, ...]]] = {
        ("c", "time", ("text",)): lambda: (make_time(rng, ZONES),),
        ("c", "interval", ("text",)): lambda: (make_interval(rng),),
        ("f", "to_char", ("interval", "text")): make_interval_to_write,
        ("f", "to_date", ("text", "text")): make_written_date,
        ("f", "to_timestamp", ("text", "text")): make_written_date,
        ("f", "to_number", ("text", "text")): lambda: write_then_read(make_number(rng), make_number_template(rng)),
    }
    for name in ("date", "timestamp", "timestamptz"):
        makers["c", name, ("text",)] = lambda: (make_timestamp(rng),)
        makers["f", "to_char", (name, "text")] = make_date_to_write
    for name in ("numeric(20,3)", "float8", "float4"):
        makers["f", "to_char", (name, "text")] = lambda: (make_number(rng), make_number_template(rng))
    makers["f", "regexp_match", ("text", "text")] = make_search
    makers["f", "regexp_replace", ("text",) * 4] = lambda: (*make_search(), r"<\&,\1,\2,\3>", "g")
    calls = {
        signature: [tuple(f"'{text}'::{of}" for text, of in zip(make(), signature[2])) for _ in range(count)]
        for signature, make in makers.items()
    }
    # A qualifier decides how a text is read only if that is a literal without a type.
    for qualifier in QUALIFIERS:
        calls["l", f"interval {qualifier}", ("unknown",)] = [(f"'{make_interval(rng)}'",) for _ in range(count // 10)]
    return calls
