/**
 * The context of one S3 request as handlers see it: the requester, the target bucket and key,
 * permission checks and the request body. Also the response type that handlers return.
 */

import type { Readable } from "node:stream";
import { BUCKET_ID_HEADER } from "../../../client/s3/deletion.ts";
import { S3Error } from "../../../client/s3/protocol/s3-error.ts";
import { encodeUri } from "../../../client/s3/protocol/uri.ts";
import {
  MAX_XML_BYTES,
  parseXmlInSlices,
  SLICE_LENGTH,
  type XmlElement,
} from "../../../client/s3/protocol/xml-reader.ts";
import { encodeXml, type XmlNode } from "../../../client/s3/protocol/xml-writer.ts";
import { assert } from "../../../cluster/base/assert.ts";
import { isLoopbackHost } from "../../../cluster/net/address.ts";
import type { CommitGuard } from "../../service/object-service.ts";
import { REPLICA_HEADER } from "../../service/replica-protocol.ts";
import { checkStream } from "../../service/sites.ts";
import { getClassSetting, STANDARD } from "../../service/storage-classes.ts";
import { publicIdOf } from "../../store/bucket-record.ts";
import { checkWritable } from "../../store/bucket-replication.ts";
import type { Bucket } from "../../store/buckets.ts";
import type { RequestDetails } from "../../store/notification-rules.ts";
import { attributeToBucket, type Ticket } from "../../ticket.ts";
import type { User } from "../../users/user.ts";
import type { Acl } from "../access/acl.ts";
import { toAclHeaders } from "../access/acl-headers.ts";
import {
  type AuthorizedOperation,
  actionOf,
  type IdentityAction,
  type S3Action,
} from "../access/actions.ts";
import {
  type AccessRequest,
  authorize,
  authorizeMissing,
  checkExpectedOwner,
  checkNoExplicitDeny,
  checkNotDenied,
  isAllowed,
} from "../access/authorize.ts";
import { createRequestContext, type RequestContext } from "../access/condition-keys.ts";
import { hasGrant } from "../access/grants.ts";
import {
  authorizeIdentity,
  type IdentityRequest,
  identityPoliciesOf,
} from "../access/identity-policy.ts";
import { type OperationParameters, readParameters } from "../access/operation-parameters.ts";
import type { Identity } from "../auth/authenticator.ts";
import { SESSION_TOKEN, type Signer } from "../auth/signers.ts";
import { readDocument, reserveDocument } from "../body/upload-body.ts";
import {
  findPublicUrl,
  type HttpRequest,
  isSecureRequest,
  type PublicUrl,
} from "../protocol/request.ts";
import type { Route } from "../protocol/route.ts";
import type { Gateway } from "./gateway.ts";
import { getAccessSettings } from "./stored-settings.ts";

/** Default size limit of a document that is parsed within one event-loop turn. */
const MAX_SMALL_DOCUMENT_BYTES = 256 << 10;

const EVENT_SUBTYPES: Partial<Record<Route["operation"], RequestDetails["subtype"]>> = {
  PostObject: "Post",
  CopyObject: "Copy",
  DeleteObjectTagging: "Delete",
};

const REPLICA_WRITES: readonly Route["operation"][] = [
  "PutReplica",
  "CreateMultipartUpload",
  "UploadPart",
];

/** Details for the access log, filled in as the request is processed. */
export interface RequestTrace {
  route: (Omit<Route, "operation"> & { readonly operation: string }) | undefined;
  /** Set only after the signature has been verified. */
  user: Pick<User, "name"> | undefined;
  signer?: Pick<Signer, "holder" | "session"> | undefined;
  errorCode: string | undefined;
}

export interface ApiCallOptions {
  readonly gateway: Gateway;
  /** Includes the headers that were hoisted from the query of a presigned URL. */
  readonly request: HttpRequest;
  readonly route: Route;
  readonly identity: Pick<Identity, "accessKey"> & RequestContext["signature"];
  /** Undefined for anonymous requests. */
  readonly user: User | undefined;
  readonly body: Readable;
  readonly ticket: Ticket;
  readonly nowMs: number;
  readonly requestId?: string;
  readonly trace?: RequestTrace | undefined;
}

export type AccessDetails = Pick<
  AccessRequest,
  "key" | "objectAcl" | "objectTags" | "uploaderId"
> & {
  /** Replaces the call's parameters, for example in the check of a copy's source. */
  readonly parameters?: OperationParameters | undefined;
};

