/**
 * The context of one Swift request. Every permission check names the equivalent S3 action and goes
 * through the S3 evaluator, so that Swift cannot bypass a bucket's S3 controls (invariant G13).
 */

import type { Readable } from "node:stream";
import { type Acl, type Grant, privateAcl } from "../s3/access/acl.ts";
import type { IdentityAction, S3Action } from "../s3/access/actions.ts";
import { type AccessRequest, authorizeMissing, decide, isAllowed } from "../s3/access/authorize.ts";
import { createRequestContext, type RequestContext } from "../s3/access/condition-keys.ts";
import { accessDenied, authorizeIdentity } from "../s3/access/identity-policy.ts";
import type { OperationParameters } from "../s3/access/operation-parameters.ts";
import { readDocument, reserveDocument } from "../s3/body/upload-body.ts";
import { getAccessSettings } from "../s3/handlers/stored-settings.ts";
import { findPublicUrl, type HttpRequest, isSecureRequest } from "../s3/protocol/request.ts";
import type { CommitGuard } from "../service/object-service.ts";
import type { Bucket } from "../store/buckets.ts";
import type { RequestDetails } from "../store/notification-rules.ts";
import { attributeToBucket, type Ticket } from "../ticket.ts";
import { tenantOf } from "../users/user.ts";
import { type AclRequest, findGrants } from "./container-acl.ts";
import type { SwiftGateway } from "./gateway.ts";
import type { Principal } from "./principal.ts";
import type { SwiftRoute } from "./route.ts";
import { ignoreMissing, SwiftError, unauthorized } from "./swift-error.ts";

export const UNSIGNED = { type: "unsigned" } as const;
/** Number of objects that one request looks up or deletes concurrently. */
const CONCURRENCY = 16;

/** The actions that a container ACL can grant. As in Swift, none of them takes a version ID. */
const ACL_ACCESS: Partial<Record<S3Action, AclRequest["access"]>> = {
  "s3:ListBucket": "list",
  "s3:ListBucketVersions": "list",
  "s3:GetObject": "read",
  "s3:PutObject": "write",
  "s3:DeleteObject": "write",
};

const EVENT_SUBTYPES: Partial<Record<SwiftRoute["operation"], RequestDetails["subtype"]>> = {
  CopyObject: "Copy",
  PostObject: "Copy",
  FormPost: "Post",
};

export interface SwiftRequest {
  readonly gateway: SwiftGateway;
  readonly request: HttpRequest;
  readonly route: SwiftRoute;
  readonly body: Readable;
  readonly ticket: Ticket;
  readonly nowMs: number;
  readonly requestId: string;
}

export interface AccessDetails extends Pick<AccessRequest, "key" | "objectAcl" | "objectTags"> {
  /** The parameters of the equivalent S3 request, for policy conditions. */
  readonly parameters?: OperationParameters | undefined;
  /** The check is for a step of a write to this container, whose write ACL covers it. */
  readonly writeTo?: Bucket | undefined;
}

export class SwiftCall {
  readonly gateway: SwiftGateway;
  readonly request: HttpRequest;
  readonly route: SwiftRoute;
  readonly body: Readable;
  readonly ticket: Ticket;
  readonly nowMs: number;
  readonly requestId: string;
  readonly principal: Principal;

  constructor(
    { gateway, request, route, body, ticket, nowMs, requestId }: SwiftRequest,
    principal: Principal,
  ) {
    this.gateway = gateway;
    this.request = request;
    this.route = route;
    this.body = body;
    this.ticket = ticket;
    this.nowMs = nowMs;
    this.requestId = requestId;
    this.principal = principal;
  }

  get headers(): HttpRequest["headers"] {
    return this.request.headers;
  }

  /** Looks up a container without authorizing anything. Only its owner learns that it is missing. */
  async container(name = this.route.container, owner = this.route.owner): Promise<Bucket> {
    const bucket = await findContainer(this.gateway, owner, name);
    if (bucket === undefined) {
      this.#requireOwner(owner);
      throw new SwiftError(404, "The container does not exist.");
    }
    attributeToBucket(this.ticket, bucket);
    return bucket;
  }

  authorize(bucket: Bucket, action: S3Action, details: AccessDetails = {}): void {
    const access = this.#accessRequest(bucket, action, details);
    if (!isAllowed(access)) throw this.#denial(accessDenied(access).message);
  }

