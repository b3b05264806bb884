"""Checks that redis-py can use TLS and that it verifies the node's certificate."""
import os
import redis
from common import HOST, RUN, check, finish

PORT = int(os.environ["KV_GUARDED_PORT"])
k = f"pt:{RUN}"
value = os.urandom(100_000)  # spans several TLS records


def connect(**options):
    return redis.Redis(host=HOST, port=PORT, password="kvpass", ssl=True, **options)


def stranger():
    try:
        return connect().ping()
    except redis.ConnectionError as error:
        return str(error)


for protocol in (2, 3):
    name = f"RESP{protocol}: "
    client = connect(ssl_ca_certs="ca.crt", protocol=protocol)
    check(name + "a large value round-trips", lambda: (client.set(k, value), client.get(k)), (True, value))
    pipe = client.pipeline(transaction=False)
    for _ in range(100):
        pipe.get(k)
    check(name + "large pipelined replies arrive intact", pipe.execute, [value] * 100)
url = f"rediss://:kvpass@{HOST}:{PORT}/0?ssl_ca_certs=ca.crt"
check("from_url", lambda: redis.from_url(url).get(k), value)
check("an unknown CA is rejected", stranger, lambda text: "CERTIFICATE_VERIFY_FAILED" in str(text), slow=30)
finish()
