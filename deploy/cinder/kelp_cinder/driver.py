"""Maps Cinder's volumes and snapshots to Kelp's, and its attachments to iSCSI grants.

The driver keeps no state. Cinder's base class copies images through an attachment.
"""

import math
from contextlib import suppress

from cinder import context as cinder_context
from cinder import coordination, exception, interface, objects
from cinder.volume import configuration, driver
from oslo_config import cfg
from oslo_utils import units

from kelp_cinder import VERSION
from kelp_cinder.client import Busy, Client, NotFound

OPTIONS = [
    cfg.ListOpt("kelp_api_urls", help="URLs of the admin API, such as https://kelp1:9080."),
    cfg.StrOpt("kelp_access_key", help="ID of a provisioner's API key."),
    cfg.StrOpt("kelp_secret_key", secret=True, help="Secret of the API key."),
    cfg.StrOpt("kelp_ca_file", help="CA certificates for the admin API, if it has a private CA."),
    cfg.StrOpt("kelp_pool", default="volumes", help="Pool for new volumes."),
]
cfg.CONF.register_opts(OPTIONS, group=configuration.SHARED_CONF_GROUP)


@interface.volumedriver
class KelpDriver(driver.ISCSIDriver):
    """Serves Kelp volumes over iSCSI."""

    VERSION = VERSION

    def __init__(self, *args, **kwargs):
        super().__init__(*args, **kwargs)
        self.configuration.append_config_values(OPTIONS)
        self._client = None

    @staticmethod
    def get_driver_options():
        return OPTIONS

    def do_setup(self, context):
        config = self.configuration
        for option in ("kelp_access_key", "kelp_secret_key"):
            if not config.safe_get(option):
                raise exception.InvalidConfigurationValue(option=option, value="")
        self._client = Client(
            config.kelp_api_urls,
            config.kelp_access_key,
            config.kelp_secret_key,
            config.kelp_ca_file,
        )

    def check_for_setup_error(self):
        # An admin's key could create volumes, but no provisioner could attach them.
        user = self._client.request("GET", "session")["user"]
        if user["role"] != "provisioner":
            raise exception.InvalidInput(
                reason=f"kelp_access_key has the role {user['role']}; use a provisioner's API key"
            )
        self._update_volume_stats()

    def _update_volume_stats(self):
        config = self.configuration
        capacity = self._client.request("GET", "capacity", query={"pool": config.kelp_pool})
        self._stats = {
            "volume_backend_name": config.safe_get("volume_backend_name") or "kelp",
            "vendor_name": "Kelp",
            "driver_version": VERSION,
            "storage_protocol": "iSCSI",
            "location_info": self._location,
            "total_capacity_gb": round(capacity["totalBytes"] / units.Gi, 2),
            "free_capacity_gb": round(capacity["availableBytes"] / units.Gi, 2),
            "reserved_percentage": config.reserved_percentage,
            "max_over_subscription_ratio": config.max_over_subscription_ratio,
            "thin_provisioning_support": True,
            "thick_provisioning_support": False,
            "multiattach": True,
            "online_extend_support": True,
            "shared_targets": False,
            "sparse_copy_volume": True,
        }

    @property
    def _location(self):
        """Back ends with the same location can serve each other's volumes."""
        config = self.configuration
        return " ".join([config.kelp_access_key, config.kelp_pool, *sorted(config.kelp_api_urls)])

    def _request(self, method, volume, *segments, body=None):
        return self._client.request(method, "volumes", _name_of(volume), *segments, body=body)

    # Volumes

    def create_volume(self, volume):
        self._create(volume)

    def create_cloned_volume(self, volume, src_vref):
        self._create(volume, source=_name_of(src_vref))

    def create_volume_from_snapshot(self, volume, snapshot):
        self._create(volume, source=f"{_name_of(snapshot.volume)}@{_name_of(snapshot)}")

    def _create(self, volume, **fields):
        # For a migration or an image, Cinder copies the source's record, whose location may name
        # an adopted volume.
        if volume.provider_location:
            volume.provider_location = None
            volume.save()
        body = {"size": volume.size * units.Gi, "pool": self.configuration.kelp_pool, **fields}
        self._request("PUT", volume, body=body)

    def extend_volume(self, volume, new_size):
        self._request("PATCH", volume, body={"size": int(new_size) * units.Gi})

    def delete_volume(self, volume):
        # A copied record still names its source if the creation failed before `_create`.
        if _shares_location(volume):
            return
        try:
            with suppress(NotFound):
                self._request("DELETE", volume)
        except Busy as error:
            raise exception.VolumeIsBusy(volume_name=_name_of(volume)) from error

    def copy_volume_to_image(self, context, volume, image_service, image_meta):
        if not _list_attachments(volume):
            return super().copy_volume_to_image(context, volume, image_service, image_meta)
        # On the instance's host, os-brick would share the instance's device and then remove it.
        # A clone also gives the image the data of one instant.
        clone = self._create_temp_cloned_volume(context, volume)
        try:
            clone.glance_metadata = volume.glance_metadata
            return super().copy_volume_to_image(context, clone, image_service, image_meta)
        finally:
            self.delete_volume(clone)
            clone.destroy()

    def retype(self, context, volume, new_type, diff, host):
        # No extra spec affects a Kelp volume. Another back end needs a migration.
        return host["host"] == volume.host, None

    def migrate_volume(self, context, volume, host):
        # For any other destination, Cinder copies the data.
        return host["capabilities"].get("location_info") == self._location, None

    # Snapshots

    def create_snapshot(self, snapshot):
        self._request("PUT", snapshot.volume, "snapshots", _name_of(snapshot), body={})

    def delete_snapshot(self, snapshot):
        try:
            with suppress(NotFound):
                self._request("DELETE", snapshot.volume, "snapshots", _name_of(snapshot))
        except Busy as error:
            raise exception.SnapshotIsBusy(snapshot_name=_name_of(snapshot)) from error

    def revert_to_snapshot(self, context, volume, snapshot):
        # Cinder reverts only detached volumes, and a leftover grant would prevent the rollback.
        self.terminate_connection(volume, None)
        reverted = self._request("POST", volume, "snapshots", _name_of(snapshot), "rollback")
        # A rollback also restores the snapshot's size, but Cinder keeps the volume's.
        if reverted["size"] < volume.size * units.Gi:
            self.extend_volume(volume, volume.size)

    def snapshot_revert_use_temp_snapshot(self):
        # A rollback is atomic, so Cinder needs no snapshot to recover from a failed one.
        return False

    # Attachments

    @coordination.synchronized("kelp-grants-{volume.id}")
    def initialize_connection(self, volume, connector, **kwargs):
        # The grant is not exclusive, because both hosts attach during a live migration. It allows
        # writes, because all attachments on a host share it. Nova enforces read-only ones.
        access = self._request("PUT", volume, "initiators", connector["initiator"], body={})
        portals = access["portals"]
        data = {
            "volume_id": volume.id,
            "target_discovered": False,
            # Without multipath, os-brick uses the first portal that responds, the active one.
            "target_portal": portals[0],
            "target_iqn": access["target"],
            "target_lun": access["lun"],
            "target_portals": portals,
            "target_iqns": [access["target"]] * len(portals),
            "target_luns": [access["lun"]] * len(portals),
            "auth_method": "CHAP",
            "auth_username": access["username"],
            "auth_password": access["secret"],
            "discard": True,
        }
        return {"driver_volume_type": "iscsi", "data": data}

    @coordination.synchronized("kelp-grants-{volume.id}")
    def terminate_connection(self, volume, connector, force=False, **kwargs):
        """Fences the host, or all hosts if `connector` is None. Returns whether it keeps access."""
        with suppress(NotFound):
            if connector is None:
                grants = self._request("GET", volume)["initiators"]
                initiators = [grant["initiator"] for grant in grants]
            else:
                self.validate_connector(connector)
                # An attachment that is being deleted still has its record. Cinder's own
                # connections, such as for an image copy, have none, and end with `force`.
                if _count_attachments(volume, connector["initiator"]) > (0 if force else 1):
                    return True
                initiators = [connector["initiator"]]
            for initiator in initiators:
                self._request("DELETE", volume, "initiators", initiator)
        return False

    def create_export(self, context, volume, connector):
        """Every volume already has a target."""

    def ensure_export(self, context, volume):
        """Kelp stores the grants, so a restart of Cinder loses none."""

    def remove_export(self, context, volume):
        """A target without grants accepts no login."""

    # Existing volumes and snapshots keep their names, which Cinder stores in provider_location.

    def manage_existing_get_size(self, volume, existing_ref):
        managed = objects.VolumeList.get_all(cinder_context.get_admin_context())
        name = _check_reference(existing_ref, managed)
        try:
            return _size_gib(self._client.request("GET", "volumes", name))
        except NotFound as error:
            raise _invalid_reference(existing_ref, "not found; see kelp user assign") from error

    def manage_existing(self, volume, existing_ref):
        name = existing_ref["source-name"]
        size_gib = self.manage_existing_get_size(volume, existing_ref)
        self._client.request("PATCH", "volumes", name, body={"size": size_gib * units.Gi})
        return {"provider_location": name}

    def manage_existing_snapshot_get_size(self, snapshot, existing_ref):
        context = cinder_context.get_admin_context()
        managed = objects.SnapshotList.get_all_for_volume(context, snapshot.volume_id)
        name = _check_reference(existing_ref, managed)
        for each in self._request("GET", snapshot.volume)["snapshots"]:
            if each["name"] == name:
                return _size_gib(each)
        raise _invalid_reference(existing_ref, "the volume has no such snapshot")

    def manage_existing_snapshot(self, snapshot, existing_ref):
        return {"provider_location": existing_ref["source-name"]}

    def unmanage(self, volume):
        """The volume stays with the provisioner."""

    def unmanage_snapshot(self, snapshot):
        """The snapshot stays until its volume is deleted."""


