/** Deletes one object, a static large object with its segments, or a list of objects. */

import { formatVersionId } from "../../client/class/bucket-index/version-id.ts";
import { decodeUri } from "../../client/s3/protocol/uri.ts";
import { NO_CONTENT, type S3Response } from "../s3/handlers/call.ts";
import { deleteWithArchive } from "./archive.ts";
import { BulkReport } from "./bulk-report.ts";
import type { SwiftCall } from "./call.ts";
import { removeContainer } from "./container.ts";
import {
  appearsStatic,
  checkNesting,
  findSegment,
  manifestBytes,
  readManifest,
} from "./large-objects.ts";
import { parsePath } from "./names.ts";
import { authorizeDelete, type FoundObject, findObject, type ObjectRef } from "./objects.ts";
import { ignoreMissing, SwiftError, toSwiftError, unauthorized } from "./swift-error.ts";

export const MAX_DELETES = 10_000;
const MAX_LIST_BYTES = 4 << 20;

export async function deleteObject(call: SwiftCall): Promise<S3Response> {
  const { key, query } = call.route;
  const ref = { bucket: await call.container(), key, versionId: query.get("version-id") };
  if (query.get("multipart-manifest") === "delete") return await deleteLargeObject(call, ref);
  const version = await deleteWithArchive(call, ref);
  if (version === undefined || ref.bucket.versioning === "off") return NO_CONTENT;
  return { status: 204, headers: { "x-object-version-id": formatVersionId(version) } };
}

async function deleteLargeObject(call: SwiftCall, ref: ObjectRef): Promise<S3Response> {
  const deletion = new BulkDeletion(call);
  authorizeDelete(call, ref);
  const path = `/${ref.bucket.name}/${ref.key}`;
  const manifest = await findObject(call, ref);
  if (!appearsStatic(manifest))
    deletion.report.addFailure(path, new SwiftError(400, "The object is not a static manifest."));
  const levels = await listSegments(call, manifest);
  // A manifest is deleted after its segments, so that a request that fails can be repeated.
  for (const paths of levels.toReversed()) {
    if (!deletion.report.hasFailures) await deletion.deletePaths(paths);
  }
  if (!deletion.report.hasFailures) {
    await deletion.record(path, () => deleteWithArchive(call, ref));
  }
  return deletion.toResponse();
}

/** Returns the paths of all segments, grouped by nesting depth. */
async function listSegments(call: SwiftCall, root: FoundObject): Promise<string[][]> {
  const levels: string[][] = [];
  const seen = new Set<string>();
  const visit = async (manifest: FoundObject, depth: number): Promise<void> => {
    checkNesting(depth);
    const level = levels[depth] ?? [];
    levels[depth] = level;
    for (const segment of await readManifest(call, manifest)) {
      if ("data" in segment || seen.has(segment.name)) continue;
      if (seen.add(segment.name).size > MAX_DELETES) throw tooManyDeletes();
      level.push(segment.name);
      if (!segment.sub_slo) continue;
      const nested = await findSegment(call, root.bucket.owner, segment.name).catch(ignoreMissing);
      if (nested !== undefined) await visit(nested, depth + 1);
    }
    call.ticket.release(manifestBytes(manifest));
  };
  await visit(root, 0);
  return levels;
}

/** The body has one URL-encoded path per line, relative to the account whatever the request's path. */
export async function bulkDelete(call: SwiftCall): Promise<S3Response> {
  if (call.principal.type !== "token") throw unauthorized();
  const deletion = new BulkDeletion(call);
  const text = Buffer.from(await call.readDocument(MAX_LIST_BYTES)).toString("latin1");
  const lines = text.split("\n", 2 * MAX_DELETES + 1);
  const paths = lines
    .map((line) => decodeUri(line.trim()).replace(/^\//, ""))
    .filter((path) => path !== "");
  if (paths.length > MAX_DELETES || lines.length > 2 * MAX_DELETES) throw tooManyDeletes();
  if (paths.length === 0) deletion.report.stop(new SwiftError(400, "Invalid bulk delete."));
  // Containers come last, so that one request can empty and delete them.
  const isObject = (path: string) => /\/./s.test(path);
  await deletion.deletePaths(paths.filter(isObject));
  await deletion.deletePaths(paths.filter((path) => !isObject(path)));
  return deletion.toResponse();
}

function tooManyDeletes(): SwiftError {
  return new SwiftError(413, `One request can delete at most ${MAX_DELETES} objects.`);
}

class BulkDeletion {
  readonly report: BulkReport;
  readonly #call: SwiftCall;
  #deletedCount = 0;
  #missingCount = 0;

  constructor(call: SwiftCall) {
    this.#call = call;
    this.report = new BulkReport(call);
  }

  async deletePaths(paths: readonly string[]): Promise<void> {
    const call = this.#call;
    await call.mapBatched(paths, (path) =>
      this.record(path, async () => {
        const { container, key } = parsePath(path);
        const bucket = await call.container(container);
        await (key === ""
          ? removeContainer(call, bucket)
          : deleteWithArchive(call, { bucket, key }));
      }),
    );
  }

  async record(path: string, remove: () => Promise<unknown>): Promise<void> {
    if (this.report.isStopped) return;
    try {
      await remove();
      this.#deletedCount += 1;
    } catch (error) {
      if (toSwiftError(error).status === 404) this.#missingCount += 1;
      else this.report.addFailure(path, error);
    }
  }

  toResponse(): S3Response {
    const counts = { "Number Deleted": this.#deletedCount, "Number Not Found": this.#missingCount };
    return this.report.toResponse("delete", 200, counts);
  }
}
