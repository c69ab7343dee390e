/**
 * The format of the file that `kelp apply` reads. A *declaration* is its content, with sizes in
 * bytes, durations in milliseconds, and each reference to a secret replaced by that secret.
 *
 * `npm run docs` writes `fileSchema` to docs/reference/kelp.schema.json.
 */
import { usageError } from "../../cluster/base/operation-error.ts";
import { parseDuration, parseSize } from "../../cluster/base/units.ts";
import { Secret } from "../../cluster/config/config-value.ts";
import { MAX_GRANTS_PER_BUCKET } from "../../gateway/store/bucket-grants.ts";
import { MAX_EXCLUDED } from "../repository/plan.ts";
import { expiryRules, grantedAccess } from "../view/bucket-schemas.ts";
import {
  count,
  type Fields,
  findProblem,
  json,
  noExtraProperties,
  type Schema,
  text,
  type View,
} from "../view/json-schema.ts";

const reference = json.object(
  json.partial({
    file: json.string({ minLength: 1, description: "A path, relative to this file." }),
    env: json.string({ minLength: 1, description: "The name of an environment variable." }),
  }),
  { ...noExtraProperties, maxProperties: 1 },
);
export type SecretReference = View<typeof reference>;
export type SecretReader = (reference: SecretReference) => string;

/** A symbol, so that it does not appear in the serialized schema. */
export const PARSE = Symbol("parse");

export interface ParsedSchema<T = unknown> extends Schema<T> {
  /** Validates and converts a value. Its usage error never quotes the value, which may be a secret. */
  readonly [PARSE]?: (value: unknown, readSecret: SecretReader) => T;
}

function parsed<T>(schema: object, parse: (value: unknown, read: SecretReader) => T): Schema<T> {
  return json.raw({ ...schema, [PARSE]: parse });
}

function reject(expected: string): never {
  throw usageError(`must be ${expected}`);
}

function parseSecret(value: unknown, readSecret: SecretReader): string {
  if (findProblem(reference, value, "") !== undefined || Object.keys(Object(value)).length === 0)
    reject("{ file: PATH } or { env: NAME }");
  return readSecret(value as SecretReference);
}

const secret = (description: string) =>
  parsed(
    { ...reference, minProperties: 1, description },
    (value, read) => new Secret(parseSecret(value, read)),
  );

const size = (description: string) =>
  parsed({ type: ["string", "integer"], description }, (value) => {
    const isScalar = typeof value === "string" || typeof value === "number";
    return (isScalar ? parseSize(`${value}`) : undefined) ?? reject("a size such as 512M or 8TB");
  });

const duration = (description: string) =>
  parsed({ anyOf: [text, { enum: [false] }], description }, (value) => {
    // Tools that read YAML 1.1, such as Helm and Ansible, turn `off` into false.
    if (value === "off" || value === false) return 0;
    const durationMs = typeof value === "string" ? parseDuration(value) : undefined;
    return durationMs ?? reject("a duration such as 12h or 7d");
  });

const policy = parsed({ type: "object", description: "An identity policy." }, (value) =>
  findProblem({ type: "object" }, value, "") ? reject("a mapping") : JSON.stringify(value),
);

const flag = (description: string) => json.boolean({ description });
const limit = { ...count, description: "0 means no limit." };

function mapping<Required extends Fields, Optional extends Fields>(
  required: Required,
  optional: Optional,
) {
  return json.object({ ...required, ...json.partial(optional) }, noExtraProperties);
}

const history = duration("How long earlier data stays restorable, such as 7d, or off.");
const quota = size("The most data, such as 100G. 0 means no limit.");
const rateLimits = {
  requestRate: { ...count, description: "Requests per second. 0 means no limit." },
  bandwidth: size("Bytes per second. 0 means no limit."),
};

const key = mapping(
  {
    accessKey: parsed({ anyOf: [text, reference] }, (value, read) =>
      typeof value === "string" ? value : parseSecret(value, read),
    ),
  },
  { secretKey: secret("Needed to create the key."), policy },
);

