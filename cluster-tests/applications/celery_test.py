"""Celery with MongoDB as its broker and its result backend. Broadcasts go through a capped collection."""

import subprocess
import sys
import time
from unittest import TestCase
from urllib.parse import urlsplit

from celery import Celery, chain, chord
from pymongo import MongoClient

DATABASE = "application_celery"
WORKER = "worker@test"
SOON = 60

if len(sys.argv) < 2:
    sys.exit("usage: celery_test.py URI")
uri = urlsplit(sys.argv[1])._replace(path=f"/{DATABASE}").geturl()
app = Celery("test", broker=uri, backend=uri)
app.conf.broker_transport_options = {"polling_interval": 0.05}
check = TestCase()


@app.task(name="add")
def add(one, other):
    return one + other


@app.task(name="total")
def total(numbers):
    return sum(numbers)


@app.task(name="flaky", bind=True)
def flaky(task):
    if task.request.retries < 2:
        raise task.retry(countdown=0)
    return task.request.retries


def result(promise):
    return promise.get(timeout=SOON, interval=0.05)


def run_tasks():
    check.assertEqual(result(add.delay(1, 2)), 3)
    check.assertEqual(result(chain(add.s(1, 2), add.s(3), add.s(4)).delay()), 10)
    check.assertEqual(result(chord(add.s(n, n) for n in range(10))(total.s())), 90)
    check.assertEqual(result(flaky.delay()), 2)
    with check.assertRaises(TypeError):
        result(add.delay(1, "two"))


def broadcast():
    deadline = time.monotonic() + SOON
    # Until the worker has opened its tailable cursor.
    while not (answers := app.control.ping(limit=1)):
        assert time.monotonic() < deadline, "the worker answers no broadcast"
    check.assertEqual(answers, [{WORKER: {"ok": "pong"}}])
    registered = app.control.inspect(timeout=SOON, limit=1).registered()
    check.assertEqual(registered, {WORKER: ["add", "flaky", "total"]})
    app.control.add_consumer("extra", reply=True, timeout=SOON, limit=1)
    check.assertEqual(result(add.apply_async((2, 2), queue="extra")), 4)


def main():
    with MongoClient(uri) as client:
        client.drop_database(DATABASE)
        # A tailable cursor on an empty collection ends at once, and the worker would not open another.
        check.assertEqual(app.control.ping(timeout=0.1), [])
        check.assertTrue(client[DATABASE]["messages.broadcast"].options()["capped"])
    with subprocess.Popen([sys.executable, __file__, sys.argv[1], "worker"]) as worker:
        try:
            run_tasks()
            broadcast()
            app.control.shutdown()
            check.assertEqual(worker.wait(SOON), 0)
        finally:
            worker.kill()


if sys.argv[2:] == ["worker"]:
    app.worker_main(["--quiet", "worker", "--pool=solo", f"--hostname={WORKER}", "--loglevel=critical"])
else:
    main()
