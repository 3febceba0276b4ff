"""Routes of the users pages."""

from leaseforge_console.pages import user_access, users

routes = [
    users.show_users,
    users.ask_for_user,
    users.make_user,
    users.show_user,
    users.change_roles,
    users.enable_user,
    users.end_session,
    user_access.confirm_disable,
    user_access.disable_user,
    user_access.confirm_password,
    user_access.make_password,
    user_access.confirm_logout,
    user_access.log_out_everywhere,
    user_access.confirm_delete,
    user_access.delete_user,
]
