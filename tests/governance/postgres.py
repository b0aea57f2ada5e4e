"""A PostgreSQL database in which tests may create roles."""

from urllib.parse import urlsplit

import psycopg


class Database:
    def __init__(self, admin_url, name, roles):
        self.server = psycopg.connect(admin_url, autocommit=True)
        self.name = name
        self.roles = roles
        self.port = urlsplit(admin_url).port
        self.admin_url = urlsplit(admin_url)._replace(path=name).geturl()
        self.drop()
        self.server.execute(f"CREATE DATABASE {name}")
        self.execute = psycopg.connect(self.admin_url, autocommit=True).execute

    def list_roles(self, pattern):
        return {name for (name,) in self.server.execute("SELECT rolname FROM pg_roles WHERE rolname ~ %s", [pattern])}

    def drop(self):
        self.server.execute(f"DROP DATABASE IF EXISTS {self.name} WITH (FORCE)")
        for role in self.list_roles(self.roles):
            self.server.execute(psycopg.sql.SQL("DROP ROLE {}").format(psycopg.sql.Identifier(role)))
