/**
 * The requests and responses of the admin API. The schemas validate requests, feed the OpenAPI
 * document and give the dashboard its types. Controller responses are passed through unchanged, as
 * the CLI's `--json` does, so their schemas come from the wire codecs.
 */

import { type Static, type TSchema, Type } from "typebox";
import { poolSettings } from "../../cluster/map/pool-info.ts";
import { commandCodec, impactCodec } from "../../cluster/message/command.ts";
import {
  clusterStatus,
  healthReport,
  osdDf,
  type PoolDfRow,
  pgRow,
  poolDfRow,
} from "../../cluster/message/query.ts";
import { type Codec, jsonSchemaOf } from "../../cluster/wire/codec.ts";
import type { PoolEntry } from "./pools.ts";

/** The type of a response: deeply read-only, and an optional property may be undefined. */
export type View<Schema extends TSchema> = Loose<Static<Schema>>;
type Loose<T> = T extends string | number | boolean | null | undefined
  ? T
  : unknown extends T
    ? T
    : { readonly [K in keyof T]: Loose<T[K]> | (undefined extends T[K] ? undefined : never) };

function fromCodec<T>(codec: Codec<T>) {
  return Type.Unsafe<T>(jsonSchemaOf(codec));
}

/** Schemas that appear once in the OpenAPI document, under their ID. */
export const SHARED_SCHEMAS: object[] = [];

export function share<Schema extends TSchema>($id: string, schema: Schema) {
  SHARED_SCHEMAS.push({ $id, ...schema });
  return Type.Unsafe<Static<Schema>>({ $ref: `${$id}#` });
}

export const noExtraProperties = { additionalProperties: false } as const;
export const count = Type.Integer({ minimum: 0, maximum: Number.MAX_SAFE_INTEGER });
export const timeMs = Type.Integer({ description: "Milliseconds since 1970-01-01 UTC." });

const text = Type.String();
const optionalText = Type.Optional(text);

const failure = share(
  "Failure",
  Type.Object({ code: text, message: text, details: Type.Optional(Type.Record(text, text)) }),
);
export type Failure = View<typeof failure>;

export const webhookView = Type.Object({
  name: text,
  arn: text,
  origin: Type.String({ description: "The URL without its path and query, which may be secret." }),
  owners: Type.Array(text, { description: "Bucket owners that may use it: ID, TENANT$* or *." }),
  hasToken: Type.Boolean(),
  isSigned: Type.Boolean(),
  hasCa: Type.Boolean(),
  pendingEvents: count,
  oldestEventMs: Type.Optional(timeMs),
  lastError: optionalText,
  isFull: Type.Boolean({ description: "Whether writes that would add an event are refused." }),
});
export type WebhookView = View<typeof webhookView>;

const quota = Type.Object(
  { bytesMax: Type.Optional(count), objectsMax: Type.Optional(count) },
  {
    ...noExtraProperties,
    description: "Limits on the total of all the user's buckets. An omitted limit means unlimited.",
  },
);

const policy = Type.String({
  description: "An identity policy, as JSON text. It can only restrict access.",
});
export const policyBody = Type.Object({ policy }, noExtraProperties);

/** Omits secret keys, which are returned only when they are created. */
const user = Type.Object({
  name: Type.String(),
  id: Type.String({ description: "The owner ID shown in S3 responses." }),
  displayName: Type.String(),
  email: Type.String(),
  tenant: Type.String(),
  isAdmin: Type.Boolean(),
  isSuspended: Type.Boolean(),
  keys: Type.Array(
    Type.Object({ accessKey: Type.String(), createdMs: timeMs, policy: Type.Optional(policy) }),
  ),
  bucketsMax: count,
  quota,
  policy: Type.Optional(policy),
  createdMs: timeMs,
});

export const userView = share("User", user);
export type UserView = View<typeof user>;

const keyPairView = { accessKey: Type.String(), secretKey: Type.String() };
export const keyView = Type.Object(keyPairView);
export const createdUserView = Type.Object({ ...user.properties, ...keyPairView });

const optionalKeyPair = {
  accessKey: Type.Optional(Type.String({ description: "Generated if omitted." })),
  secretKey: Type.Optional(Type.String({ description: "Generated if omitted." })),
};
export const newKey = Type.Object(
  { ...optionalKeyPair, policy: Type.Optional(policy) },
  noExtraProperties,
);

const editableFields = {
  displayName: Type.Optional(Type.String()),
  email: Type.Optional(Type.String()),
  isAdmin: Type.Optional(Type.Boolean()),
  isSuspended: Type.Optional(Type.Boolean()),
  bucketsMax: Type.Optional(count),
  quota: Type.Optional(quota),
};
export const newUserBody = Type.Object(
  {
    name: Type.String(),
    id: Type.Optional(Type.String()),
    reuseId: Type.Optional(
      Type.Boolean({ description: "Allow the ID of a removed user, and inherit its buckets." }),
    ),
    tenant: Type.Optional(Type.String()),
    ...editableFields,
    ...optionalKeyPair,
    policy: Type.Optional(policy),
  },
  noExtraProperties,
);
export const userChange = Type.Object(editableFields, noExtraProperties);

