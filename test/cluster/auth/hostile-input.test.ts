/** Hostile bytes and permitted but malicious requests must not end a daemon or leak a socket. */
import { once } from "node:events";
import { connect, createServer, Socket } from "node:net";
import { connect as connectTls } from "node:tls";
import * as fc from "fast-check";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { indexClass } from "../../../client/class/bucket-index/index-class.ts";
import { ledgerClass } from "../../../client/class/bucket-index/usage-ledger.ts";
import { journalClass } from "../../../client/class/catalog-journal.ts";
import type { ClassMethod } from "../../../client/class/class-method.ts";
import { spaceClass } from "../../../client/class/space.ts";
import { parseCredential } from "../../../cluster/auth/credential.ts";
import { parseKeyFile } from "../../../cluster/auth/key-format.ts";
import { decodeRevocations, encodeRevocations } from "../../../cluster/auth/revocations.ts";
import { ClusterTlsPolicy } from "../../../cluster/auth/tls-policy.ts";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { ClusterError, isClusterError } from "../../../cluster/base/error.ts";
import { osdId, type PoolId } from "../../../cluster/base/ids.ts";
import { createPrng, type Prng, randomInt, randomPick } from "../../../cluster/base/prng.ts";
import { credentialRecord } from "../../../cluster/coordination/credential-store.ts";
import { type ControllerMessage, controllerRegistry } from "../../../cluster/message/controller.ts";
import { CLIENT_MESSAGES, type ObjectStep, objectStep } from "../../../cluster/message/osd-op.ts";
import { OSD_REPORTS } from "../../../cluster/message/osd-report.ts";
import { QUERIES } from "../../../cluster/message/query.ts";
import { parseAddress } from "../../../cluster/net/address.ts";
import { decodeRefusal, encodeRefusal } from "../../../cluster/net/tls.ts";
import { type Codec, decode, encode, tryDecode } from "../../../cluster/wire/codec.ts";
import { CodecError } from "../../../cluster/wire/codec-error.ts";
import { Reader } from "../../../cluster/wire/reader.ts";
import type { RunningOsd } from "../../../osd/daemon/osd-process.ts";
import { osdRegistry } from "../../../osd/pg/message/peer-messages.ts";
import { waitFor } from "../../harness/cluster/wait.ts";
import { credentialText, newClusterKeyring } from "./credential-fixture.ts";
import { SecureCluster } from "./secure-cluster.ts";

const { KELP_LONG: isLong } = process.env;
const SCALE = isLong ? 20 : 1;
const DAEMON_IP = "127.0.0.1";
const ATTACKER_IP = "127.0.0.2";

/** `original` with a few bytes replaced, and sometimes cut short. */
function damaged(original: Uint8Array): fc.Arbitrary<Buffer> {
  const offset = fc.nat(original.byteLength - 1);
  const edits = fc.array(fc.tuple(offset, fc.nat(255)), { maxLength: 3 });
  return fc.tuple(edits, fc.option(offset, { nil: undefined, freq: 2 })).map(([changes, end]) => {
    const copy = Buffer.from(original);
    for (const [at, value] of changes) copy[at] = value;
    return copy.subarray(0, end);
  });
}

describe("decoders", () => {
  test("a damaged credential file is rejected or keeps its identity", async () => {
    const text = await credentialText(newClusterKeyring(), "osd", "osd.1");
    const { principal } = assertDefined(parseCredential(text), "the credential");
    const property = fc.property(damaged(Buffer.from(text)), (bytes) => {
      try {
        expect(parseKeyFile("file", bytes.toString())).toMatchObject({ principal });
      } catch (error) {
        if (!isClusterError(error, "CONFIG_INVALID")) throw error;
      }
    });
    await fc.assert(property, { numRuns: 300 * SCALE });
  });

  test("a damaged revocation list or credential record throws only CodecError", async () => {
    const validKeys = [{ keyId: "a" }, { keyId: "b", untilMs: 1 }];
    const list = encodeRevocations([{ name: "a", validKeys, keepUntilMs: 2 }]);
    const record = encode(credentialRecord, generate(credentialRecord, createPrng(1)));
    const property = fc.property(damaged(list), damaged(record), (badList, badRecord) => {
      tryDecode(credentialRecord, badRecord);
      try {
        decodeRevocations(badList);
      } catch (error) {
        expect(error).toBeInstanceOf(CodecError);
      }
    });
    await fc.assert(property, { numRuns: 1_000 * SCALE });
  });

  test("a refusal is reported as a short printable line", async () => {
    const prefix = encodeRefusal("").subarray(0, -1);
    const property = fc.property(fc.uint8Array({ maxLength: 2_000, size: "max" }), (reason) => {
      expect(decodeRefusal(Buffer.concat([prefix, reason]))).toMatch(/^[ -~]{0,512}$/);
    });
    await fc.assert(property);
  });
});

