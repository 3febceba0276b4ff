"""Routes of the bulk pages."""

from leaseforge_console.pages import operation_request, operation_steps, operations

routes = [
    operations.show_operations,
    operation_request.ask_anew,
    operation_request.ask_for_operation,
    operations.show_operation,
    operation_steps.run_operation,
    operation_steps.pause_operation,
    operation_steps.discard_operation,
    operation_steps.confirm_abort,
    operation_steps.abort_operation,
]
