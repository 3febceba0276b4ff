"""Tasks of the small shop that `leaseforge dev` runs as its demo. They only pretend to call other services.

All names start with `shop`, so that they cannot meet the tasks and queues of a real application.
"""

import asyncio
import random
from datetime import timedelta
from typing import Any

import msgspec

from leaseforge import AsyncSteps, Context, task

FAULTY_BANK = "northbank"
_CARRIERS = ("road", "rail", "sea", "air")
_REPLY = (
    "Dear {customer},\n\nthank you for asking about order {order}. We have received your payment of {amount} EUR, and "
    "our warehouse in Hamburg is packing the goods now. The courier collects them this afternoon, so they should "
    "reach you within two working days. You will get the tracking number by mail.\n\nIf anything is missing or "
    "damaged, reply to this message within 30 days, and we will replace it.\n\nKind regards\nThe shop"
)


class Order(msgspec.Struct):
    """An order, and the card that pays for it."""

    order: int
    customer: str
    amount: str
    bank: str
    card_token: str


class Export(msgspec.Struct):
    """An export to a warehouse. The first attempt for an `is_unreachable` one hangs."""

    warehouse: str
    is_unreachable: bool = False


class GatewayTimeout(Exception):
    """The bank did not answer."""


@task(name="shop.place_order", queue="shop-orders", search=["order", "customer"])
async def place_order(ctx: Context, order: Order) -> None:
    """Reserves the goods, then has the card charged."""
    await _work(0.1)
    ctx.enqueue(charge_card, order)


@task(
    name="shop.charge_card",
    queue="shop-payments",
    search=["order", "customer"],
    max_attempts=2,
    retry_delay=1,
    timeout=30,
)
async def charge_card(ctx: Context, order: Order) -> str:
    """Charges the card. One bank is down until the attempts are used up, so a manual retry succeeds."""
    ctx.log(f"Charging {order.amount} EUR at {order.bank}")
    await _work(0.6)
    if order.bank == FAULTY_BANK and not ctx.job.replays:
        raise GatewayTimeout(f"{order.bank} did not answer")
    mail = {"order": order.order, "customer": order.customer}
    ctx.enqueue(send_mail, mail | {"template": "receipt"})
    if order.order % 3 == 0:
        ctx.enqueue(send_mail, mail | {"template": "review"}, delay=random.triangular(300, 3300, 1200))
    return f"charged {order.amount} EUR"


@task(name="shop.send_mail", queue="shop-mail", search=["order", "customer", "template"])
async def send_mail(_ctx: Context, _mail: dict[str, Any]) -> None:
    """Sends a mail."""
    await _work(0.2)


@task(name="shop.fulfil_large_order", queue="shop-wholesale", search=["order", "customer"], retry_delay=0.5)
async def fulfil_large_order(ctx: Context, order: Order) -> str:
    """Asks a person before it ships. A restart or a wait repeats no finished step."""
    steps = AsyncSteps(ctx)
    for item in range(1, 11):
        await steps.run(f"reserve item {item}", _work, 0.1)
    await steps.run("check credit", _check_credit, is_slow=ctx.attempt == 1)
    prices = await steps.map("compare carriers", [request_quote.job(carrier) for carrier in _CARRIERS])
    await steps.run("plan delivery", _call_service, {"pallets": 3, "price": min(prices)})
    question = f"Ship order {order.order} to {order.customer} for {order.amount} EUR?"
    if not await steps.approval("ask a manager", question, timeout=timedelta(days=2)):
        await steps.run("release stock", _call_service, {"pallets": 3})
        return "declined"
    await steps.run("charge card", _call_service, {"amount": order.amount, "card_token": order.card_token})
    await steps.map("print labels", [print_label.job(order.order, pallet) for pallet in (1, 2, 3)])
    await steps.sleep("before the invoice", timedelta(days=3))
    await steps.run("send invoice", _call_service, {"invoice": f"INV-{order.order}"})
    return "shipped"


@task(name="shop.ship_order", queue="shop-wholesale", search=["order", "customer"])
async def ship_order(ctx: Context, order: Order) -> str:
    """Waits until a courier sends the tracking number of the parcel."""
    steps = AsyncSteps(ctx)
    await steps.run("book courier", _call_service, {"courier": "DHL"})
    tracking_number = await steps.wait_for("picked up", str, timeout=timedelta(days=2))
    await steps.run("tell the customer", _call_service, {"tracking_number": tracking_number})
    return tracking_number


@task(name="shop.request_quote", queue="shop-wholesale", search=["carrier"])
async def request_quote(carrier: str) -> int:
    """Asks a carrier for its price."""
    await _work(1)
    return 200 + 90 * _CARRIERS.index(carrier)


@task(name="shop.print_label", queue="shop-wholesale", search=["order"])
async def print_label(order: int, pallet: int) -> str:
    """Prints the label of one pallet."""
    await _work(0.3)
    return f"{order}-{pallet}.pdf"


@task(name="shop.report_newsletter", queue="shop-mail")
async def report_newsletter(ctx: Context) -> str:
    """Runs when all mails of the newsletter have ended."""
    return f"{ctx.members.completed if ctx.members else 0} mails sent"


@task(
    name="shop.call_webhook",
    queue="shop-webhooks",
    search=["customer", "item"],
    key=lambda customer: customer,
)
async def call_webhook(customer: str, event: str, item: int) -> str:
    """Tells a customer's system about an event. Customers take turns."""
    await _work(0.3)
    return f"told {customer} about {event} {item}"


@task(name="shop.export_orders", queue="shop-exports", search=["warehouse"])
async def export_orders(ctx: Context, export: Export) -> None:
    """Sends the open orders to a warehouse, in ten parts."""
    for part in range(1, 11):
        await _send_part(is_lost=export.is_unreachable and ctx.attempt == 1 and part == 4)
        ctx.progress(10 * part, f"part {part} of 10")


@task(name="shop.draft_reply", queue="shop-support", search=["order", "customer"])
async def draft_reply(ctx: Context, order: Order) -> str:
    """Writes an answer to a customer word by word, as a language model does."""
    reply = _REPLY.format(customer=order.customer.title(), order=order.order, amount=order.amount)
    for word in reply.split(" "):
        await _work(0.3)
        ctx.emit(f"{word} ")
    return reply


async def _send_part(*, is_lost: bool) -> None:
    reply = asyncio.Event()
    if not is_lost:
        await _work(0.4)
        reply.set()
    await reply.wait()  # has no timeout


async def _check_credit(*, is_slow: bool) -> dict[str, str]:
    await _work(0.5)
    if is_slow:
        raise TimeoutError("the credit agency did not answer")
    return {"rating": "B", "limit": "10000.00"}


async def _call_service(reply: dict[str, Any]) -> dict[str, Any]:
    await _work(0.3)
    return reply


async def _work(seconds: float) -> None:
    await asyncio.sleep(seconds * random.uniform(0.5, 1.5))


TASKS = (
    place_order,
    charge_card,
    fulfil_large_order,
    ship_order,
    request_quote,
    print_label,
    send_mail,
    report_newsletter,
    call_webhook,
    export_orders,
    draft_reply,
)
