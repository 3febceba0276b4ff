"""`python -m loopback_only MODULE ...` runs a module that can neither resolve a name nor connect to another host.

It is outside `tests.support`, which the previous release cannot import.
"""

import runpy
import sys


def refuse_other_hosts(event, args):
    if event == "socket.connect" and isinstance(args[1], tuple):
        host = args[1][0]
    elif event in ("socket.getaddrinfo", "socket.gethostbyname"):
        host = args[0]
    else:
        return
    if host not in ("127.0.0.1", b"127.0.0.1"):
        raise PermissionError(f"the test may not reach {host!r}")


if __name__ == "__main__":
    sys.addaudithook(refuse_other_hosts)
    sys.modules["uvloop"] = None  # its sockets bypass the hook
    del sys.argv[0]
    runpy.run_module(sys.argv[0], run_name="__main__", alter_sys=True)
