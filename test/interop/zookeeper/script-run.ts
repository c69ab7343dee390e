/**
 * Runs a script against a server and records a transcript.
 *
 * After each step, every session pings until its server has applied the highest zxid that any
 * session has seen. Watch events therefore always appear in the step that caused them. The pings
 * are omitted from the transcript. (sync would be simpler, but an Apache ZooKeeper ensemble fails
 * to respond to about one in several thousand.)
 */

import { assertDefined } from "../../../cluster/base/assert.ts";
import { utf8 } from "../../../cluster/base/bytes.ts";
import { decode, encode } from "../../../cluster/wire/codec.ts";
import { OPEN_ACL } from "../../../cluster/zookeeper/protocol/acl.ts";
import { childPath } from "../../../cluster/zookeeper/protocol/path.ts";
import {
  authPacket,
  type ConnectResponse,
  createRequest,
  getChildrenResponse,
  getDataRequest,
  OPCODES,
} from "../../../cluster/zookeeper/protocol/records.ts";
import type { Ensemble } from "../../harness/cluster/ensemble.ts";
import { KELP, SUPER_CREDENTIALS } from "../../harness/cluster/server-kind.ts";
import {
  type Arrival,
  type ConnectOptions,
  connectRaw,
  HARNESS_PING,
  type RawReply,
  type RawRequest,
  type RawSession,
  type SessionCredentials,
} from "./raw-session.ts";
import { type Script, type Step, toRaw } from "./script.ts";
import { Normalizer, type Transcript } from "./transcript.ts";

export interface Target {
  readonly name: string;
  /** Client ports. Sessions are spread over them. */
  readonly ports: readonly number[];
  /** See ConnectOptions. Never set for Kelp, where a held request must count as a difference. */
  readonly pingIntervalMs?: number;
}

const PING_INTERVAL_MS = 500;

export function targetOf({ kind, members }: Ensemble): Target {
  const ports = members.map(({ port }) => port);
  return { name: kind.name, ports, ...(kind !== KELP && { pingIntervalMs: PING_INTERVAL_MS }) };
}

interface ScriptClient {
  readonly index: number;
  readonly credentials: SessionCredentials;
  readonly port: number;
  raw: RawSession;
}

/** Maximum time for a lagging server to catch up. */
const CATCH_UP_TIMEOUT_MS = 15_000;

const CLOSE: RawRequest = { type: OPCODES.closeSession, body: new Uint8Array(0) };
/** System znodes included in the final comparison. */
const SYSTEM_NODES = ["/", "/zookeeper", "/zookeeper/quota"];

/** `runNumber` selects the root znode, and must be used only once per server. */
export async function runScript(
  target: Target,
  script: Script,
  runNumber: number,
): Promise<Transcript> {
  const root = `/run${runNumber}`;
  const control = await connectTo(target, { port: assertDefined(target.ports[0], "a port") });
  const body = encode(createRequest, { path: root, data: utf8(""), acl: OPEN_ACL, flags: 0 });
  const created = await call(control, { type: OPCODES.create, body });
  if (created.err !== 0) throw new Error(`${target.name} did not create ${root}: ${created.err}`);
  const run = new Run(target, { control, root, baseZxid: created.zxid });
  const transcript: string[][] = [];
  try {
    for (const step of script) transcript.push(await run.step(step));
    transcript.push(await run.dumpTree());
    return transcript;
  } finally {
    await run.end();
  }
}

class Run {
  readonly #target: Target;
  readonly #control: RawSession;
  readonly #root: string;
  readonly #normalizer: Normalizer;
  readonly #clients = new Map<number, ScriptClient>();
  #sessionCount = 0;
  /** The highest zxid seen by any session, including closed ones. */
  #newestZxid = 0;
  #lines: string[] = [];

  constructor(
    target: Target,
    options: { readonly control: RawSession; readonly root: string; readonly baseZxid: number },
  ) {
    this.#target = target;
    this.#control = options.control;
    this.#root = options.root;
    this.#normalizer = new Normalizer(options);
  }

