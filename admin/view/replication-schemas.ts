/** The admin API's view of a bucket's replication. */
import { count, json, text, type View } from "./json-schema.ts";
import { share } from "./schemas.ts";

export const replicationView = share(
  "Replication",
  json.object({
    bucket: text,
    role: json.enum(["none", "source", "replica", "retiring"], {
      description: "A replica is read-only, as is a source that is retiring in a failback.",
    }),
    term: json.integer({ minimum: 0, description: "The number of failovers and failbacks." }),
    target: json.optional(json.string({ description: "REMOTE/BUCKET" })),
    rules: json.array(json.string({ description: "The objects that an enabled rule selects." })),
    copiesDeleteMarkers: json.boolean(),
    pendingVersions: json.integer({ minimum: 0, description: "Includes the failed versions." }),
    pendingBytes: count,
    failedVersions: count,
    isCounting: json.boolean({ description: "More versions may be pending than are counted." }),
    lagMs: json.optional(
      json.integer({ minimum: 0, description: "The age of the oldest unsent change." }),
    ),
    problem: json.optional(json.string({ description: "The error that stops the whole bucket." })),
    failures: json.array(json.object({ key: text, error: text })),
  }),
);
export type ReplicationView = View<typeof replicationView>;
