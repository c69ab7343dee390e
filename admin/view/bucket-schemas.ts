/** The admin API's views of buckets and their grants. */
import {
  count,
  json,
  noExtraProperties,
  optionalText,
  text,
  timeMs,
  type View,
} from "./json-schema.ts";
import { quota, share, usageView } from "./schemas.ts";

const listedFields = { tenant: text, name: text, owner: text, createdMs: timeMs };

export const bucketPageView = json.object({
  buckets: json.array(json.object(listedFields)),
  next: json.optional(json.string({ description: "Pass as `after` to get the next page." })),
});
export type BucketPage = View<typeof bucketPageView>;
export type BucketEntry = BucketPage["buckets"][number];

export const granteeFields = {
  type: json.enum(["user", "group"]),
  name: json.string({ minLength: 1, maxLength: 128 }),
};

export const grantedAccess = json.enum(["read", "write", "replicate"], {
  description:
    "Each includes read access. `replicate` lets another cluster replicate to the bucket.",
});

const grantView = json.object({
  ...granteeFields,
  access: grantedAccess,
  prefix: text,
  isOrphaned: json.boolean({ description: "The user was removed, so the grant has no effect." }),
});
export type GrantView = View<typeof grantView>;

export const corsRuleView = json.object(
  {
    id: optionalText,
    origins: json.array(json.string({ minLength: 1 })),
    methods: json.array(json.enum(["GET", "PUT", "HEAD", "POST", "DELETE"])),
    headers: json.array(text),
    exposedHeaders: json.array(text),
    maxAgeSeconds: json.optional(count),
  },
  noExtraProperties,
);
export type CorsRuleView = View<typeof corsRuleView>;

const days = (description: string) =>
  json.integer({ minimum: 1, maximum: 2 ** 31 - 1, description });

const expiryRule = json.object(
  json.partial({
    prefix: text,
    days: days("Deletes objects after this many days."),
    versionDays: days("Deletes old versions after this many days."),
    uploadDays: days("Aborts incomplete uploads after this many days."),
  }),
  noExtraProperties,
);
export type ExpiryRule = View<typeof expiryRule>;
/** Lifecycle rules that only delete, by prefix and age. S3 allows 1,000 rules. */
export const expiryRules = json.array(expiryRule, { maxItems: 1_000 });

export const tagsView = json.array(json.object({ key: text, value: text }, noExtraProperties));

const conversionView = json.object({
  state: json.enum(["running", "waiting", "incomplete", "done"]),
  startedAtMs: timeMs,
  keepsClasses: json.boolean({ description: "Each object moves to the pool of its own class." }),
  scanned: json.object({ objects: count, bytes: count }),
  failures: count,
  problem: json.optional(
    json.string({ description: "Why the conversion waits, or its first failure." }),
  ),
});
export type ConversionView = View<typeof conversionView>;

const settingsView = json.object(
  {
    grants: json.array(grantView),
    quota,
    cors: json.array(corsRuleView),
    tags: tagsView,
    storageClass: json.string({ description: "The class of new objects that request none." }),
    tempUrlKeys: json.optional(count),
    historyMs: json.optional(count),
    conversion: json.optional(conversionView),
  },
  { description: "Omitted for a caller who only has a grant." },
);
export type BucketSettingsView = View<typeof settingsView>;

export const bucketView = share(
  "Bucket",
  json.object({
    ...listedFields,
    versioning: text,
    isPublic: json.boolean({ description: "Whether the bucket's policy or ACL is public." }),
    callerGrants: json.array(json.object({ access: grantedAccess, prefix: text })),
    usage: json.optional(
      json.object(usageView.properties, {
        description: "Omitted if the index is unavailable, or the caller may list only a prefix.",
      }),
    ),
    settings: json.optional(settingsView),
  }),
);
export type BucketView = View<typeof bucketView>;

export const totalUsageView = json.object({
  ...usageView.properties,
  buckets: count,
});
export type TotalUsage = View<typeof totalUsageView>;
