/** FormPOST: browser uploads that are signed with a TempURL key. */

import { asHeaderValue, isValidHeaderValue } from "../../client/s3/protocol/object-headers.ts";
import { hasLineBreak } from "../s3/auth/signed-text.ts";
import { type FormLayout, readForm, type UploadForm } from "../s3/body/form.ts";
import { UploadBody } from "../s3/body/upload-body.ts";
import type { S3Response } from "../s3/handlers/call.ts";
import { MAX_UPLOAD_BYTES } from "../s3/handlers/put-object.ts";
import { checkKey } from "../s3/protocol/names.ts";
import { putWithArchive } from "./archive.ts";
import { formatStatus } from "./bulk-report.ts";
import { SwiftCall, type SwiftRequest, UNSIGNED } from "./call.ts";
import { readExpiry, readStoredHeaders } from "./object-headers.ts";
import { SwiftError, toSwiftError, unauthorized } from "./swift-error.ts";
import { findSigner } from "./temp-url.ts";

const LAYOUT: FormLayout = { maxFiles: 100, isFile: (_name, filename) => filename !== undefined };

export async function postForm(incoming: SwiftRequest): Promise<S3Response> {
  const { gateway, request, route, body } = incoming;
  const form = await readForm(body, request.headers["content-type"] ?? "", gateway.clock, LAYOUT);
  const read = (name: string) => form.fields.get(name) ?? "";
  const [redirect, expires] = [read("redirect"), read("expires")];
  const limits = [read("max_file_size"), read("max_file_count")];
  if (![...limits, expires].every((text) => /^\d{1,15}$/.test(text))) {
    throw new SwiftError(
      400,
      "FormPost: max_file_size, max_file_count and expires must be integers",
    );
  }
  // The client controls how long the fields take to arrive, so read the clock again.
  if (Number(expires) * 1_000 <= gateway.clock.wallMs())
    throw unauthorized("FormPost: Form Expired");
  if (hasLineBreak(route.path) || hasLineBreak(redirect))
    throw new SwiftError(400, "FormPost: the path and redirect must not contain a line break");
  const text = [route.path, redirect, ...limits, expires].join("\n");
  const principal = await findSigner(incoming, read("signature"), [text]);
  if (principal === undefined) throw unauthorized("FormPost: Invalid Signature");
  await incoming.ticket.admit(principal.userId);
  const [maxBytes = 0, maxCount = 0] = limits.map(Number);
  try {
    await storeFiles(new SwiftCall(incoming, principal), form, { maxBytes, maxCount });
  } catch (cause) {
    const { status, message, isClientError } = toSwiftError(cause);
    if (redirect === "" || !isClientError) throw cause;
    return redirectTo(redirect, status, message);
  }
  return redirect === "" ? { status: 201, body: formatStatus(201) } : redirectTo(redirect, 201, "");
}

async function storeFiles(
  call: SwiftCall,
  first: UploadForm,
  { maxBytes, maxCount }: { readonly maxBytes: number; readonly maxCount: number },
): Promise<void> {
  const { fields } = first;
  const bucket = await call.container();
  const expiry = {
    "x-delete-at": fields.get("x_delete_at"),
    "x-delete-after": fields.get("x_delete_after"),
  };
  const expiresAtMs = readExpiry(expiry, call.nowMs);
  let count = 0;
  for (let form: UploadForm | undefined = first; form !== undefined; form = await form.next()) {
    // Browsers send a part without a file name for a file input that was left empty.
    if (form.filename === undefined) {
      form.file.resume();
      continue;
    }
    if (++count > maxCount) throw new SwiftError(400, "FormPost: max file count exceeded");
    const key = call.route.key + form.filename;
    checkKey(key);
    const type = asHeaderValue(fields.get("content-type") ?? form.contentType);
    if (!isValidHeaderValue(type)) throw new SwiftError(400, "FormPost: invalid Content-Type");
    const source = new UploadBody(form.file, {
      payload: UNSIGNED,
      length: undefined,
      declared: {},
      maxBytes: Math.min(maxBytes, MAX_UPLOAD_BYTES),
      clock: call.gateway.clock,
    });
    const object = {
      bucket,
      key,
      headers: readStoredHeaders(key, { "content-type": type }),
      expiresAtMs,
    };
    await putWithArchive(call, object, { source, size: undefined });
  }
  if (count === 0) throw new SwiftError(400, "FormPost: no files to process");
}

function redirectTo(url: string, status: number, message: string): S3Response {
  const query = new URLSearchParams({ status: String(status), message });
  const base = url.replace(/[^!-~]+/g, encodeURIComponent);
  return { status: 303, headers: { location: `${base}${url.includes("?") ? "&" : "?"}${query}` } };
}
