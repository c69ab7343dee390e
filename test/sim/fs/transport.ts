/** Retransmits each call to any server until one replies, as a hard NFS mount does. */
import { isClusterError, PgUnavailableError } from "../../../cluster/base/error.ts";
import { randomChance, randomPick } from "../../../cluster/base/prng.ts";
import type { FileSystemRecord } from "../../../fs/catalog/record.ts";
import type { FileSystem } from "../../../fs/core/file-system.ts";
import type { Caller, Outcome } from "../../../fs/core/types.ts";
import { FileError } from "../../../fs/store/errors.ts";
import { randomExponential } from "../../harness/exponential.ts";
import { isExpected, type Server, type World } from "./world.ts";

const LATENCY_MS_MEAN = 1;
const RETRANSMIT_MS = 300;
const LOST_REPLY_CHANCE = 0.02;
const SWITCH_SERVER_CHANCE = 0.05;
const DUPLICATE_CHANCE = 0.1;
/** A duplicate arrives while the original runs, soon after it, or after a failover. */
const DUPLICATE_DELAYS_MS = [2, 100, 10_000];

export const ROOT: Caller = { uid: 0, gid: 0, groups: [] };

export class Transport {
  /** Receives the next call, if it has the file system open. */
  server: Server | undefined;
  /** Each function sends an earlier modifying call again. */
  readonly repeats: (() => Promise<unknown>)[] = [];
  readonly #world: World;
  readonly #record: FileSystemRecord;

  constructor(world: World, record: FileSystemRecord) {
    this.#world = world;
    this.#record = record;
  }

  /** Returns the first reply. `onReply` also sees the replies that are lost or come later. */
  send<T>(
    call: (fs: FileSystem) => Promise<T>,
    onReply?: (reply: T | FileError) => void,
  ): Promise<T | FileError> {
    const { prng, scheduler } = this.#world.simulation;
    return new Promise((resolve) => {
      const receive = (reply: T | FileError): void => {
        onReply?.(reply);
        if (this.#drawFault(LOST_REPLY_CHANCE)) return;
        timer.cancel();
        resolve(reply);
      };
      const onError = (error: unknown): void => {
        // The retransmission stands in for the retry of the RPC layer.
        if (error instanceof PgUnavailableError) return;
        if (error instanceof FileError && this.#isPlausible(error)) receive(error);
        else if (!isClusterError(error)) throw error;
      };
      const transmit = (shouldSwitch: boolean): void => {
        timer = scheduler.after(RETRANSMIT_MS, () => transmit(true));
        const server = this.#pickServer(shouldSwitch);
        server?.deliver(randomExponential(prng, LATENCY_MS_MEAN), () => {
          const fs = server.findOpen(this.#record.name);
          if (fs !== undefined) void call(fs).then(receive, onError);
        });
      };
      let timer = scheduler.after(0, () => transmit(this.#drawFault(SWITCH_SERVER_CHANCE)));
    });
  }

  /** Returns the value or error code of a modifying call. All its replies must agree (invariant F3). */
  async modify(
    id: number,
    call: (fs: FileSystem, caller: Caller) => Promise<Outcome>,
  ): Promise<number | string> {
    const { simulation } = this.#world;
    const summarize = (reply: Outcome | FileError) =>
      reply instanceof FileError ? reply.code : reply.value;
    let first: number | string | undefined;
    const compare = (reply: Outcome | FileError): void => {
      if (first !== undefined) this.#world.count("repeated replies");
      first ??= summarize(reply);
      if (summarize(reply) !== first)
        simulation.reportViolation(`call ${id} returned ${first}, and then ${summarize(reply)}`);
    };
    const send = () => this.send((fs) => call(fs, { callId: `${id}`, ...ROOT }), compare);
    this.repeats.push(send);
    if (this.#drawFault(DUPLICATE_CHANCE))
      simulation.scheduleFault(randomPick(simulation.prng, DUPLICATE_DELAYS_MS), () => void send());
    return summarize(await send());
  }

  #pickServer(shouldSwitch: boolean): Server | undefined {
    const { servers, simulation } = this.#world;
    const open = servers.filter((server) => server.findOpen(this.#record.name) !== undefined);
    if (shouldSwitch || !open.some((server) => server === this.server))
      this.server = open.length === 0 ? undefined : randomPick(simulation.prng, open);
    return this.server;
  }

  /** Checks the errors that the model does not predict. A repeated reply has only its code. */
  #isPlausible(error: FileError): boolean {
    if (error.code === "NOSPC") return this.#world.simulation.hasFault("full-disk");
    if (error.code === "DQUOT") return this.#record.settings.maxBytes > 0;
    return error.code !== "IO" || error.message === "IO" || isExpected(error);
  }

  #drawFault(chance: number): boolean {
    const { prng, isHealed } = this.#world.simulation;
    return !isHealed() && randomChance(prng, chance);
  }
}
