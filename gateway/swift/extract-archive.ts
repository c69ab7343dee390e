/** PUT with `extract-archive`: stores each file of a tar archive as an object. */
import type { Readable } from "node:stream";
import { createGunzip } from "node:zlib";
import { asHeaderValue, isValidHeader } from "../../client/s3/protocol/object-headers.ts";
import { UploadBody } from "../s3/body/upload-body.ts";
import type { S3Response } from "../s3/handlers/call.ts";
import { MAX_UPLOAD_BYTES } from "../s3/handlers/put-object.ts";
import { putWithArchive } from "./archive.ts";
import { BulkReport } from "./bulk-report.ts";
import { findContainer, type SwiftCall, UNSIGNED } from "./call.ts";
import { ensureContainer } from "./container.ts";
import { parsePath } from "./names.ts";
import { readExpiry, readStoredHeaders } from "./object-headers.ts";
import { withUpload } from "./objects.ts";
import { SwiftError, unauthorized, unsupported } from "./swift-error.ts";
import { readTar, type TarFile } from "./tar.ts";

export async function extractArchive(call: SwiftCall): Promise<S3Response> {
  if (call.principal.type !== "token") throw unauthorized();
  const { container, key, query } = call.route;
  const format = query.get("extract-archive")?.toLowerCase().replace(/^\./, "");
  if (format !== "tar" && format !== "tar.gz") throw unsupported(`Archive format "${format}"`);
  const report = new BulkReport(call);
  const expiresAtMs = readExpiry(call.headers, call.nowMs);
  const archive = new UploadBody(format === "tar" ? call.body : gunzip(call.body), {
    payload: UNSIGNED,
    length: undefined,
    declared: {},
    maxBytes: MAX_UPLOAD_BYTES,
    clock: call.gateway.clock,
  });
  const base = [container, key.replace(/\/$/, "")].filter((part) => part !== "");
  let createdCount = 0;
  try {
    for await (const file of readTar(archive)) {
      const path = [...base, file.name.replace(/^\.?\//, "")].join("/");
      await call.nextTurn();
      try {
        await storeFile(call, path, file, expiresAtMs);
        createdCount += 1;
      } catch (error) {
        report.addFailure(path, error);
      }
      if (report.isStopped) break;
    }
    if (createdCount === 0 && !report.hasFailures) {
      throw new SwiftError(400, "Invalid Tar File: No Valid Files");
    }
  } catch (error) {
    report.stop(error);
  }
  archive.abandon();
  return report.toResponse("extract", 201, { "Number Files Created": createdCount });
}

/** Unlike `pipeline`, this leaves the connection open after an error, for the response. */
function gunzip(body: Readable): Readable {
  const output = createGunzip().on("error", () => {});
  body.on("error", () => {});
  body.on("close", () => {
    if (!body.readableEnded) output.destroy();
  });
  return body.pipe(output);
}

async function storeFile(call: SwiftCall, path: string, file: TarFile, expiresAtMs?: number) {
  const { container, key } = parsePath(path);
  if (key === "") throw new SwiftError(400, "The file is not in a directory.");
  const headers = readStoredHeaders(key, readFileHeaders(call, file));
  const existing = await findContainer(call.gateway, call.route.owner, container);
  if (existing === undefined) await ensureContainer(call, container);
  const object = {
    bucket: existing ?? (await call.container(container)),
    key,
    headers,
    expiresAtMs,
  };
  await withUpload(file.chunks, file.size, (upload) => putWithArchive(call, object, upload));
}

/** A file gets the request's metadata, and its extended attributes user.mime_type and user.meta.*. */
function readFileHeaders(call: SwiftCall, { attributes }: TarFile): Record<string, string> {
  const inherited = Object.entries(call.headers).filter(([name]) =>
    name.startsWith("x-object-meta-"),
  );
  const headers = Object.fromEntries(inherited.map(([name, value = ""]) => [name, value]));
  for (const [attribute, text] of attributes) {
    const [, name, suffix] = /^SCHILY\.xattr\.user\.(mime_type|meta\.(.+))$/.exec(attribute) ?? [];
    if (name === undefined) continue;
    const header = suffix === undefined ? "content-type" : `x-object-meta-${suffix.toLowerCase()}`;
    const value = asHeaderValue(text);
    if (!isValidHeader(header, value)) throw new SwiftError(400, `Invalid attribute ${attribute}.`);
    headers[header] = value;
  }
  return headers;
}
