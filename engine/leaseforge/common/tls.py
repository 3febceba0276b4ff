"""Verifies the certificates of HTTPS servers, for single sign-on and for the command line."""

import ssl


def create_tls_context() -> ssl.SSLContext:
    """Returns Python's default context, which then also accepts private authorities without optional extensions."""
    context = ssl.create_default_context()
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    return context
