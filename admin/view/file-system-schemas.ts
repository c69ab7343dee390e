/** The requests and responses of the admin API's file system routes. */
import { Type } from "typebox";
import { count, noExtraProperties, share, timeMs, type View } from "./schemas.ts";

const text = Type.String();
const limit = Type.Integer({ minimum: 0, description: "0 means no limit." });

const settings = Type.Object({
  group: Type.String({ description: "The group of NFS servers that exports the file system." }),
  clients: Type.Array(text, { description: "The IP addresses and CIDR ranges that have access." }),
  isReadOnly: Type.Boolean(),
  squashesRoot: Type.Boolean({ description: "Whether user and group 0 are treated as 65534." }),
  maxBytes: limit,
  maxFiles: limit,
});
export const fileSystemChanges = Type.Partial(settings, noExtraProperties);
export const newFileSystem = Type.Object(
  { name: text, ...fileSystemChanges.properties },
  noExtraProperties,
);

const server = Type.Object({
  address: Type.String({ description: "The host:port that clients mount." }),
  host: text,
  group: text,
  isActive: Type.Boolean(),
});
export type NfsServerEntry = View<typeof server>;

const entry = Type.Object({
  name: text,
  id: text,
  pool: Type.String({ description: "The name of the data pool, or its ID if it was deleted." }),
  createdMs: timeMs,
  ...settings.properties,
  state: Type.Enum(["active", "starting", "failed", "offline", "removing"], {
    description:
      "A file system is offline while its group has no active server. It is failed after an error, until a server reopens it.",
  }),
  usage: Type.Optional(
    Type.Object(
      { bytes: count, files: count },
      { description: "Before replication. Absent if it cannot be read." },
    ),
  ),
  servers: Type.Array(server, { description: "The servers of its group, the active one first." }),
});
export const fileSystemEntry = share("FileSystem", entry);
export type FileSystemEntry = View<typeof entry>;

export const fileSystemList = Type.Object({ fileSystems: Type.Array(fileSystemEntry) });
export type FileSystemList = View<typeof fileSystemList>;
