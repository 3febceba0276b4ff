"""A Griffe extension that shows the operations as methods of each client. The site reads only the source code."""

from copy import copy

from griffe import Class, Extension, Function, Module


class ClientMethods(Extension):
    """Does for the reference what `add_operations` does for programs."""

    def on_package(self, *, pkg: Module, **_: object) -> None:
        """Adds the methods to both clients."""
        if pkg.name == "leaseforge":
            _add_operations(pkg["client.sync_client.Client"])
            _add_operations(pkg["client.async_client.AsyncClient"])


def _add_operations(client: Class) -> None:
    plans = [plan for base in client.mro() for plan in base.members.values() if plan.is_function]
    # The page sorts members by line number.
    for line, plan in enumerate(plans, start=client.endlineno + 1):
        method: Function = copy(plan)
        method.returns, method.labels, method.lineno = plan.returns.slice, set(client["run"].labels), line
        client.set_member(method.name, method)
    client.bases = []
