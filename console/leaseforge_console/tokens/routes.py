"""Routes of the tokens pages."""

from leaseforge_console.pages import own_tokens, tokens

routes = [
    own_tokens.ask_for_token,
    own_tokens.make_token,
    own_tokens.confirm_revoke,
    own_tokens.revoke_token,
    tokens.show_tokens,
    tokens.confirm_revoke,
    tokens.revoke_token,
]
