"""Flask-Session with Redis, configured as documented."""
from flask import Flask, session
from flask_session import Session
from redis import Redis
from common import HOST, PORT, RUN, check, finish

app = Flask(__name__)
SESSION_TYPE = "redis"
SESSION_REDIS = Redis(host=HOST, port=PORT)
SESSION_KEY_PREFIX = f"fs:{RUN}:"
app.config.from_object(__name__)
Session(app)


@app.route("/set/<value>")
def put(value):
    session["key"] = value
    return "saved"


@app.route("/get")
def get():
    return session.get("key", "nothing")


@app.route("/clear")
def clear():
    session.clear()
    return "cleared"


a, b = app.test_client(), app.test_client()
keys = lambda: list(SESSION_REDIS.scan_iter(SESSION_KEY_PREFIX + "*"))
check("set", lambda: a.get("/set/one").text, "saved")
check("get", lambda: a.get("/get").text, "one")
check("a different browser gets its own session", lambda: b.get("/get").text, "nothing")
check("change", lambda: (a.get("/set/two").text, a.get("/get").text), ("saved", "two"))
check("the session has a ttl", lambda: [SESSION_REDIS.ttl(key) > 86400 for key in keys()], lambda t: t and all(t))
check("clear", lambda: (a.get("/clear").text, a.get("/get").text), ("cleared", "nothing"))
finish()
