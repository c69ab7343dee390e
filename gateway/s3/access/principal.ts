/**
 * Whom a statement of a policy is about. An account is a tenant, as in Ceph, and a user without a tenant is an account of its own:
 *
 *   *                               everybody, anonymous requests included
 *   arn:aws:iam::TENANT:user/ID     one user; without a tenant arn:aws:iam:::user/ID
 *   arn:aws:iam::ACCOUNT:root       every user of an account; ACCOUNT alone means the same
 *   CanonicalUser                   one user by the id that ACLs have too
 */
import type { Requester } from "./condition-keys.ts";
import { malformedPolicy, objectIn, textsIn } from "./policy-json.ts";

export interface Principals {
  readonly isEverybody: boolean;
  readonly userIds: readonly string[];
  /** An empty one is that of every user without a tenant. */
  readonly accounts: readonly string[];
}

const EVERYBODY: Principals = { isEverybody: true, userIds: [], accounts: [] };
const NOBODY: Principals = { isEverybody: false, userIds: [], accounts: [] };
const ARN = /^arn:aws[\w-]*:iam::([^:]*):(?:(root)|user\/(?:.*\/)?([^/]+))$/s;

export function parsePrincipals(value: unknown, what: string): Principals {
  if (value === "*") return EVERYBODY;
  const kinds = Object.entries(objectIn(value, `${what}, if it is not "*",`));
  if (kinds.length === 0) throw malformedPolicy(`${what} names nobody.`);
  const all = kinds.flatMap(([kind, names]) =>
    textsIn(names, `${what}.${kind}`).map((name) => parsePrincipal(kind, name)),
  );
  return {
    isEverybody: all.some(({ isEverybody }) => isEverybody),
    userIds: all.flatMap(({ userIds }) => userIds),
    accounts: all.flatMap(({ accounts }) => accounts),
  };
}

function parsePrincipal(kind: string, name: string): Principals {
  switch (kind) {
    case "AWS":
      return name === "*" ? EVERYBODY : parseAwsPrincipal(name);
    case "CanonicalUser":
      return { ...NOBODY, userIds: [name] };
    // Services and other people's logins do not come here. Policies for several places may name them.
    case "Service":
    case "Federated":
      return NOBODY;
    default:
      throw malformedPolicy(`"${kind}" is no kind of principal.`);
  }
}

function parseAwsPrincipal(name: string): Principals {
  const [, account = "", root, id] = ARN.exec(name) ?? [];
  if (name.includes("*")) {
    throw malformedPolicy(
      `The principal "${name}" has a wildcard; use a condition on aws:PrincipalArn.`,
    );
  }
  if (root !== undefined) return { ...NOBODY, accounts: [account] };
  if (id !== undefined) return { ...NOBODY, userIds: [account === "" ? id : `${account}$${id}`] };
  if (/^[^:/]+$/.test(name)) return { ...NOBODY, accounts: [name] };
  throw malformedPolicy(`"${name}" is no principal.`);
}

export function isAmong(principals: Principals, requester: Requester | undefined): boolean {
  if (principals.isEverybody) return true;
  if (requester === undefined) return false;
  const { id, tenant } = requester;
  return (
    principals.userIds.includes(id) ||
    principals.accounts.some((account) => account === tenant || account === id)
  );
}

/** All users without a tenant are everybody whom the operator gave a key. */
export function isPublicPrincipal({ isEverybody, accounts }: Principals): boolean {
  return isEverybody || accounts.includes("");
}
