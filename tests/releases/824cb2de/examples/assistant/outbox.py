"""Commits jobs together with your rows."""

import logging
import os
from dataclasses import replace

import msgspec
from sqlalchemy import Column, Integer, LargeBinary, MetaData, Table, create_engine
from sqlalchemy.orm import Session

from leaseforge import IdempotencyConflict, NewJob, Schedule, default_client, task

engine = create_engine(os.environ["DATABASE_URL"])
columns = Column("id", Integer, primary_key=True), Column("job", LargeBinary)
outbox = Table("outbox", MetaData(), *columns, sqlite_autoincrement=True)


def add_to_outbox(session: Session, job: NewJob) -> None:
    job = replace(job, task=None, idempotency_key=job.idempotency_key or job.id)
    session.execute(outbox.insert().values(job=msgspec.json.encode(job)))


@task(queue="outbox", schedule=Schedule(every=5), retry_delay=5, max_retry_delay=5)
def relay() -> None:
    with engine.begin() as database:
        rows = database.execute(outbox.select().order_by(outbox.c.id).limit(1000)).all()
        try:
            default_client().enqueue_many(msgspec.json.decode(row.job, type=NewJob) for row in rows)
        except IdempotencyConflict:  # the other jobs are stored
            logging.exception("dropped a job that reuses an idempotency key")
        database.execute(outbox.delete().where(outbox.c.id.in_([row.id for row in rows])))
