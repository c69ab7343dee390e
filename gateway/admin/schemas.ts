/** Admin API schemas, which validate requests, filter responses and feed the OpenAPI document. */

import type {
  FastifyBaseLogger,
  FastifyInstance,
  FastifyTypeProvider,
  RawReplyDefaultExpression,
  RawRequestDefaultExpression,
  RawServerDefault,
} from "fastify";
import { type Static, type TSchema, Type } from "typebox";
import { HEALTH_STATUSES } from "../../cluster/message/query.ts";

const noExtraProperties = { additionalProperties: false } as const;
const count = Type.Integer({ minimum: 0, maximum: Number.MAX_SAFE_INTEGER });
const timeMs = Type.Integer({ description: "Milliseconds since 1970-01-01 UTC." });

const failure = Type.Object(
  {
    code: Type.String(),
    message: Type.String(),
    details: Type.Optional(Type.Record(Type.String(), Type.String())),
  },
  { $id: "Failure" },
);

const quota = Type.Object(
  { bytesMax: Type.Optional(count), objectsMax: Type.Optional(count) },
  {
    ...noExtraProperties,
    description: "Limits on the total of all the user's buckets. An omitted limit means unlimited.",
  },
);

/** Omits secret keys, which are returned only when they are created. */
const user = Type.Object(
  {
    name: Type.String(),
    id: Type.String({ description: "The owner ID shown in S3 responses." }),
    displayName: Type.String(),
    email: Type.String(),
    tenant: Type.String(),
    isAdmin: Type.Boolean(),
    isSuspended: Type.Boolean(),
    keys: Type.Array(Type.Object({ accessKey: Type.String(), createdMs: timeMs })),
    bucketsMax: count,
    quota,
    createdMs: timeMs,
  },
  { $id: "User" },
);

/** Schemas that other schemas refer to with $ref. */
export const SHARED_SCHEMAS = [failure, user];
export const failureView = { $ref: "Failure#" };
export const userView = { $ref: "User#" };

const keyPairView = { accessKey: Type.String(), secretKey: Type.String() };
export const keyView = Type.Object(keyPairView);
export const createdUserView = Type.Object({ ...user.properties, ...keyPairView });

const optionalKeyPair = {
  accessKey: Type.Optional(Type.String({ description: "Generated if omitted." })),
  secretKey: Type.Optional(Type.String({ description: "Generated if omitted." })),
};
export const newKey = Type.Object(optionalKeyPair, noExtraProperties);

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
  },
  noExtraProperties,
);
export const userChange = Type.Object(editableFields, noExtraProperties);

export const usageView = Type.Object({ objects: count, bytes: count });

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

const healthStatus = Type.Enum([...HEALTH_STATUSES]);
export const healthView = Type.Object({
  status: healthStatus,
  checks: Type.Array(
    Type.Object({
      code: Type.String(),
      severity: healthStatus,
      summary: Type.String(),
      explanation: Type.String(),
      command: Type.String({ description: "A command that fixes or diagnoses the problem." }),
      count: Type.Number(),
      details: Type.Array(Type.String()),
      isMuted: Type.Boolean(),
    }),
  ),
});

/** Derives the types of a route's parameters and body from the route's schemas. */
interface SchemaTypeProvider extends FastifyTypeProvider {
  readonly validator: this["schema"] extends TSchema ? Static<this["schema"]> : unknown;
}

export type AdminApp = FastifyInstance<
  RawServerDefault,
  RawRequestDefaultExpression,
  RawReplyDefaultExpression,
  FastifyBaseLogger,
  SchemaTypeProvider
>;
