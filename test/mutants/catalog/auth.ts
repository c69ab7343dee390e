import type { Mutant } from "../mutant.ts";

const TLS_POLICY = "test/cluster/auth/tls-policy.test.ts";
const PERMISSIONS = "test/cluster/auth/permissions.test.ts";
const ROLES = "test/cluster/auth/roles.cluster.test.ts";
const COMMANDS = "test/cli/commands/auth/auth.cluster.test.ts";

export const AUTH_MUTANTS: readonly Mutant[] = [
  {
    name: "auth/plaintext-beyond-loopback",
    invariant: "A connection beyond loopback uses TLS.",
    file: "cluster/auth/tls-policy.ts",
    find: '(tls.mode === "auto" && isLoopbackHost(host))',
    replace: 'tls.mode === "auto"',
    killedBy: { test: TLS_POLICY, title: "plaintext with" },
  },
  {
    name: "auth/peer-name-unchecked",
    invariant: "A peer's name must fit its certificate.",
    file: "cluster/wire/handshake.ts",
    find: "if (mayUseName(principal, session.peer)) return session;",
    replace: 'if (principal.name !== "") return session;',
    killedBy: { test: TLS_POLICY, title: "a peer name that does not fit" },
  },
  {
    name: "auth/passwords-sent-to-any-daemon",
    invariant: "A client sends coordinator passwords only to a holder of the cluster key.",
    file: "cluster/auth/tls-policy.ts",
    find: "if (principal?.isSelfIssued === false) {",
    replace: 'if (principal?.role === "client") {',
    killedBy: { test: TLS_POLICY, title: "a coordinator that has only a credential" },
  },
  {
    name: "auth/messages-unchecked",
    invariant: "A role can send only its own messages.",
    file: "cluster/net/connection.ts",
    find: "!registry.permits(principal, message)",
    replace: 'principal.name === ""',
    killedBy: { test: TLS_POLICY, title: "that the role may not send" },
  },
  {
    name: "auth/client-uses-any-pool",
    invariant: "A client can use only its own pools.",
    file: "osd/daemon/dispatcher.ts",
    find: "principal.pools.includes(pool)",
    replace: "principal.pools.length > 0",
    killedBy: { test: ROLES, title: "the pool other" },
  },
  {
    name: "auth/users-readable-by-all",
    invariant: "An OSD's credential cannot read S3 users.",
    file: "cluster/coordination/identity.ts",
    find: "[PATHS.user, { gateway: READ }]",
    replace: "[PATHS.user, { reader: READ }]",
    killedBy: { test: ROLES, title: "access to /kelp/user" },
  },
  {
    name: "auth/osd-holds-snapshot-key",
    invariant: "An OSD's credential cannot decrypt snapshots.",
    file: "cluster/auth/secrets.ts",
    find: 'wrapping key 1", roles: []',
    replace: 'wrapping key 1", roles: ["osd"]',
    killedBy: { test: PERMISSIONS, title: "holds only these secrets" },
  },
  {
    name: "auth/forged-incremental-applied",
    invariant: "An OSD's credential cannot delete a pool.",
    file: "osd/daemon/membership.ts",
    find: 'if (principal?.role !== "osd") this',
    replace: "this",
    killedBy: { test: ROLES, title: "forged map incremental" },
  },
  {
    name: "auth/revoked-connection-stays-open",
    invariant: "The connections of a revoked certificate are closed.",
    file: "cluster/net/tcp.ts",
    find: "(reason) => this.#close(reason)",
    replace: "() => {}",
    killedBy: { test: TLS_POLICY, title: "closes its connections" },
  },
  {
    name: "auth/grace-never-ends",
    invariant: "A replaced key is refused after its grace period.",
    file: "cluster/auth/revocations.ts",
    find: "key !== undefined && wallMs < (key.untilMs ?? Number.POSITIVE_INFINITY)",
    replace: "key !== undefined",
    killedBy: { test: TLS_POLICY, title: "after its grace period" },
  },
  {
    name: "auth/password-outlives-certificate",
    invariant: "A role's password is useless without a valid certificate of that role.",
    file: "monitor/zookeeper/credentials.ts",
    find: "if (roles?.includes(role) === false) return undefined;",
    replace: "",
    killedBy: { test: ROLES, title: "password is useless" },
  },
  {
    name: "auth/rotation-drops-escrow-keys",
    invariant: "A rotated admin file opens older snapshots.",
    file: "cluster/coordination/credential-store.ts",
    find: "[keyId, ...previousKeyIds]",
    replace: "[keyId]",
    killedBy: { test: COMMANDS, title: "admins of its time" },
  },
  {
    name: "auth/snapshot-escrows-of-any-role",
    invariant: "Snapshots carry only the escrows of admins.",
    file: "monitor/daemon/stored-credentials.ts",
    find: '.filter(({ role }) => role === "admin")',
    replace: "",
    killedBy: { test: COMMANDS, title: "admins of its time" },
  },
];
