/** Requests that the tests and the simulation of bucket history share. */
import { hash } from "node:crypto";
import { encode } from "../../../cluster/wire/codec.ts";
import { privateAcl } from "../../../gateway/s3/access/acl.ts";
import { storedAcl } from "../../../gateway/s3/handlers/stored-settings.ts";
import { storedTags } from "../../../gateway/s3/protocol/tagging.ts";
import type { EncryptionRequest } from "../../../gateway/service/encryption.ts";
import { CopyReader } from "../../../gateway/service/object-data.ts";
import { type PartedBody, putParts } from "../../../gateway/service/put-parts.ts";
import type { Bucket } from "../../../gateway/store/buckets.ts";
import { UNLIMITED_TICKET } from "../../../gateway/ticket.ts";
import type { AssembledGateway } from "../http/assembled-gateway.ts";

const CUSTOMER_KEY = Buffer.alloc(32, 1);
export const SSE_C = {
  "x-amz-server-side-encryption-customer-algorithm": "AES256",
  "x-amz-server-side-encryption-customer-key": CUSTOMER_KEY.toString("base64"),
  "x-amz-server-side-encryption-customer-key-md5": hash("md5", CUSTOMER_KEY, "base64"),
};

export function taggingXml(value: string): string {
  return `<Tagging><TagSet><Tag><Key>tag</Key><Value>${value}</Value></Tag></TagSet></Tagging>`;
}

export function versioningXml(status: string): string {
  return `<VersioningConfiguration><Status>${status}</Status></VersioningConfiguration>`;
}

/** Expires current and noncurrent versions after a day. */
export function lifecycleXml(prefix: string): string {
  return `<LifecycleConfiguration><Rule><ID>rule</ID><Status>Enabled</Status>
    <Filter><Prefix>${prefix}</Prefix></Filter><Expiration><Days>1</Days></Expiration>
    <NoncurrentVersionExpiration><NoncurrentDays>1</NoncurrentDays></NoncurrentVersionExpiration>
    </Rule></LifecycleConfiguration>`;
}

/** Writes an object of two parts. Through S3, the first part would need 5 MiB. */
export function putTwoParts(
  gateway: AssembledGateway<unknown>,
  bucket: Bucket,
  { text, ...target }: { key: string; text: string; encryption?: EncryptionRequest | undefined },
) {
  const { owner } = bucket;
  const bytes = Buffer.from(text);
  const guard = { boundBucket: bucket, ticket: UNLIMITED_TICKET, reauthorize() {} };
  const body: PartedBody = {
    parts: [1, bytes.length - 1].map((size, at) => ({ part: at + 1, size })),
    open: ({ offset, length }) => ({
      source: new CopyReader(bytes.subarray(offset, offset + length), []),
      size: length,
    }),
  };
  const upload = { ...target, storageClass: "STANDARD", upload: gateway.newId() };
  return putParts(gateway, guard, upload, body, () => ({
    size: bytes.length,
    etag: `${hash("md5", bytes)}-2`,
    metadata: { headers: new Map() },
    tags: encode(storedTags, []),
    condition: undefined,
    resolveAcl: () => ({ owner, acl: encode(storedAcl, privateAcl(owner)) }),
  }));
}
