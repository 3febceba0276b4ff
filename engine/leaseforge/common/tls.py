"""Verifies the certificates of HTTPS servers, for single sign-on and for the command line."""

import ssl


def create_tls_context() -> ssl.SSLContext:
    """Returns Python's default context, which then accepts the same authorities on every Python."""
    context = ssl.create_default_context()
    # From Python 3.13 on, this flag refuses private authorities that lack optional extensions.
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    return context
