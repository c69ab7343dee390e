/** Fuzzes an NBD server in this process, in front of an in-memory cluster. */
import { once } from "node:events";
import { COMMAND, ERRNO, OPTION, OPTION_REPLY } from "../../../block/nbd/protocol.ts";
import { NbdServer } from "../../../block/nbd/server.ts";
import { ClusterTlsPolicy } from "../../../cluster/auth/tls-policy.ts";
import { SILENT_LOG } from "../../../cluster/base/log.ts";
import {
  forkPrng,
  type Prng,
  randomChance,
  randomInt,
  randomPick,
} from "../../../cluster/base/prng.ts";
import { realClock } from "../../../cluster/runtime/real-clock.ts";
import {
  encodeContextQuery,
  encodeExportQuery,
  encodeOption,
  encodeRequest,
  NbdClient,
  type NbdRequest,
} from "../../block/nbd/nbd-client.ts";
import { MemoryCluster } from "../../block/volume/memory-cluster.ts";
import { credentialText, newClusterKeyring } from "../../cluster/auth/credential-fixture.ts";
import { mutateBinary, mutateText } from "./mutate.ts";
import type { FuzzRequest, Outcome, System, Target } from "./runner.ts";

const OBJECT_SIZE = 4 << 10;
const SIZE = 16 * OBJECT_SIZE;
const EXPORTS = ["disk", "disk@base", "clone"];
const EXTREMES = [0, 1, SIZE - 1, SIZE, SIZE + 1, 2 ** 31, 2 ** 32 - 1];
const TIMEOUT_MS = 20_000;
const OPTIONS_PER_CONNECTION = 4;
const COMMANDS_PER_CONNECTION = 15;

const OPTIONS: Readonly<Record<string, (name: string) => readonly [number, Buffer]>> = {
  NbdList: () => [OPTION.list, Buffer.alloc(0)],
  NbdInfo: (name) => [OPTION.info, encodeExportQuery(name, 1, 3)],
  NbdListMetaContext: (name) => [OPTION.listMetaContext, encodeContextQuery(name, "base:")],
  NbdSetMetaContext: (name) => [OPTION.setMetaContext, encodeContextQuery(name, "base:allocation")],
};
const COMMANDS = {
  NbdRead: COMMAND.read,
  NbdWrite: COMMAND.write,
  NbdFlush: COMMAND.flush,
  NbdTrim: COMMAND.trim,
  NbdWriteZeroes: COMMAND.writeZeroes,
  NbdBlockStatus: COMMAND.blockStatus,
};

export async function startNbdTarget(onFailure: (reason: string) => void): Promise<System> {
  const volumes = new MemoryCluster().connect();
  await volumes.create("disk", { size: SIZE, objectSize: OBJECT_SIZE });
  await volumes.snapshot("disk", "base");
  await volumes.clone("disk", "base", "clone");
  for (const name of ["disk", "clone"]) await volumes.setGrant(name, "fuzz", "write");
  const keyring = newClusterKeyring();
  const pem = await credentialText(keyring, "client", "fuzz");
  const identity = { cert: pem, key: pem, rejectUnauthorized: false };
  const log = {
    ...SILENT_LOG,
    warn: (text: string) => onFailure(`the NBD server logged: ${text}`),
  };
  const plain = new NbdServer({ volumes, clock: realClock, log });
  const secure = new NbdServer({
    volumes,
    clock: realClock,
    log,
    tls: new ClusterTlsPolicy(keyring),
  });
  const plainAddress = await plain.listen("127.0.0.1:0");
  const secureAddress = await secure.listen("127.0.0.1:0");
  const clients = new Set<NbdClient>();
  const connect = async (mode: Mode): Promise<NbdClient> => {
    const client = await NbdClient.connect(mode === "plain" ? plainAddress : secureAddress);
    clients.add(client);
    client.socket.once("close", () => clients.delete(client));
    return mode === "tls" ? await client.startTls(identity) : client;
  };
  const target: Target = {
    weight: 2,
    requiredOperations: [...Object.keys(OPTIONS), "NbdGo", ...Object.keys(COMMANDS)],
    *session(prng) {
      for (;;) yield* fuzzConnection(forkPrng(prng), connect);
    },
  };
  const stop = async (): Promise<void> => {
    for (const client of clients) client.close();
    for (const server of [plain, secure]) {
      await server.close();
      const usedBytes = server.budget.used;
      if (usedBytes !== 0) onFailure(`the NBD server did not release ${usedBytes} bytes`);
    }
  };
  return { targets: [target], stop };
}

/** "beforeTls" is a plaintext connection to the server that requires TLS. */
type Mode = "plain" | "tls" | "beforeTls";

