/** Loads a directory into a test cluster: subdirectories become buckets, and their files objects. */
import { open, readdir, stat } from "node:fs/promises";
import { join, relative } from "node:path";
import { lookup } from "mime-types";
import { signRequest, UNSIGNED_PAYLOAD } from "../../client/s3/protocol/signing.ts";
import { forEachConcurrently } from "../../cluster/base/concurrency.ts";
import { configError, messageOf } from "../../cluster/base/error.ts";
import { Semaphore } from "../../cluster/base/waiters.ts";
import { LOOPBACK } from "../layout/layout.ts";
import { type PresetBucket, parseBucket } from "../local/presets.ts";
import { callGateway } from "./exchange.ts";
import type { OpeningGateway } from "./local-daemons.ts";

const UPLOAD_CONCURRENCY = 16;

export interface Fixtures {
  readonly buckets: readonly PresetBucket[];
  readonly files: readonly FixtureFile[];
}

interface FixtureFile {
  readonly bucket: string;
  readonly key: string;
  readonly path: string;
}

/** Ignores files and hidden directories at the top level, such as a README or .git. */
export async function listFixtures(directory: string): Promise<Fixtures> {
  const buckets: PresetBucket[] = [];
  const files: FixtureFile[] = [];
  try {
    for (const name of await readdir(directory)) {
      const root = join(directory, name);
      if (name.startsWith(".") || !(await stat(root)).isDirectory()) continue;
      buckets.push(parseBucket(`${name}:private`, directory));
      for (const path of await listFiles(root))
        files.push({ bucket: name, key: relative(root, path), path });
    }
  } catch (error) {
    throw configError(`cannot load the fixtures: ${messageOf(error)}`);
  }
  return { buckets, files };
}

/** Follows links to files, but not to directories, which could form a cycle. */
async function listFiles(directory: string): Promise<string[]> {
  const paths: string[] = [];
  for (const entry of await readdir(directory, { withFileTypes: true })) {
    const path = join(directory, entry.name);
    if (entry.isDirectory()) paths.push(...(await listFiles(path)));
    else if ((await stat(path)).isFile()) paths.push(path);
    else throw new Error(`${path} is neither a file nor a link to one`);
  }
  return paths;
}

export function uploadFixtures(target: OpeningGateway, { files }: Fixtures): Promise<void> {
  return forEachConcurrently(files, new Semaphore(UPLOAD_CONCURRENCY), (file) =>
    upload(target, file).catch((error: unknown) => {
      throw configError(`cannot load the fixture ${file.path}: ${messageOf(error)}`);
    }),
  );
}

async function upload({ gateway, user }: OpeningGateway, file: FixtureFile): Promise<void> {
  const { bucket, key, path } = file;
  const content = {
    "content-length": `${(await stat(path)).size}`,
    "content-type": lookup(path) || "application/octet-stream",
  };
  const method = "PUT";
  const { path: rawPath, headers } = signRequest(
    {
      endpoint: `http://${LOOPBACK}`,
      method,
      bucket,
      key,
      headers: content,
      payload: UNSIGNED_PAYLOAD,
      nowMs: gateway.clock.wallMs(),
    },
    { accessKey: user.accessKey, secretKey: user.secretKey.reveal() },
  );
  const request = { method, rawPath, rawQuery: "", headers, remoteAddress: LOOPBACK };
  await using handle = await open(path);
  const { status, body } = await callGateway(gateway, request, handle.createReadStream());
  if (status !== 200)
    throw new Error(/<Message>([^<]*)/.exec(String(body))?.[1] ?? `HTTP ${status}`);
}
