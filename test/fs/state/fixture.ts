/** A state table in virtual time. */
import { randomBytes } from "node:crypto";
import { setImmediate } from "node:timers/promises";
import { vi } from "vitest";
import { utf8 } from "../../../cluster/base/bytes.ts";
import { SILENT_LOG } from "../../../cluster/base/log.ts";
import type { Client } from "../../../fs/state/client.ts";
import { StateTable } from "../../../fs/state/state-table.ts";
import {
  type ClientIdentity,
  type FileId,
  type LockRequest,
  type OpenRequest,
  SHARE,
  StateError,
  TO_END,
} from "../../../fs/state/types.ts";
import { FakeClock } from "../../gateway/store/fake-cluster.ts";
import { MemoryRecords } from "./memory-records.ts";

export const LEASE_MS = 20_000;
export const FILE: FileId = { fileSystem: "home", ino: 2 };
export const OTHER_FILE_SYSTEM: FileId = { fileSystem: "other", ino: 2 };
export const WHOLE_FILE = { offset: 0n, length: TO_END };
export const ANONYMOUS = { seqid: 0, other: new Uint8Array(12) };
export const OPEN = {
  owner: "owner",
  access: SHARE.both,
  deny: SHARE.none,
  isReclaim: false,
};
export const RECLAIM = { isReclaim: true };
const STEP_MS = 500;

/** All hosts use the same owner ID, as clones do. */
export function identityOf(host: string, fields?: Partial<ClientIdentity>): ClientIdentity {
  const origin = { host, isPrivileged: true, principal: "sys:0" };
  return { ownerId: utf8("Linux\0"), verifier: utf8(host), ...origin, ...fields };
}

export class StateFixture {
  readonly clock = new FakeClock();
  readonly store = new MemoryRecords();
  readonly onReleased = vi.fn();
  leaseMs = LEASE_MS;
  table!: StateTable;

  static async start(): Promise<StateFixture> {
    const fixture = new StateFixture();
    await fixture.failOver();
    return fixture;
  }

  async failOver(): Promise<void> {
    const { clock, store, onReleased } = this;
    const options = { clock, store, onReleased, randomBytes, log: SILENT_LOG };
    this.table?.close();
    this.table = await StateTable.load({ leaseMs: () => this.leaseMs, ...options });
  }

  async advance(durationMs: number): Promise<void> {
    await setImmediate();
    for (let elapsedMs = 0; elapsedMs < durationMs; elapsedMs += STEP_MS) {
      this.clock.advance(STEP_MS);
      await setImmediate();
    }
  }

  /** Returns "OK" or the error code. Time passes while the call is held. */
  async statusOf(call: Promise<unknown> | (() => unknown)): Promise<string> {
    let status: string | undefined;
    void (typeof call === "function" ? Promise.resolve().then(call) : call)
      .then(() => "OK")
      .catch((error: unknown) => (error instanceof StateError ? error.code : `${error}`))
      .then((result) => {
        status = result;
      });
    await setImmediate();
    while (status === undefined) await this.advance(STEP_MS);
    return status;
  }

  async connect(host: string, fields?: Partial<ClientIdentity>): Promise<Client> {
    const identity = identityOf(host, fields);
    const client = this.table.clients.exchangeId(identity, false);
    await this.table.clients.confirm(client, identity);
    return client;
  }

  async mount(host: string, fields?: Partial<ClientIdentity>): Promise<Client> {
    const client = await this.connect(host, fields);
    this.table.clients.completeReclaim(client);
    return client;
  }

  async open(client: Client, request?: Partial<OpenRequest>, file = FILE) {
    client.renew();
    return (await this.table.open(client, file, { ...OPEN, ...request })).stateid;
  }

  /** Opens the file, and write-locks all of it by default. */
  async lock(client: Client, request?: Partial<LockRequest>, file = FILE) {
    const isReclaim = request?.isReclaim ?? false;
    const stateid = request?.stateid ?? (await this.open(client, { isReclaim }, file));
    const defaults = { stateid, isReclaim, newOwner: OPEN.owner, isWrite: true, ...WHOLE_FILE };
    return await this.table.lock(client, file, { ...defaults, ...request });
  }

  write(client: Client, stateid: LockRequest["stateid"], done = Promise.resolve()) {
    return this.table.runIo(client, FILE, stateid, SHARE.write, () => done);
  }
}

/** Starts a table in which the client of host "a" has locked FILE. */
export async function startLocked() {
  const f = await StateFixture.start();
  const [a, b] = [await f.mount("a"), await f.mount("b")];
  return { f, a, b, locked: await f.lock(a) };
}
