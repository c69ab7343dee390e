/**
 * Fuzzes COMPOUND with live sessions, handles and stateids. Each run of requests has its own server.
 *
 * An operation counts as successful if a mutated request has reached it, whatever its result.
 */
import { deepStrictEqual } from "node:assert";
import { assert } from "../../../cluster/base/assert.ts";
import { EMPTY_BYTES } from "../../../cluster/base/bytes.ts";
import {
  forkPrng,
  type Prng,
  randomChance,
  randomInt,
  randomPick,
} from "../../../cluster/base/prng.ts";
import { Reader } from "../../../cluster/wire/reader.ts";
import {
  type CompoundResult,
  NFS4,
  OPERATIONS,
  type Operation,
  type OperationName,
} from "../../../fs/nfs4/protocol.ts";
import type { Status } from "../../../fs/nfs4/status.ts";
import { encodeCall, encodedParts, encodeParts } from "../../../fs/rpc/message.ts";
import { CHANNEL, op } from "../../fs/nfs4/nfs4-client.ts";
import { credentialOf } from "../../fs/rpc/rpc-client.ts";
import { mutateBinary, mutateWord } from "./mutate.ts";
import { createSamples, type LiveState, mutateOperations } from "./nfs4-requests.ts";
import { type FuzzedServer, startServer } from "./nfs4-server.ts";
import type { Outcome, System, Target } from "./runner.ts";
import type { Trial } from "./trial.ts";

const { compound } = NFS4.procedures;
const NAMES = Object.keys(OPERATIONS) as OperationName[];
const SESSIONLESS = ["exchangeId", "createSession", "destroySession", "destroyClientid"];
/** The server answers a retransmission of these even after their session has ended. */
const REPLAYABLE = ["create", "link", "remove", "rename", "setxattr", "removexattr"];
/** These errors can be returned before the operation's own code runs. */
const DISPATCH_ERRORS: readonly Status[] = [
  "OP_NOT_IN_SESSION",
  "NOT_ONLY_OP",
  "NOFILEHANDLE",
  "REP_TOO_BIG",
  "REP_TOO_BIG_TO_CACHE",
];

const labelOf = (name: string): string => `Nfs4${name.charAt(0).toUpperCase()}${name.slice(1)}`;

export async function startNfs4Target(onFailure: (reason: string) => void): Promise<System> {
  const stopping: Promise<void>[] = [];
  const target: Target = {
    weight: 2,
    requiredOperations: NAMES.map(labelOf),
    *session(prng, number) {
      const fail = (reason: unknown) => onFailure(`session ${number}: ${reason}`);
      const started = startServer(forkPrng(prng), fail).then(
        (server) => new CompoundFuzzer(server),
      );
      try {
        for (let isIntact = true; ; isIntact = false)
          yield* fuzzEachOperation(prng, started, isIntact);
      } finally {
        stopping.push(started.then(({ server }) => server.stop()).catch(fail));
      }
    },
  };
  return { targets: [target], stop: async () => void (await Promise.all(stopping)) };
}

/** Sends requests in random order until each operation has been reached. */
function* fuzzEachOperation(prng: Prng, fuzzer: Promise<CompoundFuzzer>, isIntact: boolean) {
  for (const remaining = new Set(NAMES); remaining.size > 0;) {
    const name = randomPick(prng, [...remaining]);
    const trial: Trial = { prng: forkPrng(prng), isIntact, bytes: EMPTY_BYTES };
    const send = async (): Promise<Outcome> => {
      const outcome = await (await fuzzer).run(trial, name);
      if (outcome.isSuccess) remaining.delete(name);
      return outcome;
    };
    yield Object.assign(trial, { operation: labelOf(isIntact ? "valid" : name), send });
  }
}

class CompoundFuzzer {
  readonly server: FuzzedServer;
  #live: LiveState | undefined;
  /** The last sequence number that the server has accepted on slot 0. */
  #sequence = 0;

  constructor(server: FuzzedServer) {
    this.server = server;
  }

