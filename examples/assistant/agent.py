"""An agent that continues after a crash."""

from provider import complete

from leaseforge import PermanentFailure, Steps, current_context, task


def search(query: str) -> str:
    print("searching for", query)
    return f"3 pages about {query}"


@task
def apologise(question: str) -> None:
    failure = current_context().failure
    print("no answer to", question, "because of", failure and failure.reason)


@task(on_failure=apologise)
def research(question: str) -> str:
    steps = Steps()
    transcript = f"Research: {question}"
    for turn in range(20):
        reply = steps.call(f"model {turn}", complete.job(transcript))
        if not reply.startswith("search "):
            return reply
        found = steps.run(f"tool {turn}", search, reply.removeprefix("search "))
        transcript += f"\n{reply}\nFound: {found}"
    raise PermanentFailure("no answer after 20 turns")