export const usageView = Type.Object({ objects: count, bytes: count });

export const newMasterKey = Type.Object(
  { name: Type.String({ description: "NAME, or TENANT:NAME for the buckets of a tenant." }) },
  noExtraProperties,
);
export const masterKeyChange = Type.Object({ isEnabled: Type.Boolean() }, noExtraProperties);
export const masterKeyView = share(
  "MasterKey",
  Type.Object({
    ...newMasterKey.properties,
    ...masterKeyChange.properties,
    versionCount: count,
    createdMs: timeMs,
    rotatedMs: timeMs,
  }),
);
export type MasterKeyView = View<typeof masterKeyView>;

const bucketName = { tenant: Type.String(), name: Type.String() };
export const bucketPageView = Type.Object({
  buckets: Type.Array(Type.Object(bucketName)),
  next: Type.Optional(Type.String({ description: "Pass as `after` to get the next page." })),
});
export const bucketView = Type.Object({
  ...bucketName,
  owner: Type.String(),
  createdMs: timeMs,
  versioning: Type.String(),
  usage: usageView,
});

export type BucketView = View<typeof bucketView>;

export const bucketOptionsView = Type.Object({
  storageClasses: Type.Array(text, { description: "STANDARD and the operator's classes." }),
  kmsKeys: Type.Array(text, { description: "The enabled keys of the bucket's tenant." }),
  webhooks: Type.Array(text, { description: "The webhooks that the bucket's owner may use." }),
  websiteUrl: Type.Optional(Type.String({ description: "Omitted if no gateway is running." })),
});
export type BucketOptions = View<typeof bucketOptionsView>;

export const objectLocationView = Type.Object({
  size: count,
  versionId: optionalText,
  stripeCount: count,
  pieces: Type.Array(
    Type.Object({
      role: Type.Enum(["index", "stripe"]),
      object: text,
      pool: text,
      offset: count,
      length: count,
      pg: text,
      up: Type.Array(count),
      acting: Type.Array(count),
    }),
  ),
});

const actingUser = Type.Optional(
  Type.String({ description: "The ID of the user to act as. Only for admins." }),
);
/** A bucket name that is safe in a URL path. The gateway enforces the other naming rules. */
const bucketAddress = Type.String({ pattern: "^[\\w:][\\w.:-]{2,320}$" });

export const presignBody = Type.Object(
  {
    user: actingUser,
    method: Type.Enum(["GET", "HEAD", "PUT", "POST", "DELETE"]),
    bucket: Type.Optional(bucketAddress),
    key: Type.Optional(Type.String({ maxLength: 1_024 })),
    // Type.Record would not check the value of a name that contains a line break.
    query: Type.Optional(
      Type.Unsafe<Record<string, string>>({
        type: "object",
        additionalProperties: text,
        maxProperties: 32,
      }),
    ),
    shareSeconds: Type.Optional(
      Type.Integer({ minimum: 1, maximum: 604_800, description: "Makes a share link." }),
    ),
  },
  noExtraProperties,
);
export type PresignRequest = View<typeof presignBody>;

export const bucketChangeBody = Type.Object(
  {
    user: actingUser,
    method: Type.Enum(["PUT", "DELETE"]),
    bucket: bucketAddress,
    setting: Type.Optional(
      Type.Enum(
        [
          "policy",
          "lifecycle",
          "versioning",
          "object-lock",
          "encryption",
          "notification",
          "website",
        ],
        {
          description: "The S3 subresource. Without it, the bucket is created or deleted.",
        },
      ),
    ),
    document: Type.Optional(Type.String({ description: "The body of the S3 request." })),
    hasObjectLock: Type.Optional(
      Type.Boolean({ description: "Whether a new bucket gets object lock." }),
    ),
  },
  noExtraProperties,
);
export type BucketChange = View<typeof bucketChangeBody>;
export const s3ResponseView = Type.Object(
  { status: count, document: text },
  { description: "The gateway's response, which may be an S3 error." },
);

export const signInBody = Type.Object(
  { token: optionalText, accessKey: optionalText, secretKey: optionalText },
  noExtraProperties,
);
export type SignInRequest = View<typeof signInBody>;

export const sessionView = share(
  "Session",
  Type.Object({
    user: Type.Optional(
      Type.Pick(user, ["name", "id", "tenant", "displayName", "isAdmin"], {
        description: "Omitted if the caller is not signed in.",
      }),
    ),
    csrfToken: Type.Optional(Type.String({ description: "Send it as X-CSRF-Token." })),
    s3Url: Type.Optional(Type.String({ description: "Omitted if no gateway is running." })),
    dashboards: Type.Array(Type.Object({ name: text, url: text })),
    canManageOsds: Type.Boolean({ description: "Whether an agent can start and stop OSDs." }),
    needsDisk: Type.Optional(
      Type.Boolean({
        description: "Whether a new OSD needs a host and a disk, as it does outside kelp up.",
      }),
    ),
  }),
);
export type SessionView = View<typeof sessionView>;

