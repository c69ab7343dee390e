/** PostObject: browser-based upload. The signature and object metadata are form fields. */

import { asHeaderValue } from "../../../client/s3/protocol/object-headers.ts";
import { invalidArgument } from "../../../client/s3/protocol/s3-error.ts";
import { encodeUri } from "../../../client/s3/protocol/uri.ts";
import { checkFileSize, type FormIdentity } from "../auth/post-policy.ts";
import { SESSION_TOKEN } from "../auth/signers.ts";
import { checksumHeaders, readDeclaredDigests } from "../body/checksums.ts";
import { readForm } from "../body/form.ts";
import { UploadBody } from "../body/upload-body.ts";
import { quoteEtag } from "../protocol/conditions.ts";
import { encryptionHeaders } from "../protocol/encryption.ts";
import { postedXml } from "../protocol/multipart.ts";
import { checkKey } from "../protocol/names.ts";
import { MAX_OBJECT_TAGS, readTagging } from "../protocol/tagging.ts";
import { rejectUnsupportedHeaders } from "../protocol/unknown-requests.ts";
import { ApiCall, type Headers, type S3Response, xmlResponse } from "./call.ts";
import { newVersionHeader } from "./find-object.ts";
import { encodeSettings, MAX_UPLOAD_BYTES, readObjectSettings } from "./put-object.ts";

/** Placeholder in the key field that is replaced by the name of the uploaded file. */
const FILENAME = "$\u007bfilename}";
const UNSIGNED = { type: "unsigned" } as const;

export async function postObject(original: ApiCall): Promise<S3Response> {
  const { gateway, options } = original;
  const { "content-type": contentType = "" } = original.headers;
  const form = await readForm(options.body, contentType, gateway.clock);
  const key = readKeyField(form.fields, form.filename);
  const fields = new Map([...form.fields, ["key", key]]);
  const { trace } = options;
  if (trace !== undefined) trace.route = { ...options.route, key };
  const { tenant, bucket: name = "" } = options.route;
  const identity = gateway.authenticator.authenticateForm({
    fields,
    bucket: tenant === undefined ? name : `${tenant}:${name}`,
    // The client controls how long the fields take to arrive; the policy may have expired since.
    nowMs: gateway.clock.wallMs(),
  });
  const call = callFromForm(original, identity, { fields, key });
  if (trace !== undefined) trace.user = call.options.user;
  await call.ticket.admit(call.options.user?.id);
  rejectUnsupportedHeaders(call.options.request, options.route);
  const tagging = fields.get("tagging");
  const tags = tagging === undefined ? [] : readTagging(tagging, MAX_OBJECT_TAGS);
  // The parameters include the bucket's default storage class.
  await call.bucket();
  call.addParameters({ tags });
  const bucket = await call.authorizeBucket();
  const settings = readObjectSettings(call, bucket);
  const { sizes } = identity;
  const body = new UploadBody(form.file, {
    payload: UNSIGNED,
    length: undefined,
    declared: readDeclaredDigests(call.headers, UNSIGNED),
    maxBytes: Math.min(sizes.max, MAX_UPLOAD_BYTES),
    clock: gateway.clock,
  });
  const file = { source: body, size: undefined };
  const stored = await gateway.objects.put(call, settings, file, async () => {
    const { size, md5: etag, checksum } = await body.finish();
    checkFileSize(size, sizes);
    const metadata = { headers: settings.headers, checksum };
    return {
      size,
      etag,
      metadata,
      condition: undefined,
      ...encodeSettings(call, bucket, settings),
    };
  });
  const { etag, metadata } = stored.newVersion;
  const headers = {
    etag: quoteEtag(etag),
    ...checksumHeaders(metadata.checksum),
    ...encryptionHeaders(stored.envelope, call.headers),
    ...newVersionHeader(stored.version),
  };
  return postResponse(call, fields, { bucket: bucket.name, key, etag }, headers);
}

function readKeyField(fields: ReadonlyMap<string, string>, filename = FILENAME): string {
  // A replacer function, because "$" in the file name is special in a replacement string.
  const key = fields.get("key")?.replaceAll(FILENAME, () => filename) ?? "";
  if (key === "") {
    throw invalidArgument("key", "", "Bucket POST must contain a field named 'key'.");
  }
  checkKey(key);
  return key;
}

/** Builds an equivalent call, with the form fields as headers and the form's signer as user. */
function callFromForm(
  { gateway, options }: ApiCall,
  { accessKey, scheme, via, signedAtMs }: FormIdentity,
  { fields, key }: { readonly fields: ReadonlyMap<string, string>; readonly key: string },
): ApiCall {
  const token = fields.get(SESSION_TOKEN);
  const user =
    accessKey === undefined ? undefined : gateway.signers.find(accessKey, token)?.holder.user;
  // Policy conditions test these headers, so form fields must not override them.
  const { host, referer, "user-agent": userAgent } = options.request.headers;
  const clientHeaders = { host, referer, "user-agent": userAgent };
  const headers: Record<string, string | undefined> = {};
  for (const [name, value] of fields) headers[fieldToHeader(name)] = asHeaderValue(value);
  return new ApiCall({
    ...options,
    request: { ...options.request, headers: { ...headers, ...clientHeaders } },
    route: { ...options.route, key },
    identity: { accessKey, scheme, via, signedAtMs, body: UNSIGNED },
    user,
  });
}

function fieldToHeader(field: string): string {
  return field === "acl" ? "x-amz-acl" : field;
}

function postResponse(
  call: ApiCall,
  fields: ReadonlyMap<string, string>,
  { bucket, key, etag }: { readonly bucket: string; readonly key: string; readonly etag: string },
  headers: Headers,
): S3Response {
  const redirect = fields.get("success_action_redirect") ?? fields.get("redirect");
  if (redirect !== undefined && URL.canParse(redirect)) {
    const query = `bucket=${bucket}&key=${encodeUri(key)}&etag=%22${etag}%22`;
    const encoded = redirect.replace(/[^!-~]+/g, encodeURIComponent);
    const location = `${encoded}${redirect.includes("?") ? "&" : "?"}${query}`;
    return { status: 303, headers: { ...headers, location } };
  }
  const location = call.objectUrl({ bucket, key });
  const status = fields.get("success_action_status");
  if (status === "201") {
    const node = postedXml({ location, bucket, key, etag });
    return { ...xmlResponse(node, { ...headers, location }), status: 201 };
  }
  return { status: status === "200" ? 200 : 204, headers: { ...headers, location } };
}