  isAllowed(bucket: Bucket, action: S3Action): boolean {
    return isAllowed(this.#accessRequest(bucket, action, {}));
  }

  /** Call before reporting that an object does not exist. */
  authorizeMissing(bucket: Bucket, action: S3Action, details: AccessDetails): void {
    // In Swift, permission to read a container's objects includes learning which are missing.
    const owned = { ...details, objectAcl: privateAcl(bucket.owner) };
    if (decide(this.#accessRequest(bucket, action, owned)) === "allowed by ACL") return;
    const { bucket: settings } = this.#accessRequest(bucket, "s3:ListBucket", {});
    try {
      authorizeMissing({ ...this.#accessRequest(bucket, action, details), bucket: settings });
    } catch (error) {
      throw this.#denial((error as Error).message);
    }
  }

  /** Authorizes an action on the request's account, or on a container that may not exist yet. */
  authorizeInAccount(action: IdentityAction, name?: string): void {
    const { owner } = this.route;
    this.#requireOwner(owner);
    const bucket = name === undefined ? undefined : { name, tenant: tenantOf(owner) };
    const request = this.#context({});
    authorizeIdentity({ ...this.principal.resolve(owner), action, bucket, request });
  }

  /** Whether the requester has a token of the account's owner that no policy restricts. */
  hasFullControl(owner = this.route.owner): boolean {
    const { requester, identityPolicies } = this.principal.resolve(owner);
    return this.principal.type === "token" && requester?.id === owner && !identityPolicies.length;
  }

  /** Guards the changes that could extend the requester's own access, such as TempURL keys. */
  requireFullControl(subject: string, owner = this.route.owner): void {
    if (this.hasFullControl(owner)) return;
    throw this.#denial(`Only the account's owner, without a user or key policy, may ${subject}.`);
  }

  /** Runs `check` now, and again with the current settings and credentials at each commit. */
  guard(bucket: Bucket, check: (current: Bucket) => void): CommitGuard {
    check(bucket);
    const describeRequest = (): RequestDetails => ({
      principal: this.principal.resolve(bucket.owner, bucket).requester?.id ?? "Anonymous",
      sourceAddress: this.request.remoteAddress,
      requestId: this.requestId,
      subtype: EVENT_SUBTYPES[this.route.operation],
    });
    return { boundBucket: bucket, ticket: this.ticket, reauthorize: check, describeRequest };
  }

  /** Reads a small body into memory. */
  async readDocument(maxBytes: number): Promise<Uint8Array> {
    const { clock } = this.gateway;
    await reserveDocument(this.ticket, this.headers, maxBytes);
    return await readDocument(this.body, { headers: {}, payload: UNSIGNED, maxBytes, clock });
  }

  /** Yields to the event loop. Loops over objects need it, because policies take time to evaluate. */
  nextTurn(): Promise<void> {
    return new Promise((resolve) => this.gateway.clock.soon(resolve));
  }

  /** Maps `items` in concurrent batches, starting each in its own event-loop turn. */
  async mapBatched<Item, Result>(
    items: readonly Item[],
    work: (item: Item, index: number) => Promise<Result>,
  ): Promise<Result[]> {
    const results: Promise<Result>[] = [];
    for (const [index, item] of items.entries()) {
      await this.nextTurn();
      const result = work(item, index);
      // Avoids an unhandled rejection until the batch is awaited.
      result.catch(() => {});
      results.push(result);
      if (results.length % CONCURRENCY === 0) await Promise.all(results.slice(-CONCURRENCY));
    }
    return await Promise.all(results);
  }

  #requireOwner(owner: string): void {
    if (this.principal.resolve(owner).requester?.id !== owner) throw this.#denial("Access Denied");
  }

  #denial(message: string): SwiftError {
    return this.principal.type === "anonymous" ? unauthorized() : new SwiftError(403, message);
  }

  #accessRequest(bucket: Bucket, action: S3Action, details: AccessDetails): AccessRequest {
    const { principal } = this;
    const { requester, identityPolicies } = principal.resolve(bucket.owner, bucket);
    const { key, objectTags, writeTo } = details;
    const { referer } = this.headers;
    const access = ACL_ACCESS[action];
    const request = { principal, requesterId: requester?.id, referer };
    const grants = access && findGrants(bucket, { access, ...request });
    for (const { grantee } of writeTo ? findGrants(writeTo, { access: "write", ...request }) : []) {
      grants?.push({ grantee, permission: access === "write" ? "WRITE" : "READ" });
    }
    let settings = getAccessSettings(bucket);
    let { objectAcl } = details;
    if (grants !== undefined && grants.length > 0) {
      if (access !== "read") settings = { ...settings, acl: addGrants(settings.acl, grants) };
      // A container's owner cannot share the objects that other S3 users own.
      else if (objectAcl?.owner === bucket.owner) objectAcl = addGrants(objectAcl, grants);
    }
    return {
      action,
      bucket: settings,
      key,
      objectAcl,
      objectTags,
      requester,
      identityPolicies,
      request: this.#context(details),
    };
  }

  #context({ parameters = {} }: AccessDetails): RequestContext {
    const { host = "" } = this.headers;
    const { type } = this.principal;
    const signedVia = this.route.operation === "FormPost" ? "form" : "query";
    return createRequestContext(this.request, {
      parameters,
      region: this.gateway.region,
      isSecure: isSecureRequest(this.request, findPublicUrl(this.gateway.publicUrls, host)),
      nowMs: this.nowMs,
      signature: {
        scheme: type === "anonymous" ? type : "swift",
        via: type === "signature" ? signedVia : "header",
        signedAtMs: undefined,
        body: UNSIGNED,
      },
    });
  }
}

/** A bucket of another user in the same tenant is not one of the account's containers. */
export async function findContainer(
  { buckets }: SwiftGateway,
  owner: string,
  name: string,
): Promise<Bucket | undefined> {
  const bucket = await buckets.get({ tenant: tenantOf(owner), name }).catch(ignoreMissing);
  return bucket?.owner === owner ? bucket : undefined;
}

function addGrants({ owner, grants }: Acl, added: readonly Grant[]): Acl {
  return { owner, grants: [...grants, ...added] };
}
