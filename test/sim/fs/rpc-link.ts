/**
 * Carries one host's encoded RPC calls to the NFS services of the simulated servers.
 *
 * A call goes to the server that answered last, even if that server has been replaced. Retransmissions
 * go to every server, and the first reply counts. Each has its own connection, whose close the server never sees.
 */
import { assert } from "../../../cluster/base/assert.ts";
import { concatBytes } from "../../../cluster/base/bytes.ts";
import { randomChance } from "../../../cluster/base/prng.ts";
import { Reader } from "../../../cluster/wire/reader.ts";
import {
  type ArgsOf,
  decodeReplyHeader,
  encodeCall,
  encodeResult,
  MARK_SIZE,
  type NameOf,
  type Procedure,
  type Program,
  type ResultOf,
} from "../../../fs/rpc/message.ts";
import { decodeCall, type Peer, type Service } from "../../../fs/rpc/service.ts";
import { credentialOf } from "../../fs/rpc/rpc-client.ts";
import { randomExponential } from "../../harness/exponential.ts";
import { isExpected, type Server, type World } from "./world.ts";

const LATENCY_MS_MEAN = 1;
const RETRANSMIT_MS = 400;
const LOST_REPLY_CHANCE = 0.02;
const ROOT = credentialOf({});

export class RpcLink {
  /** The host is cut off until this time, or until the run heals. */
  partitionEndMs = 0;
  /** After a reboot, calls are not retransmitted and never return. The servers do not notice. */
  isDead = false;
  readonly #world: World;
  readonly #peer: Omit<Peer, "connectedAtMs">;
  #server: Server | undefined;

  constructor(world: World, host: string) {
    this.#world = world;
    this.#peer = { host, port: 700, isLoopback: false, signal: new AbortController().signal };
  }

  /** `onServed` sees each reply as it leaves the server, even if it is then lost. */
  call<P extends Program, N extends NameOf<P>>(
    program: P,
    name: N,
    args: ArgsOf<P, N>,
    onServed?: (result: ResultOf<P, N>) => void,
  ): Promise<ResultOf<P, N>> {
    const { simulation, servers } = this.#world;
    const { prng, scheduler, isHealed } = simulation;
    const record = encodeRootCall(this.#world.tick(), program, name, args);
    return new Promise((resolve) => {
      const exchange = async (server: Server): Promise<void> => {
        const reply = await this.#serve(server, record);
        if (reply === undefined) return;
        const result = decodeResult(program, name, reply);
        onServed?.(result);
        if (!this.#isConnected || (!isHealed() && randomChance(prng, LOST_REPLY_CHANCE))) return;
        this.#server = server;
        timer?.cancel();
        resolve(result);
      };
      const transmit = (targets: readonly Server[]): void => {
        if (!this.isDead) timer = scheduler.after(RETRANSMIT_MS, () => transmit(servers));
        for (const server of this.#isConnected ? targets : [])
          server.deliver(randomExponential(prng, LATENCY_MS_MEAN), () => void exchange(server));
      };
      let timer: ReturnType<typeof scheduler.after> | undefined;
      transmit(this.#server === undefined ? servers : [this.#server]);
    });
  }

  get #isConnected(): boolean {
    const { scheduler, isHealed } = this.#world.simulation;
    return !this.isDead && (isHealed() || scheduler.nowMs >= this.partitionEndMs);
  }

  /** Returns undefined if the server does not listen, or would close the connection. */
  async #serve({ services, nowMs }: Server, record: Uint8Array): Promise<Reader | undefined> {
    if (services === undefined) return undefined;
    try {
      return await serveCall(services, { ...this.#peer, connectedAtMs: nowMs }, record);
    } catch (error) {
      if (isExpected(error)) return undefined;
      throw error;
    }
  }
}

export function encodeRootCall<P extends Program, N extends NameOf<P>>(
  xid: number,
  program: P,
  name: N,
  args: ArgsOf<P, N>,
): Uint8Array {
  const procedure = program.procedures[name] as Procedure;
  const header = { xid, program: program.id, version: program.version, procedure: procedure.id };
  return join(encodeCall({ credential: ROOT, ...header }, procedure.args, args));
}

/** Returns the reply, positioned at its result. Rejects if the server would close the connection. */
export async function serveCall(services: readonly Service[], peer: Peer, record: Uint8Array) {
  const call = decodeCall(services, peer, record);
  assert(call !== undefined && "procedure" in call, "the server must accept the call");
  const result = await call.procedure.run(call.args, call);
  const reply = new Reader(join(encodeResult(call.xid, call.procedure.result, result)));
  decodeReplyHeader(reply);
  return reply;
}

export function decodeResult<P extends Program, N extends NameOf<P>>(
  program: P,
  name: N,
  reply: Reader,
) {
  return (program.procedures[name] as Procedure).result.decode(reply) as ResultOf<P, N>;
}

function join(parts: readonly Uint8Array[]): Uint8Array {
  return concatBytes(...parts).subarray(MARK_SIZE);
}
