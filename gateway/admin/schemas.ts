/** What the admin API takes and gives: requests are checked by it, answers cut to it, and the OpenAPI document is made of it. */
import { Type } from "typebox";
import { HEALTH_STATUSES } from "../../cluster/message/query.ts";

const closed = { additionalProperties: false } as const;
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
  { ...closed, description: "Of all buckets together; what is not there is not limited." },
);

/** Secret keys are shown once, to whoever makes them. */
const user = Type.Object(
  {
    name: Type.String(),
    id: Type.String({ description: "What S3 shows as an owner." }),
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

/** Those that others refer to. */
export const SHARED_SCHEMAS = [failure, user];
export const failureView = { $ref: "Failure#" };
export const userView = { $ref: "User#" };

const keyPairView = { accessKey: Type.String(), secretKey: Type.String() };
export const keyView = Type.Object(keyPairView);
export const madeUserView = Type.Object({ ...user.properties, ...keyPairView });

const givenKey = {
  accessKey: Type.Optional(Type.String({ description: "Made up if it is not given." })),
  secretKey: Type.Optional(Type.String({ description: "Made up if it is not given." })),
};
export const newKey = Type.Object(givenKey, closed);

const settable = {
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
      Type.Boolean({ description: "Allow the id of a removed user, and inherit its buckets." }),
    ),
    tenant: Type.Optional(Type.String()),
    ...settable,
    ...givenKey,
  },
  closed,
);
export const userChange = Type.Object(settable, closed);

export const usageView = Type.Object({ objects: count, bytes: count });

const bucketName = { tenant: Type.String(), name: Type.String() };
export const bucketPageView = Type.Object({
  buckets: Type.Array(Type.Object(bucketName)),
  next: Type.Optional(Type.String({ description: "Asks for the next page, as ?after=." })),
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
      command: Type.String({ description: "What helps, or shows what does." }),
      count: Type.Number(),
      details: Type.Array(Type.String()),
      isMuted: Type.Boolean(),
    }),
  ),
});