export class ApiCall implements CommitGuard {
  readonly options: ApiCallOptions;
  /** The credentials that signed the request, with their policies as of the last check. */
  #signer: Signer | undefined;
  /**
   * The checks that passed before the first commit attempt, to be repeated if an identity policy
   * changes. Later checks are part of an attempt, so each attempt makes them again.
   */
  readonly #earlyChecks: IdentityRequest[] = [];
  #isCommitting = false;
  /**
   * The bucket as first resolved by `bucket()`. The request fails if that bucket is deleted, even
   * if another is created with the same name.
   */
  #bucket: Bucket | undefined;
  /** The last check that `authorizeBucket` passed, for `reauthorize` to repeat. */
  #lastAuthorization:
    | { readonly bucket: Bucket; readonly check: (bucket: Bucket) => void }
    | undefined;
  #parameters: OperationParameters | undefined;
  #lastYield: Promise<void> | undefined;

  constructor(options: ApiCallOptions) {
    this.options = options;
    this.#signer = this.#lookUpSigner();
    if (options.trace !== undefined) options.trace.signer = this.#signer;
  }

  get gateway(): Gateway {
    return this.options.gateway;
  }

  get ticket(): Ticket {
    return this.options.ticket;
  }

  get headers(): HttpRequest["headers"] {
    return this.options.request.headers;
  }

  get query(): Route["query"] {
    return this.options.route.query;
  }

