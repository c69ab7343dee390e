/**
 * Maps a person's verified OIDC claims to a user (invariant A6).
 *
 * Only the issuer and the subject select the user. People can often choose their own name and
 * email address, so a name is only a label, and the address, which ACLs can grant to, is not stored.
 */
import { hash } from "node:crypto";
import { isDeepStrictEqual } from "node:util";
import { isOperationError, OperationError } from "../../cluster/base/operation-error.ts";
import type { UserRole } from "../../cluster/base/principal.ts";
import { PATHS } from "../../cluster/coordination/paths.ts";
import type { Provider } from "../../gateway/oidc/provider.ts";
import { formatIdentity, isGroupName, newUser, type User } from "../../gateway/users/user.ts";
import type { OperationContext } from "../core/context.ts";
import { endSignIns, openUsers } from "../s3/users.ts";

/** A sign-in creates no user once the cluster has this many. */
const MAX_USERS = 10_000;

type Claims = Readonly<Record<string, unknown>> & { readonly sub: string };
type Rights = Pick<User, "role" | "groups">;

/**
 * Returns the user for the claims, or throws DENIED.
 *
 * A provider that maps groups to roles creates users, and sets their role and groups at each
 * sign-in. Any other provider admits only the users that an admin has bound, and changes nothing.
 */
export async function admitPerson(
  context: OperationContext,
  provider: Provider,
  claims: Claims,
): Promise<User> {
  const { name, issuer, adminGroups, readOnlyGroups, userGroups, groupsClaim } = provider;
  const known = await openUsers(context).findByIdentity({ issuer, subject: claims.sub });
  const mapsGroups = adminGroups.length + readOnlyGroups.length + userGroups.length > 0;
  if (!mapsGroups) {
    if (known !== undefined) return known;
    const message = `No user is bound to ${name} subject ${claims.sub}. Ask an admin to run kelp user oidc bind.`;
    throw new OperationError("DENIED", message);
  }
  const rights = mapClaims(provider, claims);
  if (rights === undefined) {
    if (known !== undefined) {
      // The person has lost every group that gives access. Demote the user and end its sessions.
      await updateRights(context, known, { role: "user", groups: [] });
      await endSignIns(context.session, ({ userId }) => userId === known.id);
    }
    const message = `The claim "${groupsClaim}" from ${name} lists no group that may use Kelp. Ask an admin for access.`;
    throw new OperationError("DENIED", message);
  }
  const user =
    known === undefined
      ? await createPerson(context, provider, claims, rights)
      : await updateRights(context, known, rights);
  if (user.role === "admin" && known?.role !== "admin")
    await context.announce("access", `made user ${user.name} an admin at an OIDC sign-in`);
  return user;
}

/** Returns undefined if the claims give no role. */
function mapClaims(provider: Provider, claims: Claims): Rights | undefined {
  const { groupsClaim, groupPrefix, adminGroups, readOnlyGroups, userGroups } = provider;
  // The name of the claim can also be a path, such as realm_access.roles.
  const claim =
    claims[groupsClaim] ??
    groupsClaim.split(".").reduce<unknown>((value, field) => Object(value)[field], claims);
  const values = [claim].flat().filter((value) => typeof value === "string");
  const matches = (groups: readonly string[]) => groups.some((group) => values.includes(group));
  let role: UserRole;
  if (matches(adminGroups)) role = "admin";
  else if (matches(readOnlyGroups)) role = "read-only";
  else if (matches(userGroups) || userGroups.includes("*")) role = "user";
  else return undefined;
  // Keycloak's groups are paths with a leading slash.
  const groups = values.map((value) => groupPrefix + value.replace(/^\//, "")).filter(isGroupName);
  return { role, groups: [...new Set(groups)].toSorted() };
}

async function updateRights(context: OperationContext, user: User, rights: Rights): Promise<User> {
  if (user.role === rights.role && user.groups.join() === rights.groups.join()) return user;
  // Refuse if the user has been unbound, or bound to another identity, since it was read.
  const updated = await openUsers(context).update(user.name, (current) => {
    if (isDeepStrictEqual(current.oidc, user.oidc)) return { ...current, ...rights };
    throw new OperationError("DENIED", `User ${user.name} has just been changed. Sign in again.`);
  });
  await context.audit(`changed user ${user.name} at an OIDC sign-in: ${JSON.stringify(rights)}`);
  return updated;
}

async function createPerson(
  context: OperationContext,
  provider: Provider,
  claims: Claims,
  rights: Rights,
): Promise<User> {
  const usersNode = await context.session.client.exists(PATHS.user);
  if (usersNode !== undefined && usersNode.numChildren > MAX_USERS) {
    const message = `The cluster already has ${MAX_USERS} users. Ask an admin to create yours.`;
    throw new OperationError("FULL", message);
  }
  const { sub: subject, preferred_username: login, email, name: fullName } = claims;
  const oidc = { issuer: provider.issuer, subject };
  // The ID depends only on the identity. `reuseId` is therefore safe: only the same person can
  // inherit a removed user's buckets.
  const digest = hash("sha256", formatIdentity(oidc));
  const id = `oidc-${digest.slice(0, 32)}`;
  const label = findPrefix(/^\w[\w.+-]{0,63}/, login ?? email) ?? "user";
  const displayName = findPrefix(/^\P{C}{1,256}/u, fullName);
  const create = (name: string) => {
    const user = newUser({ name, id, displayName, oidc, ...rights, createdMs: Date.now() });
    return openUsers(context).create(user, { reuseId: true });
  };
  const user = await create(`${label}@${provider.name}`).catch((error: unknown) => {
    if (!isOperationError(error, "EXISTS")) throw error;
    return create(`${label}-${digest.slice(0, 8)}@${provider.name}`);
  });
  await context.audit(`created user ${user.name} at an OIDC sign-in: ${JSON.stringify(rights)}`);
  return user;
}

function findPrefix(pattern: RegExp, claim: unknown): string | undefined {
  return typeof claim === "string" ? pattern.exec(claim)?.[0] : undefined;
}
