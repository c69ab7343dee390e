/**
 * The parameters of an operation, which are all that a policy condition learns of a request's
 * headers, query and form fields (invariant G21).
 *
 * An operation has only the parameters that it executes, so an ignored header cannot satisfy a
 * condition. Values with several spellings are parsed. The others are kept as text, which the
 * handler either applies or rejects.
 */
import type { ObjectLock } from "../../../client/class/bucket-index/index-values.ts";
import { REDIRECT_HEADER } from "../../../client/s3/protocol/object-headers.ts";
import type { BucketName } from "../../store/bucket-record.ts";
import {
  type DeleteCondition,
  readDeleteCondition,
  readWriteCondition,
  type WriteCondition,
} from "../protocol/conditions.ts";
import {
  customerKeyParameters,
  type EncryptionParameters,
  encryptionParameters,
} from "../protocol/encryption.ts";
import {
  readObjectsQuery,
  readUploadsQuery,
  readVersionsQuery,
} from "../protocol/listing-query.ts";
import { readCopySource } from "../protocol/names.ts";
import { readLockHeaders } from "../protocol/object-lock.ts";
import type { HttpRequest } from "../protocol/request.ts";
import type { Operation, Route } from "../protocol/route.ts";
import { readTaggingHeader, type Tags } from "../protocol/tagging.ts";
import { type AclHeaders, selectAclHeaders } from "./acl-headers.ts";

export interface OperationParameters {
  readonly versionId?: string | undefined;
  readonly listing?: {
    readonly prefix: string;
    readonly delimiter?: string;
    readonly limit?: number;
  };
  /** The precondition that the index enforces when the operation commits. */
  readonly condition?: (WriteCondition & DeleteCondition) | undefined;
  /** False for the steps of a multipart upload before its completion. */
  readonly createsObject?: boolean;
  readonly copySource?: { readonly bucket: BucketName; readonly key: string } | undefined;
  readonly metadataDirective?: string | undefined;
  readonly acl?: AclHeaders | undefined;
  readonly ownership?: string | undefined;
  readonly encryption?: EncryptionParameters | undefined;
  readonly storageClass?: string;
  readonly redirectLocation?: string | undefined;
  readonly tags?: Tags | undefined;
  readonly lock?: ObjectLock | undefined;
}

interface RoutedRequest {
  readonly request: HttpRequest;
  readonly route: Route;
  readonly user: { readonly tenant: string } | undefined;
  readonly nowMs: number;
}

type Reader = (routed: RoutedRequest, defaultClass: string) => OperationParameters;

const version: Reader = ({ route }) => ({ versionId: route.query.get("versionId") });
const acl: Reader = ({ request }) => ({ acl: selectAclHeaders(request.headers) });
const tags: Reader = ({ request }) => ({
  tags: readTaggingHeader(request.headers["x-amz-tagging"]),
});
const customerKey: Reader = ({ request }) => ({
  encryption: customerKeyParameters(request.headers, "target"),
});
const objectListing: Reader = ({ route }) => ({ listing: readObjectsQuery(route.query) });
const uploadStep: Reader = () => ({ createsObject: false });
const conditionalWrite: Reader = ({ request }) => ({
  createsObject: true,
  condition: readWriteCondition(request),
});

const newObject: Reader = ({ request: { headers }, nowMs }, defaultClass) => ({
  acl: selectAclHeaders(headers),
  encryption: encryptionParameters(headers),
  storageClass: headers["x-amz-storage-class"] ?? defaultClass,
  redirectLocation: headers[REDIRECT_HEADER],
  lock: readLockHeaders(headers, nowMs),
});

const copySource: Reader = ({ request, user }) => {
  const { bucket: name, tenant, key } = readCopySource(request.headers["x-amz-copy-source"] ?? "");
  return { copySource: { bucket: { name, tenant: tenant ?? user?.tenant ?? "" }, key } };
};

/** Handlers add the parameters that come from a body, a copy source or a multipart upload. */
const READERS: Partial<Record<Operation, readonly Reader[]>> = {
  CreateBucket: [acl, ({ request }) => ({ ownership: request.headers["x-amz-object-ownership"] })],
  PutBucketAcl: [acl],

  ListObjects: [objectListing],
  ListObjectsV2: [objectListing],
  ListObjectVersions: [({ route }) => ({ listing: readVersionsQuery(route.query) })],
  ListMultipartUploads: [({ route }) => ({ listing: readUploadsQuery(route.query) })],

  GetObject: [version, customerKey],
  HeadObject: [version, customerKey],
  GetObjectAttributes: [version, customerKey],
  PutObject: [newObject, tags, conditionalWrite],
  PutReplica: [
    (routed, defaultClass) => {
      const { encryption, storageClass = defaultClass } = newObject(routed, defaultClass);
      return { encryption, storageClass };
    },
  ],
  PostObject: [newObject, () => ({ createsObject: true })],
  CopyObject: [newObject, copySource, conditionalWrite],
  DeleteObject: [version, ({ request }) => ({ condition: readDeleteCondition(request) })],
  GetObjectAcl: [version],
  PutObjectAcl: [version, acl],
  GetObjectTagging: [version],
  PutObjectTagging: [version],
  DeleteObjectTagging: [version],
  GetObjectRetention: [version],
  PutObjectRetention: [version],
  GetObjectLegalHold: [version],
  PutObjectLegalHold: [version],

  CreateMultipartUpload: [newObject, tags, uploadStep],
  UploadPart: [uploadStep],
  UploadPartCopy: [copySource, uploadStep],
  CompleteMultipartUpload: [conditionalWrite],
};

/** Throws an S3Error if a parameter is malformed. */
export function readParameters(routed: RoutedRequest, defaultClass: string): OperationParameters {
  const parameters = {};
  for (const read of READERS[routed.route.operation] ?? [])
    Object.assign(parameters, read(routed, defaultClass));
  return parameters;
}
