"""Corrects the terms of a query whose meaning depends on the data: `Type:ping` is a filter, `State:CA` may be a tag."""

from collections.abc import Collection, Iterator
from dataclasses import replace
from math import inf

from leaseforge.common.typed_text import unicode_forms, unquote
from leaseforge.core.catalog.search_fields import list_search_fields
from leaseforge.core.queries.queues import list_queue_names, read_each
from leaseforge.features.search.sets import sizes_call
from leaseforge.model.names import is_job_id
from leaseforge.model.query import HELD, RESERVED_NAMES, WORD, JobQuery, Term, filter_term, split_assignment, word_tags
from leaseforge.store.call import Plan


def resolve_query(query: JobQuery) -> Plan[JobQuery]:
    """Corrects capitals in names and ids, quotes around tags, the Unicode form of tags, and `=` after a field.

    A term stays as typed if a job has this tag, and a name if a task declares it. A plain query needs no call to Redis.
    """
    if not any(map(_is_unclear, query.terms)):
        return query
    declared = dict.fromkeys(field.name for field in (yield from list_search_fields()))
    options = {term: list(_readings(term, declared)) for term in query.terms if _is_unclear(term)}
    tags = {tag for readings in options.values() for term in readings for tag in _tags(term, declared)}
    existing = yield from _find_tags(sorted(tags))

    found = {
        term: next((each for each in readings if existing.intersection(_tags(each, declared))), None)
        for term, readings in options.items()
    }
    # One name has one meaning in a query, so that `Type:a Type:b` is still "a or b".
    known_names = {*declared, *(term.name for term in found.values() if term)}
    corrected = {term: match or _correct(term, declared, known_names) for term, match in found.items()}
    terms = [corrected.get(term, term) for term in query.terms]
    # `State:waiting` has become `state:ready`.
    waiting = [new for old, new in zip(query.terms, terms, strict=True) if _is_waiting(old, new)]
    return JobQuery((*terms, *(replace(term, value=HELD) for term in waiting)))


def _is_waiting(typed: Term, corrected: Term) -> bool:
    return corrected.name == "state" and typed.value.lower() == "waiting" and typed.sign != "+"


def _is_unclear(term: Term) -> bool:
    if term.name in RESERVED_NAMES and term.name != "tag":
        return False
    return term.name != term.name.lower() or _is_capital_id(term) or len(_values(term)) > 1 or bool(_as_field(term))


def _as_field(term: Term) -> Term | None:
    """Reads `order=4711`. A script may delete by a tag such as `queue=mail`, so that never becomes a filter."""
    split = split_assignment(term)
    return split if split and split.name.lower() not in RESERVED_NAMES else None


def _is_capital_id(term: Term) -> bool:
    return term.name == WORD and not is_job_id(term.value) and is_job_id(term.value.lower())


def _values(term: Term) -> list[str]:
    """The value as typed, then without quotes and in each Unicode form."""
    bare = unquote(term.value) or term.value
    return list(dict.fromkeys([term.value, *unicode_forms(bare)]))


def _readings(term: Term, declared: Collection[str]) -> Iterator[Term]:
    """The tags that a term may mean, the most literal one first."""
    names = [term.name]
    if term.name not in declared:
        names += [name for name in (*declared, "tag") if name.lower() == term.name.lower() and name != term.name]
    yield from (Term(name, value, term.sign) for name in names for value in _values(term))
    if field := _as_field(term):
        yield from _readings(replace(field, sign=term.sign or "+"), declared)  # required, like every word


def _tags(term: Term, declared: Collection[str]) -> tuple[str, ...]:
    if term.name == WORD:
        return word_tags(term.value, declared)
    return (term.value if term.name == "tag" else f"{term.name}:{term.value}",)


def _find_tags(tags: list[str]) -> Plan[set[str]]:
    scores = {f"index:tag:{tag}": (-inf, inf) for tag in tags}
    replies = yield from read_each((yield from list_queue_names()), lambda q: sizes_call(q, scores), lambda *_: [])
    return {tag for reply in replies if reply for tag, size in zip(tags, reply[1:], strict=True) if size}


def _correct(term: Term, declared: Collection[str], known_names: Collection[str]) -> Term:
    """Corrects a term that matches no tag."""
    term = replace(term, value=unquote(term.value) or term.value)
    if _is_capital_id(term):
        return replace(term, value=term.value.lower())
    if term.name in known_names:
        return term
    if term.name.lower() in RESERVED_NAMES:
        return filter_term(term) or term
    return replace(term, name=next((name for name in declared if name.lower() == term.name.lower()), term.name))
