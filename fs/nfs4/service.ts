/** Version 4 of the NFS program: binds COMPOUND to the RPC layer and to the current state table. */
import type { Clock } from "../../cluster/base/clock.ts";
import { record } from "../../cluster/wire/codec.ts";
import { MAX_TARGET_SIZE, MAX_XATTR_SIZE } from "../core/types.ts";
import type { ExportTable } from "../nfs/exports.ts";
import { listingCost, readCost } from "../nfs/procedures.ts";
import { MAX_RECORD_SIZE } from "../rpc/connection.ts";
import { encodedParts } from "../rpc/message.ts";
import { type Call, createService, type Service } from "../rpc/service.ts";
import { uint } from "../rpc/xdr.ts";
import type { StateTable } from "../state/state-table.ts";
import { CompoundAttempt, LAST_OPCODES } from "./compound.ts";
import { CompoundContext, type Server } from "./context.ts";
import { type CompoundArgs, NFS4, OPERATIONS, type Operation, tag } from "./protocol.ts";
import { SessionTable } from "./sessions.ts";
import { status } from "./status.ts";

/** The server encodes each result as it is produced, to enforce size limits and to cache it. */
const compound = {
  ...NFS4.procedures.compound,
  result: record({ status, tag, resultCount: uint, parts: encodedParts }),
};
/** Operations run one at a time, so a call holds at most one reply and one unencoded result. */
const MAX_RESULT_COST = 3 * MAX_RECORD_SIZE;

/** The operations that only select a file. They do not appear in metrics. */
const HANDLE_OPERATIONS = ["putfh", "putrootfh", "putpubfh", "getfh", "savefh", "restorefh"];
/** The metrics label of each operation, such as `exchange_id`. */
export const OPERATION_LABELS: ReadonlyMap<string | number, string> = new Map(
  Object.keys(OPERATIONS)
    .filter((name) => !HANDLE_OPERATIONS.includes(name))
    .map((name) => [name, name.replace(/[A-Z]/g, "_$&").toLowerCase()]),
);

export interface Nfs4Options {
  readonly exports: ExportTable;
  readonly clock: Clock;
  /** Identifies the server group to clients, which reclaim their locks only if it stays the same. */
  readonly serverOwner: string;
  readonly randomBytes: (size: number) => Uint8Array;
}

export function createNfs4Service({
  exports,
  clock,
  serverOwner,
  randomBytes,
}: Nfs4Options): Service {
  const servers = new WeakMap<StateTable, Server>();
  const run = async (args: CompoundArgs, call: Call) => {
    const { tag, minorVersion, operations } = args;
    if (LAST_OPCODES[minorVersion] === undefined)
      return { status: "MINOR_VERS_MISMATCH" as const, tag, resultCount: 0, parts: [] };
    const state = await exports.state();
    let server = servers.get(state);
    if (server === undefined) {
      server = { exports, clock, serverOwner, state, sessions: new SessionTable(randomBytes) };
      servers.set(state, server);
    }
    const context = new CompoundContext(server, call, args);
    const attempt = new CompoundAttempt(context);
    await attempt.run();
    call.fileSystem = context.current?.exported?.name;
    // A server that has been replaced must not renew or grant anything (invariant F2).
    await state.waitForLease();
    const { status, parts } = attempt;
    return { status, tag, resultCount: context.position, parts, label: labelOf(operations) };
  };
  return createService(
    { ...NFS4, procedures: { ...NFS4.procedures, compound } },
    { null: { run: async () => ({}) }, compound: { run, resultCost } },
  );
}

function resultCost({ operations }: CompoundArgs): number {
  let cost = 0;
  for (const { type, args } of operations) {
    if (type === "read") cost += readCost(args);
    else if (type === "readdir") cost += listingCost(args);
    else if (type === "readlink") cost += MAX_TARGET_SIZE;
    else if (type === "getxattr" || type === "listxattrs") cost += MAX_XATTR_SIZE;
  }
  return Math.min(cost, MAX_RESULT_COST);
}

/** Names a COMPOUND after its main operation. Clients add SEQUENCE and GETATTR to most of them. */
function labelOf(operations: readonly Operation[]): string {
  let label = "unknown";
  for (const { type } of operations) {
    if (typeof type === "number") return "unknown";
    const own = OPERATION_LABELS.get(type);
    if (own === undefined) continue;
    if (type !== "sequence" && type !== "getattr") return own;
    label = own;
  }
  return label;
}