const user = mapping(
  {},
  {
    id: json.string({ description: "Defaults to the name, and cannot change. May be TENANT$ID." }),
    displayName: text,
    email: text,
    role: json.enum(["user", "read-only", "admin"]),
    groups: json.array(text, { description: "Replaces the user's groups." }),
    suspended: flag("False does not resume a suspended user."),
    quota,
    maxObjects: limit,
    maxBuckets: count,
    ...rateLimits,
    policy,
    keys: json.array(key, { description: "S3 keys. The user's other keys are left alone." }),
  },
);

const grant = mapping({ access: grantedAccess }, { user: text, group: text, prefix: text });

const bucket = mapping(
  { owner: json.string({ description: "A user's name or ID." }) },
  {
    versioning: json.boolean(),
    history,
    quota,
    maxObjects: limit,
    grants: json.array(grant, {
      maxItems: MAX_GRANTS_PER_BUCKET,
      description: "Each has a user or a group. All other grants are revoked.",
    }),
    lifecycle: { ...expiryRules, description: "Replaces all lifecycle rules." },
  },
);

const volume = mapping(
  {},
  {
    size: size("Needed to create the volume. It can only grow."),
    history,
    ...rateLimits,
    clients: json.record(json.enum(["read", "write"]), {
      description: "The access of NBD clients, by name. All other NBD clients are revoked.",
    }),
  },
);

const fileSystem = mapping(
  {},
  {
    clients: json.array(text, { description: "IP addresses and CIDR ranges. Replaces the list." }),
    quota,
    maxFiles: limit,
    history,
    readOnly: json.boolean(),
    squashRoot: flag("Whether user and group 0 are treated as 65534."),
    privilegedPort: flag("Whether source ports must be below 1024."),
    trustLoopback: flag("Exempts loopback from root squashing and the port check."),
  },
);

const ca = json.string({ description: "PEM certificates that replace the default CAs." });

const remote = mapping(
  {},
  {
    url: json.string({ description: "Needed to create the remote." }),
    region: text,
    accessKey: secret("Needed to create the remote."),
    secretKey: secret("Needed to create the remote, or to change its URL."),
    ca,
  },
);

const subjects = (description: string) => json.array(text, { maxItems: MAX_EXCLUDED, description });

const backups = mapping(
  {},
  {
    enabled: flag("Defaults to true for new backups. Disabled backups ignore the other fields."),
    target: json.string({ maxLength: 512, description: "REMOTE/BUCKET[/PREFIX]" }),
    every: duration("The time between backups."),
    keep: duration("How long each backup is kept."),
    verifyEvery: duration("The time in which all data is read again, or off."),
    lock: flag("Makes backups undeletable with object lock, even for you."),
    exclude: subjects("Leaves out s3://BUCKET, volume:NAME or fs:NAME."),
    include: subjects("Backs these up although they are left out by default."),
  },
);

const alert = mapping(
  {},
  {
    url: secret("As for kelp alert create. Needed to create the destination."),
    password: secret("A password or token."),
    ca,
  },
);

export const fileSchema = mapping(
  {},
  {
    users: json.record(user),
    buckets: json.record(bucket),
    volumes: json.record(volume),
    fileSystems: json.record(fileSystem),
    remotes: json.record(remote, { description: "Other S3 servers, which can hold backups." }),
    backups,
    alerts: json.record(alert),
  },
);

export type Declaration = View<typeof fileSchema>;
export type DeclaredUser = View<typeof user>;
export type DeclaredKey = View<typeof key>;
export type DeclaredBucket = View<typeof bucket>;
export type DeclaredGrant = View<typeof grant>;
export type DeclaredVolume = View<typeof volume>;
export type DeclaredFileSystem = View<typeof fileSystem>;
export type DeclaredRemote = View<typeof remote>;
export type DeclaredBackups = View<typeof backups>;
export type DeclaredAlert = View<typeof alert>;

/** The keys and list indexes that lead to a value in the file. */
export type FieldPath = readonly (string | number)[];

export interface Problem {
  readonly path: FieldPath;
  readonly message: string;
}
