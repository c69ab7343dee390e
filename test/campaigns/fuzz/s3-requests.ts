/** Valid S3 requests, which are the starting points of mutation. */
import { createHmac } from "node:crypto";
import { STRIPE_BYTES } from "../../../client/class/bucket-index/index-values.ts";
import { type Prng, randomChance, randomPick } from "../../../cluster/base/prng.ts";
import { encode } from "../../../cluster/wire/codec.ts";
import { OPERATIONS, type Operation } from "../../../gateway/s3/protocol/route.ts";
import {
  encodeVersionRequest,
  replicaHandshake,
  streamHeaders,
} from "../../../gateway/service/replica-protocol.ts";
import { keyOf, type Signing, scopeOf, timestampOf } from "../../gateway/s3/auth/signer.ts";
import { customerKeyHeaders, SSE } from "../../gateway/s3/handlers/customer-key.ts";
import { createDraft, type Dictionary, type Draft, HOST } from "./http-request.ts";
import { mutateJson, mutatePairs, mutateText, type Pairs } from "./mutate.ts";

/** Values that a session has learned from responses. */
export interface SessionState {
  readonly bucket: string;
  owner: string;
  replicaId: string;
  uploadId: string;
  partEtag: string;
  versionId: string;
}

type Fields = Record<string, string>;

const ALL_USERS = "http://acs.amazonaws.com/groups/global/AllUsers";
const ORIGIN = "http://web.test";
const DATE = "Wed, 01 Jan 2020 00:00:00 GMT";

const WRITE_HEADERS = {
  "content-type": "text/plain; charset=utf-8",
  "content-disposition": "inline",
  "content-encoding": "gzip",
  "x-amz-meta-color": "red",
  "x-amz-tagging": "a=1&b=2",
  "x-amz-storage-class": "STANDARD_IA",
  "x-amz-website-redirect-location": "/other",
  "x-amz-grant-read": `uri="${ALL_USERS}"`,
};
const RETENTION = { Mode: "GOVERNANCE", RetainUntilDate: "2100-01-01T00:00:00Z" };
export const LOCK_HEADERS = {
  "x-amz-object-lock-mode": RETENTION.Mode,
  "x-amz-object-lock-retain-until-date": RETENTION.RetainUntilDate,
  "x-amz-object-lock-legal-hold": "OFF",
};
const READ_HEADERS = {
  range: "bytes=0-4",
  "if-none-match": '"a"',
  "if-modified-since": DATE,
  "x-amz-checksum-mode": "ENABLED",
};
const COPY_HEADERS = {
  "x-amz-copy-source-if-none-match": '"a"',
  "x-amz-copy-source-if-modified-since": DATE,
  "x-amz-copy-source-range": "bytes=0-3",
  "x-amz-metadata-directive": "REPLACE",
  "x-amz-tagging-directive": "REPLACE",
  "x-amz-checksum-algorithm": "SHA256",
};
const DELETE_HEADERS = {
  "if-match": "*",
  "x-amz-if-match-size": "20",
  "x-amz-bypass-governance-retention": "true",
  "x-amz-if-match-last-modified-time": DATE,
};
const CUSTOMER_KEY = customerKeyHeaders("fuzz");
const SOURCE_KEY = customerKeyHeaders("fuzz", "x-amz-copy-source-server-side-encryption");
const NAMED_KEY = { [SSE]: "aws:kms", [`${SSE}-aws-kms-key-id`]: "default" };
const LISTING = { prefix: "d", delimiter: "/", "max-keys": "2", "encoding-type": "url" };

