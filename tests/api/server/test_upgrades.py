"""No request acts without the body that it carried, also if it offers another protocol."""

import http.client
import json
import socket

import pytest

from leaseforge import Client

JAVA = {"Connection": "Upgrade, HTTP2-Settings", "HTTP2-Settings": "AAEAAEAAAAIAAAAB", "Upgrade": "h2c"}
PAUSE, ONE_KEY = "/api/queues/mail/pause", b'{"key": "acme"}'


@pytest.fixture
def connection(api_server):
    with Client(api_server.redis_url) as client:
        client.enqueue("echo", queue="mail", key="acme")
    with socket.create_connection(("127.0.0.1", api_server.process.port), timeout=60) as connected:
        yield connected


def head(api_server, path, headers):
    headers = {"Host": "127.0.0.1", "Content-Type": "application/json", **api_server.admin, **headers}
    return "\r\n".join([f"POST {path} HTTP/1.1", *map(": ".join, headers.items()), "", ""]).encode()


def read_response(connection):
    response = http.client.HTTPResponse(connection)
    response.begin()
    return response, json.loads(response.read())


def read_pauses(api_server):
    with api_server.process.client(api_server.admin) as client:
        queue = client.get("/api/queues/mail").json()
    return queue["paused"], [pause["key"] for pause in queue["paused_keys"]]


@pytest.mark.parametrize("offer", [JAVA, {"connection": "upgrade", "upgrade": "TLS/1.2"}])
@pytest.mark.parametrize("is_chunked", [False, True])
def test_body_arrives_on_a_new_and_on_a_reused_connection(api_server, connection, offer, is_chunked):
    payload = "POST / HTTP/1.1\r\nUpgrade: h2c\r\n" * 5000
    for path, body in (("/api/jobs", json.dumps({"type": "echo", "payload": payload}).encode()), (PAUSE, ONE_KEY)):
        length = {"Transfer-Encoding": "chunked"} if is_chunked else {"Content-Length": str(len(body))}
        content = b"%x\r\n%b\r\n0\r\n\r\n" % (len(body), body) if is_chunked else body

        connection.sendall(head(api_server, path, offer | length) + content)

        response, answer = read_response(connection)
        assert (response.status, answer.get("payload")) == ((200, None) if path == PAUSE else (201, payload))
    assert read_pauses(api_server) == (False, ["acme"])


@pytest.mark.parametrize("length", [{"Content-Length": str(len(ONE_KEY))}, {"Transfer-Encoding": "chunked"}])
def test_request_is_refused_if_its_offer_arrives_in_a_second_piece(api_server, connection, length):
    first = head(api_server, "/api/queues/mail/resume", {"Content-Length": "0"})
    request = head(api_server, PAUSE, JAVA | length) + ONE_KEY
    connection.sendall(first + request[:10])
    read_response(connection)  # the server has read the first piece

    connection.sendall(request[10:])

    response, problem = read_response(connection)
    assert (response.status, response.headers["connection"]) == (400, "close")
    assert "HttpClient.Version.HTTP_1_1" in problem["detail"]
    assert read_pauses(api_server) == (False, [])


@pytest.mark.parametrize(("body", "status"), [(b'{"erase": true}', 400), (b"{ }\n", 200), (b"null", 200)])
def test_delete_does_not_ignore_options_in_its_body(api_server, body, status):
    with api_server.process.client(api_server.admin) as client:
        job = client.post("/api/jobs", json={"type": "echo"}).headers["location"]

        answer = client.request("DELETE", job, content=body)

        assert (answer.is_success, client.get(job).is_success) == (status == 200, status == 400)
