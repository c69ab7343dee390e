/** The requests and responses of the admin API's file system routes. */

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

const entry = json.object({
  name: text,
  id: text,
  pool: json.string({ description: "The name of the data pool, or its ID if it was deleted." }),
  createdMs: timeMs,
  ...settings.properties,
  state: json.enum(["active", "starting", "failed", "offline", "removing"], {
    description:
      "A file system is offline while its group has no active server. It is failed after an error, until a server reopens it.",
  }),
  usage: json.optional(
    json.object(
      { bytes: count, files: count },
      { description: "Before replication. Absent if it cannot be read." },
    ),
  ),
  mountAddress: json.optional(
    json.string({
      description: "The host:port that follows a failover, if there is a floating address.",
    }),
  ),
  servers: json.array(server, { description: "The servers of its group, the active one first." }),
});
export const fileSystemEntry = share("FileSystem", entry);
export type FileSystemEntry = View<typeof entry>;

export const fileSystemList = json.object({ fileSystems: json.array(fileSystemEntry) });
export type FileSystemList = View<typeof fileSystemList>;
