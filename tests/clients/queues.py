"""Celery and RQ, which keep their jobs in lists. The server must immediately report that it does not support lists."""
from celery import Celery
from redis import Redis
from rq import Queue
from common import HOST, PORT, URL, finish, refused

app = Celery("tasks", broker=URL)


@app.task
def add(a, b):
    return a + b


refused("Celery", lambda: add.delay(4, 4))
refused("RQ", lambda: Queue(connection=Redis(host=HOST, port=PORT)).enqueue(max, 1, 2))
finish()
