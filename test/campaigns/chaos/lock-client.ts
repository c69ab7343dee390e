/** An NFSv4.1 workload: blocks of a file that clients use only while they hold its lock. */
import { randomUUID } from "node:crypto";
import { setTimeout as delay } from "node:timers/promises";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { NFS4 } from "../../../fs/nfs4/protocol.ts";
import { StatusError } from "../../../fs/nfs4/status.ts";
import type { Handle } from "../../fs/nfs/nfs-client.ts";
import { Nfs4Client, type OpenFile, type Transport } from "../../fs/nfs4/nfs4-client.ts";
import { BLOCK_SIZE, bodyOf, offsetOf, ZERO_BLOCK } from "./blocks.ts";
import { type Mount, NfsConnection } from "./file-clients.ts";
import { createBody } from "./object-body.ts";
import { type RegisterClient, WrongResponseError } from "./register-worker.ts";

const RETRY_MS = 20;
/** Keeps the lock held for most of the run, so that most failovers need a reclaim. */
const HOLD_MS = 50;
const CALL_TIMEOUT_MS = 60_000;
/** The holder's token lies in the gap after the first block. */
const TOKEN_OFFSET = BLOCK_SIZE;
const SESSION_ERRORS = ["BADSESSION", "STALE_CLIENTID"];
const TEMPORARY_ERRORS = ["DENIED", "GRACE", "DELAY"];
/** NO_GRACE means that the client's lease has expired. */
const FAULT_ERRORS = ["NO_GRACE", "NOSPC", "IO"];

export class LockClient implements RegisterClient {
  readonly protocol = "NFSv4";
  readonly keyPrefix = "locked/";
  readonly #handle: Handle;
  readonly #transport: Transport;
  readonly #ownerId = randomUUID();
  #verifier = 0n;
  #client: Nfs4Client | undefined;
  #held: { opened?: OpenFile; locked?: OpenFile } = {};

  constructor(mount: Mount, home: number) {
    const connection = new NfsConnection(mount, home);
    this.#handle = mount.lockedImage;
    this.#transport = {
      send: (args) =>
        connection.retransmit("compound", ({ rpc }) => rpc.call(NFS4, "compound", args)),
      close: () => connection.close(),
    };
  }

  async read(key: string): Promise<Uint8Array | undefined> {
    return bodyOf(await this.#withLock(() => this.#read(offsetOf(key), BLOCK_SIZE)));
  }

  write(key: string, writeId: string): Promise<void> {
    return this.#withLock(() => this.#write(offsetOf(key), createBody(writeId, BLOCK_SIZE)));
  }

  delete(key: string): Promise<void> {
    return this.#withLock(() => this.#write(offsetOf(key), ZERO_BLOCK));
  }

  close(): void {
    this.#transport.close();
  }

  /** Each holder writes a token, which must still be there before it unlocks (invariant F10). */
  async #withLock<T>(action: () => Promise<T>): Promise<T> {
    const token = Buffer.from(randomUUID());
    try {
      this.#held.opened = await this.#call((client) => client.open(this.#handle));
      this.#held.locked = await this.#call((client) => client.lock(this.#get("opened")));
      await this.#write(TOKEN_OFFSET, token);
      const result = await action();
      await delay(HOLD_MS);
      if (!token.equals(await this.#read(TOKEN_OFFSET, token.length)))
        throw new WrongResponseError("another client wrote while this one held the lock");
      // CLOSE may release the lock even if its reply is lost, so it must not be reclaimed.
      this.#held = { opened: this.#get("opened") };
      await this.#call((client) => client.closeFile(this.#get("opened")));
      return result;
    } catch (error) {
      // A new verifier is a reboot, which releases all state.
      this.#verifier += 1n;
      this.#client = undefined;
      throw error;
    } finally {
      this.#held = {};
    }
  }

  #read(offset: number, count: number): Promise<Uint8Array> {
    return this.#call((client) => client.read(this.#get("locked"), offset, count));
  }

  #write(offset: number, data: Uint8Array): Promise<void> {
    return this.#call((client) => client.write(this.#get("locked"), offset, data));
  }

  #get(kind: "opened" | "locked"): OpenFile {
    return assertDefined(this.#held[kind], `the ${kind} file`);
  }

  async #call<T>(request: (client: Nfs4Client) => Promise<T>): Promise<T> {
    const endMs = performance.now() + CALL_TIMEOUT_MS;
    for (; ; await delay(RETRY_MS)) {
      try {
        this.#client ??= await this.#reclaim();
        return await request(this.#client);
      } catch (error) {
        if (!(error instanceof StatusError) || FAULT_ERRORS.includes(error.code)) throw error;
        if (SESSION_ERRORS.includes(error.code)) this.#client = undefined;
        else if (!TEMPORARY_ERRORS.includes(error.code))
          throw new WrongResponseError(error.message, { cause: error });
        if (performance.now() > endMs) throw error;
      }
    }
  }

  async #reclaim(): Promise<Nfs4Client> {
    const held = this.#held;
    const client = new Nfs4Client(this.#transport, {
      ownerId: this.#ownerId,
      verifier: this.#verifier,
    });
    await client.connect();
    held.opened &&= await client.reclaimOpen(this.#handle);
    held.locked &&= await client.lock(this.#get("opened"), { isReclaim: true });
    await client.completeReclaim();
    return client;
  }
}
