"""Checks password authentication and per-user permissions with redis-py."""
import os
import redis
from common import HOST, RUN, check, finish

PORT = int(os.environ["KV_GUARDED_PORT"])
k = f"pu:{RUN}"


def error(**options):
    try:
        return redis.Redis(host=HOST, port=PORT, **options).get(k)
    except redis.RedisError as error:
        return type(error).__name__


for protocol in (2, 3):
    name = f"RESP{protocol}: "
    admin = redis.Redis(host=HOST, port=PORT, password="kvpass", protocol=protocol, decode_responses=True)
    check(name + "password", lambda: (admin.set(k, "v"), admin.get(k)), (True, "v"))
    check(name + "acl_whoami", admin.acl_whoami, "default")
    check(name + "acl_users", admin.acl_users, ["default", "reader"])
    reader = redis.Redis(host=HOST, port=PORT, username="reader", password="reads", protocol=protocol, decode_responses=True)
    check(name + "a reader can read", lambda: reader.get(k), "v")
    check(name + "acl_whoami returns the user", reader.acl_whoami, "reader")

    def write():
        try:
            return reader.set(k, "w")
        except redis.exceptions.NoPermissionError:
            return "denied"

    check(name + "a reader cannot write", write, "denied")
    # The library retries a failed login several times with backoff.
    check(name + "a password is required", lambda: error(protocol=protocol), "AuthenticationError", slow=30)
    check(name + "wrong password", lambda: error(protocol=protocol, password="no"), "AuthenticationError", slow=30)
check("from_url", lambda: redis.from_url(f"redis://reader:reads@{HOST}:{PORT}/0").get(k), b"v")
finish()
