"""The librados client of ceph-side.ts. Reads one JSON call per line, and prints each result."""

import itertools
import json
import os
import random
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import rados

cluster = rados.Rados(conffile=sys.argv[1])
cluster.connect()
stopping = threading.Event()
samples = []
workers = []


def command(daemon, arguments):
    send = cluster.mgr_command if daemon == "mgr" else cluster.mon_command
    status, output, message = send(json.dumps({"format": "json", **arguments}), b"")
    if status != 0:
        raise RuntimeError(f"{arguments} failed: {message}")
    return json.loads(output.strip() or "null")


def store(objects, in_flight):
    data = os.urandom(objects["size"])
    names = (f"{objects['prefix']}{index + 1}" for index in range(objects["count"]))
    with cluster.open_ioctx("bench") as pool, ThreadPoolExecutor(in_flight) as threads:
        list(threads.map(lambda name: pool.write_full(name, data), names))


def measure(request, *arguments):
    start = time.perf_counter()
    request(*arguments)
    samples.append((1000 * time.time(), 1000 * (time.perf_counter() - start)))


def run_client(client, prefix, count, size):
    data = os.urandom(size)
    with cluster.open_ioctx("bench") as pool:
        for number in itertools.count():
            if stopping.is_set():
                return
            # Names are reused, or Ceph would recover thousands of deletes from its young PG logs.
            name = f"new-{client}-{number % 16}"
            measure(pool.write_full, name, data)
            measure(pool.read, f"{prefix}{random.randint(1, count)}", size)
            measure(pool.remove_object, name)
            measure(pool.read, f"{prefix}{random.randint(1, count)}", size)


def start_clients(objects, count):
    threads = ThreadPoolExecutor(count)
    workers.extend(threads.submit(run_client, client, **objects) for client in range(count))


def stop_clients():
    stopping.set()
    for worker in workers:
        worker.result()
    return samples


try:
    for line in sys.stdin:
        function, *parameters = json.loads(line)
        print(json.dumps(globals()[function](*parameters)), flush=True)
finally:
    stopping.set()
