/** One request on its way through an operation: who asks, about what, and whether they may. */

import type { Readable } from "node:stream";
import { assert } from "../../../cluster/base/assert.ts";
import type { Bucket } from "../../store/buckets.ts";
import { retryOnConflict } from "../../store/conflict.ts";
import type { User } from "../../users/user.ts";
import type { KeyHolder } from "../../users/user-index.ts";
import { type AuthorizedOperation, actionOf, type S3Action } from "../access/actions.ts";
import {
  type AccessQuestion,
  authorize,
  authorizeMissing,
  checkExpectedOwner,
  checkNotDenied,
} from "../access/authorize.ts";
import type { RequestFacts } from "../access/condition-keys.ts";
import type { Identity } from "../auth/authenticator.ts";
import { readDocument } from "../body/read-document.ts";
import type { HttpRequest } from "../protocol/http-request.ts";
import { type PublicUrl, publicUrlOf } from "../protocol/public-url.ts";
import type { Route } from "../protocol/route.ts";
import { S3Error } from "../protocol/s3-error.ts";
import { encodeUri } from "../protocol/uri.ts";
import { XML_SIZE_MAX, type XmlElement } from "../xml/xml-reader.ts";
import { factsOf } from "./bucket-facts.ts";
import type { Gateway } from "./gateway.ts";

/** Default size limit of a document that is parsed within one event-loop turn. */
const SMALL_DOCUMENT_SIZE_MAX = 256 << 10;

export interface CallOptions {
  readonly gateway: Gateway;
  /** With the headers that the authenticator found. */
  readonly request: HttpRequest;
  readonly route: Route;
  readonly identity: Pick<Identity, "accessKey" | "body"> & RequestFacts["signature"];
  /** Undefined for anonymous requests. */
  readonly user: User | undefined;
  readonly body: Readable;
  readonly nowMs: number;
}

type Asked = Pick<AccessQuestion, "key" | "objectAcl" | "objectTags" | "uploaderId"> & {
  readonly tags?: RequestFacts["tags"];
};

export class Call {
  readonly options: CallOptions;
  /** The user and secret key that the signature was verified with. */
  readonly #signer: KeyHolder | undefined;
  /** The first result of `bucket`. The request is bound to this incarnation of the bucket. */
  #bucket: Bucket | undefined;
  /** The last check that `allowedBucket` passed, for `commit` to repeat. */
  #allowed: { readonly bucket: Bucket; readonly asked: Asked } | undefined;
  #lastTurn: Promise<void> | undefined;

  constructor(options: CallOptions) {
    this.options = options;
    this.#signer = this.#lookUpSigner();
  }

  get gateway(): Gateway {
    return this.options.gateway;
  }

  get headers(): HttpRequest["headers"] {
    return this.options.request.headers;
  }

  get query(): Route["query"] {
    return this.options.route.query;
  }

  get versionId(): string | undefined {
    return this.query.get("versionId");
  }

  get key(): string {
    const { key } = this.options.route;
    assert(key !== undefined, "an operation on an object has a key");
    return key;
  }

  /** Throws AccessDenied for anonymous requests. */
  get requester(): User {
    const { user } = this.options;
    if (user === undefined) throw new S3Error("AccessDenied");
    return user;
  }

