"""Redis URLs: every form that can be connected to, and a clear word about every other."""

import pytest

from leaseforge.common.redis_url import RedisUrl, parse_redis_url
from leaseforge.model.errors import BadInput


def allowing_plaintext(url: str) -> str:
    return url + ("&" if "?" in url else "?") + "allow_plaintext=true"


@pytest.mark.parametrize(
    ("url", "address"),
    [
        ("redis://", RedisUrl("single", (("localhost", 6379),))),
        ("redis://cache", RedisUrl("single", (("cache", 6379),))),
        ("redis://127.0.0.1:7000/3", RedisUrl("single", (("127.0.0.1", 7000),), db=3)),
        ("redis://cache?db=4", RedisUrl("single", (("cache", 6379),), db=4)),
        ("redis://[::1]:7000/0", RedisUrl("single", (("::1", 7000),))),
        ("redis://:word@cache", RedisUrl("single", (("cache", 6379),), password="word")),
        (
            "redis://us%40er:p%40ss%3A%2F%25@cache/1",
            RedisUrl("single", (("cache", 6379),), db=1, username="us@er", password="p@ss:/%"),
        ),
        (
            "rediss://cache:7000?ca_certs=/ca.pem&certfile=/c.pem&keyfile=/k.pem",
            RedisUrl(
                "single",
                (("cache", 7000),),
                tls=True,
                tls_options={"ssl_ca_certs": "/ca.pem", "ssl_certfile": "/c.pem", "ssl_keyfile": "/k.pem"},
            ),
        ),
        ("unix:///run/redis.sock", RedisUrl("single", path="/run/redis.sock")),
        ("unix://:word@/a%20b/redis.sock?db=2", RedisUrl("single", path="/a b/redis.sock", db=2, password="word")),
        (
            "sentinel://a:1,b/mymaster?db=5&sentinel_username=s&sentinel_password=t",
            RedisUrl(
                "sentinel",
                (("a", 1), ("b", 26379)),
                db=5,
                service="mymaster",
                sentinel_auth={"username": "s", "password": "t"},
            ),
        ),
        ("sentinels://a/m", RedisUrl("sentinel", (("a", 26379),), service="m", tls=True, sentinel_tls={})),
        ("cluster://a:1,b:2", RedisUrl("cluster", (("a", 1), ("b", 2)))),
        ("clusters://user:word@a", RedisUrl("cluster", (("a", 6379),), username="user", password="word", tls=True)),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_every_form_of_address_is_read(url: str, address: RedisUrl) -> None:
    assert parse_redis_url(allowing_plaintext(url)) == address


@pytest.mark.parametrize(
    ("url", "told"),
    [
        ("", "must begin with one of redis://"),
        ("localhost:6379", "must begin with"),
        ("cache:6379", "must begin with"),
        ("redis+sentinel://a/m", "must begin with"),
        ("redis://cache/db", "number as its database"),
        ("redis://cache/-1", "number as its database"),
        ("redis://cache/1000001", "number as its database"),
        ("redis://cache:port", "bad host or port"),
        ("redis://cache:70000", "bad host or port"),
        ("redis://[::1", "not a URL"),
        ("redis://cache?timeout=3", "unknown options: timeout"),
        ("redis://a,b", "several hosts"),
        ("clusters://a/1", "database 0"),
        ("rediss://:12/34@a", "Percent-encode"),
        ("redis://localhost?ca_certs=/ca", "TLS is off"),
        ("rediss://a?keyfile=/key", "needs certfile"),
        ("rediss://a?cert_reqs=optional", "required or none"),
        ("redis://a?allow_plaintext=no", "true or false"),
        ("redis://10.0.0.1", "allow_plaintext=true"),
        ("redis://127.0.0.1.example.com", "allow_plaintext=true"),
        ("cluster://localhost,b", "allow_plaintext=true"),
        ("sentinels://a/m?sentinel_tls=false", "allow_plaintext=true"),
        ("sentinel://a/m?sentinel_tls=true", "allow_plaintext=true"),
        ("https://a.example.com", "provider's Redis URL"),
        ("unix://", "path of a socket"),
        ("sentinel://a:1", "name of the service"),
    ],
)
def test_every_other_one_is_refused_with_what_would_be_right(url: str, told: str) -> None:
    with pytest.raises(BadInput, match=told) as refused:
        parse_redis_url(url)

    assert [problem.field for problem in refused.value.problems] == ["redis_url"]


@pytest.mark.parametrize(
    "url",
    [
        "redis://user:secret-word@cache/0",
        "redis://user:secret-word@cache:port",
        "redis://:secret-word@cache/db",
        "sentinel://:secret-word@a:x/m?sentinel_password=secret-word",
        "rediss://user:secret-word@cache/0",
        "rediss://user:secret-word/x@cache",
        "rediss://user:x?secret-word=y@cache",
        "rediss://user:secret-word",
        "nope://:secret-word@cache",
        "redis://:secret-word@[::1",
        "unix://:secret-word@",
    ],
)
def test_no_message_contains_the_password(url: str) -> None:
    try:
        address = parse_redis_url(url)
        told = f"{address} {address!r}"
    except BadInput as refused:
        told = str(refused)

    assert "secret-word" not in told


@pytest.mark.parametrize(
    ("url", "equivalent"),
    [
        ("a.example.net:6380,password=x/y+z=,ssl=True,abortConnect=False", "rediss://:x%2Fy%2Bz%3D@a.example.net:6380"),
        ("valkeys://a", "rediss://a"),
        ("redis-cli --tls -u redis://default:x@a:6379", "rediss://default:x@a"),
        ("rediss://:x@a:6379/1 # production, see #12", "rediss://:x@a/1"),
        ('"rediss://a"\t#', "rediss://a"),
        ("redis-cli -u 'rediss://a'\r\n", "rediss://a"),
        ('"rediss://a"', "rediss://a"),
        ("rediss://a?ssl_cert_reqs=CERT_NONE", "rediss://a?cert_reqs=none"),
        ("rediss://clustercfg.a.cache.amazonaws.com", "clusters://clustercfg.a.cache.amazonaws.com"),
        ("sentinels://a/m?sentinel_password=x+y", "sentinels://a/m?sentinel_password=x%2By"),
        ("redis://[::1]", "redis://[::1]?allow_plaintext=true"),
        ("redis://localhost", "redis://localhost?allow_plaintext=true"),
    ],
)
def test_equivalent_forms_give_the_same_address(url: str, equivalent: str) -> None:
    assert parse_redis_url(url) == parse_redis_url(equivalent)


@pytest.mark.parametrize("url", ["rediss://user:123 #4@a", "rediss://a # ask ada@example.com"])
def test_a_comment_that_could_be_part_of_a_password_is_refused(url: str) -> None:
    with pytest.raises(BadInput, match="Put a comment on its own line"):
        parse_redis_url(url)
