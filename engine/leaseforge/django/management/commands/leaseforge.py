"""`manage.py leaseforge`: the `leaseforge` command with the tasks and the Redis of the project."""

import argparse
import os
import sys
from typing import Any

from django.core.management.base import BaseCommand
from django.db import connections

from leaseforge.django.aliases import default_options
from leaseforge_cli.main import main

_WITH_TASKS = ("worker", "dev")


class Command(BaseCommand):
    """Passes its arguments to the `leaseforge` command."""

    help = "Runs a leaseforge command. `worker` and `dev` run the tasks of all installed apps."
    requires_system_checks = ()  # a check for the web server must not stop a worker

    def add_arguments(self, parser: argparse.ArgumentParser) -> None:
        """Takes all arguments as they are."""
        parser.add_argument("args", nargs=argparse.REMAINDER, metavar="COMMAND ...", help="worker, dev, or any other")

    def handle(self, *args: str, **options: Any) -> None:
        """Runs the command and exits. Child processes get the project's setup through the environment."""
        arguments = _without_django_options(args)
        if url := default_options().get("url"):
            os.environ.pop("LEASEFORGE_REDIS_URL_FILE", None)  # the two variables exclude each other
            os.environ["LEASEFORGE_REDIS_URL"] = url
        if arguments and arguments[0].lower() in _WITH_TASKS:
            arguments.insert(1, "leaseforge.django.project")
            os.environ["PYTHONPATH"] = _project_path()
        connections.close_all()  # no task would ever use those that apps have opened in this thread
        main(arguments)


def _project_path() -> str:
    """The folder of manage.py and those that it has added to the import path, without the interpreter's own."""
    added = [folder for folder in sys.path if not folder.startswith((sys.prefix, sys.base_prefix))]
    folders = [sys.path[0], *added, *os.environ.get("PYTHONPATH", "").split(os.pathsep)]
    return os.pathsep.join(dict.fromkeys(filter(None, folders)))


def _without_django_options(arguments: tuple[str, ...]) -> list[str]:
    """Removes the options that manage.py has applied before it loaded this command."""
    parser = argparse.ArgumentParser(add_help=False, allow_abbrev=False)
    parser.add_argument("--settings")
    parser.add_argument("--pythonpath")
    return parser.parse_known_args(arguments)[1]
