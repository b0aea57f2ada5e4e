"""What Django finds in the tables of desk.sql, in the time zone of Madrid.

Usage: django_desk.py PORT DATABASE USER PASSWORD. Prints a JSON object of results by name.
"""

import datetime
import io
import json
import sys
import uuid
from collections.abc import Callable

import django
from django.conf import settings
from django.contrib.postgres.aggregates import ArrayAgg
from django.contrib.postgres.fields import ArrayField
from django.core.management import call_command
from django.db import Error, connections, models
from django.db.models import Avg, Count, F, Sum, functions
from django.db.models.fields.json import KT

ZONE = "Europe/Madrid"
CODE = uuid.UUID("abcdef22-2222-4222-8222-222222222222")
SERVER = dict(zip(("PORT", "NAME", "USER", "PASSWORD"), sys.argv[1:], strict=True))
DATABASE = SERVER | {
    "ENGINE": "django.db.backends.postgresql",
    "HOST": "127.0.0.1",
    "OPTIONS": {"options": "-c search_path=desk"},
}
# The connection `local` sets the session's time zone. The other one stays in UTC, and names the zone in statements.
settings.configure(DATABASES={"default": DATABASE, "local": DATABASE | {"TIME_ZONE": ZONE}}, TIME_ZONE=ZONE)
django.setup()


class Ticket(models.Model):
    id = models.IntegerField(primary_key=True)
    parent = models.ForeignKey("self", models.DO_NOTHING, db_column="parent", null=True)
    opened = models.DateTimeField()
    closed = models.DateTimeField(null=True)
    spent = models.DurationField(null=True)
    doc = models.JSONField()
    labels = ArrayField(models.TextField())
    code = models.UUIDField()

    class Meta:
        app_label, db_table, ordering = "desk", "tickets", ["id"]


class Reply(models.Model):
    id = models.BigIntegerField(primary_key=True)
    ticket = models.ForeignKey(Ticket, models.DO_NOTHING)
    body = models.TextField(null=True)

    class Meta:
        app_label, db_table, ordering = "desk", "replies", ["id"]


def inspect() -> list[str]:
    """The models. Django does not know enums, so it guesses their field. In a result, `varchar(40)` is `text`."""
    out = io.StringIO()
    call_command("inspectdb", "queues", "tickets", "replies", stdout=out)
    if "Unable to inspect" in out.getvalue():
        raise RuntimeError(out.getvalue())
    models = out.getvalue().replace("CharField(max_length=40)", "TextField()")
    return [line for line in models.splitlines() if not line.startswith("    urgency =")]


def ids(**condition: object) -> Callable[[], object]:
    return lambda: Ticket.objects.filter(**condition).values_list("id", flat=True)


def values(*columns: object, using: str = "default") -> Callable[[], object]:
    return lambda: Ticket.objects.using(using).values_list(*columns)


UNITS = ("year", "quarter", "month", "week", "day", "hour", "minute")
PARTS = (*UNITS, "second", "iso_year", "week_day", "iso_week_day")
PROBES: dict[str, Callable[[], object]] = {
    "inspectdb": inspect,
    "models": lambda: [(t.id, t.opened, t.spent, t.doc, t.labels, t.code) for t in Ticket.objects.all()],
    "a cursor on the server": lambda: Ticket.objects.values_list("id", "code").iterator(chunk_size=2),
    "relations": lambda: Reply.objects.filter(ticket__parent=None, body__icontains="100%").values("ticket__code"),
    "UUID": ids(code=CODE),
    "UUID in": ids(code__in=[CODE, uuid.UUID(int=0)]),
    "UUID startswith": ids(code__startswith="abcdef"),
    "JSON equals": ids(doc={"n": 12}),
    "JSON key equals": ids(doc__n=12),
    "JSON key less": ids(doc__n__lt=10),
    "JSON key in": ids(doc__n__in=[8, 9]),
    "JSON key null": ids(doc__n=None),
    "JSON key missing": ids(doc__to__isnull=True),
    "JSON path": ids(doc__by__name="Ada", doc__by__vip=True),
    "JSON index": ids(doc__to__0="x"),
    "JSON text": ids(doc__by__name__icontains="ad"),
    "JSON contains": ids(doc__contains={"to": ["x"]}),
    "JSON contained_by": ids(doc__contained_by={"n": 12, "m": 0}),
    "JSON has_key": ids(doc__has_key="to"),
    "JSON has_keys": ids(doc__has_keys=["n", "by"]),
    "JSON has_any_keys": ids(doc__has_any_keys=["to", "by"]),
    "JSON values": values("doc__n", "doc__to", KT("doc__by__name")),
    "JSON order": lambda: Ticket.objects.order_by("-doc__n").values_list("id"),
    "JSON object": values(functions.JSONObject(id="id", first="labels__0")),
    "array contains": ids(labels__contains=["a"]),
    "array overlap": ids(labels__overlap=["b", "c"]),
    "array length and slice": values("labels__len", "labels__0_1"),
    "Trunc": values(*(functions.Trunc("opened", unit) for unit in UNITS)),
    "TruncDate and TruncTime": values(functions.TruncDate("opened"), functions.TruncTime("opened")),
    "Extract": values(*(functions.Extract("opened", part) for part in PARTS)),
    "date lookup": ids(opened__date=datetime.date(2025, 5, 1)),
    "year and month lookups": ids(opened__year=2026, opened__month=1),
    "months": lambda: Ticket.objects.datetimes("opened", "month"),
    "durations": values(F("closed") - F("opened"), F("opened") + datetime.timedelta(days=1, seconds=30)),
    "aggregates": lambda: Ticket.objects.aggregate(
        Count("id"), Sum("spent"), Avg("spent"), ids=ArrayAgg("id", order_by="code")
    ).items(),
    "the session's time zone": values("opened", functions.TruncDay("opened"), using="local"),
}


def shown(probe: Callable[[], object]) -> str:
    try:
        return "\n".join(map(repr, probe()))
    except (Error, RuntimeError, TypeError, ValueError) as error:
        connections.close_all()
        return f"ERROR {error!r}"


print(json.dumps({name: shown(probe) for name, probe in PROBES.items()}))
