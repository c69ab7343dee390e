/** The S3 keys and buckets that `kelp up` takes from environment variables. */
import { randomBytes } from "node:crypto";
import { readFileSync } from "node:fs";
import { ignoreStatus } from "../../client/s3/client-error.ts";
import { DEFAULT_REGION } from "../../client/s3/protocol/signing.ts";
import { S3Client, type S3ClientOptions } from "../../client/s3/s3-client.ts";
import { usageError } from "../../cluster/base/operation-error.ts";
import { parseAddress } from "../../cluster/net/tcp.ts";
import { isBucketName } from "../../gateway/s3/protocol/names.ts";
import { createKeyPair, newUser, type UserKey, validateUser } from "../../gateway/users/user.ts";
import { addressOf, urlOf } from "../layout/daemons.ts";
import { caPath, type Layout } from "../layout/layout.ts";

export interface Presets {
  /** The default user's key. If undefined, the existing key is kept or one is generated. */
  readonly key: UserKey | undefined;
  readonly buckets: readonly string[];
}

/** Validates the variables and removes them from `env`, so that daemons do not inherit them. */
export function takePresets(env: NodeJS.ProcessEnv): Presets {
  const accessKey = takeVariable(env, "KELP_ACCESS_KEY");
  const secretKey = takeVariable(env, "KELP_SECRET_KEY");
  const buckets = takeVariable(env, "KELP_BUCKETS")?.match(/[^\s,]+/g) ?? [];
  const invalid = buckets.find((name) => !isBucketName(name));
  if (invalid !== undefined) {
    const advice = "use 3 to 63 lowercase letters, digits, hyphens and dots";
    throw usageError(`invalid bucket name "${invalid}" in KELP_BUCKETS; ${advice}`);
  }
  if (accessKey === undefined && secretKey === undefined) return { key: undefined, buckets };
  if (accessKey === undefined || secretKey === undefined)
    throw usageError("set both KELP_ACCESS_KEY and KELP_SECRET_KEY, or neither");
  const key = createKeyPair({ accessKey, secretKey, createdMs: Date.now(), randomBytes });
  const problem = validateUser(newUser({ name: "preset", keys: [key], createdMs: 0 }));
  if (problem) throw usageError(`invalid KELP_ACCESS_KEY or KELP_SECRET_KEY: ${problem}`);
  return { key, buckets };
}

/** Returns the value of NAME, or the contents of the file at NAME_FILE. */
function takeVariable(env: NodeJS.ProcessEnv, name: string): string | undefined {
  const [value, path] = [env[name], env[`${name}_FILE`]];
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
  options?: S3ClientOptions,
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
  return new S3Client(new URL(urlOf(layout, "gateway.1")), endpoint, new Map(), options);
}

/** Creates the bucket, unless it exists. */
export async function ensureBucket(
  local: LocalDirectory,
  key: UserKey,
  bucket: string,
): Promise<void> {
  const client = openS3Client(local, key);
  try {
    const exists = await ignoreStatus(client.send({ method: "HEAD", bucket }), 404);
    if (!exists) await client.send({ method: "PUT", bucket });
  } finally {
    client.close();
  }
}
