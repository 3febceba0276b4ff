"""Checks that inspect a user's program, because each prevents a wrong result that nothing else would show.

lost_retries  A `Retry` or a `Continue` has had no effect, and the job would complete with its work undone.
open_writes   A step would be stored although its database writes can still roll back.
moved_items   The items of a loop have moved to other steps, and one would get the result of another.

Add no rule here. For a new fault, give the program a way to say what it means.
"""
