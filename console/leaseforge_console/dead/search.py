"""The search on Dead letters. It selects error groups, so it knows only what all jobs of a group share."""

from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass

from leaseforge.common.typed_text import unicode_forms
from leaseforge.model.error_group import ErrorGroup
from leaseforge.model.errors import BadInput
from leaseforge.model.query import RESERVED_NAMES, WORD, JobQuery, Term, parse_query
from leaseforge.model.states import JobState

DEAD = JobQuery().narrow(state=JobState.DEAD)
JOB_FILTERS = frozenset({"queue", "type", "group"})
"""The filters that mean the same for a group and for its jobs."""
_FILTERS = JOB_FILTERS | {"release"}


@dataclass(frozen=True, slots=True)
class ErrorSearch:
    """The text as typed, and its terms. `filter_query` finds the dead jobs that its JOB_FILTERS allow."""

    text: str
    terms: Sequence[Term] = ()
    filter_query: JobQuery = DEAD

    @property
    def names(self) -> set[str]:
        """The names of its terms."""
        return {term.name for term in self.terms}

    @property
    def queue(self) -> str | None:
        """The queue that it names, if it names exactly one."""
        queues = {term.value for term in self.terms if term.name == "queue" and term.sign != "-"}
        return queues.pop() if len(queues) == 1 else None

    @property
    def job_query(self) -> JobQuery:
        """The same search in each dead job, as far as jobs can be searched. Words are looked for in the errors."""
        query = self.filter_query
        for term in self.terms:
            if term.name not in _FILTERS:
                added = Term("error", term.value, term.sign or "+") if term.name == WORD else term
                with suppress(BadInput):  # too many or too long
                    query = JobQuery((*query.terms, added))
        return query

    def matches(self, group: ErrorGroup) -> bool:
        """Returns whether a group has all words, and one value of each repeated name."""
        choices: dict[str, bool] = {}
        for term in self.terms:
            is_found = _find(group, term)
            if is_found is None or ((term.sign or term.name == WORD) and is_found == (term.sign == "-")):
                return False
            if not term.sign:
                choices[term.name] = choices.get(term.name, False) or is_found
        return all(choices.values())


def parse_search(text: str) -> ErrorSearch:
    """Reads the query language, or else a pasted error message. Raises BadInput for an invalid filter."""
    try:
        terms = parse_query(text, convert=_convert).terms
    except BadInput:
        terms = tuple(term for word in text.split() for term in _read_word(word))
    filters = JobQuery((*DEAD.terms, *(term for term in terms if term.name in JOB_FILTERS)))
    return ErrorSearch(text, [term for term in terms if term not in DEAD.terms], filters)


def _read_word(word: str) -> Iterator[Term]:
    try:
        yield from parse_query(word, convert=_convert).terms
    except BadInput:
        if word.lstrip("+-").partition(":")[0] in JOB_FILTERS and ":" in word:
            raise
        yield Term(WORD, word)


def _convert(term: Term) -> Term:
    """Keeps `KeyError:` and `-9` as words of a message."""
    if term.name.lower() in (*_FILTERS, "error") and term.value:
        return Term(term.name.lower(), term.value, term.sign)
    if term.name != WORD and not term.value and term.name not in JOB_FILTERS:
        return Term(WORD, f"{term.name}:", term.sign)
    return Term(WORD, term.sign + term.value) if term.name == WORD and not term.value[:1].isalpha() else term


def _find(group: ErrorGroup, term: Term) -> bool | None:
    """Returns whether the group has the value of a term, or None if only its jobs can tell."""
    values = {"queue": (group.queue,), "type": (group.type,), "group": (group.key,), "release": group.releases}
    if term.name in values:
        return any(form in values[term.name] for form in unicode_forms(term.value))
    text = f"{group.kind}: {group.message}"
    if term.name != "error":
        text += f" {group.frame} {group.type} {group.queue}"
    if term.name in (WORD, "error"):
        return any(form.lower() in text.lower() for form in unicode_forms(term.value))
    # Such as `tasks:charge` in a frame. Otherwise it is a filter or a field of single jobs.
    return True if term.name not in RESERVED_NAMES and f"{term.name}:{term.value}".lower() in text.lower() else None
