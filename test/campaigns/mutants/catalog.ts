import { ACCESS_MUTANTS } from "./catalog/access.ts";
import { ADDRESS_MUTANTS } from "./catalog/address.ts";
import { ADMIN_MUTANTS } from "./catalog/admin.ts";
import { ADMISSION_MUTANTS } from "./catalog/admission.ts";
import { ALERT_MUTANTS } from "./catalog/alerts.ts";
import { APPLY_MUTANTS } from "./catalog/apply.ts";
import { AUTH_MUTANTS } from "./catalog/auth.ts";
import { BACKUP_EXTRACT_MUTANTS } from "./catalog/backup-extract.ts";
import { BACKUP_OBJECT_MUTANTS } from "./catalog/backup-objects.ts";
import { BACKUP_REPLICA_MUTANTS } from "./catalog/backup-replica.ts";
import { BACKUP_RUN_MUTANTS } from "./catalog/backup-run.ts";
import { BACKUP_TREES_MUTANTS } from "./catalog/backup-trees.ts";
import { BACKUP_VAULT_MUTANTS } from "./catalog/backup-vault.ts";
import { BACKUP_MUTANTS } from "./catalog/backups.ts";
import { BUCKET_INDEX_MUTANTS } from "./catalog/bucket-index.ts";
import { BUFFER_MUTANTS } from "./catalog/buffers.ts";
import { CHECKSUMMED_STORE_MUTANTS } from "./catalog/checksummed-store.ts";
import { COLLECTOR_MUTANTS } from "./catalog/collector.ts";
import { CONTROLLER_MUTANTS } from "./catalog/controller.ts";
import { COPY_MUTANTS } from "./catalog/copies.ts";
import { CREDENTIAL_MUTANTS } from "./catalog/credentials.ts";
import { CSI_MUTANTS } from "./catalog/csi.ts";
import { DEVICE_MUTANTS } from "./catalog/devices.ts";
import { DISK_MUTANTS } from "./catalog/disk.ts";
import { DISK_REPLACEMENT_MUTANTS } from "./catalog/disk-replacement.ts";
import { ENCRYPTION_MUTANTS } from "./catalog/encryption.ts";
import { ENDPOINT_MUTANTS } from "./catalog/endpoint.ts";
import { ERASURE_MUTANTS } from "./catalog/erasure.ts";
import { EXPOSURE_MUTANTS } from "./catalog/exposure.ts";
import { FEATURE_MUTANTS } from "./catalog/features.ts";
import { FILE_DATA_MUTANTS } from "./catalog/file-data.ts";
import { FILE_SYSTEM_MUTANTS } from "./catalog/file-systems.ts";
import { FORK_MUTANTS } from "./catalog/forks.ts";
import { FS_CONVERSION_MUTANTS } from "./catalog/fs-conversion.ts";
import { FS_FORK_MUTANTS } from "./catalog/fs-forks.ts";
import { FS_SNAPSHOT_MUTANTS } from "./catalog/fs-snapshots.ts";
import { GROWTH_MUTANTS } from "./catalog/growth.ts";
import { HISTORY_ACCESS_MUTANTS } from "./catalog/history-access.ts";
import { BUCKET_HISTORY_MUTANTS } from "./catalog/history-buckets.ts";
import { FILE_HISTORY_MUTANTS } from "./catalog/history-files.ts";
import { HISTORY_SPACE_MUTANTS } from "./catalog/history-space.ts";
import { VOLUME_HISTORY_MUTANTS } from "./catalog/history-volume.ts";
import { HOST_MOVE_MUTANTS } from "./catalog/host-moves.ts";
import { IDENTITY_MUTANTS } from "./catalog/identity.ts";
import { IDLE_MUTANTS } from "./catalog/idle.ts";
import { INPUT_MUTANTS } from "./catalog/input.ts";
import { ISCSI_MUTANTS } from "./catalog/iscsi.ts";
import { JOIN_MUTANTS } from "./catalog/join.ts";
import { JOURNAL_MUTANTS } from "./catalog/journal.ts";
import { KEY_ROTATION_MUTANTS } from "./catalog/key-rotation.ts";
import { LISTING_MUTANTS } from "./catalog/listing.ts";
import { LOAD_MUTANTS } from "./catalog/load.ts";
import { LOSS_MUTANTS } from "./catalog/losses.ts";
import { MEMBERSHIP_MUTANTS } from "./catalog/membership.ts";
import { MOVE_MUTANTS } from "./catalog/moves.ts";
import { NBD_MUTANTS } from "./catalog/nbd.ts";
import { NFS_MUTANTS } from "./catalog/nfs.ts";
import { NFS_STATE_MUTANTS } from "./catalog/nfs-state.ts";
import { NFS_WRITE_MUTANTS } from "./catalog/nfs-writes.ts";
import { NOTIFICATION_MUTANTS } from "./catalog/notifications.ts";
import { OBJECT_LOCK_MUTANTS } from "./catalog/object-lock.ts";
import { OLD_STORE_MUTANTS } from "./catalog/old-stores.ts";
import { OMAP_COPY_MUTANTS } from "./catalog/omap-copy.ts";
import { OPERATOR_MUTANTS } from "./catalog/operator.ts";
import { PATH_MUTANTS } from "./catalog/paths.ts";
import { PAXOS_MUTANTS } from "./catalog/paxos.ts";
import { PEERING_MUTANTS } from "./catalog/peering.ts";
import { PLAN_MUTANTS } from "./catalog/plans.ts";
import { PLAYGROUND_MUTANTS } from "./catalog/playground.ts";
import { REACHABILITY_MUTANTS } from "./catalog/reachability.ts";
import { READ_MUTANTS } from "./catalog/reads.ts";
import { RECLAIM_MUTANTS } from "./catalog/reclaim.ts";
import { RECOVERY_MUTANTS } from "./catalog/recovery.ts";
import { REPLICATION_MUTANTS } from "./catalog/replication.ts";
import { REPLICATOR_MUTANTS } from "./catalog/replicator.ts";
import { RESERVATION_MUTANTS } from "./catalog/reservations.ts";
import { RETRY_MUTANTS } from "./catalog/retries.ts";
import { REVOCATION_MUTANTS } from "./catalog/revocation.ts";
import { S3_DAMAGE_MUTANTS } from "./catalog/s3-damage.ts";
import { S3_IMPORT_MUTANTS } from "./catalog/s3-import.ts";
import { SCRUB_MUTANTS } from "./catalog/scrub.ts";
import { SHARING_MUTANTS } from "./catalog/sharing.ts";
import { SITE_MUTANTS } from "./catalog/sites.ts";
import { SPACE_MUTANTS } from "./catalog/space.ts";
import { SPLITTING_MUTANTS } from "./catalog/splitting.ts";
import { STRIPE_MUTANTS } from "./catalog/stripes.ts";
import { SWIFT_MUTANTS } from "./catalog/swift.ts";
import { SYNC_MUTANTS } from "./catalog/syncs.ts";
import { TEST_SERVER_MUTANTS } from "./catalog/test-servers.ts";
import { TRANSFER_MUTANTS } from "./catalog/transfer.ts";
import { TRANSITION_MUTANTS } from "./catalog/transitions.ts";
import { VOLUME_MUTANTS } from "./catalog/volumes.ts";
import { WORKER_MUTANTS } from "./catalog/workers.ts";
import { WRITE_BUFFER_MUTANTS } from "./catalog/write-buffer.ts";
import { ZOOKEEPER_MUTANTS } from "./catalog/zookeeper.ts";
import type { Mutant } from "./mutant.ts";

