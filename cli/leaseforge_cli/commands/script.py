"""`leaseforge script`: prints a Lua script as Redis gets it."""

import click

from leaseforge.features.migrations.conversion import SCRIPTS as MIGRATION_SCRIPTS
from leaseforge.store.scripts import SCRIPTS as ENGINE_SCRIPTS
from leaseforge_auth.scripts import SCRIPTS as AUTH_SCRIPTS


@click.command()
@click.argument("name", required=False)
def script(name: str | None) -> None:
    """Print a Lua script as Redis gets it.

    NAME is the name of the script or its SHA-1, as an error of Redis shows it. Without NAME, list all scripts.
    """
    libraries = (ENGINE_SCRIPTS, AUTH_SCRIPTS, MIGRATION_SCRIPTS)
    scripts = [library.load(known) for library in libraries for known in library.names()]
    if name is None:
        click.echo("\n".join(f"{known.sha}  {known.name}" for known in scripts))
        return
    wanted = name.strip().lower().removesuffix(".lua")
    found = next((known for known in scripts if wanted in (known.name, known.sha)), None)
    if found is None:
        raise click.UsageError(f"There is no script {name!r}. Run `leaseforge script` to list them.")
    click.echo(found.text, nl=False)
