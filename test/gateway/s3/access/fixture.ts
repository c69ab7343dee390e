/** Users and a default request for the access control tests. Carol belongs to a tenant. */

import { S3Error } from "../../../../client/s3/protocol/s3-error.ts";
import type { Accounts } from "../../../../gateway/s3/access/acl.ts";
import type {
  ConditionContext,
  RequestContext,
  Requester,
} from "../../../../gateway/s3/access/condition-keys.ts";

export const ALICE: Requester = { id: "alice-id", name: "alice", tenant: "" };
export const BOB: Requester = { id: "bob-id", name: "bob", tenant: "" };
export const CAROL: Requester = { id: "acme$carol", name: "carol", tenant: "acme" };
export const ANONYMOUS = undefined;

const USERS = [ALICE, BOB, CAROL].map(({ id, name }) => ({ id, displayName: name.toUpperCase() }));
export const accounts: Accounts = {
  byId: (id) => USERS.find((user) => user.id === id),
  byEmail: (email) => USERS.find((user) => `${user.displayName}@example.com` === email),
};

export const NOW_MS = 1_800_000_000_000; // 15 January 2027, 08:00 UTC

export function requestContext(overrides: Partial<RequestContext> = {}): RequestContext {
  return {
    parameters: {},
    referer: undefined,
    userAgent: undefined,
    region: "us-east-1",
    tlsVersion: undefined,
    remoteAddress: "192.0.2.7",
    isSecure: false,
    nowMs: NOW_MS,
    signature: {
      scheme: "v4",
      via: "header",
      signedAtMs: NOW_MS - 1000,
      body: { type: "unsigned" },
    },
    ...overrides,
  };
}

export function conditionContext(
  request: Partial<RequestContext> = {},
  requester = BOB,
): ConditionContext {
  return { requester, request: requestContext(request) };
}

/** Returns a policy document. Omitted elements default to allowing everything to everyone. */
export function policyJson(...statements: readonly object[]): string {
  const defaults = { Effect: "Allow", Principal: "*", Action: "s3:*", Resource: "*" };
  const Statement = statements.map((statement) => ({ ...defaults, ...statement }));
  return JSON.stringify({ Version: "2012-10-17", Statement });
}

/** Returns the policy of a user, key or session, with the same defaults. */
export function identityPolicyJson(...statements: readonly object[]): string {
  return policyJson(...statements.map((statement) => ({ Principal: undefined, ...statement })));
}

/** Formats a policy variable. */
export function variable(name: string): string {
  return `$\{${name}}`;
}

export function codeOf(call: () => unknown): string {
  try {
    call();
  } catch (error) {
    if (error instanceof S3Error) return error.code;
    throw error;
  }
  return "none";
}
