/**
 * Reads, overwrites and unmaps blocks of a volume over iSCSI. Like dm-multipath, it keeps a session
 * to each server and repeats a command until it succeeds, so an abandoned write that lands later
 * makes the history non-linearizable (invariant B13). Each volume must have only one client.
 */
import { setTimeout as delay } from "node:timers/promises";
import type { IscsiAccess } from "../../../block/volume/initiators.ts";
import {
  BLOCK,
  blockCdb,
  IscsiClient,
  type ScsiCommand,
  unmapCommand,
} from "../../block/iscsi/iscsi-client.ts";
import { BLOCK_SIZE, bodyOf, offsetOf } from "./blocks.ts";
import type { ChaosCluster } from "./cluster.ts";
import { REQUEST_TIMEOUT_MS } from "./failover.ts";
import { createBody } from "./object-body.ts";
import { type RegisterClient, WrongResponseError } from "./register-worker.ts";
import { withTimeout } from "./timeout.ts";

const INITIATOR = "iqn.2026-01.test:chaos";
const SECTORS = BLOCK_SIZE / BLOCK;
const LOGIN_TIMEOUT_MS = 15_000;
const COMMAND_TIMEOUT_MS = 30_000;
const PING_INTERVAL_MS = 1_000;
const RETRY_MS = 100;
const RETRYABLE = /^(?:closed|busy|02\/04\/0b|06\/)/;
const NO_SPACE = "07/27/07";

/** Creates one volume per server, and lists that server's portal first. */
export async function createTargets(cluster: ChaosCluster): Promise<IscsiAccess[]> {
  const targets: IscsiAccess[] = [];
  for (const home of cluster.portals) {
    const name = `lun${targets.length + 1}`;
    await cluster.kelp("volume", "create", name, "--size", "100G");
    const access = JSON.parse(await cluster.kelp("volume", "grant", name, INITIATOR, "--json"));
    targets.push({ ...access, portals: [...new Set([home, ...cluster.portals])] });
  }
  return targets;
}

export class MultipathClient implements RegisterClient {
  readonly protocol = "iSCSI";
  readonly keyPrefix: string;
  /** A session that refuses a command moves to the end. */
  readonly #sessions = new Set<IscsiClient>();
  #isClosed = false;

  constructor(access: IscsiAccess) {
    this.keyPrefix = `${access.target.split(":")[1]}/`;
    for (const portal of access.portals) void this.#maintainSession(portal, access);
  }

  async read(key: string): Promise<Uint8Array | undefined> {
    const cdb = blockCdb(0x88, offsetOf(key) / BLOCK, SECTORS);
    return bodyOf(await this.#execute({ cdb, readLength: BLOCK_SIZE }));
  }

  async write(key: string, writeId: string): Promise<void> {
    const data = Buffer.from(createBody(writeId, BLOCK_SIZE));
    await this.#execute({ cdb: blockCdb(0x8a, offsetOf(key) / BLOCK, SECTORS), data });
  }

  async delete(key: string): Promise<void> {
    await this.#execute(unmapCommand([offsetOf(key) / BLOCK, SECTORS]));
  }

  close(): void {
    this.#isClosed = true;
    for (const session of this.#sessions) session.close();
  }

  async #execute(command: ScsiCommand): Promise<Buffer> {
    const deadlineMs = performance.now() + COMMAND_TIMEOUT_MS;
    for (; performance.now() < deadlineMs; await delay(RETRY_MS)) {
      const [session] = this.#sessions;
      if (session === undefined) continue;
      const timer = setTimeout(() => session.close(), COMMAND_TIMEOUT_MS);
      const { status, data } = await session.execute(command);
      clearTimeout(timer);
      if (status === "good") return data;
      if (status === NO_SPACE) throw new Error("no space");
      if (!RETRYABLE.test(status)) throw new WrongResponseError(`status ${status}`);
      if (this.#sessions.delete(session)) this.#sessions.add(session);
    }
    throw new Error("no active path");
  }

  async #maintainSession(portal: string, access: IscsiAccess): Promise<void> {
    for (; !this.#isClosed; await delay(RETRY_MS)) {
      const session = await withTimeout(REQUEST_TIMEOUT_MS, IscsiClient.connect(portal)).catch(
        () => undefined,
      );
      if (session === undefined) continue;
      try {
        this.#sessions.add(await withTimeout(LOGIN_TIMEOUT_MS, session.open(access)));
        for (; !this.#isClosed; await delay(PING_INTERVAL_MS))
          await withTimeout(REQUEST_TIMEOUT_MS, session.ping());
      } catch {
        // The server is down, paused or deposed.
      }
      this.#sessions.delete(session);
      session.close();
    }
  }
}