export const MUTANTS: readonly Mutant[] = [
  ...ACCESS_MUTANTS,
  ...ADDRESS_MUTANTS,
  ...HOST_MOVE_MUTANTS,
  ...ADMIN_MUTANTS,
  ...BACKUP_OBJECT_MUTANTS,
  ...DEVICE_MUTANTS,
  ...HISTORY_ACCESS_MUTANTS,
  ...IDENTITY_MUTANTS,
  ...AUTH_MUTANTS,
  ...JOIN_MUTANTS,
  ...MOVE_MUTANTS,
  ...ENDPOINT_MUTANTS,
  ...DISK_REPLACEMENT_MUTANTS,
  ...EXPOSURE_MUTANTS,
  ...KEY_ROTATION_MUTANTS,
  ...NBD_MUTANTS,
  ...ISCSI_MUTANTS,
  ...NFS_MUTANTS,
  ...NFS_STATE_MUTANTS,
  ...NFS_WRITE_MUTANTS,
  ...BUCKET_INDEX_MUTANTS,
  ...BUCKET_HISTORY_MUTANTS,
  ...COLLECTOR_MUTANTS,
  ...COPY_MUTANTS,
  ...RESERVATION_MUTANTS,
  ...RETRY_MUTANTS,
  ...REVOCATION_MUTANTS,
  ...TRANSITION_MUTANTS,
  ...PLAN_MUTANTS,
  ...PLAYGROUND_MUTANTS,
  ...STRIPE_MUTANTS,
  ...OMAP_COPY_MUTANTS,
  ...READ_MUTANTS,
  ...SCRUB_MUTANTS,
  ...S3_DAMAGE_MUTANTS,
  ...HISTORY_SPACE_MUTANTS,
  ...OBJECT_LOCK_MUTANTS,
  ...ADMISSION_MUTANTS,
  ...WORKER_MUTANTS,
  ...CONTROLLER_MUTANTS,
  ...CREDENTIAL_MUTANTS,
  ...CSI_MUTANTS,
  ...DISK_MUTANTS,
  ...ENCRYPTION_MUTANTS,
  ...ERASURE_MUTANTS,
  ...FEATURE_MUTANTS,
  ...GROWTH_MUTANTS,
  ...IDLE_MUTANTS,
  ...INPUT_MUTANTS,
  ...JOURNAL_MUTANTS,
  ...PAXOS_MUTANTS,
  ...MEMBERSHIP_MUTANTS,
  ...NOTIFICATION_MUTANTS,
  ...ALERT_MUTANTS,
  ...APPLY_MUTANTS,
  ...S3_IMPORT_MUTANTS,
  ...BACKUP_REPLICA_MUTANTS,
  ...OPERATOR_MUTANTS,
  ...PEERING_MUTANTS,
  ...SPACE_MUTANTS,
  ...SPLITTING_MUTANTS,
  ...REACHABILITY_MUTANTS,
  ...RECLAIM_MUTANTS,
  ...RECOVERY_MUTANTS,
  ...REPLICATION_MUTANTS,
  ...CHECKSUMMED_STORE_MUTANTS,
  ...BUFFER_MUTANTS,
  ...SHARING_MUTANTS,
  ...SITE_MUTANTS,
  ...REPLICATOR_MUTANTS,
  ...SWIFT_MUTANTS,
  ...SYNC_MUTANTS,
  ...OLD_STORE_MUTANTS,
  ...TEST_SERVER_MUTANTS,
  ...TRANSFER_MUTANTS,
  ...BACKUP_RUN_MUTANTS,
  ...LISTING_MUTANTS,
  ...LOAD_MUTANTS,
  ...LOSS_MUTANTS,
  ...BACKUP_MUTANTS,
  ...BACKUP_TREES_MUTANTS,
  ...BACKUP_EXTRACT_MUTANTS,
  ...BACKUP_VAULT_MUTANTS,
  ...FORK_MUTANTS,
  ...VOLUME_MUTANTS,
  ...VOLUME_HISTORY_MUTANTS,
  ...PATH_MUTANTS,
  ...FILE_DATA_MUTANTS,
  ...WRITE_BUFFER_MUTANTS,
  ...FILE_SYSTEM_MUTANTS,
  ...FS_CONVERSION_MUTANTS,
  ...FS_FORK_MUTANTS,
  ...FS_SNAPSHOT_MUTANTS,
  ...FILE_HISTORY_MUTANTS,
  ...ZOOKEEPER_MUTANTS,
];
