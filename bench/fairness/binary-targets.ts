/** The tenants and attacks of the ZooKeeper, NBD, NFS and join ports. */
import { randomBytes } from "node:crypto";
import { requestJoin } from "../../agent/host/join-client.ts";
import { JOIN_PORT } from "../../agent/host/join-protocol.ts";
import { COMMAND, encodeU32, OPTION } from "../../block/nbd/protocol.ts";
import { assert, assertDefined } from "../../cluster/base/assert.ts";
import { parseToken } from "../../cluster/coordination/join-tokens.ts";
import { DEFAULT_MACHINE } from "../../cluster/runtime/machine.ts";
import { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";
import { OPCODES } from "../../cluster/zookeeper/protocol/records.ts";
import { NFS } from "../../fs/nfs/protocol.ts";
import { encodeCall, LAST_FRAGMENT } from "../../fs/rpc/message.ts";
import {
  encodeExportQuery,
  encodeOption,
  encodeRequest,
  NbdClient,
} from "../../test/block/nbd/nbd-client.ts";
import { NfsClient } from "../../test/fs/nfs/nfs-client.ts";
import { credentialOf } from "../../test/fs/rpc/rpc-client.ts";
import { connectPacket, rawPacket } from "../../test/monitor/zookeeper/server-fixture.ts";
import { existsFrame } from "../load/frames.ts";
import type { LocalKelp } from "../load/local-kelp.ts";
import { findDaemon } from "./daemons.ts";
import { mix, type Prepare, type Target } from "./target.ts";

const MIB = 1 << 20;
/** Too large for the memory that an idle connection may always use. */
const BLOCK = randomBytes(68 << 10);

const concat = (...parts: Uint8Array[]) => Buffer.concat(parts);
const repeat = (count: number, part: Uint8Array) => Buffer.alloc(count * part.length, part);
const withLength = (bytes: Uint8Array) => concat(encodeU32(bytes.length), bytes);

export const prepareZooKeeper: Prepare = async (kelp, { zookeeper: address }) => {
  const open = () => new ZooKeeperClient({ ...DEFAULT_MACHINE, servers: address, seed: 1 });
  const setup = open();
  for (const path of ["/x", "/probe"]) await setup.create(path, BLOCK);
  for (let batch = 0; batch < 20; batch++) {
    const transaction = setup.transaction();
    for (let index = 0; index < 1_000; index++)
      transaction.create(`/x/${batch}.${index}`, new Uint8Array());
    await transaction.commit();
  }
  await setup.close();
  const session = withLength(connectPacket());
  const count = withLength(
    rawPacket(1, OPCODES.getAllChildrenNumber, withLength(Buffer.from("/x"))),
  );
  const padded = withLength(Buffer.concat([existsFrame("/x").subarray(4)], 1_000_000));
  return {
    address,
    pid: findDaemon(kelp, "\0monitor\0"),
    attacks: {
      "queues behind expensive reads": mix(
        concat(session, repeat(980, count), repeat(7, padded)),
        concat(session, repeat(10, count)),
      ),
      "partial packets": [{ first: concat(session, padded.subarray(0, 200_000)) }],
      "flood of reads": [{ first: session, repeat: existsFrame("/x") }],
    },
    async connect() {
      const client = open();
      const probe = async () => {
        await client.setData("/probe", BLOCK);
        await client.getData("/probe");
      };
      return { probe, close: () => client.close() };
    },
  };
};

export const prepareNbd: Prepare = async (kelp, { nbd }) => {
  const { host: address } = new URL(assertDefined(nbd, "the NBD address"));
  for (const name of ["probe", "abuse"]) await kelp.run("volume", "create", name, "--size=1G");
  const go = concat(encodeU32(3), encodeOption(OPTION.go, encodeExportQuery("abuse")));
  const reads = repeat(64, encodeRequest({ command: COMMAND.read, length: MIB }));
  const write = encodeRequest({ command: COMMAND.write, length: 16 * MIB });
  return {
    address,
    pid: findDaemon(kelp, "nbd\0run"),
    attacks: {
      "stalled in each phase": [
        { first: "" },
        { first: concat(go, reads) },
        { first: concat(go, write) },
      ],
    },
    async connect() {
      const client = await (await NbdClient.connect(address)).open("probe");
      const probe = async () => {
        const replies = [await client.write(0, BLOCK), await client.read(0, BLOCK.length)];
        assert(!replies.some(({ error }) => error), "NBD requests must succeed");
      };
      return { probe, close: () => client.close() };
    },
  };
};

export const prepareNfs: Prepare = async (kelp, { nfs }) => {
  const address = assertDefined(nfs, "the NFS address");
  await kelp.run("fs", "create", "shared", "--clients=127.0.0.0/8");
  const setup = await NfsClient.mount(address, "/shared");
  const [file, handle] = [await setup.create(setup.root, "a"), await setup.create(setup.root, "b")];
  await setup.write(handle, 0, randomBytes(MIB));
  setup.close();
  const { id: procedure, args } = NFS.procedures.read;
  const header = { xid: 1, program: NFS.id, version: 3, procedure, credential: credentialOf({}) };
  const read = concat(...encodeCall(header, args, { handle, offset: 0, count: MIB }));
  return {
    address,
    pid: findDaemon(kelp, "nfs\0run"),
    attacks: {
      "stalled reads and writes": [
        { first: repeat(64, read) },
        { first: encodeU32(LAST_FRAGMENT + MIB) },
      ],
    },
    async connect() {
      const client = await NfsClient.mount(address, "/shared");
      const probe = async () => {
        await client.write(file, 0, BLOCK);
        await client.read(file, 0, BLOCK.length);
      };
      return { probe, close: () => client.close() };
    },
  };
};

/** The tenant's joins have a wrong token: they reach the coordinator, but add no host. */
export async function prepareJoin(kelp: LocalKelp, host: string): Promise<Target> {
  const created = JSON.parse(await kelp.run("host", "add", "--token-only", "--json"));
  const valid = assertDefined(parseToken(created.token), "a join token");
  const token = { ...valid, secret: randomBytes(valid.secret.length) };
  let count = 0;
  const probe = async () => {
    // The port limits the rate of each address, so each join has its own.
    const address = `127.1.${(++count >> 7) % 256}.${1 + (count % 128)}`;
    const applicant = {
      name: "probe",
      address,
      roles: ["osd"] as const,
      disks: 1,
      hostSecret: randomBytes(16),
    };
    assert((await requestJoin(token, applicant)).type === "refused", "a join must be answered");
  };
  return {
    address: `${host}:${JOIN_PORT}`,
    pid: findDaemon(kelp, "\0agent\0"),
    attacks: { "stalled handshakes": [{ first: "" }, { first: Uint8Array.of(0x16, 3, 1, 2, 0) }] },
    connect: async () => ({ probe, close() {} }),
  };
}
