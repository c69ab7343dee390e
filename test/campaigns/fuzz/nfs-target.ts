/** Fuzzes an NFS server in this process, in front of an in-memory file system. */

import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { inspect } from "node:util";
import { equalBytes } from "../../../cluster/base/bytes.ts";
import { type Log, SILENT_LOG } from "../../../cluster/base/log.ts";
import { type Prng, randomChance, randomInt, randomPick } from "../../../cluster/base/prng.ts";
import { realClock } from "../../../cluster/runtime/real-clock.ts";
import { encode } from "../../../cluster/wire/codec.ts";
import { Reader } from "../../../cluster/wire/reader.ts";
import { NfsServer } from "../../../fs/daemon/nfs-server.ts";
import { INDEX_NAMES } from "../../../fs/nfs/file-identity.ts";
import { MOUNT, NFS } from "../../../fs/nfs/protocol.ts";
import {
  callHeader,
  encodeCall,
  LAST_FRAGMENT,
  MARK_SIZE,
  NO_AUTH,
  type Procedure,
  type Program,
} from "../../../fs/rpc/message.ts";
import { opaque, uint } from "../../../fs/rpc/xdr.ts";
import { MemoryExport, tableOf } from "../../fs/nfs/memory-exports.ts";
import { type Handle, NfsClient } from "../../fs/nfs/nfs-client.ts";
import { createSamples, sampleCalls } from "../../fs/nfs/sample-calls.ts";
import { credentialOf, RpcClient } from "../../fs/rpc/rpc-client.ts";
import { mutateBinary, mutateWord } from "./mutate.ts";
import type { FuzzRequest, Outcome, System, Target } from "./runner.ts";

const TIMEOUT_MS = 20_000;
const SNAPSHOT = "first";
const NAMES = [
  ...INDEX_NAMES,
  SNAPSHOT,
  "",
  ".",
  "..",
  "a/b",
  "\0",
  "\xff",
  "n".repeat(255),
  "n".repeat(5_000),
];

type Samples = Awaited<ReturnType<typeof createSamples>>;
type SampleCall = readonly [program: Program, name: string, args: object];

const labelOf = (program: Program, name: string): string =>
  `${program === NFS ? "Nfs" : "Mount"}${name.charAt(0).toUpperCase()}${name.slice(1)}`;

export async function startNfsTarget(onFailure: (reason: string) => void): Promise<System> {
  const log: Log = {
    ...SILENT_LOG,
    warn: (text, fields) => onFailure(`the NFS server logged: ${text} ${inspect(fields)}`),
  };
  const exported = new MemoryExport("fuzz", { clock: realClock, log });
  const server = new NfsServer({
    randomBytes,
    serverOwner: "test",
    exports: tableOf([exported]),
    clock: realClock,
    log,
  });
  const address = await server.listen("127.0.0.1:0");
  const client = await NfsClient.mount(address, "/fuzz");
  const samples = await createSamples(client);
  await (await exported.opened).snapshots.create(SNAPSHOT);
  const handles = [...Object.values(samples), ...(await listSnapshotHandles(client))];
  const target: Target = {
    weight: 2,
    requiredOperations: [NFS, MOUNT].flatMap((program) =>
      Object.keys(program.procedures).map((name) => labelOf(program, name)),
    ),
    *session(prng, number) {
      // REMOVE depends on several earlier calls, so it rarely succeeds unless they are all valid.
      for (let round = 0; ; round++)
        yield* fuzzConnection(
          prng,
          address,
          { samples, handles },
          `${number}.${round}.`,
          round > 0,
        );
    },
  };
  const stop = async (): Promise<void> => {
    await server.close();
    await (await exported.opened).close();
    const usedBytes = server.budget.used;
    if (usedBytes !== 0) onFailure(`the NFS server did not release ${usedBytes} bytes`);
  };
  return { targets: [target], stop };
}

/** Returns the handles of the root's indexes, and of the two levels below them. */
async function listSnapshotHandles(client: NfsClient): Promise<Handle[]> {
  const list = async (directory: Handle) =>
    (await client.list(directory)).flatMap(({ handle }) => (handle ? [handle] : []));
  const indexes = await Promise.all(INDEX_NAMES.map((name) => client.lookup(client.root, name)));
  const tops = (await Promise.all(indexes.map(list))).flat();
  return [...indexes, ...tops, ...(await Promise.all(tops.map(list))).flat()];
}

