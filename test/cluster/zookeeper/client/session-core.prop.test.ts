/** Property tests of the session core against a simple model of requests and responses. */
import fc from "fast-check";
import { expect, test } from "vitest";
import { wakeAtMs } from "../../../../cluster/zookeeper/client/session-core.ts";
import type { SessionEffect } from "../../../../cluster/zookeeper/client/session-state.ts";
import { packetLine, replyPacket, ScriptedSession } from "./scripted-session.ts";

type Action =
  | {
      readonly type:
        | "request"
        | "open"
        | "acceptSession"
        | "respond"
        | "garbage"
        | "lose"
        | "expire"
        | "wake";
    }
  | { readonly type: "pass"; readonly ms: number }
  | { readonly type: "refuse"; readonly err: number };

const act: fc.Arbitrary<Action> = fc.oneof(
  { weight: 6, arbitrary: fc.constant({ type: "request" } as const) },
  { weight: 3, arbitrary: fc.constant({ type: "open" } as const) },
  { weight: 3, arbitrary: fc.constant({ type: "acceptSession" } as const) },
  { weight: 6, arbitrary: fc.constant({ type: "respond" } as const) },
  {
    weight: 1,
    arbitrary: fc.record({ type: fc.constant("refuse" as const), err: fc.constant(-101) }),
  },
  { weight: 1, arbitrary: fc.constant({ type: "garbage" } as const) },
  { weight: 2, arbitrary: fc.constant({ type: "lose" } as const) },
  { weight: 1, arbitrary: fc.constant({ type: "expire" } as const) },
  { weight: 3, arbitrary: fc.constant({ type: "wake" } as const) },
  { weight: 2, arbitrary: fc.record({ type: fc.constant("pass" as const), ms: fc.nat(4000) }) },
);

class SessionModel {
  readonly session: ScriptedSession;
  readonly requested: number[] = [];
  readonly replies = new Map<number, string>();
  readonly sent = new Set<number>();
  /** Requests on the current connection that have no response yet, excluding pings. */
  unanswered: { xid: number; id: number }[] = [];
  isOpen = false;
  isWelcome = false;

  constructor(renews: boolean) {
    this.session = new ScriptedSession({
      servers: ["a:1", "b:1"],
      renews,
      maxOutstandingRequests: 5,
    });
  }

  take(effects: readonly SessionEffect[]): void {
    for (const effect of effects) {
      if (effect.type === "connect") {
        this.isOpen = false;
        this.isWelcome = false;
        this.unanswered = [];
      }
      if (effect.type === "send") this.#takeSent(effect.packet);
      if (effect.type === "reply") {
        expect(this.requested).toContain(effect.id);
        expect(this.replies.has(effect.id)).toBe(false);
        const { outcome } = effect;
        this.replies.set(effect.id, outcome.type === "failed" ? outcome.kind : outcome.type);
      }
    }
    const { state } = this.session;
    expect(state.outstandingCount).toBe(this.requested.length - this.replies.size);
    expect(state.outstandingCount).toBeLessThanOrEqual(5);
    if (state.outstandingCount === 0) expect(state.outstandingBytes).toBe(0);
    if (state.link.type !== "ended") expect(wakeAtMs(state)).toBeLessThan(Number.POSITIVE_INFINITY);
  }

  #takeSent(packet: Uint8Array): void {
    const [first = "", , path = ""] = packetLine(packet).split(" ");
    if (first === "hello" || first === "-2") return;
    expect(this.isWelcome).toBe(true);
    if (path === "") return;
    const id = Number(path.slice(1));
    expect(this.sent.has(id)).toBe(false);
    this.sent.add(id);
    this.unanswered.push({ xid: Number(first), id });
  }

  act(action: Action): void {
    const { session } = this;
    const { attempt } = session.state;
    switch (action.type) {
      case "request": {
        const id = this.requested.length + 1;
        this.requested.push(id);
        const path = `/${id}`;
        const body = { path, version: 0 };
        this.take(session.effects({ type: "requested", id, operation: "delete", body, path }));
        break;
      }
      case "open":
        if (session.state.link.type !== "connecting" || this.isOpen) break;
        this.isOpen = true;
        this.take(session.effects({ type: "connected", attempt }));
        break;
      case "acceptSession":
      case "expire":
        if (!this.isOpen || this.isWelcome) break;
        this.isWelcome = action.type === "acceptSession";
        this.#welcome(action.type === "acceptSession");
        break;
      case "respond":
        this.#respond(0);
        break;
      case "refuse":
        this.#respond(action.err);
        break;
      case "garbage":
        if (!this.isWelcome) break;
        this.take(session.effects({ type: "packetReceived", attempt, packet: new Uint8Array(3) }));
        break;
      case "lose":
        this.take(session.effects({ type: "disconnected", attempt, reason: "lost" }));
        break;
      case "pass":
        session.nowMs += action.ms;
        this.take(session.effects({ type: "tick", lateMs: 0 }));
        break;
      default:
        session.nowMs = Math.min(Math.max(session.nowMs, wakeAtMs(session.state)), 1e9);
        this.take(session.effects({ type: "tick", lateMs: 0 }));
    }
  }

  #welcome(isValid: boolean): void {
    const { session } = this;
    const { packet } = session;
    session.packet = (bytes) => {
      this.take(
        session.effects({ type: "packetReceived", attempt: session.state.attempt, packet: bytes }),
      );
      return [];
    };
    session.receiveConnectResponse(isValid ? 6000 : 0);
    session.packet = packet;
  }

  #respond(err: number): void {
    const next = this.unanswered.shift();
    if (next === undefined || !this.isWelcome) return;
    const { session } = this;
    const packet = replyPacket("delete", next.xid, { err });
    const before = this.replies.size;
    this.take(session.effects({ type: "packetReceived", attempt: session.state.attempt, packet }));
    if (session.state.link.type === "live" && this.replies.size > before) {
      expect(this.replies.get(next.id)).toBe(err === 0 ? "ok" : "serverError");
    }
  }
}

test("every request is sent at most once and completed exactly once", () => {
  const acts = fc.array(act, { maxLength: 120 });
  fc.assert(
    fc.property(acts, fc.boolean(), (script, renews) => {
      const model = new SessionModel(renews);
      for (const action of script) model.act(action);
      model.take(model.session.effects({ type: "closeRequested" }));
      model.session.nowMs += 60_000;
      model.take(model.session.effects({ type: "tick", lateMs: 0 }));
      expect(model.session.state.link.type).toBe("ended");
      expect([...model.replies.keys()].toSorted((a, b) => a - b)).toEqual(model.requested);
      // A request that is reported as not sent was never sent.
      for (const [id, reply] of model.replies) {
        if (["unreachable", "overloaded"].includes(reply)) expect(model.sent.has(id)).toBe(false);
      }
    }),
    { numRuns: 400 },
  );
});

test("requests eventually succeed once the server responds", () => {
  fc.assert(
    fc.property(fc.array(act, { maxLength: 60 }), (script) => {
      const model = new SessionModel(true);
      for (const action of script) model.act(action);
      const id = model.requested.length + 1;
      for (let round = 0; round < 60; round++) {
        for (const type of ["open", "acceptSession", "respond", "wake"] as const)
          model.act({ type });
      }
      model.act({ type: "request" });
      for (const type of ["open", "acceptSession", "respond"] as const) model.act({ type });
      expect(model.replies.get(id)).toBe("ok");
    }),
    { numRuns: 100 },
  );
});
