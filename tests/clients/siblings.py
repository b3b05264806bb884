"""Two clients update a shopping cart concurrently. The application reads both values and merges them. Then a
client reads its own writes through other nodes.
"""
import redis
from common import HOST, PORT, RUN, check, finish

nodes = [redis.Redis(host=HOST, port=PORT + number, decode_responses=True) for number in range(3)]
phone, laptop = nodes[:2]
cart = f"cart:{RUN}"


def write(client, value, context=""):
    """Replaces the values covered by the context and returns the new value's context. An empty context covers nothing.
    """
    return client.execute_command("KV.PUT", cart, value, "CONTEXT", context, "CONSISTENCY", "quorum")[0]


def read(client):
    """Returns a context and all concurrent values."""
    context, *values = client.execute_command("KV.GET", cart, "CONSISTENCY", "quorum")
    return context, values


def merge():
    """Replaces the values with a single value that contains all their items."""
    context, values = read(laptop)
    items = {item for value in values for item in value.split(",")}
    return write(laptop, ",".join(sorted(items)), context)


write(phone, "milk,eggs")
write(laptop, "milk,bread")
check("both values are kept", lambda: sorted(read(phone)[1]), ["milk,bread", "milk,eggs"])
check("GET returns one of them", lambda: phone.get(cart), lambda value: value in ("milk,bread", "milk,eggs"))
merge()
check("the merged value replaces both", lambda: read(phone)[1], ["bread,eggs,milk"])


def session():
    """Writes through one node and reads through the next. Both operations wait for only one replica (`W one`, `R one`),
    but the context makes each read wait until it sees the client's own write.
    """
    context, seen = read(phone)[0], []
    for number in range(50):
        node, other = nodes[number % 3], nodes[(number + 1) % 3]
        context = node.execute_command("KV.PUT", cart, number, "CONTEXT", context, "W", "one")[0]
        seen.append(other.execute_command("KV.WITH", "CONTEXT", context, "R", "one", "DO", "GET", cart))
    return seen


check("a client reads its own writes through any node", session, [str(number) for number in range(50)], slow=20)
finish()
