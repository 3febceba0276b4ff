"""Paging tasks inside a transaction of Django, SQLAlchemy and psycopg. Each kills its worker twice."""

import os
import signal
from pathlib import Path

import django
import psycopg
from django.conf import settings
from django.db import connection, transaction
from psycopg.conninfo import conninfo_to_dict
from sqlalchemy import create_engine, text
from sqlalchemy.orm import Session

from leaseforge import Continue, Middleware, task

DSN, FOLDER, TABLE = os.environ["PAGES_DSN"], Path(os.environ["PAGES_FOLDER"]), os.environ["PAGES_TABLE"]
INSERT = f"INSERT INTO {TABLE} VALUES (%d)"

options = conninfo_to_dict(DSN)
database = {"ENGINE": "django.db.backends.postgresql", "NAME": options.pop("dbname"), "OPTIONS": options}
settings.configure(DATABASES={"default": database})
django.setup()
engine = create_engine("postgresql+psycopg://", creator=lambda: psycopg.connect(DSN))


def kill_once(name):
    if not (FOLDER / name).exists():
        (FOLDER / name).touch()
        os.kill(os.getpid(), signal.SIGKILL)


def end_page(page):
    if page == 2:
        kill_once("before the commit")
    return Continue(payload={"page": page + 1}) if page < 5 else page


class KillAfterCommit(Middleware):
    def after(self, ctx, result):
        if ctx.payload == b'{"page":4}':
            kill_once("after the commit")


@task(name="django", middleware=[KillAfterCommit()])
@transaction.atomic
def with_django(page: int) -> int | Continue:
    with connection.cursor() as cursor:
        cursor.execute(INSERT % page)
    return end_page(page)


@task(name="sqlalchemy", middleware=[KillAfterCommit()])
def with_sqlalchemy(page: int) -> int | Continue:
    with Session(engine) as session, session.begin():
        session.execute(text(INSERT % page))
        return end_page(page)


@task(name="psycopg", middleware=[KillAfterCommit()])
def with_psycopg(page: int) -> int | Continue:
    with psycopg.connect(DSN) as own:
        own.execute(INSERT % page)
        return end_page(page)
