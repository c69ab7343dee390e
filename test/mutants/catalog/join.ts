import type { Mutant } from "../mutant.ts";

const JOIN = "test/agent/host/join.cluster.test.ts";
const ADMISSION = "agent/host/admission.ts";
const CLIENT = "agent/host/join-client.ts";

export const JOIN_MUTANTS: readonly Mutant[] = [
  {
    name: "join/authority-unpinned",
    invariant: "A joining host sends its token only to the cluster that the token pins.",
    file: CLIENT,
    find: "keyIdOf(publicKey) !== toHex(authority)",
    replace: "keyIdOf(publicKey).length !== toHex(authority).length",
    killedBy: { test: JOIN, title: "to another cluster" },
  },
  {
    name: "join/token-sent-to-any-daemon",
    invariant: "A joining host sends its token only to a holder of the cluster key.",
    file: CLIENT,
    find: "readPrincipal(certificate)?.isSelfIssued !== true",
    replace: "readPrincipal(certificate) === undefined",
    killedBy: { test: JOIN, title: "to a daemon without the cluster key" },
  },
  {
    name: "join/expiry-unchecked",
    invariant: "An expired token admits no host.",
    file: ADMISSION,
    find: "token.expiresAtMs <= client.clock.wallMs()",
    replace: "token.expiresAtMs < 0",
    killedBy: { test: JOIN, title: "with an expired token" },
  },
  {
    name: "join/uses-uncounted",
    invariant: "A token admits no more hosts than its uses.",
    file: ADMISSION,
    find: "fields, totals, transaction)",
    replace: "fields, totals)",
    killedBy: { test: JOIN, title: "no more hosts than its uses" },
  },
  {
    name: "join/roles-unchecked",
    invariant: "A token grants only its own roles.",
    file: ADMISSION,
    find: "!token.roles.includes(role)",
    replace: "!needed.includes(role)",
    killedBy: { test: JOIN, title: "with roles that the token does not grant" },
  },
  {
    name: "join/cluster-key-for-every-host",
    invariant: "Only a host with the monitor role receives the cluster key.",
    file: ADMISSION,
    find: "hasKey ? keyring.clusterKey : undefined",
    replace: "keyring.clusterKey",
    killedBy: { test: JOIN, title: "no way to the cluster key" },
  },
  {
    name: "join/repeat-without-secret",
    invariant: "Only the host that began a join can repeat it.",
    file: ADMISSION,
    find: "([, host]) => host.secretHash === secretHash",
    replace: "([other]) => other === name",
    killedBy: { test: JOIN, title: "with a name or address that is taken" },
  },
  {
    name: "join/every-server-credential",
    invariant: "A host receives only the credentials of its roles.",
    file: ADMISSION,
    find: "host.roles.includes(each)",
    replace: "each.length > 0",
    killedBy: { test: JOIN, title: "yields no other server" },
  },
  {
    name: "join/repeat-with-weaker-token",
    invariant: "Repeating a join needs a token for all of the host's roles.",
    file: ADMISSION,
    find: "host.roles.join() === applicant.roles.join()",
    replace: "host.roles.length > 0",
    killedBy: { test: JOIN, title: "needs a token for all" },
  },
];
