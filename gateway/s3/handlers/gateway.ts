/** What all operations share: the stores, the users, and how this gateway is set up. */
import type { Clock } from "../../../cluster/base/clock.ts";
import type { Log } from "../../../cluster/base/log.ts";
import type { Buckets } from "../../store/buckets.ts";
import type { Quotas } from "../../store/quotas.ts";
import type { Readers } from "../../store/readers.ts";
import type { StripePool } from "../../store/stripes.ts";
import type { UploadShares } from "../../store/upload-shares.ts";
import type { User } from "../../users/user.ts";
import type { KeyHolder } from "../../users/user-index.ts";
import type { Accounts } from "../access/grantee.ts";
import type { Authenticator } from "../auth/authenticator.ts";
import type { DocumentBudgets } from "../body/read-document.ts";
import type { PublicUrl } from "../protocol/public-url.ts";
import type { XmlParseQueue } from "../xml/xml-parse-queue.ts";

export interface Users extends Accounts {
  byId(id: string): User | undefined;
  byAccessKey(accessKey: string): KeyHolder | undefined;
}

export interface Answered {
  /** "none" if the request was not understood. */
  readonly operation: string;
  readonly status: number;
  /** Until the answer began. */
  readonly ms: number;
}

/** A response whose body failed after its status had been sent. */
export interface AbortedResponse {
  readonly operation: string;
  readonly isAborted: true;
}

export interface Gateway {
  readonly buckets: Buckets;
  readonly stripes: StripePool;
  readonly readers: Readers;
  readonly uploads: UploadShares;
  readonly documents: DocumentBudgets;
  readonly xmlQueue: XmlParseQueue;
  readonly quotas: Quotas;
  readonly users: Users;
  readonly authenticator: Authenticator;
  readonly clock: Clock;
  readonly log: Log;
  /** Never the same twice, on any gateway. */
  readonly newId: () => string;
  readonly region: string;
  /** Whose buckets can be named by the host. */
  readonly domains: readonly string[];
  /** Under which clients reach it through proxies: it speaks no TLS itself. */
  readonly publicUrls: readonly PublicUrl[];
  /** How long a day of lifecycle rules is. */
  readonly dayMs: number;
  readonly observe: (event: Answered | AbortedResponse) => void;
}
