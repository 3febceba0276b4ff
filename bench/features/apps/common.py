"""Values that all applications share."""

import os

URL = os.environ["LEASEFORGE_REDIS_URL"]
QUEUE = "bench"
ROWS = [{"sku": f"A-{number}", "quantity": number, "price": number / 4} for number in range(5000)]
