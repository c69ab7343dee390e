import type { Mutant } from "../mutant.ts";

const TEST = "test/fs/nfs/access.test.ts";

export const NFS_MUTANTS: readonly Mutant[] = [
  {
    name: "nfs/no-call-id",
    invariant: "F3: a retransmitted call is not executed again.",
    file: "fs/nfs/context.ts",
    find: "callerOf(call, exported.options, callId)",
    replace: "callerOf(call, exported.options)",
    killedBy: { test: TEST, title: "after a failover" },
  },
  {
    name: "nfs/call-id-without-host",
    invariant: "F3: another host's call is not taken for a retransmission.",
    file: "fs/nfs/access.ts",
    find: "const { host } = call.peer;",
    replace: 'const host = "";',
    killedBy: { test: TEST, title: "with the same XID" },
  },
  {
    name: "nfs/unknown-outcome-answered",
    invariant: "F3: a call that may have been executed gets no error reply.",
    file: "fs/nfs/context.ts",
    find: "  throw error;",
    replace: '  return { status: "IO" };',
    killedBy: { test: TEST, title: "after an unknown outcome" },
  },
  {
    name: "nfs/mac-unchecked",
    invariant: "F5: a forged handle is refused.",
    file: "fs/nfs/handles.ts",
    find: "difference === 0",
    replace: "difference >= 0",
    killedBy: { test: TEST, title: "any byte is changed" },
  },
  {
    name: "nfs/clients-checked-only-at-mount",
    invariant: "F5: the client list applies to every call.",
    file: "fs/nfs/context.ts",
    find: 'if (!allowsPeer(options, peer)) return { status: "ACCES" };',
    replace: "",
    killedBy: { test: TEST, title: "refuse a removed client" },
  },
  {
    name: "nfs/lost-session-executes",
    invariant: "F3: a lost session only returns saved replies.",
    file: "fs/core/file-system.ts",
    find: "return this.#store.findReply(callId) !== undefined;",
    replace: "return true;",
    killedBy: { test: "test/fs/nfs4/lost-session.test.ts", title: "executes nothing" },
  },
  {
    name: "nfs/source-port-unchecked",
    invariant: "F5: a call from an unprivileged port is refused.",
    file: "fs/nfs/access.ts",
    find: "peer.port < FIRST_UNPRIVILEGED_PORT",
    replace: "peer.port > 0",
    killedBy: { test: TEST, title: "refuse an unprivileged port" },
  },
  {
    name: "nfs/listing-leaks-handles",
    invariant: "F5: READDIRPLUS issues no handles without search permission.",
    file: "fs/nfs/procedures.ts",
    find: "inode && signer.sign(ino)",
    replace: "signer.sign(ino)",
    killedBy: { test: TEST, title: "without search permission" },
  },
];