  async run(trial: Trial, name: OperationName): Promise<Outcome> {
    const { prng, isIntact } = trial;
    const live = await this.#prepare(trial);
    const slot = {
      sessionId: live.sessionId,
      sequence: this.#sequence + 1,
      slot: 0,
      highestSlot: 0,
    };
    const isAlone =
      name === "bindConnToSession" || (SESSIONLESS.includes(name) && randomChance(prng, 0.5));
    const operations = [
      ...(isAlone ? [] : [op.sequence({ cacheThis: randomChance(prng, 0.3), ...slot })]),
      ...createSamples(prng, live)[name],
    ];
    const args = isIntact ? encodeArgs(operations) : mutateArgs(prng, operations, live);
    const credential = credentialOf({ uid: isIntact ? 0 : randomPick(prng, [0, 0, 0, 0, 5]) });
    const header = {
      xid: 1,
      program: NFS4.id,
      version: NFS4.version,
      procedure: compound.id,
      credential,
    };
    trial.bytes = Buffer.concat(encodeCall(header, encodedParts, [args]));
    const result = await this.#send(trial.bytes);
    // SET_SSV needs RPCSEC_GSS.
    if (isIntact)
      deepStrictEqual([name, result?.status], [name, name === "setSsv" ? "INVAL" : "OK"]);
    if (result !== undefined) await this.#followSlot(trial.bytes, args, result);
    if (REPLAYABLE.includes(name) && randomChance(prng, 0.5)) {
      await this.server.client.send([op.destroySession(live)]);
      this.#live = undefined;
      const replayed = await this.#send(trial.bytes);
      if (isIntact) deepStrictEqual(replayed?.status, "OK");
    }
    await this.server.bystander.checkData();
    if (!live.isReclaim) await this.server.bystander.checkLockIsExclusive();
    const { status, results = [] } = result ?? {};
    return {
      status: status === "OK" ? "accepted" : "rejected",
      isSuccess: results.some(
        (each) => each.type === name && !DISPATCH_ERRORS.includes(each.status),
      ),
    };
  }

  /** Most mutated requests work on the state that the previous ones have left. */
  async #prepare({ prng, isIntact }: Trial): Promise<LiveState> {
    if (this.#live !== undefined && !isIntact && randomChance(prng, 0.85)) return this.#live;
    const isTight = !isIntact && randomChance(prng, 0.1);
    const channel = isTight ? { ...CHANNEL, maxResponseSize: 80 + randomInt(prng, 300) } : CHANNEL;
    this.#live = await this.server.prepare(channel, !isIntact && randomChance(prng, 0.15));
    this.#sequence = 0;
    return this.#live;
  }

  /** Returns undefined if the server cannot decode the arguments. */
  async #send(record: Uint8Array): Promise<CompoundResult | undefined> {
    const { status, input } = await this.server.rpc.send(1, [record]);
    if (status.type === "GARBAGE_ARGS") return undefined;
    deepStrictEqual(status.type, "SUCCESS");
    const result = compound.result.decode(input);
    assert(input.remaining === 0, "the reply has trailing bytes");
    assert(result.status !== "IO", "the server returned NFS4ERR_IO");
    const errors = result.results.map((each) => each.status).filter((each) => each !== "OK");
    if (result.results.length > 0)
      deepStrictEqual(errors, result.status === "OK" ? [] : [result.status]);
    return result;
  }

  /** Tracks the slot, and checks that a retry gets the cached reply (invariant F13). */
  async #followSlot(record: Uint8Array, args: Uint8Array, result: CompoundResult): Promise<void> {
    if (result.status === "BADSESSION") this.#live = undefined;
    if (result.results[0]?.status !== "OK") return;
    const [first] = compound.args.decode(new Reader(args)).operations;
    if (first?.type !== "sequence") return;
    const { sessionId, slot, sequence, cacheThis } = first.args;
    assert(sessionId !== this.server.bystander.client.sessionId, "another host's session was used");
    if (slot === 0 && sessionId === this.#live?.sessionId) this.#sequence = sequence;
    if (!cacheThis) return;
    const retried = await this.#send(record);
    // The request may have ended its own session.
    if (retried?.status !== "BADSESSION") deepStrictEqual(retried, result);
  }
}

function encodeArgs(operations: readonly Operation[]): Buffer {
  return Buffer.concat(
    encodeParts(compound.args, { tag: EMPTY_BYTES, minorVersion: 2, operations }),
  );
}

/** The result always differs from the valid arguments. */
function mutateArgs(prng: Prng, valid: readonly Operation[], live: LiveState): Buffer {
  const original = encodeArgs(valid);
  if (randomChance(prng, 0.25)) {
    const args = randomPick(prng, [mutateWord, mutateWord, mutateBinary])(prng, original);
    if (!args.equals(original)) return args;
  }
  for (;;) {
    try {
      let operations = valid;
      do operations = mutateOperations(prng, operations, live);
      while (randomChance(prng, 0.3));
      const args = encodeArgs(operations);
      if (!args.equals(original)) return args;
    } catch {
      // The mutation does not apply to these operations, or XDR cannot express it.
    }
  }
}
