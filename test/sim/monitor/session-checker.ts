/**
 * Checks the lifecycle of sessions and ephemeral znodes:
 *
 * - An ephemeral znode is deleted only when its session ends or a client requests it.
 * - A request has no effect after its session has ended.
 */
import { ERRORS } from "../../../cluster/zookeeper/protocol/errors.ts";
import { OPCODES } from "../../../cluster/zookeeper/protocol/records.ts";
import type { Entry, Outcome } from "../../../monitor/tree/batch.ts";
import type { Tree } from "../../../monitor/tree/state.ts";

/** All znodes under these paths are ephemeral. */
const EPHEMERAL_DIRECTORIES = ["/eph", "/lock"] as const;

export class SessionChecker {
  readonly #reportViolation: (reason: string) => void;
  readonly #live = new Set<number>();
  readonly #owners = new Map<string, number>();
  expiredCount = 0;
  closedCount = 0;

  constructor(reportViolation: (reason: string) => void) {
    this.#reportViolation = reportViolation;
  }

  get live(): ReadonlySet<number> {
    return this.#live;
  }

  applied(entry: Entry, outcome: Outcome): void {
    if (outcome.error !== ERRORS.OK || outcome.kind !== "applied") return;
    if (entry.type === "createSession" && outcome.session !== undefined) {
      this.#live.add(outcome.session);
    }
    if (entry.type === "request" && !this.#live.has(entry.session)) {
      this.#reportViolation(`session ${entry.session} applied a request after it ended`);
    }
    const endedSessionId = endedSession(entry);
    for (const { type, path } of outcome.triggers) {
      if (!isEphemeral(path)) continue;
      if (type === "nodeCreated" && entry.type === "request") this.#owners.set(path, entry.session);
      if (type === "nodeDeleted") this.#checkRemoval(path, entry, endedSessionId);
    }
    if (endedSessionId === undefined) return;
    if (entry.type === "expireSession") this.expiredCount += 1;
    else this.closedCount += 1;
    this.#live.delete(endedSessionId);
    for (const [path, owner] of this.#owners) {
      if (owner === endedSessionId)
        this.#reportViolation(`${path} outlived its session ${endedSessionId}`);
    }
  }

  /** Checks a member's final tree. */
  check(name: string, tree: Tree): void {
    for (const { id } of tree.sessions.all()) {
      if (!this.#live.has(id)) this.#reportViolation(`${name} still has ended session ${id}`);
    }
    if (tree.sessions.count !== this.#live.size)
      this.#reportViolation(`${name} has lost a session`);
    for (const path of this.#owners.keys()) {
      if (tree.znodes.find(path) === undefined) this.#reportViolation(`${name} has lost ${path}`);
    }
    if (tree.ephemeralCount !== this.#owners.size) {
      this.#reportViolation(
        `${name} has ${tree.ephemeralCount} ephemeral znodes, expected ${this.#owners.size}`,
      );
    }
  }

  #checkRemoval(path: string, entry: Entry, endedSessionId: number | undefined): void {
    const owner = this.#owners.get(path);
    this.#owners.delete(path);
    const isByClient = entry.type === "request" && endedSessionId === undefined;
    if (!isByClient && endedSessionId !== owner) {
      this.#reportViolation(
        `${path} of session ${owner} was deleted by ${entry.type} of session ${endedSessionId}`,
      );
    }
  }
}

function endedSession(entry: Entry): number | undefined {
  if (entry.type === "expireSession") return entry.session;
  const closes = entry.type === "request" && entry.op === OPCODES.closeSession;
  return closes ? entry.session : undefined;
}

function isEphemeral(path: string): boolean {
  return EPHEMERAL_DIRECTORIES.some((directory) => path.startsWith(`${directory}/`));
}