def _name_of(resource):
    return resource.provider_location or resource.name


def _shares_location(volume):
    if not volume.provider_location:
        return False
    filters = {"provider_location": volume.provider_location}
    records = objects.VolumeList.get_all(cinder_context.get_admin_context(), filters=filters)
    return any(each.id != volume.id for each in records)


def _size_gib(entry):
    return math.ceil(entry["size"] / units.Gi)


def _list_attachments(volume):
    # The list in `volume` dates from the API request, and may be stale.
    context = cinder_context.get_admin_context()
    return objects.VolumeAttachmentList.get_all_by_volume_id(context, volume.id)


def _count_attachments(volume, initiator):
    attachments = _list_attachments(volume)
    names = [(each.connector or {}).get("initiator", "").lower() for each in attachments]
    return names.count(initiator.lower())


def _check_reference(existing_ref, managed):
    """Returns the name, unless one of the `managed` volumes or snapshots has it."""
    name = existing_ref.get("source-name")
    if not name:
        raise _invalid_reference(existing_ref, "specify source-name")
    if name in map(_name_of, managed):
        raise _invalid_reference(existing_ref, "Cinder already manages it")
    return name


def _invalid_reference(existing_ref, reason):
    return exception.ManageExistingInvalidReference(existing_ref=existing_ref, reason=reason)