/** Sends well-framed options and commands with hostile fields, and ends with corrupt framing. */
function* fuzzConnection(
  prng: Prng,
  connect: (mode: Mode) => Promise<NbdClient>,
): Generator<FuzzRequest> {
  const mode = randomPick<Mode>(prng, ["plain", "plain", "plain", "tls", "beforeTls"]);
  const name = randomPick(prng, EXPORTS);
  const isStructured = randomChance(prng, 0.8);
  let connected: NbdClient | undefined;
  const step = (operation: string, bytes: Buffer, run: (client: NbdClient) => Promise<Outcome>) => {
    const send = async (): Promise<Outcome> => {
      if (connected === undefined) {
        connected = await connect(mode);
        if (isStructured) await connected.option(OPTION.structuredReply);
      }
      const deadline = setTimeout(() => connected?.close(), TIMEOUT_MS);
      return await run(connected).finally(() => clearTimeout(deadline));
    };
    return { operation, bytes, send };
  };
  for (let count = 0; count < OPTIONS_PER_CONNECTION; count++) {
    const [operation, create] = randomPick(prng, Object.entries(OPTIONS));
    const [option, valid] = create(randomChance(prng, 0.3) ? mutateText(prng, name) : name);
    const data = randomChance(prng, 0.5) ? mutateBinary(prng, valid) : valid;
    yield step(operation, encodeOption(option, data), async (client) => {
      const isSuccess = (await client.option(option, data)).at(-1)?.type === OPTION_REPLY.ack;
      if (isSuccess && mode === "beforeTls") throw new Error("an option succeeded without TLS");
      return { status: isSuccess ? "accepted" : "rejected", isSuccess };
    });
  }
  const go = encodeOption(OPTION.go, encodeExportQuery(name));
  let last = randomPick(prng, [go, encodeOption(OPTION.exportName, Buffer.from(name))]);
  if (mode === "beforeTls") last = Buffer.concat([encodeOption(OPTION.startTls), last]);
  else if (randomChance(prng, 0.7)) {
    yield step("NbdGo", go, async (client) => {
      await client.open(name, { isStructured });
      return { status: "accepted", isSuccess: true };
    });
    for (let count = 0; count < COMMANDS_PER_CONNECTION; count++) {
      const [operation, command] = randomPick(prng, Object.entries(COMMANDS));
      const request = createRequest(prng, command);
      last = encodeRequest(request);
      yield step(operation, last, (client) => checkReply(client, request));
    }
  }
  const corrupt = mutateBinary(prng, last);
  yield step("NbdCorruptFraming", corrupt, async ({ socket }) => {
    const startedAtMs = performance.now();
    // The server may reset the connection, which makes `once` reject.
    await once(socket.end(corrupt).resume(), "close").catch(() => {});
    if (performance.now() - startedAtMs > TIMEOUT_MS / 2) throw new Error("the server hangs");
    return { status: "closed", isSuccess: false };
  });
}

function createRequest(prng: Prng, intended: number): NbdRequest {
  const mutate = <T>(valid: T, hostile: readonly T[]): T =>
    randomChance(prng, 0.15) ? randomPick(prng, hostile) : valid;
  const command = mutate(intended, [5, 8, 0xffff]);
  const isFlush = command === COMMAND.flush;
  const start = isFlush ? 0 : randomInt(prng, SIZE);
  const offset = mutate<number | bigint>(start, [...EXTREMES, 2n ** 53n, 2n ** 64n - 1n]);
  const length = mutate(isFlush ? 0 : 1 + randomInt(prng, SIZE - start), EXTREMES);
  const flags = mutate(0, [randomInt(prng, 32), 1 << randomInt(prng, 16)]);
  if (command !== COMMAND.write) return { command, flags, offset, length };
  const data = Buffer.alloc(Math.min(length, 2 * SIZE), randomInt(prng, 256));
  return { command, flags, offset, data };
}

async function checkReply(client: NbdClient, request: NbdRequest): Promise<Outcome> {
  const { error, data, extents } = await client.request(request);
  const { command, offset = 0, length = request.data?.length ?? 0 } = request;
  const [status = "accepted"] = Object.entries(ERRNO).find(([, code]) => code === error) ?? [];
  if (error === ERRNO.EIO) throw new Error("the server returned EIO");
  if (error === 0) {
    if (Number(offset) + length > SIZE) throw new Error("the server accepted an invalid range");
    if (command === COMMAND.read && data.length !== length) throw new Error("short read");
    if (extents.reduce((sum, [each]) => sum + each, 0) > length) throw new Error("excess extents");
  }
  return { status, isSuccess: error === 0 };
}