export const S3_DICTIONARY: Dictionary = {
  query: Object.entries({
    ...LISTING,
    acl: "",
    policy: "",
    uploads: "",
    uploadId: "1",
    partNumber: "1",
    versionId: "null",
    id: "1",
    "read-stats": "true",
    metadata: "true",
    events: "s3:ObjectCreated:*",
    "allow-unordered": "true",
    "response-expires": DATE,
    "x-amz-copy-source": "a/b",
  }),
  headers: Object.entries({
    ...WRITE_HEADERS,
    ...READ_HEADERS,
    ...COPY_HEADERS,
    ...DELETE_HEADERS,
    ...LOCK_HEADERS,
    "x-amz-bucket-object-lock-enabled": "true",
    host: `bucket.${HOST}`,
    origin: ORIGIN,
    referer: ORIGIN,
    "x-forwarded-for": "192.0.2.1:80, [::1]:80, 127.0.0.1",
    "x-forwarded-proto": "https",
    expect: "100-continue",
    "if-range": DATE,
    "if-unmodified-since": DATE,
    "content-md5": "1B2M2Y8AsgTpgAmY7PhCfg==",
    "x-amz-acl": "public-read",
    "x-amz-grant-write": 'emailAddress="a@example.com", id=a',
    "x-amz-checksum-crc32": "AAAAAA==",
    "x-amz-checksum-crc64nvme": "AAAAAAAAAAA=",
    "x-amz-checksum-xxhash64": "AAAAAAAAAAA=",
    "x-amz-checksum-md5": "1B2M2Y8AsgTpgAmY7PhCfg==",
    "x-amz-checksum-algorithm": "SHA512",
    "x-amz-transition-default-minimum-object-size": "all_storage_classes_128K",
    "x-minio-extract": "true",
    "x-amz-checksum-type": "FULL_OBJECT",
    "x-amz-sdk-checksum-algorithm": "CRC32C",
    "x-amz-trailer": "x-amz-checksum-sha1",
    "x-amz-decoded-content-length": "20",
    "x-amz-expected-bucket-owner": "a",
    "x-amz-mp-object-size": "20",
    "x-amz-object-ownership": "ObjectWriter",
    ...CUSTOMER_KEY,
    ...SOURCE_KEY,
    ...NAMED_KEY,
    [SSE]: "AES256",
  }),
};

/** Writes each property as an element, and an array as repeated elements. */
function xml(content: unknown): string {
  if (typeof content !== "object" || content === null) return String(content);
  return Object.entries(content)
    .flatMap(([tag, value]) =>
      [value].flat().map((item) => `<${tag}>${xml(item)}</${tag.split(" ")[0]}>`),
    )
    .join("");
}

const Tag = { Key: "a", Value: "1" };
const TAGGING = xml({ Tagging: { TagSet: { Tag } } });
export const CORS = xml({
  CORSConfiguration: {
    CORSRule: {
      ID: "a",
      AllowedOrigin: "http://*",
      AllowedMethod: ["GET", "PUT"],
      AllowedHeader: "x-*",
      ExposeHeader: "etag",
      MaxAgeSeconds: 10,
    },
  },
});
const NOTIFICATION = xml({
  NotificationConfiguration: {
    TopicConfiguration: {
      Id: "a",
      Topic: "arn:aws:sns:::fuzz",
      Event: ["s3:ObjectCreated:*", "s3:ObjectRemoved:*", "s3:ObjectTagging:Put"],
    },
    QueueConfiguration: {
      Queue: "arn:aws:sqs:us-east-1:1:fuzz",
      Event: "s3:ObjectAcl:Put",
      Filter: { S3Key: { FilterRule: { Name: "prefix", Value: "%61" } } },
    },
  },
});
export const LIFECYCLE = xml({
  LifecycleConfiguration: {
    Rule: [
      { ID: "a", Filter: { And: { Tag, ObjectSizeLessThan: 99 } }, Expiration: { Days: 9 } },
      { Prefix: "d", Expiration: { Date: "2100-01-01T00:00:00Z" } },
      {
        Filter: "",
        NoncurrentVersionExpiration: { NoncurrentDays: 9, NewerNoncurrentVersions: 2 },
      },
      {
        Filter: { Prefix: "t" },
        Transition: { Days: 9, StorageClass: "ARCHIVE" },
        NoncurrentVersionTransition: { NoncurrentDays: 1, StorageClass: "ARCHIVE" },
      },
      { Filter: { Prefix: "u" }, AbortIncompleteMultipartUpload: { DaysAfterInitiation: 9 } },
    ].map((rule) => ({ Status: "Enabled", ...rule })),
  },
});

