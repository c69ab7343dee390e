/**
 * The presets: the S3 key and the buckets that `kelp up` takes from environment variables. Also
 * opens an S3 client for a local cluster.
 */
import { randomBytes } from "node:crypto";
import { readFileSync } from "node:fs";
import { type PublicAccess, withPublicAccess } from "../../admin/view/public-access.ts";
import { DEFAULT_REGION } from "../../client/s3/protocol/signing.ts";
import { retryTimingOf, S3Client, type S3ClientOptions } from "../../client/s3/s3-client.ts";
import { usageError } from "../../cluster/base/operation-error.ts";
import { parseAddress } from "../../cluster/net/address.ts";
import { REAL_MACHINE } from "../../cluster/runtime/real-machine.ts";
import { isBucketName } from "../../gateway/s3/protocol/names.ts";
import { createKeyPair, newUser, type UserKey, validateUser } from "../../gateway/users/user.ts";
import { addressOf, urlOf } from "../layout/daemons.ts";
import { caPath, type Layout } from "../layout/layout.ts";

export interface Presets {
  /** The default user's key. If undefined, the existing key is kept or one is generated. */
  readonly key: UserKey | undefined;
  readonly buckets: readonly PresetBucket[];
}

export interface PresetBucket {
  readonly name: string;
  /** The bucket policy as JSON, or undefined for a private bucket. */
  readonly policy: string | undefined;
}

/** MinIO's names for anonymous access. Its write-only "upload" has no equivalent. */
const ACCESS_LEVELS = new Map<string, PublicAccess>([
  ["none", "private"],
  ["private", "private"],
  ["download", "read"],
  ["public", "read-write"],
]);

/**
 * Validates the variables and removes those that it uses from `env`, so that daemons do not inherit
 * them. With `acceptsMinio`, MinIO's variables supply the key, or the buckets, if none of Kelp's
 * own for that purpose is set.
 */
export function takePresets(env: NodeJS.ProcessEnv, acceptsMinio = false): Presets {
  const isSet = (name: string) => name in env || `${name}_FILE` in env;
  const usesMinio = (...own: string[]) => acceptsMinio && !own.some(isSet);
  const ownKeys = ["KELP_ACCESS_KEY", "KELP_SECRET_KEY"];
  const keyNames = usesMinio(...ownKeys) ? ["MINIO_ROOT_USER", "MINIO_ROOT_PASSWORD"] : ownKeys;
  const bucketsName = usesMinio("KELP_BUCKETS") ? "MINIO_DEFAULT_BUCKETS" : "KELP_BUCKETS";
  const keys = keyNames.map((name) => takeVariable(env, name));
  const items = takeVariable(env, bucketsName)?.match(/[^\s,;]+/g) ?? [];
  return {
    key: parseKey(keys, keyNames),
    buckets: items.map((text) => parseBucket(text, bucketsName)),
  };
}

/**
 * Parses NAME or NAME:POLICY, the syntax of Bitnami's MinIO image. `source` names the variable or
 * option in error messages.
 */
export function parseBucket(text: string, source: string): PresetBucket {
  const [name = "", ...suffix] = text.split(":");
  const access = ACCESS_LEVELS.get(suffix.join(":") || "none");
  if (!isBucketName(name)) {
    const advice = "use 3 to 63 lowercase letters, digits, hyphens and dots";
    throw usageError(`invalid bucket name "${name}" in ${source}; ${advice}`);
  }
  if (access === undefined)
    throw usageError(`unsupported policy "${text}" in ${source}; use none, download or public`);
  return { name, policy: withPublicAccess(undefined, name, access) };
}

/** Returns undefined if neither part is set. `names` names the two parts in error messages. */
export function parseKey(
  [accessKey, secretKey]: readonly (string | undefined)[],
  names: readonly string[],
): UserKey | undefined {
  if (accessKey === undefined && secretKey === undefined) return undefined;
  if (accessKey === undefined || secretKey === undefined)
    throw usageError(`set both ${names.join(" and ")}, or neither`);
  const key = createKeyPair({ accessKey, secretKey, createdMs: Date.now(), randomBytes });
  // The user is never stored. It exists only so that the key can be validated.
  const problem = validateUser(newUser({ name: "preset", keys: [key], createdMs: 0 }));
  if (problem) throw usageError(`invalid ${names.join(" or ")}: ${problem}`);
  return key;
}

/** Returns the value of NAME, or the contents of the file at NAME_FILE. Deletes both from `env`. */
function takeVariable(env: NodeJS.ProcessEnv, name: string): string | undefined {
  const value = env[name];
  const path = env[`${name}_FILE`];
  delete env[name];
  delete env[`${name}_FILE`];
  if (path === undefined) return value;
  if (value !== undefined) throw usageError(`set either ${name} or ${name}_FILE, not both`);
  try {
    return readFileSync(path, "utf8").trim();
  } catch (error) {
    throw usageError(`cannot read ${name}_FILE: ${(error as Error).message}`);
  }
}

interface LocalDirectory {
  readonly directory: string;
  readonly layout: Layout;
}

/** Returns a client of the first gateway. */
export function openS3Client(
  { directory, layout }: LocalDirectory,
  { accessKey, secretKey }: UserKey,
  options?: Pick<S3ClientOptions, "maxAttempts">,
): S3Client {
  const file = caPath(directory);
  const endpoint = {
    ...parseAddress(addressOf(layout, "gateway.1")),
    isTls: layout.tls,
    ca: layout.tls ? { file, pem: readFileSync(file, "utf8") } : undefined,
    region: DEFAULT_REGION,
    accessKey,
    secretKey: secretKey.reveal(),
    sessionToken: undefined,
  };
  const url = new URL(urlOf(layout, "gateway.1"));
  return new S3Client(url, endpoint, new Map(), { ...retryTimingOf(REAL_MACHINE), ...options });
}
