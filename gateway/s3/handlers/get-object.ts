/** GetObject, HeadObject and GetObjectAttributes. */
import type { Segment } from "../../../client/class/bucket-index/index-values.ts";
import { responseHeadersFor } from "../../../client/s3/protocol/object-headers.ts";
import { S3Error } from "../../../client/s3/protocol/s3-error.ts";
import { formatHttpDate } from "../../../client/s3/protocol/timestamp.ts";
import type { ByteRange } from "../../../client/striping.ts";
import type { ReadableContent } from "../../service/object-service.ts";
import { STANDARD } from "../../service/storage-classes.ts";
import { checksumHeaders, wantsChecksum } from "../body/checksums.ts";
import {
  checkReadConditions,
  contentRange,
  type HttpRange,
  matchesIfRange,
  quoteEtag,
  readRange,
} from "../protocol/conditions.ts";
import {
  encryptionHeaders,
  readCustomerKey,
  rejectEncryptionRequest,
} from "../protocol/encryption.ts";
import { readPartNumber } from "../protocol/multipart.ts";
import { attributesXml, readAttributesRequest } from "../protocol/object-attributes.ts";
import { replicationHeader } from "./bucket-replication.ts";
import { type ApiCall, type Headers, type S3Response, xmlResponse } from "./call.ts";
import { type FoundObject, findTarget, versionHeader } from "./find-object.ts";
import { visibleLockHeaders } from "./object-lock.ts";
import { expirationHeaders } from "./stored-settings.ts";

/** Called when the object has been found and authorized. May throw to end the request. */
type InspectObject = (object: FoundObject) => void;

export async function getObject(call: ApiCall, inspect?: InspectObject): Promise<S3Response> {
  const { selection, body } = await call.gateway.objects.read(call.ticket, () =>
    prepareRead(call, inspect),
  );
  const { status, headers } = selection.response;
  return { status, headers, body };
}

export async function headObject(call: ApiCall, inspect?: InspectObject): Promise<S3Response> {
  const prepared = await prepareRead(call, inspect);
  call.gateway.objects.checkCustomerKey(prepared);
  return prepared.response;
}

/** Rejects encryption headers only after the lookup, so that 403 and 404 take precedence. */
async function findReadable(call: ApiCall): Promise<FoundObject> {
  const object = await findTarget(call);
  rejectEncryptionRequest(call.headers);
  return object;
}

interface PreparedRead extends ReadableContent {
  readonly response: Required<Omit<S3Response, "body">>;
  readonly range: ByteRange;
}

async function prepareRead(call: ApiCall, inspect?: InspectObject): Promise<PreparedRead> {
  const { headers } = call;
  const { range: rangeHeader } = headers;
  const object = await findReadable(call);
  inspect?.(object);
  const { summary, modifiedAtMs } = object.version;
  const validators = { etag: summary.etag, modifiedAtMs, nowMs: call.options.nowMs };
  checkReadConditions(headers, validators);
  const part = findPart(call, object);
  const requestedRange = matchesIfRange(headers, validators) ? rangeHeader : undefined;
  const range = part?.range ?? readRange(requestedRange, summary.size);
  const { first, last } = range ?? { first: 0, last: summary.size - 1 };
  // A range that covers the whole object also gets the checksum.
  const isFullObject = first === 0 && last === summary.size - 1;
  const { checksum } = object.metadata;
  const responseHeaders = responseHeadersFor(Object.fromEntries(object.metadata.headers), {
    query: call.query,
    isAnonymous: call.options.user === undefined,
  });
  addObjectHeaders(responseHeaders, object);
  const customerKey = readCustomerKey(call);
  Object.assign(responseHeaders, encryptionHeaders(object.metadata.envelope, headers));
  Object.assign(responseHeaders, visibleLockHeaders(call, object));
  if (isFullObject && wantsChecksum(headers))
    Object.assign(responseHeaders, checksumHeaders(checksum));
  if (part !== undefined) Object.assign(responseHeaders, part.headers);
  responseHeaders["content-length"] = String(last + 1 - first);
  // A part can be empty, and Content-Range cannot express an empty range.
  const isPartial = range !== undefined && first <= last;
  if (isPartial) responseHeaders["content-range"] = contentRange(range, summary.size);
  const response = { status: isPartial ? 206 : 200, headers: responseHeaders };
  const { bucket, data, metadata } = object;
  const length = last + 1 - first;
  return { response, bucket, data, metadata, customerKey, range: { offset: first, length } };
}

