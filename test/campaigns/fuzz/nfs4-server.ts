/** An in-memory NFS server with two clients: the fuzzer's, and a bystander on another host. */
import { deepStrictEqual, rejects } from "node:assert";
import { randomBytes } from "node:crypto";
import { inspect } from "node:util";
import { type Log, SILENT_LOG } from "../../../cluster/base/log.ts";
import type { Prng } from "../../../cluster/base/prng.ts";
import { realClock } from "../../../cluster/runtime/real-clock.ts";
import { NfsServer } from "../../../fs/daemon/nfs-server.ts";
import { encodeAttributes } from "../../../fs/nfs4/attributes.ts";
import { type ChannelLimits, SESSION } from "../../../fs/nfs4/protocol.ts";
import { SHARE, TO_END } from "../../../fs/state/types.ts";
import { MemoryExport, tableOf } from "../../fs/nfs/memory-exports.ts";
import { Nfs4Client, type OpenFile, op, transportOf } from "../../fs/nfs4/nfs4-client.ts";
import { RpcClient } from "../../fs/rpc/rpc-client.ts";
import {
  createCallbackReply,
  IDENTITY,
  type LiveState,
  LOCKED_RANGE,
  SESSION_OPTIONS,
  XATTR,
} from "./nfs4-requests.ts";

const TIMEOUT_MS = 20_000;
const DATA = Buffer.from("the bystander's data");
const DENY_WRITE = { deny: SHARE.write };

export type FuzzedServer = Awaited<ReturnType<typeof startServer>>;

export async function startServer(prng: Prng, onFailure: (reason: string) => void) {
  const warn: Log["warn"] = (text, fields) =>
    onFailure(`the NFS server logged: ${text} ${inspect(fields)}`);
  const options = { clock: realClock, log: { ...SILENT_LOG, warn } };
  const exported = new MemoryExport("fuzz", { onDamage: onFailure, ...options });
  const exports = tableOf([exported], realClock);
  const server = new NfsServer({ exports, serverOwner: "fuzz", randomBytes, ...options });
  const address = await server.listen("127.0.0.1:0");
  const bystander = await Bystander.start(address);
  const rpc = new RpcClient(address, {
    timeoutMs: TIMEOUT_MS,
    onCall: ({ xid }) => createCallbackReply(prng, xid),
  });
  const client = await Nfs4Client.mount(transportOf(rpc), "/fuzz", {
    session: { flags: SESSION.backChannel },
    ...IDENTITY,
  });
  let count = 0;
  let oldFiles: OpenFile[] = [];

  /** Creates a new session and new files. Earlier state remains, unless the server fails over. */
  const prepare = async (fore: ChannelLimits, isReclaim: boolean): Promise<LiveState> => {
    const name = `${count++}`;
    await client.connect();
    await client.completeReclaim();
    const directory = await createDirectory(client, name, bystander.locked);
    let opened = await client.create(directory, "file", { mode: 0o664 });
    await client.write(opened, 0, DATA);
    await client.callOn(opened.handle, op.setxattr(XATTR));
    let locked = await client.lock(opened, LOCKED_RANGE);
    // A request that releases the lock now causes a callback.
    await rejects(client.lock(opened, { lockType: "blockingWrite", owner: "waiter", length: 4n }), {
      code: "DENIED",
    });
    const files = [await client.open(directory, "victim", { access: SHARE.read }), opened];
    const directories = await replaceSnapshot(exported, client, directory);
    // The first of these is in the snapshot that has just been deleted.
    oldFiles = [
      ...oldFiles.slice(-1),
      await client.open(directories[1], "victim", { access: SHARE.read }),
    ];
    if (isReclaim) {
      await exports.closeState();
      await bystander.reclaim();
      await client.connect();
      opened = await client.reclaimOpen(opened.handle);
      locked = await client.lock(opened, { isReclaim, ...LOCKED_RANGE });
    }
    const { clientId, sequence } = await client.callAlone(op.exchangeId(IDENTITY));
    const { sessionId } = await client.callAlone(
      op.createSession({ ...SESSION_OPTIONS, clientId, sequence, fore }),
    );
    const added = await client.callAlone(op.exchangeId({ ...IDENTITY, ownerId: `new ${name}` }));
    const rebooted = await client.callAlone(op.exchangeId({ ...IDENTITY, verifier: 2n }));
    const others = {
      directories,
      files: [...files, ...oldFiles, locked, bystander.opened, bystander.locked],
      sessionIds: [client.sessionId, bystander.client.sessionId],
      clientIds: [clientId, rebooted.clientId, bystander.client.clientId],
    };
    return { directory, opened, locked, sessionId, newClientId: added.clientId, isReclaim, others };
  };

  /** Evicts every client, after which the server must hold nothing. */
  const stop = async (): Promise<void> => {
    const state = await exports.state();
    const clients = state.clients.list();
    for (const { key } of clients) await state.evict(key);
    await server.close();
    await exports.closeState();
    await (await exported.opened).close();
    const { opens, locks } = state.counts;
    const held = {
      opens,
      locks,
      records: exports.records.records.size,
      bytes: server.budget.used,
      clients: clients.filter(
        (each) => each.sessionCount !== 0 || each.entries !== each.usages.size,
      ).length,
    };
    if (Object.values(held).some(Boolean))
      onFailure(`the NFS server did not release ${inspect(held)}`);
  };
  return { rpc, client, bystander, prepare, stop };
}

