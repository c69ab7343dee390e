/**
 * The requests and responses of the admin API. The schemas validate requests, feed the OpenAPI
 * document and give the dashboard its types. Controller responses are passed through unchanged, as
 * the CLI's `--json` does, so their schemas come from the wire codecs.
 *
 * Responses are neither validated nor filtered by their schemas. A handler must itself leave out
 * the fields that the caller may not see, such as secret keys.
 */
import { USER_ROLES } from "../../cluster/base/principal.ts";
import { erasureProfileCodec, poolSettings } from "../../cluster/map/pool-info.ts";
import { commandCodec, impactWithDuration } from "../../cluster/message/command.ts";
import {
  clusterStatus,
  healthReport,
  osdDf,
  type PoolDfRow,
  pgRow,
  poolDfRow,
} from "../../cluster/message/query.ts";
import { jsonSchemaOf } from "../../cluster/wire/codec.ts";
import {
  count,
  json,
  noExtraProperties,
  optionalFlag,
  optionalText,
  type Schema,
  type Shape,
  text,
  timeMs,
  type View,
} from "./json-schema.ts";
import { oidcResponse } from "./oidc-schemas.ts";
import type { PoolEntry } from "./pools.ts";

/** Schemas that appear once in the OpenAPI document, under their ID. */
export const SHARED_SCHEMAS: { readonly $id: string }[] = [];

/**
 * Adds `schema` to SHARED_SCHEMAS, and returns a reference to it. Use the result only for
 * responses: `findProblem` does not follow references, and would accept any input.
 */
export function share<T>($id: string, schema: Schema<T>): Schema<T> {
  SHARED_SCHEMAS.push({ $id, ...schema });
  return json.raw({ $ref: `${$id}#` });
}

const failure = share(
  "Failure",
  json.object({ code: text, message: text, details: json.optional(json.record(text)) }),
);
export type Failure = View<typeof failure>;

export const webhookView = json.object({
  name: text,
  arn: text,
  origin: json.string({ description: "The URL without its path and query, which may be secret." }),
  owners: json.array(text, { description: "Bucket owners that may use it: ID, TENANT$* or *." }),
  hasToken: json.boolean(),
  isSigned: json.boolean(),
  hasCa: json.boolean(),
  pendingEvents: count,
  oldestEventMs: json.optional(timeMs),
  lastError: optionalText,
  isFull: json.boolean({ description: "Whether writes that would add an event are refused." }),
});
export type WebhookView = View<typeof webhookView>;

export const quota = json.object(
  { bytesMax: json.optional(count), objectsMax: json.optional(count) },
  {
    ...noExtraProperties,
    description:
      "Limits on a bucket, or on the total of a user's buckets. In a request, 0 removes a limit and an omitted limit is unchanged. A response has only the limits that apply.",
  },
);

const rateLimit = json.object(json.partial({ requestsPerSecond: count, bytesPerSecond: count }), {
  ...noExtraProperties,
  description:
    "Limits on each gateway. In a request, 0 removes a limit and an omitted limit is unchanged.",
});

const role = json.enum(USER_ROLES, {
  description: "The role in the admin API and the dashboard. An S3 key always has the role user.",
});

export const policyText = json.string({
  description: "An identity policy, as JSON text. It can only restrict access.",
});

/** Omits secret keys, which are returned only when they are created. */
const user = json.object({
  name: text,
  id: json.string({ description: "The owner ID shown in S3 responses." }),
  displayName: text,
  email: text,
  tenant: text,
  role,
  groups: json.array(text),
  oidc: json.optional(json.object({ issuer: text, subject: text })),
  isSuspended: json.boolean(),
  keys: json.array(
    json.object({
      accessKey: text,
      createdMs: timeMs,
      policy: json.optional(policyText),
      readsAllBuckets: optionalFlag,
    }),
  ),
  apiKeys: json.array(
    json.object({ accessKey: text, createdMs: timeMs, isRgwAdmin: optionalFlag }),
  ),
  managedBy: optionalText,
  bucketsMax: count,
  quota,
  rateLimit: json.optional(rateLimit),
  policy: json.optional(policyText),
  createdMs: timeMs,
});

export const userView = share("User", user);
export type UserView = View<typeof user>;

