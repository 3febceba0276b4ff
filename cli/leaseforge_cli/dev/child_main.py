"""Runs a `leaseforge` command as a child process of `leaseforge dev` that stops when its parent exits.

Command line: `python -m leaseforge_cli.dev.child_main DESCRIPTOR worker ...`, with the descriptor of a ParentChannel.
"""

import os
import signal
import sys

from leaseforge_cli.main import main
from leaseforge_worker.processes.parent_link import ParentChannel

if __name__ == "__main__":
    ParentChannel(int(sys.argv[1])).stop_on_exit(lambda: os.kill(os.getpid(), signal.SIGTERM))
    main(sys.argv[2:], has_parent=True)