export const healthView = share("Health", fromCodec(healthReport));
export const statusView = fromCodec(clusterStatus);
export const osdDfView = fromCodec(osdDf);
export const pgView = fromCodec(pgRow);
export const impactView = share("Impact", fromCodec(impactCodec));
export const commandBody = fromCodec(commandCodec);
export const commandResultView = Type.Object({
  epoch: count,
  text,
  isChanged: Type.Boolean({ description: "False if the map was already as requested." }),
});
export type CommandResultView = View<typeof commandResultView>;
export const muteBody = Type.Object(
  { durationMs: Type.Optional(Type.Integer({ minimum: 1, maximum: 2 ** 40 })) },
  noExtraProperties,
);

export const OSD_ACTIONS = ["start", "stop", "kill", "corrupt"] as const;
export type OsdAction = (typeof OSD_ACTIONS)[number];
export const osdResultView = Type.Object({ osd: Type.Optional(count), text });

const { properties: settingSchemas } = jsonSchemaOf(poolSettings) as { properties: object };
const poolEntry = Type.Unsafe<PoolEntry & { readonly usage?: PoolDfRow | undefined }>({
  type: "object",
  properties: {
    ...settingSchemas,
    pool: count,
    pgNum: count,
    pgpNum: count,
    pgNumTarget: count,
    autoscale: Type.Boolean(),
    rule: text,
    usage: fromCodec(poolDfRow),
  },
});
export const poolsView = Type.Object({
  pools: Type.Array(poolEntry),
  rules: Type.Array(text, { description: "The names of all CRUSH rules." }),
});
export type PoolsView = View<typeof poolsView>;

export const placementView = Type.Object({
  crush: Type.String({ description: "The CRUSH map in Ceph's binary format, as base64." }),
  reweights: Type.Array(count, { description: "By OSD ID, in 16.16 fixed point. 0 means out." }),
  pools: Type.Array(
    Type.Object({
      pool: count,
      name: text,
      pgNum: count,
      size: count,
      ruleId: Type.Optional(count),
    }),
  ),
});
export type PlacementView = View<typeof placementView>;

export const logView = Type.Array(
  Type.Object({ number: count, wallMs: timeMs, level: Type.Enum(["info", "warn", "error"]), text }),
);

export const configView = Type.Object({
  settings: Type.Array(
    Type.Object({
      kind: Type.String({ description: "The daemon type that has the setting." }),
      name: text,
      default: text,
      expects: text,
      about: text,
      isRuntime: Type.Boolean({ description: "Whether a change applies without a restart." }),
    }),
  ),
  entries: Type.Array(Type.Object({ who: text, name: text, text })),
});
export type ConfigView = View<typeof configView>;

const epochHeader = {
  epoch: count,
  wallMs: timeMs,
  controller: text,
  causes: Type.Array(Type.Object({ author: text, what: text })),
  isConfiguration: Type.Boolean({ description: "Whether the epoch changed any configuration." }),
  isUndoable: Type.Boolean({ description: "An undo may still conflict with a later epoch." }),
};
export const epochListView = Type.Array(Type.Object(epochHeader));
export type EpochListView = View<typeof epochListView>;

const entryValue = Type.Union([Type.Record(text, Type.Unknown()), Type.Null()]);
export const epochView = Type.Object({
  ...epochHeader,
  requests: Type.Array(text),
  rowCount: Type.Integer({ description: "The number of changed entries; `rows` may omit some." }),
  rows: Type.Array(
    Type.Object({
      kind: text,
      what: text,
      isIntent: Type.Boolean({ description: "True for configuration, false for observed state." }),
      before: Type.Optional(entryValue),
      after: entryValue,
    }),
  ),
  isInverseKept: Type.Boolean({ description: "Whether the undo record is still retained." }),
});
export type EpochView = View<typeof epochView>;

export const znodeView = Type.Object(
  {
    path: text,
    version: Type.Integer(),
    dataLength: count,
    numChildren: count,
    createdMs: timeMs,
    modifiedMs: timeMs,
    ephemeralOwner: optionalText,
    data: Type.Optional(Type.Object({ encoding: Type.Enum(["utf8", "hex"]), text })),
    acl: Type.Optional(Type.Array(Type.Object({ scheme: text, id: text, permissions: text }))),
    children: Type.Optional(Type.Array(text)),
  },
  {
    description:
      "`data` holds the first 16 KiB. Parts that the ACL hides are omitted, as are more than 10,000 children.",
  },
);
export type ZnodeView = View<typeof znodeView>;

export type NewUser = View<typeof newUserBody>;
export type UserChange = View<typeof userChange>;
export type KeyView = View<typeof keyView>;
export type UsageView = View<typeof usageView>;
