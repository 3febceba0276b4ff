"""Pasted URLs, against mocks on loopback that answer as the providers document it."""

import json
import ssl
import threading
from contextlib import contextmanager
from datetime import UTC, datetime, timedelta
from http.server import BaseHTTPRequestHandler
from socketserver import StreamRequestHandler, ThreadingTCPServer
from urllib.parse import parse_qsl, urlsplit

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from leaseforge_api.settings import ServerSettings
from leaseforge_control.alerts.destinations import DestinationError
from leaseforge_control.alerts.model import AlertFilter, AlertRule, Message
from leaseforge_control.alerts.sender import AlertSender
from tests.api.conftest import SECRET
from tests.deploy import proxies

TEAMS, LOGIC_APPS = "default1.2a.environment.api.powerplatform.com", "prod-1.westus.logic.azure.com"
OWN_HOSTS = (TEAMS, LOGIC_APPS, "hooks.example", "smtp.example")
HOSTS = (*OWN_HOSTS, "discord.com", "chat.googleapis.com", "slack.com")
INVOKE = "workflows/0a1b/triggers/manual/paths/invoke"
SIGNED = "sp=%2Ftriggers%2Fmanual%2Frun&sv=1.0&sig=s-e_cret"
CURRENT_TEAMS = f"https://{TEAMS}:443/powerautomate/automations/direct/cu/24/{INVOKE}?api-version=1&{SIGNED}"
SENDER = AlertSender(
    ServerSettings.read({"LEASEFORGE_AUTH_SECRET": SECRET, "LEASEFORGE_ALERT_PRIVATE_HOSTS": ",".join(OWN_HOSTS)})
)


class Provider(BaseHTTPRequestHandler):
    def do_POST(self):
        body = json.loads(self.rfile.read(int(self.headers["content-length"])))
        self.server.received.append((self.path, self.headers, body))
        host = self.headers["host"].partition(":")[0]
        is_old_path = host == TEAMS and self.path.startswith("/workflows/")
        self.send_response(404 if is_old_path else {TEAMS: 202, LOGIC_APPS: 202, "discord.com": 204}.get(host, 200))
        self.end_headers()
        if host == "slack.com":
            self.wfile.write(b'{"ok": false, "error": "not_in_channel"}')

    def log_message(self, *_):
        pass


class MailServer(StreamRequestHandler):
    def handle(self):
        self.wfile.write(b"220 ready\r\n")
        for line in self.rfile:
            if line.upper().startswith(b"DATA"):
                self.wfile.write(b"354 go on\r\n")
                self.server.received.append(b"".join(iter(self.rfile.readline, b".\r\n")))
            self.wfile.write(b"250 ok\r\n")


