/** Mutants of the rotation of the cluster key. */
import type { Mutant } from "../mutant.ts";

const STAGES = "test/admin/operations/cluster-key.cluster.test.ts";
const KEY_STORE = "test/gateway/store/key-store.test.ts";

export const KEY_ROTATION_MUTANTS: readonly Mutant[] = [
  {
    name: "key-rotation/unconfirmed-host",
    invariant: "S9: only confirmed hosts receive new keys.",
    file: "admin/operations/key-distribution.ts",
    find: "if (unconfirmed.length === 0) return;",
    replace: "if (unconfirmed.length >= 0) return;",
    killedBy: { test: STAGES, title: "unless its whole request is confirmed" },
  },
  {
    name: "key-rotation/second-key",
    invariant: "S9: an agent in a rotation accepts no further key.",
    file: "agent/supervisor/daemon-agent.ts",
    find: '"installKeys" && keyring.isRotating',
    replace: '"installKeys" && keyring.next !== undefined',
    killedBy: { test: STAGES, title: "accepts no further key" },
  },
  {
    name: "key-rotation/join-during-rotation",
    invariant: "S9: no host joins during a rotation.",
    file: "agent/host/admission.ts",
    find: "if (context.keyring.isRotating) {",
    replace: "if (context.keyring.next) {",
    killedBy: { test: STAGES, title: "nothing renews, joins" },
  },
  {
    name: "key-rotation/renewal-during-rotation",
    invariant: "S9: renewal does not yield a certificate from the new CA.",
    file: "cluster/coordination/credential-store.ts",
    find: "if (!this.#keyring.isRotating) return",
    replace: "if (!this.#keyring.next) return",
    killedBy: { test: STAGES, title: "nothing renews, joins" },
  },
  {
    name: "key-rotation/planted-token",
    invariant: "S9: join tokens end with their cluster key.",
    file: "cluster/coordination/join-tokens.ts",
    find: 'keyring.secret("joinTokens")',
    replace: 'keyring.secret("userClaims")',
    killedBy: { test: STAGES, title: "a join token that the old key" },
  },
  {
    name: "key-rotation/password-sent-early",
    invariant: "S9: new passwords go only to servers with the new key.",
    file: "cluster/coordination/identity.ts",
    find: "new Set([keyring, keyring.oldest])",
    replace: "keyring.generations",
    killedBy: { test: STAGES, title: "the new password is not sent" },
  },
  {
    name: "key-rotation/stage-does-not-wait",
    invariant: "S10: a stage ends only when every running daemon has reached it.",
    file: "admin/operations/key-distribution.ts",
    find: "owners.join() === expected",
    replace: "owners.length > 0",
    killedBy: { test: STAGES, title: "each stage waits" },
  },
  {
    name: "key-rotation/no-new-version",
    invariant: "S10: new data gets a master key version that the old key never protected.",
    file: "gateway/store/key-store.ts",
    find: "if (versions.length <",
    replace: "if (versions.length >",
    killedBy: { test: KEY_STORE, title: "rewrapping keeps old versions" },
  },
  {
    name: "key-rotation/rewrap-changes-material",
    invariant: "C13: a rewrapped version has the same key material as its backup.",
    file: "gateway/store/key-store.ts",
    find: "expected ?? material",
    replace: "material ?? expected",
    killedBy: { test: KEY_STORE, title: "other key material" },
  },
  {
    name: "key-rotation/host-claims-key",
    invariant: "S9: a host gets only the keys of its recorded roles.",
    file: "admin/operations/key-distribution.ts",
    find: 'record.roles.includes("monitor")',
    replace: "request.hasClusterKey",
    killedBy: { test: STAGES, title: "a confirmed host cannot claim" },
  },
  {
    name: "key-rotation/lost-master-key",
    invariant: "S10: the old key is kept while a master key exists only in its backup.",
    file: "admin/operations/cluster-key.ts",
    find: "if (!copies.next().done) return",
    replace: "if (copies.next() === undefined) return",
    killedBy: { test: STAGES, title: "the old key is kept while" },
  },
];
