/** The responses of the admin API's volume routes. `kelp volume` prints most of the same fields. */

import { count, json, text, timeMs, type View } from "./json-schema.ts";
import { share } from "./schemas.ts";

export const rateLimitFields = json.partial({ requestsPerSecond: count, bytesPerSecond: count });

const entry = json.object({
  name: text,
  owner: json.optional(json.string({ description: "The user ID of its provisioner." })),
  size: count,
  /** The name of the data pool, or its ID if it was deleted. */
  pool: text,
  createdMs: timeMs,
  parent: json.optional(
    json.string({
      description: "The VOLUME or VOLUME@SNAPSHOT whose data it shares, even if removed.",
    }),
  ),
  origin: json.optional(
    json.string({ description: "The source it was cloned from. Never changes." }),
  ),
  snapshotCount: count,
  historyMs: json.optional(json.integer({ description: "The history period, unless it is off." })),
  rateLimit: json.optional(json.object(rateLimitFields)),
  /** "importing" also covers an interrupted import. Attached snapshots do not count. */
  state: json.enum(["available", "attached", "importing", "removing"]),
  attachedBy: json.array(text, { description: "The processes that use it or its snapshots." }),
  pendingWork: json.optional(
    json.object({ task: json.enum(["flatten", "collect"]), fraction: json.number() }),
  ),
  isPaused: json.boolean({
    description: "Whether it has pending work, but no lock holder and no job in this API process.",
  }),
  workError: json.optional(json.string({ description: "Why this API process paused the work." })),
});
export const volumeEntry = share("Volume", entry);
export type VolumeEntry = View<typeof entry>;

export const volumePage = json.object({
  volumes: json.array(volumeEntry),
  next: json.optional(json.string({ description: "Pass as `after` to get the next page." })),
});
export type VolumePage = View<typeof volumePage>;

export const volumeDetail = json.object({
  ...entry.properties,
  id: text,
  objectSize: count,
  isUnwritten: json.boolean({ description: "It has no parent, and has never stored data." }),
  isParentRemoved: json.boolean(),
  /** Oldest first. */
  snapshots: json.array(
    json.object({ name: text, size: count, createdMs: timeMs, clones: json.array(text) }),
  ),
  attachments: json.array(json.object({ label: text, snapshot: json.optional(text) })),
  /** `client` is the name under which the holder would be blocklisted. */
  lockHolder: json.optional(json.object({ label: text, client: text })),
  grants: json.array(json.object({ client: text, access: json.enum(["read", "write"]) })),
  initiators: json.array(json.object({ initiator: text, access: json.enum(["read", "write"]) })),
  target: json.string({ description: "The name of the volume's iSCSI target." }),
  activePortal: json.optional(json.string({ description: "The active iSCSI server." })),
  urls: json.array(text, { description: "The volume's URL at each running block server." }),
});
export type VolumeDetail = View<typeof volumeDetail>;

export const iscsiAccess = json.object({
  target: text,
  portals: json.array(text, { description: "Each server's host:port. Log in to them in order." }),
  lun: count,
  wwid: json.string({ description: "The device's identifier, as udev and multipath print it." }),
  username: json.string({ description: "For CHAP." }),
  secret: json.string({ description: "For CHAP." }),
});

export const volumeUsage = json.object(
  {
    totalBytes: count,
    retainedBytes: json.integer({ description: "The part of the total that only clones need." }),
    historyBytes: json.integer({ description: "The part of the total that only history needs." }),
    removedAncestors: json.array(json.object({ name: text, totalBytes: count }), {
      description: "Removed volumes whose data is kept for this clone, and possibly for others.",
    }),
    views: json.array(
      json.object({ snapshot: json.optional(text), referencedBytes: count, exclusiveBytes: count }),
      { description: "One entry per snapshot, followed by one for the volume itself." },
    ),
  },
  { description: "Approximate, before replication, and without the data of the parent." },
);
export type VolumeUsage = View<typeof volumeUsage>;
