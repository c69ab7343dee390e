"""Creates Keystone's database and admin user, and serves its API.

Usage: keystone-server.py CONFIG_FILE ADDRESS PORT ADMIN_PASSWORD

keystone-manage would do the same, but it imports Keystone again for each step, which takes seconds.
"""
import sqlite3
import sys
from wsgiref.simple_server import WSGIRequestHandler, make_server

from keystone import conf
from keystone.cmd import bootstrap
from keystone.common.sql import upgrades
from keystone.server import backends
from keystone.server.flask import core

config_file, address, port, password = sys.argv[1:]
# Keystone parses the command line itself.
del sys.argv[1:]


def create_database():
    # Keystone can leave a read cursor open, which would block every commit without a write-ahead log.
    database = sqlite3.connect(conf.CONF.database.connection.removeprefix("sqlite:///"))
    database.execute("PRAGMA journal_mode = WAL")
    database.close()
    upgrades.offline_sync_database_to_version()


application = core.initialize_application("public", create_database, [config_file])

# The application has loaded the back ends, and a second attempt would fail.
backends.load_backends = lambda: None
admin = bootstrap.Bootstrapper()
admin.admin_username = admin.admin_role_name = admin.project_name = "admin"
admin.admin_password = password
admin.service_name = "keystone"
admin.region_id = "RegionOne"
admin.public_url = admin.internal_url = admin.admin_url = f"http://{address}:{port}/v3"
admin.bootstrap()


class QuietHandler(WSGIRequestHandler):
    def log_message(self, *_):
        pass


server = make_server(address, int(port), application, handler_class=QuietHandler)
print("listening", flush=True)
server.serve_forever()
