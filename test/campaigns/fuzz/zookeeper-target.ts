/** Fuzzes SASL, `reconfig` and status polls on a monitor's client port. */
import { connect } from "node:net";
import { setTimeout as delay } from "node:timers/promises";
import { EMPTY_BYTES } from "../../../cluster/base/bytes.ts";
import {
  forkPrng,
  type Prng,
  randomChance,
  randomInt,
  randomPick,
} from "../../../cluster/base/prng.ts";
import { POLL_REQUEST, POLL_TERMINATOR } from "../../../cluster/coordination/status-poll.ts";
import { decode, encode } from "../../../cluster/wire/codec.ts";
import { ERRORS, errorName } from "../../../cluster/zookeeper/protocol/errors.ts";
import {
  ANY_VERSION,
  getSASLRequest,
  OPCODES,
  reconfigRequest,
  setSASLResponse,
} from "../../../cluster/zookeeper/protocol/records.ts";
import { MAX_POLLS_PER_CONNECTION } from "../../../monitor/daemon/client-port.ts";
import { connectRaw, type RawReply, type RawSession } from "../../interop/zookeeper/raw-session.ts";
import { respondToChallenge } from "../../monitor/zookeeper/sasl-client.ts";
import { mutateBinary, mutateText, oneOf, replaceOne } from "./mutate.ts";
import type { FuzzRequest, Target } from "./runner.ts";

export const SUPER_USER = { user: "admin", password: "fuzz-secret" };

const DIRECTIVES = [
  ...["username", "realm", "nonce", "nc", "cnonce", "digest-uri", "qop", "charset", "authzid"],
  ...["response", "maxbuf"],
];
/** A monitor closes new connections during the election that follows a membership change. */
const CONNECT_TIMEOUT_MS = 45_000;
const RETRY_INTERVAL_MS = 10;
const RECONFIGS_PER_CONNECTION = 6;

/** `serverLine` describes the monitor, which is the ensemble's only participant. */
export function zooKeeperTarget(port: number, serverLine: string): Target {
  return {
    weight: 2,
    requiredOperations: ["SaslStart", "SaslRespond", "Reconfig", "StatusPoll"],
    *session(sessionPrng) {
      for (let round = 0; ; round++) {
        const connection = new Connection(port);
        try {
          yield* fuzzConnection(forkPrng(sessionPrng), connection, serverLine, round === 0);
        } finally {
          connection.close();
        }
        yield createStatusPolls(sessionPrng, port, round === 0);
      }
    },
  };
}

/** Runs a SASL exchange, and then reconfigures with or without the super user's permissions. */
function* fuzzConnection(
  prng: Prng,
  connection: Connection,
  serverLine: string,
  isIntact: boolean,
): Generator<FuzzRequest> {
  const chance = (probability: number) => !isIntact && randomChance(prng, probability);
  const sasl = (token: Uint8Array): Uint8Array => {
    const body = encode(getSASLRequest, { token });
    return chance(0.1) ? mutateBinary(prng, body) : body;
  };
  let isSuperUser = false;
  if (!chance(0.2)) {
    yield connection.request("SaslStart", OPCODES.sasl, sasl(EMPTY_BYTES));
    if (connection.reply?.err !== ERRORS.OK) return;
    const { token: challenge = EMPTY_BYTES } = decode(setSASLResponse, connection.reply.body);
    const isWrong = chance(0.2);
    const login = {
      user: SUPER_USER.user,
      password: isWrong ? "wrong" : SUPER_USER.password,
      directives: chance(0.4) ? { [randomPick(prng, DIRECTIVES)]: mutateText(prng, "auth") } : {},
    };
    const text = respondToChallenge(challenge, login).token.toString();
    const response = sasl(Buffer.from(chance(0.3) ? mutateText(prng, text) : text));
    const operation = isWrong ? "SaslWrongPassword" : "SaslRespond";
    yield connection.request(operation, OPCODES.sasl, response, { mustFail: isWrong });
    isSuperUser = connection.reply?.err === ERRORS.OK;
    if (!isSuperUser) return;
    if (chance(0.1)) {
      yield connection.request("SaslReplay", OPCODES.sasl, response, { mustFail: true });
      return;
    }
  }
  for (let count = 0; count < RECONFIGS_PER_CONNECTION; count++) {
    // The monitor connects to the servers that it accepts, so the super user keeps their hosts.
    const mutate = (text: string): string => {
      if (!chance(0.7)) return text;
      if (!isSuperUser && randomChance(prng, 0.5)) return mutateText(prng, text);
      const fields = isSuperUser ? /(?<=server\.|:)\w+(?![\w.])|^\d$/g : /\w+/g;
      return replaceOne(prng, text, fields, (field) => mutateText(prng, field));
    };
    const valid = encode(reconfigRequest, createReconfig(prng, serverLine, mutate));
    const body = !isSuperUser && chance(0.3) ? mutateBinary(prng, valid) : valid;
    const operation = isSuperUser ? "Reconfig" : "ReconfigWithoutPermission";
    yield connection.request(operation, OPCODES.reconfig, body, { mustFail: !isSuperUser });
    if (connection.reply === undefined) return;
  }
}

