"""The exceptions of DB-API 2.0."""

from ._native import escape_controls


class Warning(UserWarning):
    """A result is partial, or is that of a model's correction; or the build is not optimised."""


class Error(Exception):
    """The base of all errors. Only an `InterfaceError` has no `code`."""

    code: str | None = None
    """Stable, such as `GL1002`."""
    sqlstate: str | None = None
    hint: str | None = None
    retryable: bool = False
    """Whether the same call may succeed later."""


class InterfaceError(Error):
    """This module was used wrongly, as with a closed connection."""


class DatabaseError(Error):
    """Greylag or a source has reported an error."""


class DataError(DatabaseError):
    """A value or a resource is not valid."""


class OperationalError(DatabaseError):
    """A connection, a credential or a limit has stopped the call, or it was cancelled."""


class IntegrityError(DatabaseError):
    """A constraint does not hold."""


class InternalError(DatabaseError):
    """A fault of Greylag, or damaged data."""


class ProgrammingError(DatabaseError):
    """The statement or its parameters are wrong, or policy does not permit it."""


class NotSupportedError(DatabaseError):
    """Greylag does not do this, as with writing to a source."""


_BY_SQLSTATE_CLASS: dict[str, type[DatabaseError]] = {
    "07": ProgrammingError,
    "0A": NotSupportedError,
    "22": DataError,
    "23": IntegrityError,
    "25": NotSupportedError,
    "3D": ProgrammingError,
    "42": ProgrammingError,
    "XX": InternalError,
}


def _make_error(message: str, code: str, sqlstate: str, hint: str, retryable: bool = False) -> DatabaseError:
    error = _BY_SQLSTATE_CLASS.get(sqlstate[:2], OperationalError)(f"{escape_controls(message)}\n  hint: {hint}")
    error.code, error.sqlstate, error.hint, error.retryable = code, sqlstate, hint, retryable
    return error