/** Returns the directory's index, and its version in the new snapshot. */
async function replaceSnapshot(exported: MemoryExport, client: Nfs4Client, directory: Uint8Array) {
  const { snapshots } = await exported.opened;
  for (const { id } of await snapshots.list()) await snapshots.delete(id);
  await snapshots.create("latest");
  const index = await client.lookup(directory, ".snapshot");
  return [index, await client.lookup(index, "latest")] as const;
}

async function createDirectory(client: Nfs4Client, name: string, victim: OpenFile) {
  const handle = await client.mkdir(client.root, name, { mode: 0o777 });
  await client.call(
    op.putfh(victim),
    op.savefh(),
    op.putfh({ handle }),
    op.link({ name: "victim" }),
    op.create({
      file: { type: "symlink", target: "file" },
      name: "symlink",
      attributes: encodeAttributes({}),
    }),
  );
  return handle;
}

/** Locks a file, and protects its data with a share reservation, which binds even root. */
class Bystander {
  readonly client: Nfs4Client;
  opened: OpenFile;
  locked: OpenFile;

  static async start(address: string): Promise<Bystander> {
    const options = { localAddress: "127.0.0.2", timeoutMs: TIMEOUT_MS, ...IDENTITY };
    const client = await Nfs4Client.mount(address, "/fuzz", options);
    const { handle } = await client.create(client.root, "original");
    const opened = await client.open(handle, undefined, DENY_WRITE);
    await client.write(opened, 0, DATA);
    return new Bystander(client, opened, await client.lock(opened));
  }

  private constructor(client: Nfs4Client, opened: OpenFile, locked: OpenFile) {
    this.client = client;
    this.opened = opened;
    this.locked = locked;
  }

  async reclaim(): Promise<void> {
    await this.client.connect();
    this.opened = await this.client.reclaimOpen(this.opened.handle, DENY_WRITE);
    this.locked = await this.client.lock(this.opened, { isReclaim: true });
    await this.client.completeReclaim();
  }

  /** Any change to a lock advances its stateid, and so fails the READ. */
  async checkData(): Promise<void> {
    deepStrictEqual(Buffer.from(await this.client.read(this.locked, 0, 100)), DATA);
  }

  /** Must not be called during a grace period. */
  async checkLockIsExclusive(): Promise<void> {
    const testAs = (owner: string) =>
      this.client.callOn(
        this.locked.handle,
        op.lockt({ lockType: "write", offset: 0n, length: TO_END, owner }),
      );
    await Promise.all([testAs("owner"), rejects(testAs("other"), { code: "DENIED" })]);
  }
}
