"""Commits a row and its jobs with SQLAlchemy and psycopg."""

import os
from functools import partial

from sqlalchemy import create_engine
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column

from bench.features.apps.native import in_thread
from leaseforge import default_client
from leaseforge.sqlalchemy import enqueue_on_commit


class Base(DeclarativeBase):
    """The base of the models."""


class Order(Base):
    """The application's own row."""

    __tablename__ = "orders"
    id: Mapped[int] = mapped_column(primary_key=True)


_engine = create_engine(os.environ["BENCH_DATABASE"].replace("postgresql:", "postgresql+psycopg:"))
Base.metadata.create_all(_engine)


def _commit_with(jobs: int) -> None:
    with Session(_engine) as session, session.begin():
        session.add(Order())
        for _ in range(jobs):
            enqueue_on_commit(session, in_thread.job())


def _commit_before(jobs: int) -> None:
    with Session(_engine) as session, session.begin():
        session.add(Order())
    default_client().enqueue_many([in_thread.job() for _ in range(jobs)])


commit_with_1, commit_with_1000 = partial(_commit_with, 1), partial(_commit_with, 1000)
commit_before_1, commit_before_1000 = partial(_commit_before, 1), partial(_commit_before, 1000)