const keyPairView = { accessKey: text, secretKey: text };
export const keyView = json.object(keyPairView);
export const createdUserView = json.object({ ...user.properties, ...keyPairView });

export const fullBucketName = json.matching(/^[^/]{1,400}$/, {
  description: "NAME, or TENANT:NAME for the bucket of a tenant.",
});
export const accessFields = {
  access: json.enum(["read", "write"], { description: "Write access includes read access." }),
  prefix: json.optional(
    json.string({ description: "Covers only the keys that start with this literal text." }),
  ),
};
export const keyScope = json.object(
  { bucket: fullBucketName, ...accessFields },
  { ...noExtraProperties, description: "Generates a policy that restricts the key to one bucket." },
);
export type KeyScope = View<typeof keyScope>;

export const newKeyFields = {
  accessKey: json.optional(json.string({ description: "Generated if omitted." })),
  secretKey: json.optional(json.string({ description: "Generated if omitted." })),
  policy: json.optional(policyText),
};

export const editableUserFields = {
  displayName: optionalText,
  email: optionalText,
  role: json.optional(role),
  groups: json.optional(json.array(text, { description: "Replaces the user's groups." })),
  isSuspended: optionalFlag,
  bucketsMax: json.optional(count),
  quota: json.optional(quota),
  rateLimit: json.optional(rateLimit),
};
export const newUserFields = {
  name: text,
  id: optionalText,
  reuseId: json.optional(
    json.boolean({ description: "Allow the ID of a removed user, and inherit its buckets." }),
  ),
  tenant: optionalText,
  ...editableUserFields,
  ...newKeyFields,
};

export const usageView = json.object({
  objects: count,
  bytes: count,
  historyBytes: json.optional(count),
});

export const masterKeyName = json.string({
  description: "NAME, or TENANT:NAME for the buckets of a tenant.",
});
export const masterKeyView = share(
  "MasterKey",
  json.object({
    name: masterKeyName,
    isEnabled: json.boolean(),
    versionCount: count,
    createdMs: timeMs,
    rotatedMs: timeMs,
  }),
);
export type MasterKeyView = View<typeof masterKeyView>;

export const bucketOptionsView = json.object({
  storageClasses: json.array(text, { description: "STANDARD and the operator's classes." }),
  kmsKeys: json.array(text, { description: "The enabled keys of the bucket's tenant." }),
  webhooks: json.array(text, { description: "The webhooks that the bucket's owner may use." }),
  websiteUrl: json.optional(json.string({ description: "Omitted if no gateway is running." })),
});
export type BucketOptions = View<typeof bucketOptionsView>;

export const objectLocationView = json.object({
  size: count,
  /** Undefined if versioning was never enabled on the bucket. */
  versionId: optionalText,
  /** The total number of stripes, including those that `pieces` omits. */
  stripeCount: count,
  /** The index shard, whose length is 0 unless the data is inline, followed by the stripes. */
  pieces: json.array(
    json.object({
      role: json.enum(["index", "stripe"]),
      /** The name of the index shard or stripe in its pool. */
      object: text,
      pool: text,
      /** The byte range of the S3 object that this piece holds. */
      offset: count,
      length: count,
      pg: text,
      up: json.array(count),
      acting: json.array(count),
      erasure: json.optional(json.fromCodec(erasureProfileCodec)),
      fragments: json.optional(
        json.array(
          json.object({
            osd: count,
            state: json.enum(["stored", "missing", "corrupt", "unreachable"]),
            position: json.optional(count),
          }),
          {
            description:
              "What each OSD of an erasure-coded stripe reports. Positions below k hold data.",
          },
        ),
      ),
    }),
  ),
});
export type ObjectLocation = View<typeof objectLocationView>;
export type ObjectPiece = ObjectLocation["pieces"][number];

const actingUser = json.optional(
  json.string({ description: "The ID of the user to act as. Only for admins." }),
);
/** A bucket name that is safe in a URL path. The gateway enforces the other naming rules. */
const bucketAddress = json.matching(/^[\w:][\w.:-]{2,320}$/);