  /** That of the request. */
  async bucket(): Promise<Bucket> {
    if (this.#bucket !== undefined) return await this.gateway.buckets.refresh(this.#bucket);
    const { bucket, tenant } = this.options.route;
    assert(bucket !== undefined, "an operation on a bucket has its name");
    const found = await this.bucketNamed({ bucket, tenant });
    checkExpectedOwner(factsOf(found), this.headers["x-amz-expected-bucket-owner"]);
    this.#bucket = found;
    return found;
  }

  async bucketNamed({ bucket: name, tenant }: Pick<Route, "tenant"> & { readonly bucket: string }) {
    const own = this.options.user?.tenant ?? "";
    return await this.gateway.buckets.get({ name, tenant: tenant ?? own });
  }

  /** The request's bucket, once it is known that its operation is allowed. */
  async allowedBucket(asked: Asked = {}): Promise<Bucket> {
    const bucket = await this.bucket();
    this.authorize(bucket, this.action, asked);
    this.#allowed = { bucket, asked };
    return bucket;
  }

  /**
   * Commits a mutation of the bucket or one of its keys.
   *
   * A request can wait arbitrarily long after it was authorized, so this checks the access key
   * again and repeats the check of `allowedBucket` against the current settings. `apply` must make
   * any other permission checks itself, and pass the bucket it is given to `Buckets`. If those
   * settings change before the mutation is applied, it is refused and the whole step is retried.
   */
  commit<T>(apply: (bucket: Bucket) => Promise<T>): Promise<T> {
    return retryOnConflict(async () => {
      const bucket = await this.bucket();
      this.checkAccessKey();
      const allowed = this.#allowed;
      if (allowed !== undefined && allowed.bucket !== bucket) {
        this.authorize(bucket, this.action, allowed.asked);
      }
      return await apply(bucket);
    });
  }

  /** Throws if the access key was revoked, or its user suspended, since the request arrived. */
  checkAccessKey(): void {
    const [before, now] = [this.#signer, this.#lookUpSigner()];
    const isSame =
      now?.user.id === before?.user.id && now?.secretKey.reveal() === before?.secretKey.reveal();
    if (!isSame) throw new S3Error("InvalidAccessKeyId");
  }

  #lookUpSigner(): KeyHolder | undefined {
    const { accessKey } = this.options.identity;
    return accessKey === undefined ? undefined : this.gateway.users.byAccessKey(accessKey);
  }

  get action(): S3Action {
    return actionOf(this.options.route.operation as AuthorizedOperation, this.versionId);
  }

  authorize(bucket: Bucket, action: S3Action, asked: Asked = {}): void {
    authorize(this.#question(bucket, action, asked));
  }

  checkNotDenied(bucket: Bucket, action: S3Action, asked: Asked = {}): void {
    checkNotDenied(this.#question(bucket, action, asked));
  }

  /** Before the client is told that there is no such key or version. */
  authorizeMissing(bucket: Bucket, action: S3Action, key: string): void {
    authorizeMissing(this.#question(bucket, action, { key }));
  }

  /** The key of the request's bucket, as this client reaches it. */
  urlOf({ bucket, key }: { readonly bucket: string; readonly key: string }): string {
    const { host = "localhost" } = this.headers;
    const { isSecure = false, pathPrefix = "" } = this.#publicUrl() ?? {};
    const inPath = this.options.route.hostBucket === undefined ? `/${bucket}` : "";
    return `http${isSecure ? "s" : ""}://${host}${pathPrefix}${inPath}/${encodeUri(key)}`;
  }

  #publicUrl(): PublicUrl | undefined {
    const { hostBucket } = this.options.route;
    const { host = "" } = this.headers;
    const domain = hostBucket === undefined ? host : host.slice(hostBucket.length + 1);
    return publicUrlOf(this.gateway.publicUrls, domain);
  }

  /** A small body: XML or JSON. */
  async document(sizeMax = SMALL_DOCUMENT_SIZE_MAX, headers = this.headers): Promise<Uint8Array> {
    const { body, identity, user } = this.options;
    const { clock, documents } = this.gateway;
    const budget = user === undefined ? documents.anonymous : documents.signed;
    return await readDocument(body, { headers, form: identity.body, sizeMax, budget, clock });
  }

  /** Reads and parses an XML body that may be large. */
  async xml(sizeMax = XML_SIZE_MAX, headers = this.headers): Promise<XmlElement> {
    const bytes = await this.document(sizeMax, headers);
    return await this.gateway.xmlQueue.parse(bytes, () => this.nextTurn());
  }

  /** Yields to the event loop. Concurrent callers resume in separate turns. */
  nextTurn(): Promise<void> {
    const wait = () => new Promise<void>((resolve) => this.gateway.clock.soon(resolve));
    this.#lastTurn = this.#lastTurn?.then(wait) ?? wait();
    return this.#lastTurn;
  }

  #question(bucket: Bucket, action: S3Action, { tags, ...asked }: Asked): AccessQuestion {
    const { request, user, identity: signature, nowMs } = this.options;
    const isSecure = this.#publicUrl()?.isSecure === true;
    const { headers, remoteAddress } = request;
    const about = { headers, query: this.query, remoteAddress, isSecure, nowMs, signature };
    return {
      key: this.options.route.key,
      ...asked,
      action,
      bucket: factsOf(bucket),
      requester: user,
      request: tags === undefined ? about : { ...about, tags },
    };
  }
}
