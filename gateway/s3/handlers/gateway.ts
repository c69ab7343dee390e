/** The dependencies and configuration that all S3 handlers share. */

import type { Clock } from "../../../cluster/base/clock.ts";
import type { Log } from "../../../cluster/base/log.ts";
import type { RandomSource } from "../../../cluster/runtime/machine.ts";
import type { Issuers } from "../../oidc/issuers.ts";
import type { RemoteStore } from "../../remotes/remote-store.ts";
import type { ObjectService } from "../../service/object-service.ts";
import type { Availability } from "../../store/availability.ts";
import type { Bucket, Buckets } from "../../store/buckets.ts";
import type { Quotas } from "../../store/quotas.ts";
import type { OidcIdentity, User } from "../../users/user.ts";
import type { KeyHolder } from "../../users/user-directory.ts";
import type { WebhookStore } from "../../webhooks/webhook-store.ts";
import type { Accounts, Acl } from "../access/acl.ts";
import type { Authenticator } from "../auth/authenticator.ts";
import type { Signers } from "../auth/signers.ts";
import type { HttpRequest, PublicUrl } from "../protocol/request.ts";

export interface Users extends Accounts {
  byId(id: string): User | undefined;
  byAccessKey(accessKey: string): KeyHolder | undefined;
  byApiKey?(accessKey: string): User | undefined;
  byIdentity(identity: OidcIdentity): User | undefined;
}

export interface CompletedRequest {
  /** "none" if the request could not be routed. */
  readonly operation: string;
  readonly status: number;
  /** Time until the response started. */
  readonly latencyMs: number;
}

/** A response whose body failed after its status had been sent. */
export interface AbortedResponse {
  readonly operation: string;
  readonly isAborted: true;
}

export interface Gateway {
  readonly swift: ContainerAcls;
  readonly buckets: Buckets;
  readonly objects: ObjectService;
  readonly quotas: Quotas;
  readonly webhooks: WebhookStore;
  readonly remotes: RemoteStore;
  readonly users: Users;
  readonly authenticator: Authenticator;
  readonly signers: Signers;
  readonly issuers: Issuers;
  readonly health: { isReady(): boolean; checkStorage(): Promise<Availability> };
  readonly clock: Clock;
  readonly log: Log;
  /** Returns an ID that is unique across all gateways. */
  readonly newId: () => string;
  readonly randomBytes: RandomSource["randomBytes"];
  readonly region: string;
  /** Domains for virtual-hosted-style requests (`bucket.domain`). */
  readonly domains: readonly string[];
  /** Returns the domain of static websites (`bucket.domain`), in lowercase. */
  readonly websiteDomain: () => string;
  /** URLs at which clients reach the gateway through a reverse proxy, which also terminates TLS. */
  readonly publicUrls: readonly PublicUrl[];
  /** Length of a lifecycle day. Tests shorten it. */
  readonly dayMs: number;
  /** See gateway/http/dashboard-access.ts. */
  readonly dashboard?: {
    unwrap(request: HttpRequest): HttpRequest | undefined;
    listUrls(): readonly string[];
    readAuthorities(): Promise<string>;
  };
  readonly observe: (event: CompletedRequest | AbortedResponse) => void;
}

/** The part of the Swift API that S3 handlers use. */
export interface ContainerAcls {
  withPublicContainerGrant(bucket: Bucket, acl: Acl): Acl;
}
