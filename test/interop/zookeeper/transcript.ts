/**
 * Normalized record of a server's responses to a script. Timestamps are omitted, zxids are relative
 * to the start of the run, sessions and paths use the script's names, and unordered lists are
 * sorted.
 *
 * Transcripts are compared line by line, so a line contains everything that a client can observe:
 * header, error code and body of a reply or event, in order of arrival.
 */
import { decode } from "../../../cluster/wire/codec.ts";
import { CodecError } from "../../../cluster/wire/codec-error.ts";
import { OPERATIONS } from "../../../cluster/zookeeper/client/operations.ts";
import { errorName } from "../../../cluster/zookeeper/protocol/errors.ts";
import { eventTypeOf } from "../../../cluster/zookeeper/protocol/records.ts";
import { opName } from "../../cluster/zookeeper/protocol/op-name.ts";
import type { Arrival, RawReply } from "./raw-session.ts";
import { printValue, ROOT_PLACEHOLDER } from "./script.ts";

/** Lines per step, each prefixed with its session. */
export type Transcript = readonly (readonly string[])[];

export interface Difference {
  /** Step index. One past the last step denotes the final tree. */
  readonly step: number;
  readonly expected: readonly string[];
  readonly actual: readonly string[];
}

const SHOWN_LINES = 8;

/** Requests that consume a zxid even when they fail. */
const TAKES_ZXID: ReadonlySet<string> = new Set([
  "create",
  "create2",
  "createContainer",
  "createTTL",
  "delete",
  "setData",
  "setACL",
  "multi",
]);

/** Returns undefined if the transcripts are equal. */
export function compareTranscripts(
  expected: Transcript,
  actual: Transcript,
): Difference | undefined {
  for (let step = 0; step < Math.max(expected.length, actual.length); step++) {
    const left = expected[step] ?? [];
    const right = actual[step] ?? [];
    if (left.length !== right.length || left.some((line, index) => line !== right[index])) {
      return { step, expected: left, actual: right };
    }
  }
  return undefined;
}

/** Formats both sides of the step. For a long step, shows only the differing lines. */
export function printDifference({ expected, actual }: Difference): string {
  const side = (lines: readonly string[], others: readonly string[]): string[] => {
    const uniqueLines = lines.filter((line) => !others.includes(line));
    const isShown = (line: string): boolean =>
      lines.length <= SHOWN_LINES || uniqueLines.includes(line);
    return lines
      .filter(isShown)
      .map((line) => (uniqueLines.includes(line) ? ` * ${line}` : `   ${line}`));
  };
  return ["expected:", ...side(expected, actual), "got:", ...side(actual, expected)].join("\n");
}

/** Maps one run's paths, zxids and session ids to server-independent names. */
export class Normalizer {
  readonly #root: string;
  readonly #baseZxid: number;
  readonly #sessions = new Map<bigint, string>();

  constructor(options: { readonly root: string; readonly baseZxid: number }) {
    this.#root = options.root;
    this.#baseZxid = options.baseZxid;
  }

  nameSession(id: bigint, name: string): void {
    this.#sessions.set(id, name);
  }

  /** Within a burst, the zxid of a read depends on timing and is not compared. */
  line(arrival: Arrival, isBurst = false): string {
    if (arrival.kind === "closed") return "connection closed";
    if (arrival.kind === "reply") return this.#reply(arrival, isBurst);
    const type = eventTypeOf(arrival.type) ?? arrival.type;
    const header = `header zxid ${this.#zxid(arrival.headerZxid)} err ${arrival.headerErr}`;
    return `event ${type} ${this.path(arrival.path)} state ${arrival.state} (${header})`;
  }

  #reply({ xid, zxid, err, body, request }: RawReply, isBurst: boolean): string {
    const type = request?.type ?? Number.NaN;
    const name = opName(type) ?? `type ${type}`;
    const outcome = err === 0 ? "ok" : (errorName(err) ?? String(err));
    const bodyText = body.byteLength === 0 ? "" : ` ${this.#body(name, body)}`;
    const zxidText = isBurst && !TAKES_ZXID.has(name) ? "any" : this.#zxid(zxid);
    return `reply ${xid} to ${name}: ${outcome} zxid ${zxidText}${bodyText}`;
  }

  #body(name: string, body: Uint8Array): string {
    if (!(name in OPERATIONS)) return hex(body);
    const { response } = OPERATIONS[name as keyof typeof OPERATIONS];
    try {
      return printValue(this.#visit(decode(response as never, body)));
    } catch (error) {
      if (error instanceof CodecError) return hex(body);
      throw error;
    }
  }

  #visit(part: unknown, name = ""): unknown {
    if (part instanceof Uint8Array) return part;
    if (Array.isArray(part)) return this.#list(part, name);
    if (typeof part === "string") return this.path(part);
    if (name.endsWith("zxid")) return this.#zxid(Number(part));
    if (name === "ctime" || name === "mtime") return part === 0 ? "none" : "some";
    if (name === "ephemeralOwner") return this.#owner(part as bigint);
    if (typeof part !== "object" || part === null) return part;
    return Object.fromEntries(
      Object.entries(part).map(([field, value]) => [field, this.#visit(value, field)]),
    );
  }

  /** Lists in responses are unordered, except for the results of a multi. */
  #list(parts: readonly unknown[], name: string): unknown[] {
    const visited = parts.map((part) => this.#visit(part));
    if (name === "") return visited;
    return visited.toSorted((left, right) => (printValue(left) < printValue(right) ? -1 : 1));
  }

  path(text: string): string {
    return text.startsWith(this.#root) ? ROOT_PLACEHOLDER + text.slice(this.#root.length) : text;
  }

  /** 0 and -1 mean "none". Other zxids are shown relative to the start of the run. */
  #zxid(zxid: number): string {
    if (zxid <= 0) return String(zxid);
    const offset = zxid - this.#baseZxid;
    return offset < 0 ? "earlier" : `+${offset}`;
  }

  #owner(owner: bigint): string {
    if (owner === 0n) return "none";
    return this.#sessions.get(owner) ?? `0x${BigInt.asUintN(64, owner).toString(16)}`;
  }
}

function hex(bytes: Uint8Array): string {
  return `bytes ${Buffer.from(bytes).toString("hex")}`;
}