/** Sends some polls on one connection, each after the previous response, and then hostile bytes. */
function createStatusPolls(prng: Prng, port: number, isIntact: boolean): FuzzRequest {
  const pollCount = isIntact ? 2 : randomInt(prng, MAX_POLLS_PER_CONNECTION + 3);
  const bytes = isIntact ? POLL_REQUEST : mutateBinary(prng, POLL_REQUEST);
  const send = async () => {
    const socket = connect({ host: "127.0.0.1", port, noDelay: true });
    let responseCount = 0;
    const sendNext = () => {
      if (responseCount < pollCount) socket.write(POLL_REQUEST);
      else if (responseCount === pollCount) socket.end(bytes);
    };
    socket.on("data", (chunk: Buffer) => {
      if (!chunk.toString("latin1").endsWith(POLL_TERMINATOR)) return;
      responseCount += 1;
      sendNext();
    });
    sendNext();
    await new Promise((resolve) => socket.on("error", () => {}).on("close", resolve));
    if (responseCount > MAX_POLLS_PER_CONNECTION)
      throw new Error(`the monitor kept a connection open for ${responseCount} polls`);
    const isSuccess = responseCount >= pollCount;
    return { status: isSuccess ? "OK" : "closed", isSuccess };
  };
  return { operation: "StatusPoll", bytes, send };
}

function createReconfig(prng: Prng, serverLine: string, mutate: (text: string) => string) {
  const id = randomPick(prng, [2, 3, 4]);
  const observer = `server.${id}=127.0.0.1:${id}1:${id}2:observer;127.0.0.1:${id}3`;
  const unused = { joiningServers: undefined, leavingServers: undefined, newMembers: undefined };
  const edits = oneOf<object>(
    prng,
    () => ({ joiningServers: mutate(observer) }),
    () => ({ leavingServers: mutate(`${id}`) }),
    () => ({ joiningServers: mutate(observer.replace("observer", "participant")) }),
    () => ({ newMembers: mutate(`${serverLine},${observer}`) }),
  );
  return { ...unused, ...edits, curConfigId: randomChance(prng, 0.1) ? 1 : ANY_VERSION };
}

/** A session that is opened by its first request. */
class Connection {
  /** The reply to the last request. Undefined if the monitor closed the connection instead. */
  reply: RawReply | undefined;
  readonly #port: number;
  #session: RawSession | undefined;

  constructor(port: number) {
    this.#port = port;
  }

  request(operation: string, type: number, body: Uint8Array, { mustFail = false } = {}) {
    const send = async () => {
      this.#session ??= await this.#connect();
      this.#session.send([{ type, body }]);
      await this.#session.waitForResponses();
      this.reply = this.#session.takeArrivals().find((arrival) => arrival.kind === "reply");
      const isSuccess = this.reply?.err === ERRORS.OK;
      if (isSuccess && mustFail) throw new Error("the monitor accepted the request");
      return { status: this.reply ? `${errorName(this.reply.err)}` : "closed", isSuccess };
    };
    return { operation, bytes: body, send } satisfies FuzzRequest;
  }

  close(): void {
    this.#session?.send([{ type: OPCODES.closeSession, body: EMPTY_BYTES }]);
  }

  async #connect(): Promise<RawSession> {
    for (const deadlineMs = performance.now() + CONNECT_TIMEOUT_MS; ;) {
      const session = await connectRaw({ port: this.#port });
      if (!session.isClosed) return session;
      if (performance.now() > deadlineMs) throw new Error("the monitor has stopped serving");
      await delay(RETRY_INTERVAL_MS);
    }
  }
}
