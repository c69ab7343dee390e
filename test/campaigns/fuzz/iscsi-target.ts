/** Fuzzes an iSCSI server in this process, in front of an in-memory cluster. */
import { OPCODE } from "../../../block/iscsi/protocol.ts";
import { IscsiServer } from "../../../block/iscsi/server.ts";
import { COMMANDS } from "../../../block/scsi/commands.ts";
import { targetNameOf } from "../../../block/volume/initiators.ts";
import { TextSeal } from "../../../cluster/auth/text-seal.ts";
import { messageOf } from "../../../cluster/base/error.ts";
import { SILENT_LOG } from "../../../cluster/base/log.ts";
import { type Prng, randomChance, randomInt, randomPick } from "../../../cluster/base/prng.ts";
import { Budget, REQUEST_MEMORY } from "../../../cluster/net/budget.ts";
import { realClock as clock } from "../../../cluster/runtime/real-clock.ts";
import { REAL_MACHINE } from "../../../cluster/runtime/real-machine.ts";
import {
  type Account,
  BLOCK,
  blockCdb,
  CLOSED,
  fromHex,
  IscsiClient,
  type Keys,
  type ScsiCommand,
  TMF,
  unmapCommand,
} from "../../block/iscsi/iscsi-client.ts";
import { MemoryCluster } from "../../block/volume/memory-cluster.ts";
import { withTimeout } from "../chaos/timeout.ts";
import { mutateBinary } from "./mutate.ts";
import type { System } from "./runner.ts";
import { type RunTrial, type Trial, trialTarget } from "./trial.ts";

const BLOCK_COUNT = 128;
const SECRET = "the-fuzzer's-secret";
const TIMEOUT_MS = 20_000;
const COMMANDS_PER_TRIAL = 12;
const LOGIN_PDUS = 4;
const QUERIES = [
  "12 00 00 00ff",
  "12 01 83 00ff",
  "1a 00 3f 00 ff",
  "5a 00 0a 00 000000 00ff",
  "a3 0c 81 28 0000 000000ff",
  "a3 2a 00000000 000000ff",
];

type Scenario = (trial: Trial, client: IscsiClient, account: Account) => Promise<boolean>;

export async function startIscsiTarget(onFailure: (reason: string) => void): Promise<System> {
  const volumes = new MemoryCluster().connect();
  const budget = new Budget(clock, REQUEST_MEMORY);
  const log = {
    ...SILENT_LOG,
    warn: (text: string) => onFailure(`the iSCSI server logged: ${text}`),
  };
  const server = new IscsiServer({
    seal: new TextSeal([new Uint8Array(32)], REAL_MACHINE),
    randomBytes: REAL_MACHINE.randomBytes,
    volumes,
    clock,
    log,
    budget,
    listPortals: () => [],
    portalOf: (address) => address,
  });
  const portal = await server.listen("127.0.0.1:0");
  // Concurrent trials need their own volumes, or they would reset each other's sessions.
  const idle: Account[] = [];
  let volumeCount = 0;
  const createAccount = async (): Promise<Account> => {
    const [name, username] = [`disk${volumeCount++}`, "iqn.2026-01.test:fuzz"];
    const volume = await volumes.create(name, { size: BLOCK_COUNT * BLOCK, objectSize: 4 << 10 });
    await volumes.grantInitiator(name, username, { access: "write", newSecret: SECRET });
    return { target: targetNameOf(volume), username, secret: SECRET };
  };
  const connected =
    (scenario: Scenario): RunTrial =>
    async (trial) => {
      const account = idle.shift() ?? (await createAccount());
      const client = await IscsiClient.connect(portal);
      try {
        return await withTimeout(TIMEOUT_MS, scenario(trial, client, account));
      } finally {
        // The server must have seen all of this trial's input before the volume is used again.
        client.socket.end();
        await withTimeout(TIMEOUT_MS, client.closed.released);
        idle.push(account);
      }
    };
  const target = trialTarget({
    IscsiLogin: connected(fuzzLogin),
    IscsiDiscovery: connected(fuzzDiscovery),
    IscsiCommands: connected(fuzzCommands),
    IscsiFraming: connected(fuzzFraming),
  });
  const stop = async (): Promise<void> => {
    await server.close();
    const usedBytes = budget.used + budget.parked;
    if (usedBytes !== 0) onFailure(`the iSCSI server did not release ${usedBytes} bytes`);
  };
  return { targets: [target], stop };
}

async function fuzzLogin(trial: Trial, client: IscsiClient, account: Account): Promise<boolean> {
  const knowsSecret = trial.isIntact || randomChance(trial.prng, 0.7);
  const keys = createKeys(trial.prng);
  mutateKeys(trial, client, LOGIN_PDUS);
  return await isAccepted(async () => {
    await client.authenticate(
      { ...account, secret: knowsSecret ? account.secret : "" },
      randomPick(trial.prng, ["5", "6", "7"]),
    );
    await client.finishLogin(keys);
    if (!knowsSecret && (await client.testUnitReady()) !== "closed")
      throw new Error("a session was opened without the secret");
  });
}

function fuzzDiscovery(trial: Trial, client: IscsiClient, { username }: Account): Promise<boolean> {
  mutateKeys(trial, client, 2);
  return isAccepted(async () => {
    await client.finishLogin({ InitiatorName: username, SessionType: "Discovery" });
    await client.sendTargets();
    await client.logout();
  });
}