export const WEBSITE = xml({
  WebsiteConfiguration: {
    IndexDocument: { Suffix: "b" },
    ErrorDocument: { Key: "a" },
    RoutingRules: {
      RoutingRule: [
        { Condition: { KeyPrefixEquals: "old/" }, Redirect: { ReplaceKeyPrefixWith: "dir/" } },
        {
          Condition: { KeyPrefixEquals: "d", HttpErrorCodeReturnedEquals: 404 },
          Redirect: { Protocol: "https", HostName: "web.test", HttpRedirectCode: 302 },
        },
      ],
    },
  },
});

function acl(owner: string): string {
  const Grant = [
    { 'Grantee xsi:type="CanonicalUser"': { ID: owner }, Permission: "READ" },
    { 'Grantee xsi:type="Group"': { URI: ALL_USERS }, Permission: "FULL_CONTROL" },
  ];
  return xml({ AccessControlPolicy: { Owner: { ID: owner }, AccessControlList: { Grant } } });
}

export const CONDITIONS = [
  { Bool: { "s3:ObjectCreationOperation": true }, Null: { "s3:if-none-match": true } },
  { StringNotLike: { "s3:ResourceAccount": "a*", "s3:x-amz-copy-source": "*/dir/*" } },
  { StringLike: { "aws:Referer": "http://*/$\u007baws:username, 'none'}?" } },
  { IpAddress: { "aws:SourceIp": ["10.0.0.0/8", "2001:db8::/32"] } },
  { DateLessThan: { "aws:CurrentTime": "2020-01-01T00:00:00Z" } },
  { NumericGreaterThan: { "s3:max-keys": 5_000 }, Bool: { "aws:SecureTransport": true } },
  { "ForAnyValue:StringEquals": { "s3:RequestObjectTagKeys": ["x", "y"] } },
  { Null: { "s3:x-amz-copy-source": "false", "s3:ExistingObjectTag/x": "false" } },
];

function policy(prng: Prng, bucket: string): string {
  const arn = `arn:aws:s3:::${bucket}`;
  const Statement = [
    { Effect: "Allow", Principal: "*", Action: "s3:*", Resource: [arn, `${arn}/*`] },
    {
      Effect: "Deny",
      NotPrincipal: { AWS: "arn:aws:iam:::user/other" },
      Action: ["s3:*Object", "s3:ListBucket"],
      NotResource: `${arn}/*/$\u007baws:userid}`,
      Condition: randomPick(prng, CONDITIONS),
    },
  ];
  return JSON.stringify({ Version: "2012-10-17", Statement });
}

/** Mostly inline objects; some with one stripe, and a few with two. */
function objectData(prng: Prng): string {
  if (randomChance(prng, 0.001)) return "x".repeat(STRIPE_BYTES + 1);
  return "x".repeat(randomPick(prng, randomChance(prng, 0.1) ? [0, 65_536, 65_537] : [20, 500]));
}

function subset(prng: Prng, fields: Fields): Fields {
  return Object.fromEntries(Object.entries(fields).filter(() => randomChance(prng, 0.3)));
}

/** Fields and policy are mutated here, because the signature is part of the body. */
function form(prng: Prng, bucket: string, signing: Signing): string {
  const optional = {
    ...WRITE_HEADERS,
    tagging: TAGGING,
    redirect: ORIGIN,
    success_action_status: "201",
  };
  const key = randomPick(prng, ["a", "dir/$\u007bfilename}"]);
  let fields: Pairs = Object.entries({ key, ...subset(prng, optional) });
  if (randomChance(prng, 0.4)) fields = mutatePairs(prng, fields, S3_DICTIONARY.headers);
  if (randomChance(prng, 0.6)) fields = signForm(prng, [...fields, ["bucket", bucket]], signing);
  const part = (parameters: string, value: string) =>
    `--boundary\r\nContent-Disposition: form-data; ${parameters}\r\nContent-Type: text/plain; charset=utf8\r\n\r\n${value}\r\n`;
  const parts = fields.map(([name, value]) => part(`name="${name}"`, value));
  return `${parts.join("")}${part('name="file"; filename="b"', objectData(prng))}--boundary--\r\n`;
}

