"""Rows as items of a loop."""

from functools import partial

import pytest
import sqlalchemy
from sqlalchemy.orm import DeclarativeBase, Mapped, MappedAsDataclass, Session, mapped_column

from leaseforge.guards.moved_items import digest_call

pytestmark = pytest.mark.slow


def charge(user): ...


def test_row_counts_with_its_primary_key_and_loads_nothing():
    class Base(MappedAsDataclass, DeclarativeBase): ...

    class User(Base):
        __tablename__ = "users"
        id: Mapped[int] = mapped_column(primary_key=True)

    engine = sqlalchemy.create_engine("sqlite://")
    Base.metadata.create_all(engine)
    with Session(engine) as session:
        session.add_all(users := [User(1), User(2)])
        session.flush()
        before = [digest_call("job", partial(charge, user)) for user in users]
        session.commit()

        assert [digest_call("job", partial(charge, user)) for user in users] == before
        assert (len(set(before)), session.in_transaction()) == (2, False)
    engine.dispose()