  /** The values that policy conditions test, and that the handler must execute (invariant G21). */
  get parameters(): OperationParameters {
    this.#parameters ??= readParameters(
      this.options,
      this.#bucket === undefined ? STANDARD : getClassSetting(this.#bucket).name,
    );
    return this.#parameters;
  }

  /** Call before authorizing, with the parameters that are not in the headers or the query. */
  addParameters(added: OperationParameters): void {
    this.#parameters = { ...this.parameters, ...added };
  }

  get versionId(): string | undefined {
    return this.query.get("versionId");
  }

  get key(): string {
    const { key } = this.options.route;
    assert(key !== undefined, "the route must have a key");
    return key;
  }

  /** Throws AccessDenied for anonymous requests. */
  get requester(): User {
    const { user } = this.options;
    if (user === undefined) throw new S3Error("AccessDenied");
    return user;
  }

  /** Returns the current settings of the request's bucket, without checking permissions. */
  async bucket(): Promise<Bucket> {
    if (this.#bucket !== undefined) return await this.gateway.buckets.refresh(this.#bucket);
    const { bucket, tenant, operation } = this.options.route;
    assert(bucket !== undefined, "the route must have a bucket");
    let found = await this.findBucket({ bucket, tenant });
    // The cache can have an earlier bucket with this name, whose ID must not be returned or compared.
    if (operation === "HeadBucket" || !this.#matchesPinnedId(found))
      found = await this.gateway.buckets.getCurrent(found);
    checkExpectedOwner(getAccessSettings(found), this.headers["x-amz-expected-bucket-owner"]);
    this.#checkPinnedId(found);
    this.#bucket = found;
    attributeToBucket(this.ticket, found);
    return found;
  }

  #matchesPinnedId(bucket: Bucket): boolean {
    const pinned = this.headers[BUCKET_ID_HEADER];
    return pinned === undefined || pinned === publicIdOf(bucket);
  }

  #checkPinnedId(bucket: Bucket): void {
    if (!this.#matchesPinnedId(bucket)) throw new S3Error("BucketReplaced");
  }

  async findBucket({ bucket: name, tenant }: Pick<Route, "tenant"> & { readonly bucket: string }) {
    const ownTenant = this.options.user?.tenant ?? "";
    return await this.gateway.buckets.get({ name, tenant: tenant ?? ownTenant });
  }

  /** Returns the request's bucket. Throws AccessDenied unless the operation is allowed on it. */
  async authorizeBucket(details: AccessDetails = {}, actions = [this.action]): Promise<Bucket> {
    const bucket = await this.bucket();
    const check = (current: Bucket): void => {
      for (const action of actions) this.authorize(current, action, details);
      if (this.#isReplicaWrite) this.#checkLockNotDenied(current);
      if (this.#isReplicaWrite) checkStream(current, this.headers[REPLICA_HEADER]);
      else if (actions[0] === "s3:PutObject") checkWritable(current);
    };
    check(bucket);
    this.#lastAuthorization = { bucket, check };
    return bucket;
  }

  /** s3:ReplicateObject includes a version's lock, unless a policy denies the lock actions. */
  #checkLockNotDenied(bucket: Bucket): void {
    const { lock } = this.parameters;
    const check = (action: S3Action) =>
      checkNoExplicitDeny(this.#accessRequest(bucket, action, {}));
    if (lock?.retention !== undefined) check("s3:PutObjectRetention");
    if (lock?.hasLegalHold !== undefined) check("s3:PutObjectLegalHold");
  }

  get boundBucket(): Bucket {
    assert(this.#bucket !== undefined, "the bucket must be resolved before a commit");
    return this.#bucket;
  }

  /** Checks the access key again, and repeats `authorizeBucket` if the bucket has been reloaded. */
  reauthorize(current: Bucket): void {
    this.checkAccessKey();
    this.#checkPinnedId(current);
    const allowed = this.#lastAuthorization;
    // A grant depends on the user's groups, which can change without a reload of the bucket.
    if (allowed !== undefined && (allowed.bucket !== current || current.settings.has("grants"))) {
      allowed.check(current);
    }
  }

  /**
   * Throws if, since the request arrived, the access key was revoked, its user was suspended, its
   * session expired, or its policies stopped allowing the request.
   */
  checkAccessKey(): void {
    this.#isCommitting = true;
    const [original, current] = [this.#signer, this.#lookUpSigner()];
    const isSame =
      current?.holder.user.id === original?.holder.user.id &&
      current?.secretKey.reveal() === original?.secretKey.reveal();
    if (!isSame) throw new S3Error("InvalidAccessKeyId");
    if (current === undefined || current.holder === original?.holder) return;
    const identityPolicies = identityPoliciesOf(current.holder, current.session);
    for (const access of this.#earlyChecks) authorizeIdentity({ ...access, identityPolicies });
    this.#signer = current;
  }

  get identityPolicies(): IdentityRequest["identityPolicies"] {
    const signer = this.#signer;
    return signer === undefined ? [] : identityPoliciesOf(signer.holder, signer.session);
  }

  #lookUpSigner(): Signer | undefined {
    const { accessKey } = this.options.identity;
    if (accessKey === undefined) return undefined;
    return this.gateway.signers.find(accessKey, this.headers[SESSION_TOKEN]);
  }

  get #isReplicaWrite(): boolean {
    const { operation } = this.options.route;
    return this.headers[REPLICA_HEADER] !== undefined && REPLICA_WRITES.includes(operation);
  }

  get action(): S3Action {
    if (this.#isReplicaWrite) return "s3:ReplicateObject";
    return actionOf(this.options.route.operation as AuthorizedOperation, this.versionId);
  }

  authorize(bucket: Bucket, action: S3Action, details: AccessDetails = {}): void {
    this.#check(authorize, this.#accessRequest(bucket, action, details));
  }

  /** Authorizes an action on the requester's account, or on a bucket that does not exist yet. */
  authorizeIdentity(action: IdentityAction, bucket?: IdentityRequest["bucket"]): void {
    const { identityPolicies, options } = this;
    const request = this.#requestContext();
    const access = { action, bucket, identityPolicies, requester: options.user, request };
    this.#check(authorizeIdentity, access);
  }

  isAllowed(bucket: Bucket, action: S3Action, details: AccessDetails = {}): boolean {
    return isAllowed(this.#accessRequest(bucket, action, details));
  }

  /** Whether the requester does not own the bucket, and has a write grant for the request's key. */
  writesUnderGrant(bucket: Bucket): boolean {
    if (this.options.user?.id === bucket.owner) return false;
    return hasGrant(this.#accessRequest(bucket, "s3:PutObject", {}));
  }

  checkNotDenied(bucket: Bucket, action: S3Action, details: AccessDetails = {}): void {
    this.#check(checkNotDenied, this.#accessRequest(bucket, action, details));
  }

  /** Applies conditions on ACL headers to an ACL that the request expressed in another form. */
  checkAclNotDenied(bucket: Bucket, action: S3Action, acl: Acl, details?: AccessDetails): void {
    const parameters = { ...this.parameters, acl: toAclHeaders(acl, this.parameters.acl) };
    this.checkNotDenied(bucket, action, { ...details, parameters });
  }

  #check<Access extends IdentityRequest>(check: (access: Access) => void, access: Access): void {
    check(access);
    if (!this.#isCommitting) this.#earlyChecks.push(access);
  }

  /** Call before reporting that a key or version does not exist. */
  authorizeMissing(bucket: Bucket, action: S3Action, details: AccessDetails): void {
    authorizeMissing(this.#accessRequest(bucket, action, details));
  }

  describeRequest(): RequestDetails {
    const { user, request, route, requestId } = this.options;
    return {
      principal: user?.id ?? "Anonymous",
      sourceAddress: request.remoteAddress,
      requestId,
      subtype: EVENT_SUBTYPES[route.operation],
    };
  }

  /** Returns the URL of an object, using the scheme and addressing style of this request. */
  objectUrl({ bucket, key }: { readonly bucket: string; readonly key: string }): string {
    const { host = "localhost" } = this.headers;
    const { pathPrefix = "" } = this.#publicUrl() ?? {};
    const inPath = this.options.route.hostBucket === undefined ? `/${bucket}` : "";
    return `http${this.isSecure ? "s" : ""}://${host}${pathPrefix}${inPath}/${encodeUri(key)}`;
  }

  /** Whether the request came over HTTPS or directly over loopback, and may carry an SSE-C key. */
  get isConfidential(): boolean {
    const { proxy, remoteAddress } = this.options.request;
    const isDirect = proxy === undefined && this.#publicUrl() === undefined;
    return this.isSecure || (isDirect && isLoopbackHost(remoteAddress));
  }

  /** Whether the client uses HTTPS, to this gateway or to a proxy in front of it. */
  get isSecure(): boolean {
    return isSecureRequest(this.options.request, this.#publicUrl());
  }

  #publicUrl(): PublicUrl | undefined {
    const { hostBucket } = this.options.route;
    const { host = "" } = this.headers;
    const domain = hostBucket === undefined ? host : host.slice(hostBucket.length + 1);
    return findPublicUrl(this.gateway.publicUrls, domain);
  }

  /** Reads a small XML or JSON body into memory. */
  async readDocument(
    maxBytes = MAX_SMALL_DOCUMENT_BYTES,
    headers = this.headers,
  ): Promise<Uint8Array> {
    const { body, identity, ticket } = this.options;
    const { clock } = this.gateway;
    await reserveDocument(ticket, headers, maxBytes);
    return await readDocument(body, { headers, payload: identity.body, maxBytes, clock });
  }

  /** Reads and parses an XML body that may be large. */
  async readXml(maxBytes = MAX_XML_BYTES, headers = this.headers): Promise<XmlElement> {
    const bytes = await this.readDocument(maxBytes, headers);
    const parse = () => parseXmlInSlices(bytes, () => this.nextTurn());
    if (bytes.byteLength <= SLICE_LENGTH) return await parse();
    return await this.ticket.run("xml", () => this.nextTurn().then(parse));
  }

  /** Yields to the event loop. Concurrent callers resume in separate turns. */
  nextTurn(): Promise<void> {
    const wait = () => new Promise<void>((resolve) => this.gateway.clock.soon(resolve));
    this.#lastYield = this.#lastYield?.then(wait) ?? wait();
    return this.#lastYield;
  }

  #requestContext(parameters = this.parameters): RequestContext {
    const { request, identity: signature, nowMs } = this.options;
    const { region } = this.gateway;
    const { isSecure } = this;
    return createRequestContext(request, { parameters, region, isSecure, nowMs, signature });
  }

  #accessRequest(bucket: Bucket, action: S3Action, details: AccessDetails): AccessRequest {
    return {
      key: details.key ?? this.options.route.key,
      objectAcl: details.objectAcl,
      objectTags: details.objectTags,
      uploaderId: details.uploaderId,
      action,
      bucket: getAccessSettings(bucket),
      requester: this.#signer?.holder.user ?? this.options.user,
      identityPolicies: this.identityPolicies,
      request: this.#requestContext(details.parameters),
    };
  }
}

export type Headers = Readonly<Record<string, string>>;

export interface S3Response {
  readonly status: number;
  readonly headers?: Headers;
  /** A streamed body needs a content-length header. */
  readonly body?: string | Uint8Array | AsyncIterable<Uint8Array>;
}

export const OK: S3Response = { status: 200 };
export const NO_CONTENT: S3Response = { status: 204 };

export function xmlResponse(node: XmlNode, headers: Headers = {}): S3Response {
  return {
    status: 200,
    headers: { "content-type": "application/xml", ...headers },
    body: encodeXml(node),
  };
}