/** Supplies small and extreme values in place of input, so that any codec generates values. */
class RandomReader extends Reader {
  readonly #prng: Prng;

  constructor(prng: Prng) {
    super(new Uint8Array(1_000));
    this.#prng = prng;
  }

  #pick<T>(common: readonly T[], rare: readonly T[]): T {
    return randomPick(this.#prng, randomInt(this.#prng, 4) === 0 ? rare : common);
  }

  override u8 = () => this.#pick([0, 1, 1, 2], [randomInt(this.#prng, 66)]);
  override bool = () => this.#pick([false], [true]) || this.#pick([false], [true]);
  override u32 = () => this.#pick([0, 1, 2], [3, 2 ** 31 - 1, 2 ** 32 - 1]);
  override u53 = () => this.#pick([0, 1, 2], [2 ** 20, 2 ** 32, Number.MAX_SAFE_INTEGER]);
  override f64 = () => this.#pick([0, 1.5], [-1, Number.NaN, Number.POSITIVE_INFINITY, 1e300]);
  override str = () => this.#pick(["a", "b"], ["", "\0", "__proto__", "é".repeat(3_000)]);
  override bytes = () => Buffer.from(this.str());
}

function generate<T>(codec: Codec<T>, prng: Prng): T {
  for (;;) {
    try {
      return decode(codec, encode(codec, codec.decode(new RandomReader(prng))));
    } catch (error) {
      if (!(error instanceof CodecError)) throw error;
    }
  }
}

function ignoreClusterError(error: unknown): void {
  if (!(error instanceof ClusterError)) throw error;
}

/** Omits the connections between the daemons, which can open more of them at any time. */
function countForeignSockets(): number {
  const handles = (process as unknown as { _getActiveHandles(): unknown[] })._getActiveHandles();
  const sockets = handles.filter((handle) => handle instanceof Socket);
  return sockets.filter(({ remoteAddress }) => remoteAddress !== DAEMON_IP).length;
}

