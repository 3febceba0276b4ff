"""Search, filter, sort order and paging of tables. All of them are query parameters."""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from typing import Annotated, Any
from urllib.parse import urlencode

from litestar.params import FromQuery, QueryParameter

from leaseforge.model import limits
from leaseforge_console.formatting.filters import plural

MAX_SEARCH = 100


@dataclass(frozen=True, slots=True)
class Pager:
    """The footer of a list: its range, and the paths of the previous and the next page."""

    text: str
    previous: str | None
    next: str | None


def range_text(offset: int, count: int, total: int, noun: str) -> str:
    """`51 to 100 of 120 jobs`, or `12 jobs` if one page holds them all."""
    if count == total:
        return plural(total, noun)
    part = f"{offset + 1:,} to {offset + count:,}" if count else "none"
    return f"{part} of {plural(total, noun)}"


@dataclass(frozen=True, slots=True)
class TableQuery:
    """The query parameters. `only` names a filter, `sort` a column; a leading `-` reverses the order."""

    search: str = ""
    only: str = ""
    sort: str = ""
    offset: int = 0

    def query_string(self, **changes: str | int) -> str:
        """The query string with its `?`, or "". It has no offset unless `changes` sets one."""
        values: dict[str, str | int] = {"q": self.search, "only": self.only, "sort": self.sort}
        given = {name: value for name, value in (values | changes).items() if value}
        return f"?{urlencode(given)}" if given else ""

    @property
    def is_filtered(self) -> bool:
        """Whether a search or filter is set."""
        return bool(self.search or self.only)


@dataclass(frozen=True, slots=True)
class Column[Row]:
    """A sortable column. `sort_label` describes its order in the sort menu."""

    name: str
    label: str
    key: Callable[[Row], Any]
    sort_label: str
    descending: bool = True


@dataclass(frozen=True, slots=True)
class Head:
    """A column header that sorts. `order` is "ascending", "descending" or ""."""

    label: str
    path: str
    order: str


@dataclass(frozen=True, slots=True)
class Choice:
    """An option of a select field."""

    value: str
    label: str
    is_selected: bool


@dataclass(frozen=True, slots=True)
class TablePage[Row]:
    """One page of a table. `found` of `total` rows match; `heads` is keyed by column name."""

    query: TableQuery
    path: str
    rows: tuple[Row, ...]
    found: int
    total: int
    heads: dict[str, Head]
    sorts: tuple[Choice, ...]
    filters: tuple[Choice, ...]
    pager: Pager


@dataclass(frozen=True, slots=True)
class Table[Row]:
    """A table in memory. The first column is the default order. A filter is (name, label, predicate)."""

    path: str
    noun: str
    columns: tuple[Column[Row], ...]
    filters: tuple[tuple[str, str, Callable[[Row], bool]], ...]
    search_texts: Callable[[Row], Iterator[str]]
    page_size: int

    def find(self, rows: Sequence[Row], query: TableQuery) -> list[Row]:
        """Returns the rows that match the search and the filter."""
        only = next((matches for name, _, matches in self.filters if name == query.only), None)
        return [row for row in rows if (only is None or only(row)) and self._matches(row, query.search)]

    def page(self, rows: Sequence[Row], query: TableQuery) -> TablePage[Row]:
        """Returns one page of matching rows. An invalid offset or column falls back to the first."""
        found = self.find(rows, query)
        column, is_reversed = self._sorted_by(query.sort)
        found.sort(key=column.key, reverse=column.descending is not is_reversed)
        offset = query.offset if query.offset < len(found) else 0
        rows_shown = tuple(found[offset : offset + self.page_size])
        return TablePage(
            query=query,
            path=self.path,
            rows=rows_shown,
            found=len(found),
            total=len(rows),
            heads={each.name: self._head(each, query, column, is_reversed=is_reversed) for each in self.columns},
            sorts=self._sorts(column, is_reversed=is_reversed),
            filters=tuple(Choice(name, label, name == query.only) for name, label, _ in self.filters),
            pager=offset_pager(self.path + query.query_string(), offset, self.page_size, len(found), self.noun),
        )

    def _matches(self, row: Row, search: str) -> bool:
        return not search or any(search.lower() in text.lower() for text in self.search_texts(row))

    def _sorted_by(self, sort: str) -> tuple[Column[Row], bool]:
        name = sort.removeprefix("-")
        column = next((each for each in self.columns if each.name == name), None)
        return (self.columns[0], False) if column is None else (column, sort.startswith("-"))

    def _head(self, column: Column[Row], query: TableQuery, current: Column[Row], *, is_reversed: bool) -> Head:
        is_current = column is current
        sort = f"-{column.name}" if is_current and not is_reversed else column.name
        order = ("descending" if column.descending is not is_reversed else "ascending") if is_current else ""
        return Head(column.label, self.path + query.query_string(sort=sort), order)

    def _sorts(self, current: Column[Row], *, is_reversed: bool) -> tuple[Choice, ...]:
        options = [Choice(each.name, each.sort_label, each is current and not is_reversed) for each in self.columns]
        if is_reversed:
            options.append(Choice(f"-{current.name}", f"{current.sort_label}, reversed", is_selected=True))
        return tuple(options)


def offset_pager(path: str, offset: int, page_size: int, total: int, noun: str) -> Pager:
    """Builds the pager of a list with an `offset` parameter. `path` may have other parameters."""

    def path_at(start: int) -> str:
        return f"{path}{'&' if '?' in path else '?'}offset={start}" if start > 0 else path

    return Pager(
        range_text(offset, max(min(page_size, total - offset), 0), total, noun),
        path_at(offset - page_size) if offset else None,
        path_at(offset + page_size) if offset + page_size < total else None,
    )


async def read_table_query(
    search: Annotated[str, QueryParameter(name="q")] = "",
    only: FromQuery[str] = "",
    sort: FromQuery[str] = "",
    offset: FromQuery[int] = 0,
) -> TableQuery:
    """Provides the dependency `table_query`, with all values clamped."""
    return TableQuery(
        search.strip()[:MAX_SEARCH], only[:MAX_SEARCH], sort[:MAX_SEARCH], min(max(offset, 0), limits.MAX_OFFSET)
    )
