"""Routes of the account pages."""

from leaseforge_console.pages import account

routes = [
    account.show_account,
    account.change_password,
    account.end_session,
    account.confirm_logout,
    account.log_out_everywhere,
]
