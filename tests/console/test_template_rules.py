"""Safety rules of the templates. Each has examples that break it, to show that it can fail."""

import re
from collections.abc import Callable

import pytest

from leaseforge_console.web.assets import asset_dir

TEMPLATES = asset_dir("templates")
NAMES = sorted(path.relative_to(TEMPLATES).as_posix() for path in TEMPLATES.rglob("*.html"))
Rule = Callable[[str, str], list[str]]
_CONTROL = re.compile(r"<(?:input|select|textarea)\b[^>]*>")
_SELF_SERVICE = ("account/", "jobs/views", "tokens/index")
"""Their actions concern only the user's own account, and need no permission."""
_ADDRESS = re.compile(r'\b(?:href|src|action|hx-get|hx-post|formaction)="([^"]*)"')
_GOOD_ADDRESS = ("{{ link(", "{{ static(", "{{ server(", "{{ external_url(", "#")


def nothing_inline(_name: str, text: str) -> list[str]:
    """No style or script in the page itself: the policy would refuse it, and data could become one."""
    found = re.findall(r"\sstyle\s*=|<style\b|\son[a-z]+\s*=", text)
    return found + [tag for tag in re.findall(r"<script\b[^>]*>", text) if ' src="{{ static(' not in tag]


def nothing_marked_safe(_name: str, text: str) -> list[str]:
    """Everything is escaped."""
    return re.findall(r"\|\s*safe\b|\bMarkup\b|\bautoescape\b", text)


def nothing_evaluated(_name: str, text: str) -> list[str]:
    """Nothing htmx would have to evaluate: handlers, computed values, filters of triggers."""
    return re.findall(r"hx-on\b|\bjs:|javascript:|hx-vals|hx-headers|hx-trigger=\"[^\"]*\[", text)


def tokens_in_forms(_name: str, text: str) -> list[str]:
    """Every form that changes something carries the session's token. The forms of a sign-in have no session."""
    forms = re.findall(r"<form\b.*?</form>", text, re.DOTALL)
    posting = [form for form in forms if 'method="post"' in form or re.search(r"post_to", form)]
    return [form[:80] for form in posting if not re.search(r"token\(|link\('/login(/password)?'\)", form)]


def labelled_controls(_name: str, text: str) -> list[str]:
    """Every control says what it is for."""
    labelled = set(re.findall(r'<label[^>]* for="([^"]+)"', text))
    bare = []
    for tag in _CONTROL.findall(text):
        identity = re.search(r'\bid="([^"]+)"', tag)
        has_label = 'type="hidden"' in tag or "aria-label=" in tag or (identity and identity[1] in labelled)
        bare += [] if has_label else [tag]
    return bare


def permitted_actions(name: str, text: str) -> list[str]:
    """A template that offers an action checks a permission."""
    is_checked = re.search(r"layout\.can\(|\(layout\.identity\)", text) or name.startswith(_SELF_SERVICE)
    return [] if is_checked else re.findall(r"forms\.(?:action|toggle|dialog_link)\(", text)


def addresses_with_prefix(_name: str, text: str) -> list[str]:
    """Addresses go through the functions that know the installation's prefix."""
    return [found for found in _ADDRESS.findall(text) if found and not found.startswith(_GOOD_ADDRESS)]


def nothing_timed(name: str, text: str) -> list[str]:
    """No page reloads by itself, except the redirect to the provider's logout."""
    return [] if name == "login/signed_out.html" else re.findall(r"http-equiv=[\"']?refresh", text, re.IGNORECASE)


def zone_with_times(name: str, text: str) -> list[str]:
    """A form with a time says in which zone it was shown. The audit log's filter changes nothing."""
    has_zone = re.search(r"\bzone\(\)", text) or name == "audit/index.html"
    return [] if has_zone else re.findall(r'type="datetime-local"', text)


def ticks_not_restored(_name: str, text: str) -> list[str]:
    """After Back, browsers would restore ticks by position."""
    return [tag for tag in _CONTROL.findall(text) if 'type="checkbox"' in tag and 'autocomplete="off"' not in tag]


def ids_on_rows_with_actions(_name: str, text: str) -> list[str]:
    """A live update matches rows without an id by position, which moves the focus to the action of another row."""
    rows = re.findall(r"<tr\b(?![^>]*\sid=).*?</tr>", text, re.DOTALL)
    return [row for row in rows if re.search(r"\.(action|dialog_link|menu|pause_key|select_row|toggle)\(", row)]


RULES: dict[Rule, tuple[str, ...]] = {
    nothing_inline: (
        '<p style="color: red">',
        "<style>p {}</style>",
        '<a onclick="x()">',
        "<script>x()</script>",
        '<script src="/x.js"></script>',
    ),
    nothing_marked_safe: ("{{ job.error|safe }}", "{{ Markup(job.error) }}", "{% autoescape false %}"),
    nothing_evaluated: (
        '<p hx-on:click="x()">',
        '<p hx-vals="js:x()">',
        '<a href="javascript:x()">',
        '<p hx-trigger="click[ctrlKey]">',
    ),
    nothing_timed: ('<noscript><meta http-equiv="refresh" content="3"></noscript>', "<meta HTTP-EQUIV=refresh>"),
    zone_with_times: ('{{ forms.field("at", "At", type="datetime-local") }}',),
    ticks_not_restored: ('<input type="checkbox" name="id">',),
    ids_on_rows_with_actions: ('<tr><td>{{ forms.action("/x", "Pause") }}</td></tr>',),
    tokens_in_forms: (
        '<form method="post" action="x"></form>',
        '<form {{ forms.post_to("/x") }}>\n<button></button></form>',
    ),
    labelled_controls: (
        '<input name="q">',
        '<label for="a">A</label><select id="b"></select>',
        "<textarea></textarea>",
    ),
    permitted_actions: ('{{ forms.action("/x", "Pause") }}', '{{ forms.dialog_link("/x", "Pause…") }}'),
    addresses_with_prefix: (
        '<a href="/console/jobs">',
        '<form action="https://elsewhere/">',
        '<a href="{{ job.url }}">',
    ),
}
GOOD = """<form {{ forms.post_to("/x") }}>{{ forms.csrf_token() }}<label for="a">A</label><input id="a" name="a"></form>
{% if layout.can("jobs:write") %}{{ forms.action("/x", "Pause") }}{% endif %}
<a href="{{ link('/x') }}">{{ text }}</a>"""


@pytest.mark.parametrize("rule", RULES, ids=lambda rule: rule.__name__)
def test_every_template_keeps_the_rule(rule: Rule) -> None:
    broken = {name: found for name in NAMES if (found := rule(name, (TEMPLATES / name).read_text(encoding="utf-8")))}

    assert len(NAMES) > 60
    assert not broken


@pytest.mark.parametrize(
    ("rule", "planted"),
    [(rule, planted) for rule, violations in RULES.items() for planted in violations],
    ids=lambda value: getattr(value, "__name__", None),
)
def test_the_rule_finds_what_is_planted(rule: Rule, planted: str) -> None:
    assert rule("queues/planted.html", f"<p>{planted}</p>")
    assert not rule("queues/planted.html", GOOD)
