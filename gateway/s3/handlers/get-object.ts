/** GetObject, HeadObject and GetObjectAttributes. */
import type { Segment } from "../../../cluster/client/class/bucket-index/index-rows.ts";
import { readStripes } from "../../store/stripes.ts";
import { checksumHeaders, wantsChecksum } from "../body/checksum-headers.ts";
import { quoted } from "../protocol/etag.ts";
import { attributesXml, readAttributesRequest } from "../protocol/object-attributes.ts";
import { returnedHeaders, STANDARD } from "../protocol/object-headers.ts";
import { readPartNumber } from "../protocol/part-number.ts";
import { type ByteRange, contentRange, readRange } from "../protocol/range.ts";
import { checkReadConditions, holdsIfRange } from "../protocol/read-condition.ts";
import { S3Error } from "../protocol/s3-error.ts";
import { httpTime } from "../protocol/timestamp.ts";
import { refuseUnsupportedHeaders } from "../protocol/unsupported-header.ts";
import { type Answer, document, type Headers } from "./answer.ts";
import { expirationOf } from "./bucket-facts.ts";
import type { Call } from "./call.ts";
import { type FoundObject, findObject, versionHeader } from "./found-object.ts";

export async function getObject(call: Call): Promise<Answer> {
  const { stripes, readers } = call.gateway;
  const read = readers.begin();
  const { object, answer, range } = await headed(call).catch((error: unknown) => {
    readers.end(read);
    throw error;
  });
  readers.pin(read, object.data);
  const length = range.last + 1 - range.first;
  if (object.data.type === "inline") {
    return { body: object.data.bytes.subarray(range.first, range.last + 1), ...answer };
  }
  const bytes = { offset: range.first, length };
  const pieces = readStripes(stripes, object.data.segments, bytes);
  return { body: readers.held(read, pieces), ...answer };
}

export async function headObject(call: Call): Promise<Answer> {
  return (await headed(call)).answer;
}

/** Who names a key to decrypt it with is told that there is nothing to decrypt, once it is known that they may read it. */
async function found(call: Call): Promise<FoundObject> {
  const { key, versionId, action } = call;
  const object = await findObject(call, { bucket: await call.bucket(), key, versionId }, action);
  refuseUnsupportedHeaders(call.options.request);
  return object;
}

interface Headed {
  readonly object: FoundObject;
  readonly answer: Omit<Answer, "body">;
  readonly range: ByteRange;
}

async function headed(call: Call): Promise<Headed> {
  const { headers } = call;
  const object = await found(call);
  const { shown, modifiedMs } = object.version;
  const validators = { etag: shown.etag, modifiedMs };
  checkReadConditions(headers, { nowMs: call.options.nowMs, ...validators });
  const part = partOf(call, object);
  const asked = holdsIfRange(headers, validators) ? rangeHeader(call) : undefined;
  const range = part?.range ?? readRange(asked, shown.size);
  const { first, last } = range ?? { first: 0, last: shown.size - 1 };
  // Also of a range, if that is all there is.
  const isWhole = first === 0 && last === shown.size - 1;
  const { checksum } = object.about;
  const about: Headers = {
    "accept-ranges": "bytes",
    ...returnedHeaders(Object.fromEntries(object.about.headers), {
      query: call.query,
      isAnonymous: call.options.user === undefined,
    }),
    ...objectHeaders(object),
    ...(isWhole && wantsChecksum(headers) ? checksumHeaders(checksum) : {}),
    ...(part?.headers ?? {}),
    "content-length": String(last + 1 - first),
  };
  // No header can say a range of no bytes, which a part can be.
  const isPartial = range !== undefined && first <= last;
  const answer = isPartial
    ? { status: 206, headers: { ...about, "content-range": contentRange(range, shown.size) } }
    : { status: 200, headers: about };
  return { object, answer, range: { first, last } };
}

function rangeHeader({ headers: { range } }: Call): string | undefined {
  return range;
}

function objectHeaders(object: FoundObject): Headers {
  const { bucket, version, tags, key, isCurrent } = object;
  const { shown, modifiedMs } = version;
  return {
    etag: quoted(shown.etag),
    "last-modified": httpTime(modifiedMs),
    ...versionHeader(bucket, version),
    ...(shown.storageClass === STANDARD ? {} : { "x-amz-storage-class": shown.storageClass }),
    ...(tags.length === 0 ? {} : { "x-amz-tagging-count": String(tags.length) }),
    ...(isCurrent ? expirationOf(bucket, { key, size: shown.size, tags, modifiedMs }) : {}),
  };
}

interface PartRange {
  readonly range: ByteRange;
  readonly headers: Headers;
}

/** An object that came as a whole is its own first part. */
function partOf(call: Call, object: FoundObject): PartRange | undefined {
  const { data, version } = object;
  const number = readPartNumber(call.query);
  if (number === undefined) return undefined;
  if (rangeHeader(call) !== undefined) {
    throw new S3Error(
      "InvalidRequest",
      "Cannot specify both Range header and partNumber query parameter",
    );
  }
  const parts = partsOf(data);
  const size = version.shown.size;
  if (parts.length === 0) {
    if (number !== 1) throw new S3Error("InvalidPart");
    return { range: { first: 0, last: size - 1 }, headers: {} };
  }
  const index = parts.findIndex(({ part }) => part === number);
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

/** Of its bytes, though it says of which kind that of the object is. */
function checksumOfPart({ about: { checksum, upload } }: FoundObject, index: number): Headers {
  const value = upload?.checksums[index];
  return checksum === undefined || !value ? {} : checksumHeaders({ ...checksum, value });
}

/** None if it came as a whole. */
function partsOf(data: FoundObject["data"]): readonly Segment[] {
  return data.type === "striped" ? data.segments.filter(({ part }) => part > 0) : [];
}

export async function getObjectAttributes(call: Call): Promise<Answer> {
  const asked = readAttributesRequest(call.options.request);
  const object = await found(call);
  const { shown, modifiedMs } = object.version;
  const { checksum, upload } = object.about;
  const parts = partsOf(object.data);
  const listed = parts
    .map(({ part: number, size }, index) => {
      const value = upload?.checksums[index];
      const { algorithm } = checksum ?? {};
      return { number, size, checksum: value && algorithm ? { algorithm, value } : undefined };
    })
    .filter(({ number }) => number > asked.parts.after);
  const attributes = {
    etag: shown.etag,
    checksum,
    storageClass: shown.storageClass,
    size: shown.size,
    parts:
      parts.length === 0
        ? undefined
        : {
            total: parts.length,
            listed: listed.slice(0, asked.parts.limit),
            isTruncated: listed.length > asked.parts.limit,
          },
  };
  return document(attributesXml(asked, attributes), {
    "last-modified": httpTime(modifiedMs),
    ...versionHeader(object.bucket, object.version),
  });
}
