"""Actions of operators, called by the routes of the API and the console.

`catalog` has the rule of each action. Its function validates the input, finds its queue, calls `context.authorize`,
changes Redis, adds to the audit entry and logs one line.
"""
