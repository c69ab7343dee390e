"""Takes a full and an incremental backup with Cinder's backup driver, and restores and deletes them.

Usage: cinder-round-trip.py VOLUME_FILE --config-file FILE...

With a Keystone token in OS_TOKEN and its project in OS_PROJECT_ID, it acts for that project.
"""
import io
import os
import sys

from cinder import objects

objects.register_all()

from cinder import context, db, rpc
from cinder.common import config
from cinder.db import migration
from oslo_utils import importutils

conf = config.CONF
conf.import_opt("backup_driver", "cinder.backup.manager")
conf(sys.argv[2:], project="cinder")
rpc.init(conf)
migration.db_sync()

owner = {"user_id": "user", "project_id": os.environ.get("OS_PROJECT_ID", "project")}
request = context.RequestContext(is_admin=True, auth_token=os.environ.get("OS_TOKEN"), **owner)
driver = importutils.import_class(conf.backup_driver)(request)
driver.check_for_setup_error()
volume_type = db.volume_type_get_by_name(request, "__DEFAULT__")
volume = db.volume_create(request, {"size": 1, "volume_type_id": volume_type["id"], **owner})


def back_up(data, parent_id=None):
    backup = objects.Backup(request, volume_id=volume.id, size=1, parent_id=parent_id, **owner)
    backup.create()
    driver.backup(backup, io.BytesIO(data))
    return backup


def restore(backup):
    backup.status = "restoring"
    backup.save()
    restored = io.BytesIO()
    driver.restore(backup, volume.id, restored)
    return restored.getvalue()


with open(sys.argv[1], "rb") as file:
    original = file.read()
changed = original[:100_000] + b"changed" + original[100_007:]

full = back_up(original)
incremental = back_up(changed, full.id)
assert restore(full) == original
assert restore(incremental) == changed
for backup in [incremental, full]:
    driver.delete_backup(backup)
    print("restored and deleted", backup.object_count)