  async step(step: Step): Promise<string[]> {
    this.#lines = [];
    const client = await this.#connectedSession(step.session);
    if (step.type === "send") {
      client.raw.send(this.#requestsOf(step, client));
      await client.raw.waitForResponses();
      if (client.raw.willClose) await client.raw.closed();
    } else if (step.type === "reconnect") {
      await this.#reconnect(client);
      if (step.requests.length > 0) client.raw.send(this.#requestsOf(step, client));
      await client.raw.waitForResponses();
    } else if (step.type === "wrongPassword") {
      await this.#tryWrongPassword(client);
    } else {
      await this.#close(step.session, client);
    }
    await this.#collectArrivals(step.type === "close");
    return this.#lines;
  }

  /** Dumps all znodes as the superuser. */
  async dumpTree(): Promise<string[]> {
    this.#lines = [];
    const secret = encode(authPacket, { type: 0, scheme: "digest", auth: utf8(SUPER_CREDENTIALS) });
    await call(this.#control, { type: OPCODES.auth, body: secret });
    for (const path of SYSTEM_NODES) await this.#dumpZnode(path);
    const paths = [this.#root];
    for (let path = paths.pop(); path !== undefined; path = paths.pop()) {
      const parent = path;
      const children = await this.#dumpZnode(parent);
      paths.push(...children.toSorted().map((name) => childPath(parent, name)));
    }
    return this.#lines;
  }

  async end(): Promise<void> {
    // Reconnect to close the session; otherwise it would expire during a later run.
    for (const client of this.#clients.values())
      if (client.raw.isClosed) await this.#reconnect(client);
    for (const raw of [...[...this.#clients.values()].map((client) => client.raw), this.#control]) {
      if (raw.isClosed) continue;
      raw.send([CLOSE]);
      await raw.closed();
    }
  }

  #requestsOf(step: Step & { type: "send" | "reconnect" }, client: ScriptClient): RawRequest[] {
    return step.requests.map((request) => toRaw(request, this.#root, client.raw.lastZxid));
  }

  async #connectedSession(session: number): Promise<ScriptClient> {
    const client = this.#clients.get(session);
    if (client === undefined) return this.#open(session);
    if (!client.raw.isClosed) return client;
    await this.#reconnect(client);
    return client.raw.isClosed ? this.#open(session) : client;
  }

  async #open(session: number): Promise<ScriptClient> {
    const { ports } = this.#target;
    const port = assertDefined(ports[session % ports.length], "a port");
    const raw = await connectTo(this.#target, { port });
    if (raw.connectResponse === undefined)
      throw new Error(`${this.#target.name} refused the session`);
    this.#sessionCount += 1;
    const name = `session ${session + 1} (${this.#sessionCount})`;
    this.#normalizer.nameSession(raw.credentials.id, name);
    const client = { index: session, credentials: raw.credentials, port, raw };
    this.#clients.set(session, client);
    this.#record(session, `began: ${describeConnectResponse(raw.connectResponse)}`);
    return client;
  }

  async #reconnect(client: ScriptClient): Promise<void> {
    const { port, credentials, raw } = client;
    await raw.drop();
    client.raw = await connectTo(this.#target, { port, credentials, lastZxidSeen: raw.lastZxid });
    const response = describeConnectResponse(client.raw.connectResponse, credentials);
    this.#record(client.index, `reconnected: ${response}`);
  }

  /**
   * Tries to attach to the session with a wrong password. Whether the legitimate connection
   * survives is not compared: Apache ZooKeeper closes it before checking the password.
   */
  async #tryWrongPassword(client: ScriptClient): Promise<void> {
    const { port, credentials } = client;
    const intruder = await connectTo(this.#target, {
      port,
      credentials: { id: credentials.id, password: credentials.password.map((byte) => byte ^ 1) },
    });
    const response = describeConnectResponse(intruder.connectResponse, credentials);
    this.#record(client.index, `intruder: ${response}`);
    await intruder.closed();
    await this.#reconnect(client);
  }

  async #close(session: number, client: ScriptClient): Promise<void> {
    client.raw.send([CLOSE]);
    await client.raw.closed();
    this.#newestZxid = Math.max(this.#newestZxid, client.raw.lastZxid);
    this.#recordArrivals(session, client.raw.takeArrivals(), true);
    this.#clients.delete(session);
  }

  /** Waits for all servers to catch up and records what each session received. */
  async #collectArrivals(endsSession: boolean): Promise<void> {
    const clients = [...this.#clients].toSorted(([left], [right]) => left - right);
    const sessions = [this.#control, ...clients.map(([, { raw }]) => raw)];
    this.#newestZxid = Math.max(this.#newestZxid, ...sessions.map(({ lastZxid }) => lastZxid));
    await Promise.all(sessions.map((raw) => pingUntil(raw, this.#newestZxid)));
    this.#control.takeArrivals();
    for (const [session, { raw }] of clients) {
      const arrivals = raw.takeArrivals().filter((arrival) => !isOwnPing(arrival));
      this.#recordArrivals(session, arrivals, endsSession);
    }
  }

  /**
   * A closing session's ephemeral znodes may be deleted in any order, so those events are sorted.
   */
  #recordArrivals(session: number, arrivals: readonly Arrival[], endsSession: boolean): void {
    const isBurst = arrivals.filter(({ kind }) => kind === "reply").length > 1;
    const events: string[] = [];
    const flush = (): void => {
      for (const line of events.splice(0).toSorted()) this.#record(session, line);
    };
    for (const arrival of arrivals) {
      const line = this.#normalizer.line(arrival, isBurst);
      if (endsSession && arrival.kind === "event") {
        events.push(line);
      } else {
        flush();
        this.#record(session, line);
      }
    }
    flush();
  }

  #record(session: number, line: string): void {
    this.#lines.push(`session ${session + 1}: ${line}`);
  }

  async #dumpZnode(path: string): Promise<string[]> {
    const body = encode(getDataRequest, { path, watch: false });
    const requests = [
      OPCODES.getData,
      OPCODES.getACL,
      OPCODES.getChildren2,
      OPCODES.getChildren,
    ].map((type) => ({ type, body: type === OPCODES.getACL ? body.subarray(0, -1) : body }));
    this.#control.takeArrivals();
    this.#control.send(requests);
    await this.#control.waitForResponses();
    const arrivals = this.#control.takeArrivals().filter((arrival) => !isOwnPing(arrival));
    const names = arrivals.at(-1);
    const shownPath = this.#normalizer.path(path);
    for (const arrival of arrivals.slice(0, -1)) {
      this.#lines.push(`${shownPath}: ${this.#normalizer.line(arrival)}`);
    }
    if (names?.kind !== "reply" || names.err !== 0) return [];
    return [...decode(getChildrenResponse, names.body).children];
  }
}

async function pingUntil(raw: RawSession, zxid: number): Promise<void> {
  const deadlineMs = performance.now() + CATCH_UP_TIMEOUT_MS;
  do {
    if (raw.isClosed) return;
    if (performance.now() > deadlineMs) {
      throw new Error(`a server is stuck at zxid ${raw.lastZxid} while another is at ${zxid}`);
    }
    raw.send([HARNESS_PING]);
    await raw.waitForResponses();
  } while (raw.lastZxid < zxid);
}

function isOwnPing(arrival: Arrival): boolean {
  return arrival.kind === "reply" && arrival.request === HARNESS_PING;
}

function connectTo({ pingIntervalMs }: Target, options: ConnectOptions): Promise<RawSession> {
  return connectRaw({ ...options, ...(pingIntervalMs !== undefined && { pingIntervalMs }) });
}

async function call(session: RawSession, request: RawRequest): Promise<RawReply> {
  session.takeArrivals();
  session.send([request]);
  await session.waitForResponses();
  const isResponse = (arrival: Arrival): arrival is RawReply =>
    arrival.kind === "reply" && arrival.request === request;
  const reply = session.takeArrivals().find(isResponse);
  if (reply === undefined) throw new Error("the connection closed before the response");
  return reply;
}

function describeConnectResponse(
  response: ConnectResponse | undefined,
  credentials?: SessionCredentials,
): string {
  if (response === undefined) return "closed without a response";
  const { protocolVersion, timeOut, sessionId, passwd, readOnly } = response;
  const id = sessionId === 0n ? "none" : sessionId === credentials?.id ? "the same" : "a new one";
  const password = passwd?.every((byte) => byte === 0) === true ? "zeros" : "given";
  return [
    `version ${protocolVersion}, timeout ${timeOut} ms, session ${id}`,
    `password ${password} of ${passwd?.byteLength} bytes, read-only ${readOnly}`,
  ].join(", ");
}
