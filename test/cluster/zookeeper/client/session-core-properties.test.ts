/** Property tests of the session core against a simple model of requests and responses. */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { wakeAtMs } from "../../../../cluster/zookeeper/client/session-core.ts";
import type { SessionEffect } from "../../../../cluster/zookeeper/client/session-state.ts";
import {
  connectResponsePacket,
  formatPacket,
  replyPacket,
  ScriptedSession,
} from "./scripted-session.ts";

const WEIGHTS = {
  request: 6,
  open: 3,
  acceptSession: 3,
  respond: 6,
  respondWithError: 1,
  garbage: 1,
  loseConnection: 2,
  expire: 1,
  wake: 3,
};

type Action =
  { readonly type: keyof typeof WEIGHTS } | { readonly type: "advanceClock"; readonly ms: number };

const anyAction = fc.oneof(
  ...Object.entries(WEIGHTS).map(([type, weight]) => ({
    weight,
    arbitrary: fc.constant({ type } as Action),
  })),
  { weight: 2, arbitrary: fc.nat(4000).map((ms): Action => ({ type: "advanceClock", ms })) },
);

class SessionModel {
  readonly session: ScriptedSession;
  readonly requestIds: number[] = [];
  readonly replies = new Map<number, string>();
  readonly sentIds = new Set<number>();
  /** Requests on the current connection that have no response yet, excluding pings. */
  inFlight: { xid: number; id: number }[] = [];
  isOpen = false;
  hasSession = false;

  constructor(renews: boolean) {
    this.session = new ScriptedSession({
      servers: ["a:1", "b:1"],
      renews,
      maxOutstandingRequests: 5,
    });
  }

  observe(effects: readonly SessionEffect[]): void {
    for (const effect of effects) {
      if (effect.type === "connect") {
        this.isOpen = false;
        this.hasSession = false;
        this.inFlight = [];
      }
      if (effect.type === "send") this.#observeSend(effect.packet);
      if (effect.type === "reply") {
        expect(this.requestIds).toContain(effect.id);
        expect(this.replies.has(effect.id)).toBe(false);
        const { outcome } = effect;
        this.replies.set(effect.id, outcome.type === "failed" ? outcome.kind : outcome.type);
      }
    }
    const { state } = this.session;
    expect(state.outstandingCount).toBe(this.requestIds.length - this.replies.size);
    expect(state.outstandingCount).toBeLessThanOrEqual(5);
    if (state.outstandingCount === 0) expect(state.outstandingBytes).toBe(0);
    if (state.link.type !== "ended") expect(wakeAtMs(state)).toBeLessThan(Number.POSITIVE_INFINITY);
  }

  #observeSend(packet: Uint8Array): void {
    const [first = "", , path = ""] = formatPacket(packet).split(" ");
    if (first === "ConnectRequest" || first === "-2") return;
    expect(this.hasSession).toBe(true);
    if (path === "") return;
    const id = Number(path.slice(1));
    expect(this.sentIds.has(id)).toBe(false);
    this.sentIds.add(id);
    this.inFlight.push({ xid: Number(first), id });
  }

  perform(action: Action): void {
    const { session } = this;
    const { attempt } = session.state;
    switch (action.type) {
      case "request": {
        const id = this.requestIds.length + 1;
        this.requestIds.push(id);
        const path = `/${id}`;
        const body = { path, version: 0 };
        this.observe(session.effects({ type: "requested", id, operation: "delete", body, path }));
        break;
      }
      case "open":
        if (session.state.link.type !== "connecting" || this.isOpen) break;
        this.isOpen = true;
        this.observe(session.effects({ type: "connected", attempt }));
        break;
      case "acceptSession":
      case "expire":
        if (!this.isOpen || this.hasSession) break;
        this.hasSession = action.type === "acceptSession";
        this.#receive(connectResponsePacket(this.hasSession ? 6000 : 0));
        break;
      case "respond":
        this.#respond(0);
        break;
      case "respondWithError":
        this.#respond(-101);
        break;
      case "garbage":
        if (this.hasSession) this.#receive(new Uint8Array(3));
        break;
      case "loseConnection":
        this.observe(session.effects({ type: "disconnected", attempt, reason: "lost" }));
        break;
      case "advanceClock":
        session.nowMs += action.ms;
        this.observe(session.effects({ type: "tick", lateMs: 0 }));
        break;
      default:
        session.nowMs = Math.min(Math.max(session.nowMs, wakeAtMs(session.state)), 1e9);
        this.observe(session.effects({ type: "tick", lateMs: 0 }));
    }
  }

  #receive(packet: Uint8Array): void {
    const { attempt } = this.session.state;
    this.observe(this.session.effects({ type: "packetReceived", attempt, packet }));
  }

  #respond(err: number): void {
    const next = this.inFlight.shift();
    if (next === undefined || !this.hasSession) return;
    const before = this.replies.size;
    this.#receive(replyPacket("delete", next.xid, { err }));
    if (this.session.state.link.type === "live" && this.replies.size > before) {
      expect(this.replies.get(next.id)).toBe(err === 0 ? "ok" : "serverError");
    }
  }
}

test("every request is sent at most once and completed exactly once", async () => {
  const scripts = fc.array(anyAction, { maxLength: 120 });
  await fc.assert(
    fc.property(scripts, fc.boolean(), (script, renews) => {
      const model = new SessionModel(renews);
      for (const action of script) model.perform(action);
      model.observe(model.session.effects({ type: "closeRequested" }));
      model.session.nowMs += 60_000;
      model.observe(model.session.effects({ type: "tick", lateMs: 0 }));
      expect(model.session.state.link.type).toBe("ended");
      expect([...model.replies.keys()].toSorted((a, b) => a - b)).toEqual(model.requestIds);
      // A request that is reported as not sent was never sent.
      for (const [id, reply] of model.replies) {
        if (["unreachable", "overloaded"].includes(reply))
          expect(model.sentIds.has(id)).toBe(false);
      }
    }),
    { numRuns: 400 },
  );
});

test("requests eventually succeed once the server responds", async () => {
  await fc.assert(
    fc.property(fc.array(anyAction, { maxLength: 60 }), (script) => {
      const model = new SessionModel(true);
      for (const action of script) model.perform(action);
      const id = model.requestIds.length + 1;
      for (let round = 0; round < 60; round++) {
        for (const type of ["open", "acceptSession", "respond", "wake"] as const)
          model.perform({ type });
      }
      model.perform({ type: "request" });
      for (const type of ["open", "acceptSession", "respond"] as const) model.perform({ type });
      expect(model.replies.get(id)).toBe("ok");
    }),
    { numRuns: 100 },
  );
});