/** Every well-framed command must be answered, whatever its CDB and lengths are. */
async function fuzzCommands(trial: Trial, client: IscsiClient, account: Account): Promise<boolean> {
  const { prng, isIntact } = trial;
  await client.open(account, createKeys(prng));
  const commands = Array.from({ length: COMMANDS_PER_TRIAL }, () =>
    isIntact ? createCommand(prng) : mutateCommand(prng, createCommand(prng)),
  );
  trial.bytes = Buffer.concat(commands.map(({ cdb }) => Buffer.concat([cdb], 16)));
  const statuses = await Promise.all(
    commands.map(async (command) => {
      const { status, data } = await client.execute(command);
      if (status !== "good" && !status.startsWith("05/"))
        throw new Error(`unexpected status ${status}`);
      if (data.length > (command.readLength ?? 0)) throw new Error("the server sent excess data");
      return status;
    }),
  );
  return statuses.includes("good");
}

/** Corrupts the headers of commands, Data-Out PDUs and control requests. */
async function fuzzFraming(trial: Trial, client: IscsiClient, account: Account): Promise<boolean> {
  const { prng, isIntact } = trial;
  await client.open(account, createKeys(prng));
  const pduCount = randomInt(prng, 8);
  let position = 0;
  client.tamper = (pdu) => {
    if (isIntact || position++ !== pduCount) return pdu;
    const header = replaceByte(prng, pdu.header);
    trial.bytes = randomChance(prng, 0.7)
      ? client.encode({ ...pdu, header })
      : mutateBinary(prng, client.encode(pdu));
    // The responses no longer match the requests.
    client.socket.removeAllListeners("data").end(trial.bytes).resume();
    client.tamper = () => undefined;
    return undefined;
  };
  return await isAccepted(async () => {
    void client.write(0, Buffer.alloc(8 * BLOCK, 1));
    await client.ping(Buffer.from("ping"));
    await client.manage(randomPick(prng, Object.values(TMF)), client.lastTag - 1);
    await client.sendTargets("");
    await client.logout();
  });
}

/** Mutates the keys or the login stages of one of the next PDUs, and keeps its framing valid. */
function mutateKeys(trial: Trial, client: IscsiClient, pduCount: number): void {
  const { prng, isIntact } = trial;
  let remaining = randomInt(prng, pduCount);
  client.tamper = (pdu) => {
    if (isIntact || remaining-- !== 0) return pdu;
    const isLogin = (pdu.header.readUInt8(0) & 0x3f) === OPCODE.loginRequest;
    const changesStages = isLogin && randomChance(prng, 0.3);
    if (changesStages) pdu.header[1] = randomInt(prng, 256);
    const mutated = changesStages ? pdu : { ...pdu, data: mutateBinary(prng, pdu.data) };
    trial.bytes = client.encode(mutated);
    return mutated;
  };
}

/** The status "service unavailable" would mean that the server caught an unexpected exception. */
async function isAccepted(exchange: () => Promise<void>): Promise<boolean> {
  try {
    await exchange();
    return true;
  } catch (error) {
    if (messageOf(error) === CLOSED || messageOf(error).startsWith("login status 02")) return false;
    throw error;
  }
}

function createKeys(prng: Prng): Keys {
  return {
    HeaderDigest: randomPick(prng, ["None", "CRC32C"]),
    DataDigest: randomPick(prng, ["None", "CRC32C"]),
    ImmediateData: randomPick(prng, ["Yes", "No"]),
    MaxBurstLength: randomPick(prng, ["2048", "262144"]),
    FirstBurstLength: randomPick(prng, ["512", "65536"]),
    MaxRecvDataSegmentLength: randomPick(prng, ["513", "65536"]),
  };
}

function createCommand(prng: Prng): ScsiCommand {
  const lba = randomInt(prng, BLOCK_COUNT);
  const count = 1 + randomInt(prng, BLOCK_COUNT - lba);
  const data = Buffer.alloc(count * BLOCK, randomInt(prng, 2));
  return randomPick<ScsiCommand>(prng, [
    { cdb: blockCdb(0x88, lba, count), readLength: data.length },
    { cdb: blockCdb(0x8a, lba, count), data },
    { cdb: blockCdb(0x93, lba, count, 0x08), data: data.subarray(0, BLOCK) },
    { cdb: blockCdb(0x9e, lba, count, 0x12), readLength: count },
    { cdb: fromHex(randomPick(prng, QUERIES)), readLength: 255 },
    unmapCommand([lba, count], [0, 1]),
  ]);
}

function mutateCommand(prng: Prng, command: ScsiCommand): ScsiCommand {
  const { cdb, data = cdb } = command;
  // The usage data marks the bits that a command interprets.
  const anyCdb = randomPick(prng, COMMANDS).usage.map((mask, at) =>
    at < 2 ? mask : mask & randomPick(prng, [0, 0, 0, 1, randomInt(prng, 256)]),
  );
  return randomPick<ScsiCommand>(prng, [
    { ...command, cdb: replaceByte(prng, cdb) },
    { ...command, cdb: Buffer.from(anyCdb) },
    { ...command, lun: randomInt(prng, 2) },
    { cdb, data: mutateBinary(prng, data) },
    { cdb, readLength: randomPick(prng, [0, 1, 511, 2 ** 32 - 1]) },
  ]);
}

function replaceByte(prng: Prng, bytes: Buffer): Buffer {
  const copy = Buffer.from(bytes);
  copy[randomInt(prng, copy.length)] = randomPick(prng, [0, 1, 0x80, 0xff, randomInt(prng, 256)]);
  return copy;
}
