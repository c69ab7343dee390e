"""Creates Nova's databases, and runs its API, conductor, scheduler and compute services.

Usage: nova-server.py --config-file FILE

Run it only in a guest, as root. The services share a process, so that oslo.messaging's in-memory
transport can replace RabbitMQ.
"""
import nova.monkey_patch

import sqlite3
import subprocess
import sys
import uuid

import eventlet
from nova import objects

objects.register_all()

import nova.privsep
import os_brick.privileged
from nova import config, context, service
from nova.config import CONF
from nova.db import migration
from oslo_log import log
from oslo_messaging._drivers.impl_fake import FakeDriver
from oslo_serialization import jsonutils

send = FakeDriver._send


def send_serialized(driver, target, request_context, message, *args, **options):
    """The services expect plain data, which every other transport delivers."""
    message = jsonutils.loads(jsonutils.dumps(message))
    return send(driver, target, request_context, message, *args, **options)


def open_database(url):
    database = sqlite3.connect(url.removeprefix("sqlite:///"))
    database.execute("PRAGMA journal_mode = WAL")
    return database


def create_databases():
    migration.db_sync(database="api")
    migration.db_sync(database="main")
    open_database(CONF.api_database.connection).close()
    # Cell 0 holds the instances that could not be scheduled.
    cell0, cell1 = f"{CONF.database.connection}.cell0", CONF.database.connection
    open_database(cell1).backup(open_database(cell0))
    for number, url in enumerate([cell0, cell1]):
        objects.CellMapping(
            context.get_admin_context(),
            uuid=str(uuid.UUID(int=number)),
            name=f"cell{number}",
            transport_url=CONF.transport_url,
            database_connection=url,
        ).create()


FakeDriver._send = send_serialized
# Root needs neither sudo nor a privsep daemon.
nova.privsep.sys_admin_pctxt.set_client_mode(False)
os_brick.privileged.default.set_client_mode(False)
# Without a preexec_fn, Python uses vfork. In User-Mode Linux, a fork of this process takes seconds.
popen = subprocess.Popen.__init__
subprocess.Popen.__init__ = lambda *args, preexec_fn=None, **options: popen(*args, **options)

config.parse_args(sys.argv)
log.setup(CONF, "nova")
os_brick.setup(CONF)
create_databases()
for name in "conductor", "scheduler", "compute":
    service.Service.create(binary=f"nova-{name}").start()
objects.host_mapping.discover_hosts(context.get_admin_context())
service.WSGIService("osapi_compute").start()
print("listening", flush=True)
eventlet.Event().wait()
