import { describe, expect, test } from "vitest";
import {
  createSupervision,
  isAnyRunning,
  nextDueMs,
  type SupervisionEvent,
  stepSupervision,
} from "../../../cli/local-cluster/supervision.ts";

class Run {
  readonly state = createSupervision();
  nowMs = 0;

  /** What came out, as "start osd.0". */
  step(event: SupervisionEvent): string[] {
    return stepSupervision(this.state, event, this.nowMs).map((effect) =>
      effect.type === "tell"
        ? effect.text
        : `${effect.type === "signal" ? effect.signal : "start"} ${effect.name}`,
    );
  }

  want(name: string, layer = 0): string[] {
    return this.step({ type: "wanted", name, layer });
  }

  end(name: string, how = "exit code 1"): string[] {
    return this.step({ type: "ended", name, how });
  }

  /** When there is something to do. */
  pass(): string[] {
    this.nowMs = nextDueMs(this.state) ?? this.nowMs;
    return this.step({ type: "tick" });
  }
}

describe("what ends by itself", () => {
  test("starts again at once, and that is told", () => {
    const run = new Run();
    expect(run.want("osd.0")).toEqual(["start osd.0"]);
    expect(run.end("osd.0", "SIGKILL")).toEqual([
      "osd.0 ended by SIGKILL and starts again",
      "start osd.0",
    ]);
  });

  test("starts later and later while it ends soon", () => {
    const run = new Run();
    run.want("osd.0");
    run.end("osd.0");
    const pauses = Array.from({ length: 8 }, () => {
      const fromMs = run.nowMs;
      expect(run.end("osd.0")).toHaveLength(1);
      expect(run.pass()).toEqual(["start osd.0"]);
      return run.nowMs - fromMs;
    });
    expect(pauses).toEqual([500, 1_000, 2_000, 4_000, 8_000, 16_000, 30_000, 30_000]);
  });

  test("starts at once again after it ran for long", () => {
    const run = new Run();
    run.want("osd.0");
    for (let count = 0; count < 3; count++) {
      run.nowMs += 60_000;
      expect(run.end("osd.0")).toContain("start osd.0");
    }
  });
});

describe("what an operator killed", () => {
  test("stays down until it is wanted", () => {
    const run = new Run();
    run.want("osd.0");
    expect(run.step({ type: "killed", name: "osd.0" })).toEqual(["SIGKILL osd.0"]);
    expect(run.end("osd.0", "SIGKILL")).toEqual([]);
    expect(nextDueMs(run.state)).toBeUndefined();
    expect(run.want("osd.0")).toEqual(["start osd.0"]);
  });

  test("is not started by a pause that is over, and need not run", () => {
    const run = new Run();
    run.want("osd.0");
    run.end("osd.0");
    run.end("osd.0");
    expect(run.step({ type: "killed", name: "osd.0" })).toEqual([]);
    run.nowMs += 60_000;
    expect(run.step({ type: "tick" })).toEqual([]);
  });
});

describe("what an operator stopped", () => {
  test("may close while others run, and stays down until it is wanted", () => {
    const run = new Run();
    run.want("osd.0", 1);
    run.want("gateway.1", 2);
    expect(run.step({ type: "stopped", name: "osd.0" })).toEqual(["SIGTERM osd.0"]);
    expect(run.step({ type: "tick" })).toEqual([]);
    expect(run.end("osd.0", "exit code 0")).toEqual([]);
    expect(nextDueMs(run.state)).toBeUndefined();
    expect(run.want("osd.0", 1)).toEqual(["start osd.0"]);
  });

  test("is killed if it does not hear of it", () => {
    const run = new Run();
    run.want("osd.0");
    run.step({ type: "stopped", name: "osd.0" });
    expect(run.pass()).toEqual(["SIGKILL osd.0"]);
    expect(run.nowMs).toBeGreaterThan(10_000);
  });
});

describe("the end", () => {
  test("comes from the top, and a layer waits for the one above it", () => {
    const run = new Run();
    run.want("mon.1", 0);
    run.want("osd.0", 1);
    run.want("osd.1", 1);
    expect(run.step({ type: "closing" })).toEqual(["SIGTERM osd.0", "SIGTERM osd.1"]);
    expect(run.end("osd.0")).toEqual([]);
    expect(run.end("osd.1")).toEqual(["SIGTERM mon.1"]);
    expect(isAnyRunning(run.state)).toBe(true);
    expect(run.end("mon.1")).toEqual([]);
    expect(isAnyRunning(run.state)).toBe(false);
  });

  test("comes for those that do not hear of it, too", () => {
    const run = new Run();
    run.want("osd.0");
    run.step({ type: "closing" });
    expect(run.pass()).toEqual(["SIGKILL osd.0"]);
    expect(run.nowMs).toBeGreaterThan(10_000);
  });

  test("starts nothing any more", () => {
    const run = new Run();
    run.step({ type: "closing" });
    expect(run.want("osd.0")).toEqual([]);
    expect(isAnyRunning(run.state)).toBe(false);
  });
});
