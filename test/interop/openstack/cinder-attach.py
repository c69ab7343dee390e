"""Uses volumes through Kelp's Cinder driver and os-brick. Run it only in a guest, as root.

Usage: cinder-attach.py --config-file FILE
"""
import os
import shutil
import subprocess
from contextlib import contextmanager
from importlib.metadata import version
from unittest import TestCase

from cinder import objects

objects.register_all()

import os_brick.privileged
from cinder import context, coordination, privsep, utils
from cinder.common.config import CONF
from cinder.db import migration
from cinder.volume import configuration, volume_utils
from kelp_cinder.driver import OPTIONS, KelpDriver
from os_brick.exception import BrickException
from oslo_log import log

GIB = 1 << 30
# The zeros make qemu-img use WRITE SAME.
IMAGE = os.urandom(1 << 20) + bytes(1 << 20) + os.urandom(1 << 20)
CHANGED = os.urandom(len(IMAGE))

CONF(project="cinder")
log.setup(CONF, "cinder")
os_brick.setup(CONF)
# Root needs neither sudo nor a privsep daemon.
os_brick.privileged.default.set_client_mode(False)
privsep.sys_admin_pctxt.set_client_mode(False)
utils.get_root_helper = lambda: "env"
# Without a preexec_fn, Python uses vfork. In User-Mode Linux, a fork of this process takes seconds.
popen = subprocess.Popen.__init__
subprocess.Popen.__init__ = lambda *args, preexec_fn=None, **options: popen(*args, **options)
migration.db_sync()
coordination.COORDINATOR.start()

admin = context.get_admin_context()
volume_type = objects.VolumeType.get_by_name_or_id(admin, "__DEFAULT__")
driver = KelpDriver(configuration=configuration.Configuration(OPTIONS, "kelp"))
driver.do_setup(admin)
driver.check_for_setup_error()
uses_multipath = driver.configuration.use_multipath_for_image_xfer
host = volume_utils.brick_get_connector_properties(uses_multipath, True)
brick = volume_utils.brick_get_connector("iscsi", use_multipath=uses_multipath)


class ImageService:
    """Stands in for Glance."""

    temp_images = None

    def __init__(self):
        with open("image.raw", "wb") as file:
            file.write(IMAGE)
        subprocess.run("qemu-img convert -O qcow2 image.raw image.qcow2".split(), check=True)

    def show(self, _context, image_id):
        return {"id": image_id, "disk_format": "qcow2", "container_format": "bare"}

    def download(self, _context, _image_id, output):
        with open("image.qcow2", "rb") as file:
            shutil.copyfileobj(file, output)

    def update(self, _context, _image_id, _metadata, source, **_options):
        """Keeps the start and the size. A guest is too slow to read the whole volume."""
        self.uploaded = source.read(len(IMAGE)), source.seek(0, os.SEEK_END)


def new_volume(size):
    volume = objects.Volume(admin, size=size, volume_type_id=volume_type.id)
    volume.create()
    return volume


@utils.retry(AssertionError, retries=60, backoff_rate=1)
def wait_for_paths(name):
    """os-brick returns before multipathd has added every path."""
    paths = os.listdir(f"/sys/block/{name}/slaves")
    assert len(paths) == (2 if uses_multipath else 0), f"{name} has the paths {paths}"


@contextmanager
def attach(volume):
    """Attaches the volume as Nova does."""
    connection = driver.initialize_connection(volume, host)["data"]
    device = brick.connect_volume(connection)
    wait_for_paths(os.path.basename(os.path.realpath(device["path"])))
    with open(device["path"], "r+b") as disk:
        yield disk, connection
    brick.disconnect_volume(connection, device)
    driver.terminate_connection(volume, host)


images = ImageService()
original, clone = new_volume(1), new_volume(2)
driver.create_volume(original)
driver.copy_image_to_volume(admin, original, images, "source")
snapshot = objects.Snapshot(admin, volume_id=original.id, volume_type_id=volume_type.id)
snapshot.create()

with attach(original) as (disk, connection):
    assert disk.read(len(IMAGE)) == IMAGE, "the volume differs from its image"
    driver.create_snapshot(snapshot)
    os.pwrite(disk.fileno(), CHANGED, 0)
    os.fsync(disk)
    # Cinder creates some volumes from a copy of the record of an adopted one.
    clone.provider_location = original.name
    driver.create_cloned_volume(clone, original)
    original.size = 3
    driver.extend_volume(original, original.size)
    if uses_multipath and int(version("os-brick").split(".")[0]) >= 7:
        # This release reads from every path before it resizes, and a standby path refuses reads.
        with TestCase().assertRaisesRegex(BrickException, "All paths"):
            brick.extend_volume(connection)
        assert disk.seek(0, os.SEEK_END) == GIB, "the device changed its size"
    else:
        brick.extend_volume(connection)
        assert disk.seek(0, os.SEEK_END) == 3 * GIB, "the device did not grow"

# Deleting an unfinished copy of an adopted volume's record must keep the volume.
leftover = new_volume(1)
for each in (original, leftover):
    each.provider_location = original.name
    each.save()
driver.delete_volume(leftover)
leftover.destroy()

# Ending one of Cinder's own connections must not fence an instance on the same host.
access = driver.initialize_connection(original, host)
objects.VolumeAttachment(
    admin, volume_id=original.id, attach_status="attached", connector=host
).create()
driver.terminate_connection(original, host, force=True)
assert driver.initialize_connection(original, host) == access, "the instance lost its grant"

# That grant remains, and must not prevent a revert.
driver.revert_to_snapshot(admin, original, snapshot)
with attach(original) as (disk, _):
    # An upload on the instance's host must not remove the instance's device.
    driver.copy_volume_to_image(admin, original, images, {"id": "live", "disk_format": "raw"})
    assert images.uploaded == (IMAGE, 3 * GIB), "the image differs from the snapshot"
    assert os.listdir("/sys/class/iscsi_session") != [], "the instance lost its session"
    assert disk.read(len(IMAGE)) == IMAGE, "the volume differs from its snapshot"
    assert disk.seek(0, os.SEEK_END) == 3 * GIB, "the new attachment has the old size"
driver.delete_snapshot(snapshot)
driver.delete_volume(original)

driver.copy_volume_to_image(admin, clone, images, {"id": "copy", "disk_format": "raw"})
assert images.uploaded == (CHANGED, 2 * GIB), "the image differs from the clone"
driver.delete_volume(clone)
assert os.listdir("/sys/class/iscsi_session") == [], "a session remains"
