"""Creates Cinder's database, and runs its API, scheduler and volume services.

Usage: cinder-server.py --config-file FILE

The services share a process, so that oslo.messaging's in-memory transport can replace RabbitMQ.
"""
import eventlet

eventlet.monkey_patch()

import sqlite3

from cinder import objects

objects.register_all()

from cinder import rpc, service
from cinder.common.config import CONF
from cinder.db import migration
from oslo_log import log
from oslo_messaging._drivers.impl_fake import FakeIncomingMessage
from oslo_serialization import jsonutils

send_reply = FakeIncomingMessage.reply


def send_serialized_reply(message, reply=None, failure=None):
    """Cinder's API expects plain data, which every other transport delivers."""
    send_reply(message, jsonutils.loads(jsonutils.dumps(reply)), failure)


FakeIncomingMessage.reply = send_serialized_reply

CONF(project="cinder")
log.setup(CONF, "cinder")
database = sqlite3.connect(CONF.database.connection.removeprefix("sqlite:///"))
database.execute("PRAGMA journal_mode = WAL")
database.close()
migration.db_sync()
rpc.init(CONF)

for name in CONF.enabled_backends:
    backend = service.Service.create(
        host=f"{CONF.host}@{name}", service_name=name, binary="cinder-volume", coordination=True
    )
    backend.start()
    assert backend.manager.is_working(), f"back end {name} failed to start"
service.Service.create(binary="cinder-scheduler").start()
service.WSGIService("osapi_volume").start()
print("listening", flush=True)
eventlet.Event().wait()
