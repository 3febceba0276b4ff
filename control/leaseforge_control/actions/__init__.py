"""Actions of operators. Each function changes Redis, adds to the audit entry of the request and logs one line.

Routes of the API and pages of the console call these functions.
"""
