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
import type { Ensemble } from "../../support/cluster/ensemble.ts";
import { KELP, SUPER_CREDENTIALS } from "../../support/cluster/server-kind.ts";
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
import { Normaliser, type Transcript } from "./transcript.ts";

export interface Target {
  readonly name: string;
  /** Client ports. Sessions are spread over them. */
  readonly ports: readonly number[];
  /** See ConnectOptions. Never set for Kelp, where a held request must count as a difference. */
  readonly nudgeMs?: number;
}

const NUDGE_MS = 500;

export function targetOf({ kind, members }: Ensemble): Target {
  const ports = members.map(({ port }) => port);
  return { name: kind.name, ports, ...(kind !== KELP && { nudgeMs: NUDGE_MS }) };
}

interface ScriptSession {
  readonly number: number;
  readonly ticket: SessionCredentials;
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
    transcript.push(await run.tree());
    return transcript;
  } finally {
    await run.end();
  }
}

class Run {
  readonly #target: Target;
  readonly #control: RawSession;
  readonly #root: string;
  readonly #normaliser: Normaliser;
  readonly #slots = new Map<number, ScriptSession>();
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
    this.#normaliser = new Normaliser(options);
  }

  async step(step: Step): Promise<string[]> {
    this.#lines = [];
    const slot = await this.#ready(step.session);
    if (step.act === "send") {
      slot.raw.send(this.#requestsOf(step, slot));
      await slot.raw.waitForResponses();
      if (slot.raw.isRefused) await slot.raw.closed();
    } else if (step.act === "reconnect") {
      await this.#reconnect(slot);
      if (step.requests.length > 0) slot.raw.send(this.#requestsOf(step, slot));
      await slot.raw.waitForResponses();
    } else if (step.act === "intrude") {
      await this.#intrude(slot);
    } else {
      await this.#close(step.session, slot);
    }
    await this.#collectArrivals(step.act === "close");
    return this.#lines;
  }

  /** Dumps all znodes as the superuser. */
  async tree(): Promise<string[]> {
    this.#lines = [];
    const secret = encode(authPacket, { type: 0, scheme: "digest", auth: utf8(SUPER_CREDENTIALS) });
    await call(this.#control, { type: OPCODES.auth, body: secret });
    for (const path of SYSTEM_NODES) await this.#node(path);
    const paths = [this.#root];
    for (let path = paths.pop(); path !== undefined; path = paths.pop()) {
      const parent = path;
      const children = await this.#node(parent);
      paths.push(...children.toSorted().map((name) => childPath(parent, name)));
    }
    return this.#lines;
  }

  async end(): Promise<void> {
    // Reconnect to close the session; otherwise it would expire during a later run.
    for (const slot of this.#slots.values()) if (slot.raw.isClosed) await this.#reconnect(slot);
    for (const raw of [...[...this.#slots.values()].map((slot) => slot.raw), this.#control]) {
      if (raw.isClosed) continue;
      raw.send([CLOSE]);
      await raw.closed();
    }
  }

  #requestsOf(step: Step & { act: "send" | "reconnect" }, slot: ScriptSession): RawRequest[] {
    return step.requests.map((request) => toRaw(request, this.#root, slot.raw.lastZxid));
  }

  async #ready(session: number): Promise<ScriptSession> {
    const slot = this.#slots.get(session);
    if (slot === undefined) return this.#open(session);
    if (!slot.raw.isClosed) return slot;
    await this.#reconnect(slot);
    return slot.raw.isClosed ? this.#open(session) : slot;
  }

  async #open(session: number): Promise<ScriptSession> {
    const { ports } = this.#target;
    const port = assertDefined(ports[session % ports.length], "a port");
    const raw = await connectTo(this.#target, { port });
    if (raw.connectResponse === undefined)
      throw new Error(`${this.#target.name} refused the session`);
    this.#sessionCount += 1;
    this.#normaliser.nameSession(raw.ticket.id, `session ${session + 1} (${this.#sessionCount})`);
    const slot = { number: session, ticket: raw.ticket, port, raw };
    this.#slots.set(session, slot);
    this.#note(session, `began: ${describeConnectResponse(raw.connectResponse)}`);
    return slot;
  }

  async #reconnect(slot: ScriptSession): Promise<void> {
    const { port, ticket, raw } = slot;
    await raw.drop();
    slot.raw = await connectTo(this.#target, {
      port,
      ticket,
      lastZxidSeen: raw.lastZxid,
    });
    this.#note(
      slot.number,
      `reconnected: ${describeConnectResponse(slot.raw.connectResponse, ticket)}`,
    );
  }

  /**
   * Tries to attach to the session with a wrong password. Whether the legitimate connection
   * survives is not compared: Apache ZooKeeper closes it before checking the password.
   */
  async #intrude(slot: ScriptSession): Promise<void> {
    const { port, ticket, raw } = slot;
    const intruder = await connectTo(this.#target, {
      port,
      ticket: { id: ticket.id, password: ticket.password.map((byte) => byte ^ 1) },
    });
    this.#note(
      slot.number,
      `intruder: ${describeConnectResponse(intruder.connectResponse, ticket)}`,
    );
    await intruder.closed();
    await raw.drop();
    slot.raw = await connectTo(this.#target, {
      port,
      ticket,
      lastZxidSeen: raw.lastZxid,
    });
    this.#note(
      slot.number,
      `reconnected: ${describeConnectResponse(slot.raw.connectResponse, ticket)}`,
    );
  }

  async #close(session: number, slot: ScriptSession): Promise<void> {
    slot.raw.send([CLOSE]);
    await slot.raw.closed();
    this.#newestZxid = Math.max(this.#newestZxid, slot.raw.lastZxid);
    this.#noteArrivals(session, slot.raw.takeArrivals(), true);
    this.#slots.delete(session);
  }

  /** Waits for all servers to catch up and records what each session received. */
  async #collectArrivals(endsSession: boolean): Promise<void> {
    const slots = [...this.#slots].toSorted(([left], [right]) => left - right);
    const sessions = [this.#control, ...slots.map(([, { raw }]) => raw)];
    this.#newestZxid = Math.max(this.#newestZxid, ...sessions.map(({ lastZxid }) => lastZxid));
    await Promise.all(sessions.map((raw) => pingUntil(raw, this.#newestZxid)));
    this.#control.takeArrivals();
    for (const [session, { raw }] of slots) {
      const arrivals = raw.takeArrivals().filter((arrival) => !isOwnPing(arrival));
      this.#noteArrivals(session, arrivals, endsSession);
    }
  }

  /**
   * A closing session's ephemeral znodes may be deleted in any order, so those events are sorted.
   */
  #noteArrivals(session: number, arrivals: readonly Arrival[], endsSession: boolean): void {
    const isBurst = arrivals.filter(({ kind }) => kind === "reply").length > 1;
    const events: string[] = [];
    const flush = (): void => {
      for (const line of events.splice(0).toSorted()) this.#note(session, line);
    };
    for (const arrival of arrivals) {
      const line = this.#normaliser.line(arrival, isBurst);
      if (endsSession && arrival.kind === "event") {
        events.push(line);
      } else {
        flush();
        this.#note(session, line);
      }
    }
    flush();
  }

  #note(session: number, line: string): void {
    this.#lines.push(`session ${session + 1}: ${line}`);
  }

  async #node(path: string): Promise<string[]> {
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
    const shown = this.#normaliser.path(path);
    for (const arrival of arrivals.slice(0, -1)) {
      this.#lines.push(`${shown}: ${this.#normaliser.line(arrival)}`);
    }
    if (names?.kind !== "reply" || names.err !== 0) return [];
    return [...decode(getChildrenResponse, names.body).children];
  }
}