export const presignFields = {
  user: actingUser,
  method: json.enum(["GET", "HEAD", "PUT", "POST", "DELETE"]),
  bucket: json.optional(bucketAddress),
  key: json.optional(json.string({ maxLength: 1_024 })),
  query: json.optional(json.record(text, { maxProperties: 32 })),
  shareSeconds: json.optional(
    json.integer({ minimum: 1, maximum: 604_800, description: "Makes a share link." }),
  ),
};
export type PresignRequest = Shape<typeof presignFields>;

export const bucketChangeFields = {
  user: actingUser,
  method: json.enum(["PUT", "DELETE"]),
  bucket: bucketAddress,
  setting: json.optional(
    json.enum(
      ["policy", "lifecycle", "versioning", "object-lock", "encryption", "notification", "website"],
      { description: "The S3 subresource. Without it, the bucket is created or deleted." },
    ),
  ),
  document: json.optional(json.string({ description: "The body of the S3 request." })),
  hasObjectLock: json.optional(
    json.boolean({ description: "Whether a new bucket gets object lock." }),
  ),
  bucketId: json.optional(
    json.matching(/^[!-~]{1,200}$/, { description: "Sent to S3 as x-kelp-bucket-id." }),
  ),
};
export type BucketChange = Shape<typeof bucketChangeFields>;
export const s3ResponseView = json.object(
  { status: count, document: text, bucket: text },
  { description: "The gateway's response, which may be an S3 error." },
);

export const signInFields = {
  token: optionalText,
  accessKey: optionalText,
  secretKey: optionalText,
  oidc: json.optional(oidcResponse),
};
export type SignInRequest = Shape<typeof signInFields>;

export const sessionView = share(
  "Session",
  json.object({
    user: json.optional(
      json.object(
        { name: text, id: text, tenant: text, displayName: text, role },
        {
          description: "Omitted if the caller is not signed in.",
        },
      ),
    ),
    secret: json.optional(
      json.string({
        description: "Returned only by a sign-in. Send it as X-Session-Secret, with the cookie.",
      }),
    ),
    providers: json.optional(
      json.array(text, { description: "The OIDC providers, if the caller is not signed in." }),
    ),
    s3Url: json.optional(json.string({ description: "Omitted if no gateway is running." })),
    dashboards: json.array(json.object({ name: text, url: text })),
    canManageOsds: json.boolean({ description: "Whether an agent can start and stop OSDs." }),
    isLocal: json.optional(json.boolean({ description: "Whether kelp up runs the cluster." })),
    needsDisk: json.optional(
      json.boolean({
        description: "Whether a new OSD needs a host and a disk, as it does outside kelp up.",
      }),
    ),
  }),
);
export type SessionView = View<typeof sessionView>;

export const healthView = share("Health", json.fromCodec(healthReport));
export const statusView = json.fromCodec(clusterStatus);
export const osdDfView = json.fromCodec(osdDf);
export const pgView = json.fromCodec(pgRow);
export const impactView = share("Impact", json.fromCodec(impactWithDuration));
export const commandBody = json.fromCodec(commandCodec);
export const commandResultView = json.object({
  epoch: count,
  text,
  isChanged: json.boolean({ description: "False if the map was already as requested." }),
});

export const hostView = json.object(
  {
    name: text,
    state: text,
    floatingAddress: json.optional(text),
    addresses: json.array(text),
    osds: json.array(count),
    monitors: json.array(json.object({})),
    servers: json.array(text),
    failedDaemons: json.array(text),
    upOsdCount: count,
    dataBytes: json.number(),
  },
  { description: "A host, with all the fields of kelp host ls --json." },
);
export type HostView = View<typeof hostView>;

export const diskView = json.object({
  osd: count,
  host: text,
  role: json.string({ description: "data or metadata." }),
  path: text,
  state: json.string({
    description: "ok, failing, failed, hung, read-only, unmounted, or unknown without an agent.",
  }),
  smart: json.optional(json.string({ description: "passed, or the problem." })),
  isSystemDisk: json.boolean(),
  isSlow: json.optional(json.boolean({ description: "Whether its OSD is marked slow." })),
  drives: json.array(json.object({ device: text, model: text, serial: text })),
});
export type DiskView = View<typeof diskView>;

export const replacementView = json.object(
  {
    osd: count,
    step: json.enum(["draining", "swap", "copying", "done"] as const),
    successor: json.optional(count),
    text,
  },
  { description: "After draining or swap, repeat the request. Copying finishes by itself." },
);
export type ReplacementView = View<typeof replacementView>;

