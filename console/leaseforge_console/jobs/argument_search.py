"""The list of jobs during a search in their arguments, and the links that offer this search."""

from dataclasses import dataclass

from leaseforge.model.query import RESERVED_NAMES, WORD, JobQuery, Term
from leaseforge_auth.access.identity import Identity
from leaseforge_auth.access.permissions import Permission
from leaseforge_console.bulk.selection import SelectionBar
from leaseforge_console.formatting.filters import plural
from leaseforge_console.jobs.views import JobList, jobs_path
from leaseforge_control.jobs.arguments import MAX_TEXT
from leaseforge_control.reads.argument_search import MAX_PAYLOAD_BYTES


@dataclass(frozen=True, slots=True, kw_only=True)
class ArgumentList(JobList):
    """The matches of one request. `searched` and `skipped` include the earlier pages."""

    searched: int
    skipped: int
    selected: int | None

    @property
    def summary(self) -> str:
        """Says how far the search came."""
        extent = plural(self.searched, "job")
        if self.found.next and self.selected and self.selected > self.searched:
            extent = f"{self.searched:,} of {plural(self.selected, 'job')}"
        elif not self.found.next and self.searched > 1:
            extent = f"all {extent}"
        skipped = f" Skipped {self.skipped:,} with more than {MAX_PAYLOAD_BYTES // 1024} KiB." if self.skipped else ""
        count = f"{len(self.found.items):,} {'more ' if self.cursor else ''}found"
        return f"{count}. Searched the arguments of {extent}.{skipped}"

    @property
    def next_path(self) -> str:
        """Passes the progress on."""
        return f"{self.path(self.query, self.found.next or '')}&searched={self.searched}&skipped={self.skipped}"

    @property
    def selection(self) -> SelectionBar:
        """Only ticked rows: the query of a bulk operation would select the jobs without a match too."""
        return SelectionBar(self.query, None, can_select_all=False, states={job.state for job in self.found.items})


def offer_search(identity: Identity, query: JobQuery, arguments: str = "") -> str | None:
    """The path that looks for the query's words, or else its fields, in the arguments. None if there are none."""
    wanted = [term for term in query.terms if term.sign != "-" and term.name not in RESERVED_NAMES]
    wanted = [term for term in wanted if term.name == WORD] or wanted
    text = " ".join([arguments, *map(_as_words, wanted)]).strip()
    fields = [term.name for term in wanted if term.name != WORD and not term.sign]
    has_alternatives = len(set(fields)) < len(fields)  # a search in arguments needs all its words
    if not wanted or has_alternatives or len(text) > MAX_TEXT or not identity.can(Permission.PAYLOADS_READ):
        return None
    return jobs_path(JobQuery(tuple(term for term in query.terms if term not in wanted)), arguments=text)


def _as_words(term: Term) -> str:
    text = f"{term.name}:{term.value}" if term.name else term.value
    return f'"{text}"' if " " in text else text
