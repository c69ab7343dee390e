/** The requests and responses of the admin API's volume routes. They extend those of volumes.ts. */
import { Type } from "typebox";
import { count, noExtraProperties, share, timeMs, type View } from "./schemas.ts";

const text = Type.String();
const size = Type.Integer({ minimum: 0, description: "In bytes, a multiple of 512." });

export const nameBody = Type.Object({ name: text }, noExtraProperties);
export const newVolume = Type.Object({ name: text, size }, noExtraProperties);
export const volumeResize = Type.Object(
  {
    size,
    allowShrink: Type.Optional(
      Type.Boolean({ description: "Allow a smaller size, which discards the data beyond it." }),
    ),
  },
  noExtraProperties,
);
export type VolumeResize = View<typeof volumeResize>;

const entry = Type.Object({
  name: text,
  size: count,
  pool: text,
  createdMs: timeMs,
  parent: Type.Optional(Type.String({ description: "For a clone, NAME@SNAPSHOT." })),
  snapshotCount: count,
  state: Type.Enum(["available", "attached", "importing", "removing"]),
  attachedBy: Type.Array(text, { description: "The processes that use it or its snapshots." }),
  pendingWork: Type.Optional(
    Type.Object({ task: Type.Enum(["flatten", "collect"]), fraction: Type.Number() }),
  ),
  isPaused: Type.Boolean({
    description: "Whether it has pending work, but no lock holder and no job in this API process.",
  }),
  workError: Type.Optional(Type.String({ description: "Why this API process paused the work." })),
});
export const volumeEntry = share("Volume", entry);
export type VolumeEntry = View<typeof entry>;

export const volumePage = Type.Object({
  volumes: Type.Array(volumeEntry),
  next: Type.Optional(Type.String({ description: "Pass as `after` to get the next page." })),
});
export type VolumePage = View<typeof volumePage>;

export const volumeDetail = Type.Object({
  ...entry.properties,
  id: text,
  objectSize: count,
  snapshots: Type.Array(
    Type.Object({ name: text, size: count, createdMs: timeMs, clones: Type.Array(text) }),
  ),
  attachments: Type.Array(Type.Object({ label: text, snapshot: Type.Optional(text) })),
  lockHolder: Type.Optional(Type.Object({ label: text, client: text })),
  grants: Type.Array(Type.Object({ client: text, access: Type.Enum(["read", "write"]) })),
  urls: Type.Array(text, { description: "The volume's URL at each running NBD server." }),
});
export type VolumeDetail = View<typeof volumeDetail>;

export const volumeUsage = Type.Object(
  {
    totalBytes: count,
    views: Type.Array(
      Type.Object({ snapshot: Type.Optional(text), referencedBytes: count, exclusiveBytes: count }),
      { description: "One entry per snapshot, followed by one for the volume itself." },
    ),
  },
  { description: "In whole objects, before replication, and without the data of the parent." },
);
export type VolumeUsage = View<typeof volumeUsage>;