/** Calls every procedure, and ends with a corrupt header or framing. */
function* fuzzConnection(
  prng: Prng,
  address: string,
  { samples, handles }: { samples: Samples; handles: readonly Handle[] },
  prefix: string,
  isHostile: boolean,
): Generator<FuzzRequest> {
  const rpc = new RpcClient(address, { timeoutMs: TIMEOUT_MS });
  const path = randomPick(prng, ["/fuzz/samples", `/fuzz/.snapshot/${SNAPSHOT}/samples`]);
  const calls: SampleCall[] = [
    ...Object.keys(MOUNT.procedures).map((name) => [MOUNT, name, { path }] as const),
    [NFS, "null", {}],
    ...sampleCalls(samples, prefix).map((call) => [NFS, ...call] as const),
  ];
  const records: Buffer[] = [];
  for (const [program, name, valid] of calls) {
    const procedure = program.procedures[name] as Procedure;
    const { xid, header, args } = createCall(prng, program, procedure, isHostile, {
      ...valid,
      ...(isHostile && randomChance(prng, 0.3) && { handle: randomPick(prng, handles) }),
      ...(isHostile && randomChance(prng, 0.1) && { name: randomPick(prng, NAMES) }),
    });
    const bytes = fragment(prng, Buffer.concat([header, args]));
    records.push(bytes);
    const send = async (): Promise<Outcome> => {
      const reply = await rpc.send(xid, [bytes]);
      if (reply.status.type !== "SUCCESS") return { status: reply.status.type, isSuccess: false };
      const { status = "OK" } = procedure.result.decode(reply.input) as { status?: string };
      if (reply.input.remaining > 0) throw new Error("the reply has trailing bytes");
      if (status === "IO") throw new Error("the server returned NFS3ERR_IO");
      if (status === "OK" && "handle" in valid) checkHandle(args, handles);
      return { status: status === "OK" ? "accepted" : "rejected", isSuccess: status === "OK" };
    };
    yield { operation: labelOf(program, name), bytes, send };
  }
  const bytes = mutateBinary(prng, randomPick(prng, records));
  const send = async (): Promise<Outcome> => {
    const signal = AbortSignal.timeout(TIMEOUT_MS);
    // The server may reset the connection, which also makes `once` reject.
    await once(rpc.socket.end(bytes), "close", { signal }).catch(() => signal.throwIfAborted());
    return { status: "closed", isSuccess: false };
  };
  yield { operation: "NfsCorruptFraming", bytes, send };
}

function createCall(
  prng: Prng,
  { id, version }: Program,
  procedure: Procedure,
  isHostile: boolean,
  value: object,
) {
  const xid = randomInt(prng, 2 ** 31);
  let credential = credentialOf({ uid: randomPick(prng, [0, 0, 0, 0, 5, 9]), groups: [6] });
  if (randomChance(prng, 0.05)) credential = NO_AUTH;
  if (randomChance(prng, 0.1))
    credential = { ...credential, body: mutateBinary(prng, credential.body) };
  if (!isHostile) credential = credentialOf({ uid: 0 });
  const fields = { xid, program: id, version, procedure: procedure.id, credential };
  const message = Buffer.concat(encodeCall(fields, procedure.args, value)).subarray(MARK_SIZE);
  const input = new Reader(message);
  callHeader.decode(input);
  let args: Buffer = message.subarray(input.offset);
  if (isHostile && args.length > 0 && randomChance(prng, 0.3)) args = mutateWord(prng, args);
  if (isHostile && randomChance(prng, 0.2)) args = mutateBinary(prng, args);
  return { xid, header: message.subarray(0, input.offset), args };
}

function fragment(prng: Prng, message: Buffer): Buffer {
  if (randomChance(prng, 0.7))
    return Buffer.concat([encode(uint, LAST_FRAGMENT + message.length), message]);
  const size = randomInt(prng, message.length + 1);
  const rest = fragment(prng, message.subarray(size));
  return Buffer.concat([encode(uint, size), message.subarray(0, size), rest]);
}

function checkHandle(args: Uint8Array, issued: readonly Handle[]): void {
  const handle = opaque().decode(new Reader(args));
  if (!issued.some((each) => equalBytes(each, handle)))
    throw new Error("the server accepted a forged handle");
}
