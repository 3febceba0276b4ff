"""Settings of a gateway that would be unsafe or incomplete are refused."""

from pathlib import Path

import grpc
import pytest

from leaseforge.common.config import read_settings
from leaseforge.model.errors import SettingsError
from leaseforge_api.grpc.server import OPTIONS
from leaseforge_api.grpc.settings import GatewaySettings
from tests.api.conftest import SECRET
from tests.deploy.proxies import certificate


def read(**environ: str) -> GatewaySettings:
    given = {f"LEASEFORGE_GATEWAY_{name}": value for name, value in environ.items()}
    return read_settings(GatewaySettings, {"LEASEFORGE_AUTH_SECRET": SECRET} | given)


@pytest.mark.parametrize("address", [":50051", "0.0.0.0:50051", "[::]:50051", "10.0.0.1:50051", "a.localhost:50051"])
def test_tokens_are_required_on_a_public_address(address: str) -> None:
    with pytest.raises(SettingsError, match=r"GATEWAY_AUTH: cannot be off.*GATEWAY_CLIENT_CA"):
        read(ADDR=address, AUTH="off")


@pytest.mark.parametrize("address", ["127.0.0.1:50051", "[::1]:50051", "localhost:50051"])
def test_tokens_are_optional_on_a_loopback_address(address: str) -> None:
    assert not read(ADDR=address, AUTH="off").requires_token


def test_client_certificates_replace_tokens_on_a_public_address(tmp_path: Path) -> None:
    cert, key = map(str, certificate(tmp_path))

    assert not read(ADDR=":50051", AUTH="off", TLS_CERT=cert, TLS_KEY=key, CLIENT_CA=cert).requires_token


def test_incomplete_tls_settings_are_refused(tmp_path: Path) -> None:
    cert, key = map(str, certificate(tmp_path))

    with pytest.raises(SettingsError, match="GATEWAY_TLS_KEY: is required"):
        read(TLS_CERT=cert)
    with pytest.raises(SettingsError, match="GATEWAY_CLIENT_CA: needs"):
        read(CLIENT_CA=cert)
    with pytest.raises(SettingsError, match="GATEWAY_TLS_CERT: cannot be used"):
        read(TLS_CERT=key, TLS_KEY=cert)
    with pytest.raises(SettingsError, match="GATEWAY_CLIENT_CA: cannot be used"):
        read(TLS_CERT=cert, TLS_KEY=key, CLIENT_CA=str(tmp_path / "missing.pem"))


@pytest.mark.parametrize("name", [name for name, _ in OPTIONS])
def test_grpc_knows_each_server_option(name):
    """gRPC ignores an option with a wrong name, and has no list of the right ones."""
    [library] = Path(grpc.__file__).parent.rglob("cygrpc.*.so")

    assert name.encode() in library.read_bytes()