function addObjectHeaders(headers: Record<string, string>, object: FoundObject): void {
  const { bucket, version, tags, key, isCurrent } = object;
  const { summary, modifiedAtMs } = version;
  const { etag, size, storageClass } = summary;
  headers["accept-ranges"] = "bytes";
  headers["last-modified"] = formatHttpDate(modifiedAtMs);
  if (storageClass !== STANDARD) headers["x-amz-storage-class"] = storageClass;
  if (tags.length > 0) headers["x-amz-tagging-count"] = String(tags.length);
  Object.assign(
    headers,
    { etag: quoteEtag(etag) },
    versionHeader(bucket, version),
    replicationHeader(object),
    isCurrent && expirationHeaders(bucket, { key, size, tags, modifiedAtMs }),
  );
}

interface PartRange {
  readonly range: HttpRange;
  readonly headers: Headers;
}

/** Resolves the partNumber parameter. An object that was not a multipart upload has one part. */
function findPart(call: ApiCall, object: FoundObject): PartRange | undefined {
  const { version } = object;
  const { range: rangeHeader } = call.headers;
  const number = readPartNumber(call.query);
  if (number === undefined) return undefined;
  if (rangeHeader !== undefined) {
    throw new S3Error(
      "InvalidRequest",
      "Cannot specify both Range header and partNumber query parameter",
    );
  }
  const parts = partsOf(object);
  const size = version.summary.size;
  if (parts.length === 0) {
    if (number !== 1) throw new S3Error("InvalidPart");
    return { range: { first: 0, last: size - 1 }, headers: {} };
  }
  const index = number - 1;
  const found = parts[index];
  if (found === undefined) throw new S3Error("InvalidPart");
  const first = parts.slice(0, index).reduce((sum, part) => sum + part.size, 0);
  return {
    range: { first, last: first + found.size - 1 },
    headers: {
      "x-amz-mp-parts-count": String(parts.length),
      ...(wantsChecksum(call.headers) ? checksumOfPart(object, index) : {}),
    },
  };
}

/** Returns the part's checksum value together with the object's checksum type. */
function checksumOfPart({ metadata: { checksum, upload } }: FoundObject, index: number): Headers {
  const value = upload?.checksums[index];
  return checksum === undefined || !value ? {} : checksumHeaders({ ...checksum, value });
}

/** Empty unless a multipart upload created the object. Reads number the parts from 1, without gaps. */
function partsOf({ data, metadata }: FoundObject): readonly Segment[] {
  return metadata.upload && data.type === "striped"
    ? data.segments.filter(({ part }) => part > 0)
    : [];
}

export async function getObjectAttributes(call: ApiCall): Promise<S3Response> {
  const request = readAttributesRequest(call.options.request);
  const object = await findReadable(call);
  call.gateway.objects.checkCustomerKey({ customerKey: readCustomerKey(call), ...object });
  const { summary, modifiedAtMs } = object.version;
  const { checksum, upload } = object.metadata;
  const parts = partsOf(object);
  const listed = parts
    .map(({ size }, index) => {
      const value = upload?.checksums[index];
      const { algorithm } = checksum ?? {};
      return {
        number: index + 1,
        size,
        checksum: value && algorithm ? { algorithm, value } : undefined,
      };
    })
    .filter(({ number }) => number > request.parts.after);
  const attributes = {
    etag: summary.etag,
    checksum,
    storageClass: summary.storageClass,
    size: summary.size,
    parts:
      parts.length === 0
        ? undefined
        : {
            total: parts.length,
            listed: listed.slice(0, request.parts.limit),
            isTruncated: listed.length > request.parts.limit,
          },
  };
  return xmlResponse(attributesXml(request, attributes), {
    "last-modified": formatHttpDate(modifiedAtMs),
    ...versionHeader(object.bucket, object.version),
  });
}