@pytest.fixture(scope="module")
def certificate(tmp_path_factory):
    key, now = ec.generate_private_key(ec.SECP256R1()), datetime.now(UTC)
    name = x509.Name.from_rfc4514_string("CN=mock")
    signed = (
        x509.CertificateBuilder(name, name, key.public_key(), 1, now - timedelta(days=1), now + timedelta(days=1))
        .add_extension(x509.SubjectAlternativeName([x509.DNSName(host) for host in HOSTS]), critical=False)
        .sign(key, hashes.SHA256())
    )
    pem, path = serialization.Encoding.PEM, tmp_path_factory.mktemp("tls") / "mock.pem"
    private = key.private_bytes(pem, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
    path.write_bytes(signed.public_bytes(pem) + private)
    return str(path)


@pytest.fixture
def serve(certificate, hosts, monkeypatch):
    """Serves all of HOSTS, on any port. Yields what the mock has received."""
    monkeypatch.setenv("REQUESTS_CA_BUNDLE", certificate)
    monkeypatch.setenv("SSL_CERT_FILE", certificate)

    @contextmanager
    def serve(handler=Provider, *, tls=True, chain=(certificate,)):
        with ThreadingTCPServer(("127.0.0.1", 0), handler) as server:
            if tls:
                context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
                context.load_cert_chain(*chain)
                server.socket = context.wrap_socket(server.socket, server_side=True)
            server.received = []
            hosts.update(dict.fromkeys(HOSTS, server.server_address))
            threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
            try:
                yield server.received
            finally:
                server.shutdown()

    return serve


async def send(url):
    rule = AlertRule("ops", await SENDER.check(url), SENDER.encrypt(url), AlertFilter())
    await SENDER.send(rule, Message("test", "1", "@all Test alert", "It works.", "/alerts"))
    return rule.service


def parts(url):
    split = urlsplit(url)
    return split.path, dict(parse_qsl(split.query))


@pytest.mark.parametrize(
    ("url", "service", "field"),
    [
        (CURRENT_TEAMS, "Microsoft Teams", "attachments"),
        (CURRENT_TEAMS.replace("/cu/24", ""), "Microsoft Teams", "attachments"),
        (f"https://{LOGIC_APPS}:443/{INVOKE}?api-version=2016-06-01&{SIGNED}", "Microsoft Teams", "attachments"),
        ("https://discord.com/api/webhooks/123/to-k_en", "Discord", "content"),
        ("https://discord.com/api/webhooks/123/token?thread_id=7", "Discord", "embeds"),
        ("https://chat.googleapis.com/v1/spaces/AAQ-a_1/messages?key=AIza-1&token=t_k%3D", "Google Chat", "text"),
    ],
)
async def test_a_pasted_url_gets_the_message_in_the_format_of_its_provider(serve, url, service, field):
    with serve() as received:
        assert await send(url) == service

    [(target, headers, body)] = received
    assert (headers["host"].removesuffix(":443"), parts(target)) == (urlsplit(url).hostname, parts(url))
    assert "@\u200ball Test alert" in json.dumps(body[field], ensure_ascii=False)


async def test_teams_needs_the_current_path(serve):
    with serve() as received:
        await send(f"workflows://{TEAMS}/0a1b/s-e_cret?pa=yes&route=24")
        with pytest.raises(DestinationError, match="404: paste the URL"):
            await send(f"workflows://{TEAMS}/0a1b/s-e_cret")

    assert parts(received[0][0])[0] == parts(CURRENT_TEAMS)[0]


@pytest.mark.parametrize(
    ("url", "target"),
    [
        ("https://hooks.example/api/a,b/?code=a+b/c%2B%2541==&x&x=2", "/api/a,b/?code=a+b/c%2B%2541==&x&x=2"),
        ("http://hooks.example:8080/hook?token=t#part", "/hook?token=t"),
        ("https://hooks.example", "/"),
        ("https://hooks.example/?verify=no&method=get&template=x", "/?verify=no&method=get&template=x"),
        ("jsons://hooks.example/hook?-code=a%2B%2541==", "/hook?code=a%2B%2541=="),
    ],
)
async def test_a_webhook_gets_its_path_and_query_unchanged(serve, url, target):
    with serve(tls="s://" in url) as received:
        assert await send(url) == "Webhook"

    assert [(path, body["event"]) for path, _, body in received] == [(target, "test")]


async def test_a_pasted_webhook_can_have_a_header(serve):
    with serve() as received:
        await send("https://hooks.example/hook?a=1&+Authorization=Bearer%20t")

    assert [(path, headers["authorization"]) for path, headers, _ in received] == [("/hook?a=1", "Bearer t")]


async def test_a_refusal_of_slack_with_status_200_gets_advice(serve):
    with serve(), pytest.raises(DestinationError, match="check the token, and invite the bot to the channel"):
        await send("slack://xoxb-1-2-abc/#ops")


async def test_mail_to_port_465_starts_with_tls(serve):
    with serve(MailServer) as received:
        await send("mailtos://smtp.example:465?from=jobs@example.com&to=ops@example.com")

    assert b"Test alert" in received[0]


@pytest.mark.parametrize(
    ("url", "handler"),
    [
        ("https://hooks.example/?verify=no", Provider),
        ("mailtos://smtp.example:465?from=jobs@example.com&to=ops@example.com", MailServer),
    ],
)
async def test_an_unknown_certificate_gets_its_own_advice(serve, monkeypatch, url, handler):
    monkeypatch.delenv("REQUESTS_CA_BUNDLE")
    monkeypatch.delenv("SSL_CERT_FILE")

    with serve(handler) as received, pytest.raises(DestinationError, match="certificate is not trusted"):
        await send(url)
    assert not received


@pytest.mark.parametrize(
    ("url", "handler"),
    [
        ("https://hooks.example/", Provider),
        ("mailtos://smtp.example:465?from=jobs@example.com&to=ops@example.com", MailServer),
    ],
)
async def test_an_authority_without_extensions_gets_its_own_advice(serve, monkeypatch, tmp_path, url, handler):
    (tmp_path / "ca").mkdir()
    authority = proxies.certificate(tmp_path / "ca")
    for variable in ("REQUESTS_CA_BUNDLE", "SSL_CERT_FILE"):
        monkeypatch.setenv(variable, str(authority[0]))

    with serve(handler, chain=proxies.certificate(tmp_path, authority)), pytest.raises(DestinationError, match="x509"):
        await send(url)


@pytest.mark.parametrize(
    ("url", "error"),
    [
        (CURRENT_TEAMS.partition("&sig")[0], "not a complete Microsoft Teams"),
        ("https://discord.com/channels/1/2", "not a complete Discord"),
        ("https://chat.googleapis.com/v1/spaces/A/messages?key=k", "not a complete Google Chat"),
        ("https://acme.webhook.office.com/webhookb2/a@b/IncomingWebhook/c/d", "with Workflows"),
        ("https://", "not a complete Webhook"),
        ("https://unknown.example/hook", "cannot be resolved"),
        ("http://localhost/hook?code=1", "private address"),
        ("https://discord.com@localhost/hook", "private address"),
        ("https://discord.com.internal/api/webhooks/1/t", "private address"),
        (f"https://discord.com.internal/{INVOKE}?{SIGNED}", "private address"),
        ("slack://xoxb-1-2-abc/#ops?-code=1", "only have the options"),
    ],
)
async def test_a_refused_url_names_the_cause(hosts, url, error):
    hosts["discord.com.internal"] = ("127.0.0.1", None)

    with pytest.raises(DestinationError, match=error):
        await SENDER.check(url)
