"""Creates Cinder's database, and runs its API, scheduler and volume services.

Usage: cinder-server.py [--in-guest] --config-file FILE

The services share a process, so that oslo.messaging's in-memory transport can replace RabbitMQ.
--in-guest adds the backup service, and lets the services attach volumes. Use it only in a guest, as root.
"""
import eventlet

eventlet.monkey_patch()

import sqlite3
import subprocess

from cinder import objects

objects.register_all()

import os_brick.privileged
from cinder import privsep, rpc, service, utils
from cinder.common.config import CONF
from cinder.db import migration
from oslo_config import cfg
from oslo_log import log
from oslo_messaging._drivers.impl_fake import FakeIncomingMessage
from oslo_serialization import jsonutils

send_reply = FakeIncomingMessage.reply


def send_serialized_reply(message, reply=None, failure=None):
    """Cinder's API expects plain data, which every other transport delivers."""
    send_reply(message, jsonutils.loads(jsonutils.dumps(reply)), failure)


def prepare_attachments():
    os_brick.setup(CONF)
    # Root needs neither sudo nor a privsep daemon.
    os_brick.privileged.default.set_client_mode(False)
    privsep.sys_admin_pctxt.set_client_mode(False)
    utils.get_root_helper = lambda: "env"
    # Without a preexec_fn, Python uses vfork. In User-Mode Linux, a fork of this process takes seconds.
    popen = subprocess.Popen.__init__
    subprocess.Popen.__init__ = lambda *args, preexec_fn=None, **options: popen(*args, **options)


FakeIncomingMessage.reply = send_serialized_reply

CONF.register_cli_opt(cfg.BoolOpt("in-guest"))
CONF(project="cinder")
log.setup(CONF, "cinder")
if CONF.in_guest:
    prepare_attachments()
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
if CONF.in_guest:
    service.Service.create(binary="cinder-backup", service_name="backup", coordination=True).start()
service.Service.create(binary="cinder-scheduler").start()
service.WSGIService("osapi_volume").start()
print("listening", flush=True)
eventlet.Event().wait()