async function pingUntil(raw: RawSession, zxid: number): Promise<void> {
  const endMs = performance.now() + CATCH_UP_TIMEOUT_MS;
  do {
    if (raw.isClosed) return;
    if (performance.now() > endMs) {
      throw new Error(`a server is stuck at zxid ${raw.lastZxid} while another is at ${zxid}`);
    }
    raw.send([HARNESS_PING]);
    await raw.waitForResponses();
  } while (raw.lastZxid < zxid);
}

function isOwnPing(arrival: Arrival): boolean {
  return arrival.kind === "reply" && arrival.request === HARNESS_PING;
}

function connectTo({ nudgeMs }: Target, options: ConnectOptions): Promise<RawSession> {
  return connectRaw({ ...options, ...(nudgeMs !== undefined && { nudgeMs }) });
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
  ticket?: SessionCredentials,
): string {
  if (response === undefined) return "closed without a response";
  const { protocolVersion, timeOut, sessionId, passwd, readOnly } = response;
  const id = sessionId === 0n ? "none" : sessionId === ticket?.id ? "the same" : "a new one";
  const password = passwd?.every((byte) => byte === 0) === true ? "zeros" : "given";
  return [
    `version ${protocolVersion}, timeout ${timeOut} ms, session ${id}`,
    `password ${password} of ${passwd?.byteLength} bytes, read-only ${readOnly}`,
  ].join(", ");
}