function signForm(prng: Prng, unsigned: Pairs, signing: Signing): Pairs {
  const isV4 = randomChance(prng, 0.7);
  const v4 = {
    "x-amz-algorithm": "AWS4-HMAC-SHA256",
    "x-amz-credential": `${signing.accessKey}/${scopeOf(signing)}`,
    "x-amz-date": timestampOf(signing.nowMs),
  };
  const fields = [
    ...unsigned,
    ...Object.entries(isV4 ? v4 : { AWSAccessKeyId: signing.accessKey }),
  ];
  const conditions = [
    { "x-ignore-a": "" },
    ["content-length-range", 0, 1e7],
    ...fields.map(([name]) => ["starts-with", `$${name}`, ""]),
  ];
  const json = JSON.stringify({ expiration: "2100-01-01T00:00:00Z", conditions });
  const encoded = Buffer.from(randomChance(prng, 0.3) ? mutateJson(prng, json) : json).toString(
    "base64",
  );
  const hmac = isV4 ? createHmac("sha256", keyOf(signing)) : createHmac("sha1", signing.secretKey);
  const signature = hmac.update(encoded).digest(isV4 ? "hex" : "base64");
  return [...fields, ["policy", encoded], [isV4 ? "x-amz-signature" : "signature", signature]];
}

/** Taken from the gateway's routing table, so that new operations are fuzzed automatically. */
export const ROUTES = new Map(
  Object.entries(OPERATIONS).flatMap(([level, table]) =>
    Object.entries(table).flatMap(([subresource, methods = {}]) =>
      Object.entries(methods).map(
        ([method, operation]) => [operation as Operation, { level, subresource, method }] as const,
      ),
    ),
  ),
);

const SITE = { lineage: "a", term: 1, role: "source", tokens: ["b", "c"] } as const;

/** Chooses hostile fields itself, because a mutated descriptor fails its digest check. */
function replicaRequest(prng: Prng, { bucket, replicaId }: SessionState): Draft {
  const text = (valid: string) =>
    randomChance(prng, 0.1)
      ? mutateText(prng, valid)
          .slice(0, 30)
          .replace(/\p{Cs}/gu, "")
      : valid;
  const number = () =>
    randomPick(prng, randomChance(prng, 0.1) ? [0, 2 ** 44, 2 ** 53 - 1] : [1, 2, 3]);
  const { descriptor, headers } = encodeVersionRequest({
    id: text(randomPick(prng, ["null", `0123456789abcdef${number()}`])),
    sequence: number(),
    revision: number(),
    modifiedAtMs: number(),
    size: 0,
    etag: text("etag"),
    headers: new Map([[text("content-type"), text("a/b")]]),
    tags: [{ key: text("k"), value: text("v") }],
    lock: { retention: { mode: "GOVERNANCE", untilMs: number() } },
    content: {
      type: randomPick(prng, ["data", "deleteMarker", "update", "upload"] as const),
      uploadId: text("a"),
      parts: [],
    },
  });
  const all = { ...headers, ...streamHeaders(replicaId, SITE) };
  return {
    ...createDraft(`PUT /${bucket}-replica/a?kelp-replica`, "", all),
    body: Buffer.from(descriptor),
  };
}

