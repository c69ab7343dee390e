/** The admin API's view of a remote: another S3 service, used for replication or backups. */
import { count, json, noExtraProperties, text, type View } from "./json-schema.ts";

export const remoteGrantView = json.object(
  {
    type: json.enum(["user", "group"]),
    name: json.string({ maxLength: 256 }),
    buckets: json.string({ description: "A bucket on the remote, or a prefix followed by `*`." }),
  },
  noExtraProperties,
);

export const remoteView = json.object({
  name: text,
  url: text,
  region: text,
  accessKey: text,
  hasCa: json.boolean(),
  grants: json.array(remoteGrantView),
  bytesPerSecond: json.optional(count),
});
export type RemoteView = View<typeof remoteView>;