export const gatewayView = json.object({ name: text, url: text });

export const OSD_ACTIONS = ["start", "stop", "kill", "corrupt"] as const;
export type OsdAction = (typeof OSD_ACTIONS)[number];
export const osdResultView = json.object({ osd: json.optional(count), text });

const { properties: settingSchemas } = jsonSchemaOf(poolSettings) as { properties: object };
const poolEntry = json.raw<PoolEntry & { readonly usage?: PoolDfRow | undefined }>({
  type: "object",
  properties: {
    ...settingSchemas,
    isAutomatic: { type: "boolean" },
    pool: count,
    pgNum: count,
    pgpNum: count,
    pgNumTarget: count,
    autoscale: json.boolean(),
    rule: text,
    usage: json.fromCodec(poolDfRow),
  },
});
export const poolsView = json.object({
  pools: json.array(poolEntry),
  rules: json.array(text, { description: "The names of all CRUSH rules." }),
});
export type PoolsView = View<typeof poolsView>;

export const placementView = json.object({
  crush: json.string({ description: "The CRUSH map in Ceph's binary format, as base64." }),
  reweights: json.array(count, { description: "By OSD ID, in 16.16 fixed point. 0 means out." }),
  pools: json.array(
    json.object({
      pool: count,
      name: text,
      pgNum: count,
      size: count,
      ruleId: json.optional(count),
    }),
  ),
});
export type PlacementView = View<typeof placementView>;

export const logView = json.array(
  json.object({ number: count, wallMs: timeMs, level: json.enum(["info", "warn", "error"]), text }),
);

export const configView = json.object({
  settings: json.array(
    json.object({
      kind: json.string({ description: "The daemon type that has the setting." }),
      name: text,
      default: text,
      expects: text,
      about: text,
      isRuntime: json.boolean({ description: "Whether a change applies without a restart." }),
    }),
  ),
  entries: json.array(json.object({ who: text, name: text, text })),
});
export type ConfigView = View<typeof configView>;

const epochHeader = {
  epoch: count,
  wallMs: timeMs,
  controller: text,
  causes: json.array(json.object({ author: text, what: text })),
  isConfiguration: json.boolean({ description: "Whether the epoch changed any configuration." }),
  isUndoable: json.boolean({ description: "An undo may still conflict with a later epoch." }),
  undoNeedsCli: json.boolean(),
};
export const epochListView = json.array(json.object(epochHeader));
export type EpochListView = View<typeof epochListView>;

const entryValue = json.raw<Readonly<Record<string, unknown>> | null>({ type: ["object", "null"] });
export const epochView = json.object({
  ...epochHeader,
  requests: json.array(text),
  rowCount: json.integer({ description: "The number of changed entries; `rows` may omit some." }),
  rows: json.array(
    json.object({
      kind: text,
      /** Section name and key, e.g. "weight of osd 3". */
      what: text,
      isIntent: json.boolean({ description: "True for configuration, false for observed state." }),
      /** Set only if an undo record covers the entry. Null means that there is no entry. */
      before: json.optional(entryValue),
      after: entryValue,
    }),
  ),
  isInverseKept: json.boolean({ description: "Whether the undo record is still retained." }),
});
export type EpochView = View<typeof epochView>;

export const znodeView = json.object(
  {
    path: text,
    version: json.integer(),
    dataLength: count,
    numChildren: count,
    createdMs: timeMs,
    modifiedMs: timeMs,
    ephemeralOwner: optionalText,
    data: json.optional(json.object({ encoding: json.enum(["utf8", "hex"]), text })),
    acl: json.optional(json.array(json.object({ scheme: text, id: text, permissions: text }))),
    children: json.optional(json.array(text)),
  },
  {
    description:
      "`data` holds the first 16 KiB. Parts that the ACL hides are omitted, as are more than 10,000 children.",
  },
);
export type ZnodeView = View<typeof znodeView>;

export type NewUser = Shape<typeof newUserFields>;
export type UserChange = Shape<typeof editableUserFields>;
export type KeyView = View<typeof keyView>;
export type UsageView = View<typeof usageView>;