describe("a running cluster", () => {
  let cluster: SecureCluster;
  let osd: RunningOsd;
  let pool: PoolId;
  beforeAll(async () => {
    cluster = await SecureCluster.start();
    await cluster.issue("osd", "osd");
    osd = await cluster.startOsd("osd");
    pool = await cluster.createPool("data", 1);
    await cluster.issue("client", "client", { pools: [pool] });
  }, 60_000);
  afterAll(() => cluster.close(), 60_000);

  /** Runs `attack` with random seeds. Earlier runs change the cluster, so it does not shrink. */
  async function survives(numRuns: number, attack: (prng: Prng) => Promise<unknown>) {
    const property = fc.property(fc.noBias(fc.nat()), async (seed) => {
      await attack(createPrng(seed));
      if (cluster.failures.length > 0) throw cluster.failures[0];
    });
    await fc.assert(property, { numRuns: numRuns * SCALE, endOnFailure: true });
  }

  test("survives damaged, abandoned and reset TLS handshakes on every port", async () => {
    const { address, heartbeatAddress } = assertDefined(cluster.map.osds.get(osd.osd), "the OSD");
    const { clientAddresses, peerAddresses, controller } = cluster;
    const ports = [...clientAddresses, ...peerAddresses, controller.address];
    const target = fc.constantFrom(...ports, address, heartbeatAddress).map(parseAddress);
    const { key, cert } = await new ClusterTlsPolicy(await cluster.open("client")).identity();
    const socketCount = countForeignSockets();
    const ending = fc.constantFrom("end", "destroy", "resetAndDestroy");
    const hello = damaged(await captureClientHello());
    const property = fc.property(
      target,
      hello,
      ending,
      fc.nat(3),
      async (to, bytes, end, stage) => {
        const socket = connect({ ...to, localAddress: ATTACKER_IP }).on("error", () => {});
        const closed = new Promise((resolve) => socket.once("close", resolve));
        await once(socket, "connect");
        if (stage < 2) {
          await new Promise((resolve) => socket.resume().write(bytes, resolve));
          if (stage === 1) await new Promise(setImmediate);
        } else {
          const secure = connectTls({ socket, key, cert, rejectUnauthorized: false });
          await once(secure.on("error", () => {}).resume(), "secureConnect");
          if (stage === 3) secure.write(bytes);
        }
        socket[stage < 2 || end !== "end" ? end : "destroy"]();
        await closed;
      },
    );
    await fc.assert(property, { numRuns: 300 * SCALE, endOnFailure: true });
    await waitFor("the sockets are closed", () => countForeignSockets() <= socketCount);
    expect((await cluster.request({ type: "queryHealth" })).type).toBe("health");
    expect(cluster.failures).toEqual([]);
  });

  test("survives a client's operations and class method calls", async () => {
    const { keyring } = await cluster.connect("client");
    const send = cluster.dial(
      { keyring, name: "client.a" },
      { ...osd, name: "osd.0" },
      osdRegistry,
    );
    const methods = [indexClass, journalClass, ledgerClass, spaceClass].flatMap((each) =>
      Object.values<ClassMethod<unknown, unknown>>(each),
    );
    const createStep = (prng: Prng): ObjectStep => {
      if (randomInt(prng, 3) === 0) return generate(objectStep, prng);
      const { input, class: name, method } = randomPick(prng, methods);
      return { type: "call", class: name, method, input: encode(input, generate(input, prng)) };
    };
    let [sequence, doneCount] = [0, 0];
    await survives(2_000, async (prng) => {
      const target = { pg: { pool, seed: 0 }, epoch: cluster.map.epoch };
      const listing = generate(CLIENT_MESSAGES.listObjects.body, prng);
      const steps = Array.from({ length: 1 + randomInt(prng, 2) }, () => createStep(prng));
      const size = steps.reduce(
        (sum, step) =>
          sum + (/^(?:write|append)/.test(step.type) && "length" in step ? step.length : 0),
        0,
      );
      sequence += 1;
      const operation = { object: `${randomInt(prng, 4)}`, sequence, oldestInFlight: sequence };
      const request =
        randomInt(prng, 10) === 0
          ? send({ type: "listObjects", ...listing, ...target, pg: { ...listing.pg, pool } })
          : send(
              { type: "operate", ...target, ...operation, steps },
              new Uint8Array(size % 8),
              5_000,
            );
      const response = await request.catch(ignoreClusterError);
      if (response?.message.type === "operationResult") doneCount += 1;
    });
    expect(doneCount).toBeGreaterThan(0);
  });

  test("survives an OSD's reports, and the queries that follow them", async () => {
    const { keyring } = await cluster.connect("osd");
    const controller = { name: "controller.a", address: cluster.controller.address };
    const report = cluster.dial({ keyring, name: "osd.0" }, controller, controllerRegistry);
    const query = cluster.dial(
      { ...cluster.owner, name: "client.a" },
      controller,
      controllerRegistry,
    );
    // The real OSD exits if it loses its ID, so the reports keep its identity and its state.
    const { boot: _, stopping: __, stats, ...others } = OSD_REPORTS;
    const reports = [...Object.entries(others), ...new Array(6).fill(["stats", stats])];
    const create = (prng: Prng, [type, { body }]: [string, { body: Codec<object> }]) =>
      ({ type, ...generate(body, prng) }) as ControllerMessage;
    let sequence = 2 ** 40;
    await survives(500, async (prng) => {
      const { nonce } = assertDefined(cluster.map.osds.get(osd.osd), "the OSD");
      const message = create(prng, randomPick(prng, reports));
      const sender = { osd: osdId(0), reporter: osdId(0), nonce, epoch: cluster.map.epoch };
      const pg = { pool, seed: 0 };
      const own = message.type === "stats" && {
        pgs: message.pgs.map((each) => ({ ...each, pg, sequence: sequence++ })),
      };
      const request = { ...message, ...sender, ...own } as ControllerMessage;
      await report(request, undefined, 5_000).catch(ignoreClusterError);
      const question = create(prng, randomPick(prng, Object.entries(QUERIES)));
      await query(question, undefined, 5_000).catch(ignoreClusterError);
    });
  });
});

async function captureClientHello(): Promise<Buffer> {
  const server = createServer().listen(0, "127.0.0.1");
  await once(server, "listening");
  const { port } = server.address() as { port: number };
  const client = connectTls({ host: "127.0.0.1", port }).on("error", () => {});
  const [socket] = await once(server, "connection");
  const [hello] = await once(socket, "data");
  for (const each of [client, socket]) each.destroy();
  server.close();
  return hello;
}
