/** PostObject: a browser sends a form, whose signature and whose wishes for the object are among its fields. */
import type { FormIdentity } from "../auth/post-form.ts";
import { checkFileSize } from "../auth/post-policy.ts";
import { announcedDigests, checksumHeaders } from "../body/checksum-headers.ts";
import { readForm } from "../body/form.ts";
import { UploadBody } from "../body/upload-body.ts";
import { quoted } from "../protocol/etag.ts";
import { postedXml } from "../protocol/multipart.ts";
import { asHeaderValue } from "../protocol/object-headers.ts";
import { checkKey } from "../protocol/object-key.ts";
import { S3Error } from "../protocol/s3-error.ts";
import { OBJECT_TAGS_MAX, readTagging, tagMap } from "../protocol/tagging.ts";
import { refuseUnsupportedHeaders } from "../protocol/unsupported-header.ts";
import { encodeUri } from "../protocol/uri.ts";
import type { Answer, Headers } from "./answer.ts";
import { document } from "./answer.ts";
import { Call } from "./call.ts";
import { madeVersionHeader } from "./found-object.ts";
import { UPLOAD_BYTES_MAX, wantedObject, writeObject } from "./put-object.ts";
import { storeBody } from "./stored-body.ts";

/** Where a field's value has it, the name of the file stands. */
const FILENAME = "$\u007bfilename}";
const UNSIGNED = { type: "unsigned" } as const;

export async function postObject(arrived: Call): Promise<Answer> {
  const { gateway, options } = arrived;
  const { "content-type": contentType = "" } = arrived.headers;
  const form = await readForm(options.body, contentType, gateway.clock);
  const key = keyOf(form.fields, form.filename);
  const fields = new Map([...form.fields, ["key", key]]);
  const identity = gateway.authenticator.authenticateForm({
    fields,
    bucket: options.route.bucket ?? "",
    // The client controls how long the fields take to arrive; the policy may have expired since.
    nowMs: gateway.clock.wallMs(),
  });
  const call = asCall(arrived, identity, { fields, key });
  refuseUnsupportedHeaders(call.options.request);
  const tagging = fields.get("tagging");
  const tags = tagging === undefined ? [] : readTagging(tagging, OBJECT_TAGS_MAX);
  const bucket = await call.allowedBucket({ tags: tagMap(tags) });
  const wanted = wantedObject(call, bucket, tags);
  const { sizes } = identity;
  const body = new UploadBody(form.file, {
    form: UNSIGNED,
    length: undefined,
    announced: announcedDigests(call.headers, UNSIGNED),
    sizeMax: Math.min(sizes.max, UPLOAD_BYTES_MAX),
    clock: gateway.clock,
  });
  const { made, version } = await writeObject(call, bucket, async (place) => {
    const data = await storeBody(place, body, undefined);
    const { size, md5: etag, checksum } = await body.finish();
    checkFileSize(size, sizes);
    const about = { headers: wanted.headers, checksum };
    return { about, size, etag, data, condition: undefined, ...wanted };
  });
  const { etag, about } = version;
  const headers = {
    etag: quoted(etag),
    ...checksumHeaders(about.checksum),
    ...madeVersionHeader(made.version),
  };
  return posted(call, fields, { bucket: bucket.name, key, etag }, headers);
}

function keyOf(fields: ReadonlyMap<string, string>, filename = FILENAME): string {
  // A function, as a name may have a "$", too.
  const key = fields.get("key")?.replaceAll(FILENAME, () => filename) ?? "";
  if (key === "") {
    const details = { ArgumentName: "key", ArgumentValue: "" };
    throw new S3Error("InvalidArgument", "Bucket POST must contain a field named 'key'.", {
      details,
    });
  }
  checkKey(key);
  return key;
}

/** The same request, as if its fields were headers and whoever signed the form had signed it. */
function asCall(
  { gateway, options }: Call,
  { accessKey, scheme, via, signedMs }: FormIdentity,
  { fields, key }: { readonly fields: ReadonlyMap<string, string>; readonly key: string },
): Call {
  const user = accessKey === undefined ? undefined : gateway.users.byAccessKey(accessKey)?.user;
  // What policies ask about the client itself, no field can say.
  const { host, referer, "user-agent": userAgent } = options.request.headers;
  const own = { host, referer, "user-agent": userAgent };
  const headers: Record<string, string | undefined> = {};
  for (const [name, value] of fields) headers[headerNamed(name)] = asHeaderValue(value);
  return new Call({
    ...options,
    request: { ...options.request, headers: { ...headers, ...own } },
    route: { ...options.route, key },
    identity: { accessKey, scheme, via, signedMs, body: UNSIGNED },
    user,
  });
}

function headerNamed(field: string): string {
  return field === "acl" ? "x-amz-acl" : field;
}

function posted(
  call: Call,
  fields: ReadonlyMap<string, string>,
  { bucket, key, etag }: { readonly bucket: string; readonly key: string; readonly etag: string },
  headers: Headers,
): Answer {
  const redirect = fields.get("success_action_redirect") ?? fields.get("redirect");
  if (redirect !== undefined && URL.canParse(redirect)) {
    const about = `bucket=${bucket}&key=${encodeUri(key)}&etag=%22${etag}%22`;
    const encoded = redirect.replace(/[^!-~]+/g, encodeURIComponent);
    const location = `${encoded}${redirect.includes("?") ? "&" : "?"}${about}`;
    return { status: 303, headers: { ...headers, location } };
  }
  const location = call.urlOf({ bucket, key });
  const status = fields.get("success_action_status");
  if (status === "201") {
    const node = postedXml({ location, bucket, key, etag });
    return { ...document(node, { ...headers, location }), status: 201 };
  }
  return { status: status === "200" ? 200 : 204, headers: { ...headers, location } };
}