export function validRequest(
  prng: Prng,
  operation: Operation,
  state: SessionState,
  signing: Signing,
): Draft {
  const { bucket, owner, uploadId, partEtag, versionId } = state;
  const { level = "object", subresource = "", method = "PUT" } = ROUTES.get(operation) ?? {};
  const anyObject = () => `/${bucket}/${randomPick(prng, ["a", "a", "dir/b", "dir/\u00e4+c"])}`;
  const some = (fields: Fields) => subset(prng, fields);
  const query = (fields: Fields) => `&${new URLSearchParams(some(fields))}`;
  const path = { service: "/", bucket: `/${bucket}` }[level] ?? anyObject();
  const line = `${method} ${path}?${subresource}${level === "object" ? query({ versionId }) : ""}`;
  const upload = `${method} /${bucket}/a?uploadId=${uploadId}`;
  const rarely = (fields: Fields) => (randomChance(prng, 0.1) ? fields : {});
  const encryption = () => rarely(randomPick(prng, [{ [SSE]: "AES256" }, NAMED_KEY, CUSTOMER_KEY]));
  const copy = () => ({
    "x-amz-copy-source": `${bucket}/a`,
    ...some(COPY_HEADERS),
    ...rarely(SOURCE_KEY),
  });
  const page = () =>
    createDraft(`${method} /${randomPick(prng, ["", "a", "dir", "dir/", "old/b", "dim"])}`, "", {
      host: `${bucket}.s3-website.localhost`,
      ...some(READ_HEADERS),
    });
  const read = () =>
    randomChance(prng, 0.2)
      ? page()
      : createDraft(line + query({ partNumber: "1", "response-content-type": "a/b" }), "", {
          ...some({ ...READ_HEADERS, origin: ORIGIN }),
          ...rarely(CUSTOMER_KEY),
        });
  const document = (content: object) => createDraft(line, xml(content));

  const builders: Partial<Record<Operation, () => Draft>> = {
    ListBuckets: () =>
      createDraft(line + query({ "max-buckets": "2", "continuation-token": "a2E" })),
    CreateBucket: () =>
      createDraft(
        `PUT /${bucket}-empty`,
        xml({ CreateBucketConfiguration: { LocationConstraint: "default", Tags: { Tag } } }),
      ),
    DeleteBucket: () => createDraft(`DELETE /${bucket}-empty`),
    HeadBucket: () => createDraft(`HEAD /${randomPick(prng, ["", ":", "tenant:"])}${bucket}`),
    PutBucketAcl: () => createDraft(line, acl(owner)),
    PutBucketCors: () => createDraft(line, CORS),
    PutBucketEncryption: () => {
      const ApplyServerSideEncryptionByDefault = randomPick<Fields>(prng, [
        { SSEAlgorithm: "AES256" },
        { SSEAlgorithm: "aws:kms", KMSMasterKeyID: "default" },
      ]);
      const Rule = { ApplyServerSideEncryptionByDefault, BucketKeyEnabled: true };
      return document({ ServerSideEncryptionConfiguration: { Rule } });
    },
    PutBucketLifecycleConfiguration: () => createDraft(line, LIFECYCLE),
    PutBucketNotificationConfiguration: () => createDraft(line, NOTIFICATION),
    PutBucketPolicy: () => createDraft(line, policy(prng, bucket)),
    PutBucketReplication: () => {
      const Destination = {
        Bucket: `arn:aws:s3:::${bucket}-empty`,
        StorageClass: "STANDARD_IA",
        EncryptionConfiguration: { ReplicaKmsKeyID: "default" },
      };
      const on = { Status: "Enabled" };
      const Rule = [
        { Priority: 1, Filter: { And: { Prefix: "a", Tag } }, ExistingObjectReplication: on },
        { ID: "b", Filter: "", DeleteMarkerReplication: on },
        { Prefix: "d", SourceSelectionCriteria: { SseKmsEncryptedObjects: on } },
      ].map((rule) => ({ ...on, Destination, ...rule }));
      return document({ ReplicationConfiguration: { Role: "self", Rule } });
    },
    OpenReplica: () => ({
      ...createDraft(`POST /${bucket}-replica?kelp-replica`),
      body: Buffer.from(encode(replicaHandshake, { senderId: "a", site: SITE })),
    }),
    PutReplica: () => replicaRequest(prng, state),
    PutBucketWebsite: () => createDraft(line, WEBSITE),
    PutObjectLockConfiguration: () => {
      const Rule = { DefaultRetention: { Mode: RETENTION.Mode, Days: 1 } };
      return document({ ObjectLockConfiguration: { ObjectLockEnabled: "Enabled", Rule } });
    },
    PutObjectRetention: () => document({ Retention: RETENTION }),
    PutObjectLegalHold: () => document({ LegalHold: { Status: randomPick(prng, ["ON", "OFF"]) } }),
    PutBucketTagging: () => createDraft(line, TAGGING),
    PutBucketVersioning: () =>
      document({ VersioningConfiguration: { Status: randomPick(prng, ["Enabled", "Suspended"]) } }),
    PutBucketOwnershipControls: () =>
      document({ OwnershipControls: { Rule: { ObjectOwnership: "BucketOwnerPreferred" } } }),
    PutPublicAccessBlock: () =>
      document({ PublicAccessBlockConfiguration: { IgnorePublicAcls: randomChance(prng, 0.2) } }),
    ListObjects: () => createDraft(line + query({ ...LISTING, marker: "a" })),
    ListObjectsV2: () =>
      createDraft(
        `GET /${bucket}?list-type=2${query({ ...LISTING, "start-after": "a", "continuation-token": "a2E" })}`,
      ),
    ListObjectVersions: () =>
      createDraft(`${line}&key-marker=a${query({ ...LISTING, "version-id-marker": versionId })}`),
    ListMultipartUploads: () =>
      createDraft(`${line}&key-marker=a${query({ ...LISTING, "upload-id-marker": uploadId })}`),
    Preflight: () =>
      createDraft(`OPTIONS ${path}`, "", {
        origin: ORIGIN,
        "access-control-request-method": "PUT",
        "access-control-request-headers": "x-a, x-b",
      }),
    GetObject: read,
    HeadObject: read,
    GetObjectAttributes: () =>
      createDraft(line, "", {
        "x-amz-object-attributes": "ETag,Checksum,ObjectParts,ObjectSize",
        ...some({ "x-amz-max-parts": "1", "x-amz-part-number-marker": "1" }),
      }),
    PutObject: () =>
      createDraft(line, objectData(prng), {
        ...some({ ...WRITE_HEADERS, "if-none-match": '"a"', "amz-sdk-invocation-id": "id" }),
        ...encryption(),
      }),
    PostObject: () =>
      createDraft(line, form(prng, bucket, signing), {
        "content-type": "multipart/form-data; boundary=boundary",
      }),
    CopyObject: () => createDraft(line, "", { ...copy(), ...some(WRITE_HEADERS), ...encryption() }),
    DeleteObject: () => createDraft(line, "", some(DELETE_HEADERS)),
    DeleteObjects: () => {
      const conditions = some({
        VersionId: versionId,
        ETag: "a",
        Size: "20",
        LastModifiedTime: DATE,
      });
      return document({ Delete: { Quiet: false, Object: { Key: "dir/b", ...conditions } } });
    },
    PutObjectAcl: () => createDraft(line, acl(owner)),
    PutObjectTagging: () => createDraft(line, TAGGING),
    CreateMultipartUpload: () =>
      createDraft(`POST /${bucket}/a?uploads`, "", {
        ...some({ ...WRITE_HEADERS, "x-amz-checksum-algorithm": "CRC32" }),
        ...encryption(),
      }),
    UploadPart: () => createDraft(`${upload}&partNumber=1`, objectData(prng), rarely(CUSTOMER_KEY)),
    UploadPartCopy: () => createDraft(`${upload}&partNumber=2`, "", copy()),
    ListParts: () => createDraft(upload + query({ "max-parts": "1", "part-number-marker": "1" })),
    CompleteMultipartUpload: () =>
      createDraft(
        upload,
        xml({ CompleteMultipartUpload: { Part: { PartNumber: 1, ETag: partEtag } } }),
      ),
    AbortMultipartUpload: () => createDraft(upload),
  };
  return builders[operation]?.() ?? createDraft(line);
}
