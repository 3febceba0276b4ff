"""Payloads with the secret `hunter2` or a card number and their masked form, and payloads that only look secret."""

SECRETS = [
    ({"password": "hunter2"}, {"password": "[masked]"}),
    ({"source": "postgres://app:hunter2@db"}, {"source": "postgres://[masked]@db"}),
    ({"stripe": "sk_live_" + "hunter2hunter2"}, {"stripe": "[masked value]"}),
    ({"header": "Bearer hunter2hunter2"}, {"header": "Bearer [masked]"}),
    ({"link": "https://example.com/a?sig=hunter2%2Fx&v=1"}, {"link": "https://example.com/a?sig=[masked]&v=1"}),
    ({"conninfo": "host=db password=hunter2 user=a"}, {"conninfo": "host=db password=[masked value] user=a"}),
    ({"argv": ["dump", "--password", "hunter2", "db"]}, {"argv": ["dump", "--password", "[masked]", "db"]}),
    ({"quota": {"sk_live_" + "hunter2hunter2": 1}}, {"quota": {"[masked value]": 1}}),
    ({"path": "/cards/378282246310005"}, {"path": "/cards/[masked]"}),
    ({"cards": [4242424242424242, "4242424242424242", 7]}, {"cards": ["[masked value]", "[masked value]", 7]}),
]
HARMLESS = [
    {"order": 4242424242424242, "tweet": "4242424242424242", "card_id": "4242424242424242"},
    {"file": "backup_20240105120008.sql", "log": "2024010512000008.log", "order": "gid://shopify/Order/5123456789010"},
    {"plan": "Basic subscription", "file": "https://example.com/get?key=reports/2026.csv"},
    {"token_usage": {"total": 5}, "completion_tokens_details": {"audio": 0}, "token_type": "Bearer", "tokenizer": "a"},
    {"argv": ["dump", "--password-file", "/run/pw", "--no-password", "db", "--max-tokens", "400"]},
    {"argv": ["sync", "--secrets-dir", "/run/secrets"], "url": "https://example.com/browse?key=PROJ-12345"},
    {"note": "[masked]", "error": "cannot reach postgres://[masked]@db with password=[masked]"},
]
