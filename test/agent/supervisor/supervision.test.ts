import { beforeEach, describe, expect, test } from "vitest";
import {
  createSupervision,
  isAnyRunning,
  nextDeadlineMs,
  type SupervisionEvent,
  stepSupervision,
} from "../../../agent/supervisor/supervision.ts";

class Run {
  readonly state = createSupervision();
  nowMs = 0;

  /** Returns the effects as strings, e.g. "start osd.0". */
  step(event: SupervisionEvent): string[] {
    return stepSupervision(this.state, event, this.nowMs).map((effect) =>
      effect.type === "notify"
        ? effect.text
        : `${effect.type === "signal" ? effect.signal : "start"} ${effect.name}`,
    );
  }

  start(name: string, layer = 0): string[] {
    return this.step({ type: "startRequested", name, layer });
  }

  exit(name: string, reason = "exit code 1"): string[] {
    return this.step({ type: "exited", name, reason });
  }

  /** Advances the clock to the next deadline. */
  advance(): string[] {
    this.nowMs = nextDeadlineMs(this.state) ?? this.nowMs;
    return this.step({ type: "tick" });
  }
}

let run: Run;
beforeEach(() => {
  run = new Run();
});

describe("a daemon that exits unexpectedly", () => {
  test("is restarted immediately, with a message", () => {
    expect(run.start("osd.0")).toEqual(["start osd.0"]);
    expect(run.exit("osd.0", "SIGKILL")).toEqual([
      "osd.0 exited with SIGKILL; restarting",
      "start osd.0",
    ]);
  });

  test("is restarted with exponential backoff if it keeps crashing", () => {
    run.start("osd.0");
    run.exit("osd.0");
    const pauses = Array.from({ length: 8 }, () => {
      const fromMs = run.nowMs;
      expect(run.exit("osd.0")).toHaveLength(1);
      expect(run.advance()).toEqual(["start osd.0"]);
      return run.nowMs - fromMs;
    });
    expect(pauses).toEqual([500, 1_000, 2_000, 4_000, 8_000, 16_000, 30_000, 30_000]);
  });

  test("is restarted immediately after a long run", () => {
    run.start("osd.0");
    for (let count = 0; count < 3; count++) {
      run.nowMs += 60_000;
      expect(run.exit("osd.0")).toContain("start osd.0");
    }
  });
});

describe("a daemon that an operator killed", () => {
  test("stays down until it is started again", () => {
    run.start("osd.0");
    expect(run.step({ type: "killed", name: "osd.0" })).toEqual(["SIGKILL osd.0"]);
    expect(run.exit("osd.0", "SIGKILL")).toEqual([]);
    expect(nextDeadlineMs(run.state)).toBeUndefined();
    expect(run.start("osd.0")).toEqual(["start osd.0"]);
  });

  test("has its pending restart cancelled", () => {
    run.start("osd.0");
    run.exit("osd.0");
    run.exit("osd.0");
    expect(run.step({ type: "killed", name: "osd.0" })).toEqual([]);
    run.nowMs += 60_000;
    expect(run.step({ type: "tick" })).toEqual([]);
  });
});

describe("a daemon that an operator stopped", () => {
  test("gets SIGTERM regardless of the shutdown order and stays down until it is started again", () => {
    run.start("osd.0", 1);
    run.start("gateway.1", 2);
    expect(run.step({ type: "stopped", name: "osd.0" })).toEqual(["SIGTERM osd.0"]);
    expect(run.step({ type: "tick" })).toEqual([]);
    expect(run.exit("osd.0", "exit code 0")).toEqual([]);
    expect(nextDeadlineMs(run.state)).toBeUndefined();
    expect(run.start("osd.0", 1)).toEqual(["start osd.0"]);
  });

  test("is killed if it ignores SIGTERM", () => {
    run.start("osd.0");
    run.step({ type: "stopped", name: "osd.0" });
    expect(run.advance()).toEqual(["SIGKILL osd.0"]);
    expect(run.nowMs).toBeGreaterThan(10_000);
  });
});

describe("shutdown", () => {
  test("stops daemons one layer at a time, OSDs before monitors", () => {
    run.start("mon.1", 0);
    run.start("osd.0", 1);
    run.start("osd.1", 1);
    expect(run.step({ type: "closing" })).toEqual(["SIGTERM osd.0", "SIGTERM osd.1"]);
    expect(run.exit("osd.0")).toEqual([]);
    expect(run.exit("osd.1")).toEqual(["SIGTERM mon.1"]);
    expect(isAnyRunning(run.state)).toBe(true);
    expect(run.exit("mon.1")).toEqual([]);
    expect(isAnyRunning(run.state)).toBe(false);
  });

  test("kills daemons that ignore SIGTERM", () => {
    run.start("osd.0");
    run.step({ type: "closing" });
    expect(run.advance()).toEqual(["SIGKILL osd.0"]);
    expect(run.nowMs).toBeGreaterThan(10_000);
  });

  test("starts no more daemons", () => {
    run.step({ type: "closing" });
    expect(run.start("osd.0")).toEqual([]);
    expect(isAnyRunning(run.state)).toBe(false);
  });
});
