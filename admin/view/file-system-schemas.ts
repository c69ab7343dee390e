/** The requests and responses of the admin API's file system routes. */

import { CLIENT_STATUSES } from "../../fs/state/types.ts";
import { count, json, text, timeMs, type View } from "./json-schema.ts";
import { share } from "./schemas.ts";

const limit = json.integer({ minimum: 0, description: "0 means no limit." });

const settings = json.object({
  group: json.string({ description: "The group of NFS servers that exports the file system." }),
  clients: json.array(text, { description: "The IP addresses and CIDR ranges that have access." }),
  isReadOnly: json.boolean(),
  squashesRoot: json.boolean({ description: "Whether user and group 0 are treated as 65534." }),
  requiresPrivilegedPort: json.boolean({ description: "Whether source ports must be below 1024." }),
  trustsLoopback: json.boolean({
    description: "Exempts connections over loopback from root squashing and the port check.",
  }),
  maxBytes: limit,
  maxFiles: limit,
});
export const fileSystemChanges = json.partial(settings.properties);

const server = json.object({
  address: json.string({ description: "The host:port that clients mount." }),
  host: text,
  group: text,
  isActive: json.boolean(),
});
export type NfsServerEntry = View<typeof server>;

const snapshotBytes = json.integer({ description: "Data that only snapshots use, if any exist." });

const entry = json.object({
  name: text,
  id: text,
  owner: json.optional(json.string({ description: "The user ID of its provisioner." })),
  origin: json.optional(json.string({ description: "The NAME@SNAPSHOT of a clone's source." })),
  isCloning: json.optional(json.boolean({ description: "Set until a clone has all its files." })),
  pool: json.string({
    description: "The pool for its bulk data. A deleted pool is named by its ID.",
  }),
  erasureCoded: json.optional(
    json.array(json.object({ pool: text, profile: text, bytes: count }), {
      description: "The data in each erasure-coded pool, without parity. The rest is replicated.",
    }),
  ),
  convertedPercent: json.optional(
    json.integer({
      description: "The percentage of the data that is in `pool`, during a conversion.",
    }),
  ),
  createdMs: timeMs,
  historyMs: json.optional(json.integer({ description: "The history period, if it has one." })),
  ...settings.properties,
  grants: json.array(json.object({ host: text, addresses: json.array(text) }), {
    description: "The hosts that have access in addition to `clients`.",
  }),
  state: json.enum(["active", "starting", "failed", "offline", "cloning", "removing"], {
    description:
      "A file system is offline while its group has no active server. It is failed after an error, until a server reopens it.",
  }),
  usage: json.optional(
    json.object(
      { bytes: count, files: count, snapshotBytes: json.optional(snapshotBytes) },
      { description: "Before replication. Absent if it cannot be read." },
    ),
  ),
  mountAddress: json.optional(
    json.string({
      description: "The host:port that follows a failover, if there is a floating address.",
    }),
  ),
  floatingAddress: json.optional(
    json.string({ description: "Like `mountAddress`, but always with an IP address." }),
  ),
  servers: json.array(server, { description: "The servers of its group, the active one first." }),
});
export const fileSystemEntry = share("FileSystem", entry);
export type FileSystemEntry = View<typeof entry>;

export const fileSystemList = json.object({
  fileSystems: json.array(fileSystemEntry),
  next: json.optional(json.string({ description: "Pass as `after` to get the next page." })),
});

export const snapshotEntry = json.object({
  name: text,
  createdMs: timeMs,
  bytes: count,
  files: count,
});
export type SnapshotEntry = View<typeof snapshotEntry>;

const listedFile = json.object({
  name: json.string({ description: "Backslashes and unprintable bytes are written as `\\xNN`." }),
  type: json.string({ description: "file, directory, symlink, a special type, or damaged." }),
  ...json.partial({ bytes: count, modifiedMs: json.integer() }),
});
export type ListedFile = View<typeof listedFile>;

const { next } = fileSystemList.properties;
export const directoryPage = json.object({ files: json.array(listedFile), next });

const lock = json.object({
  fileSystem: text,
  inode: count,
  path: json.optional(
    json.string({
      description: "Absent if a short search does not find the file, and for the role read-only.",
    }),
  ),
  type: json.enum(["read", "write"]),
  start: json.string({ description: "The offset of the first byte, as a 64-bit decimal number." }),
  end: json.optional(
    json.string({ description: "The offset of the last byte. Absent if the lock has no end." }),
  ),
});

const client = json.object({
  id: text,
  name: json.string({ description: "Chosen by the client, and not verified." }),
  address: text,
  group: text,
  status: json.enum(CLIENT_STATUSES),
  idleMs: json.integer({ description: "The time since the last lease renewal." }),
  fileSystems: json.array(text, {
    description: "Up to 8 in which it has recently had open files.",
  }),
  openCount: count,
  lockCount: count,
  locks: json.array(lock, { description: "May be fewer than lockCount." }),
});
export const nfsClientEntry = share("NfsClient", client);
export type NfsClientEntry = View<typeof client>;

export const nfsClientList = json.object({
  clients: json.array(nfsClientEntry),
  total: json.integer({ description: "Includes the clients beyond the limit of a listing." }),
  problems: json.array(text, { description: "One for each group whose clients are unknown." }),
});
export type NfsClientList = View<typeof nfsClientList>;
