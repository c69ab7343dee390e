import * as fc from "fast-check";
import { describe, expect, expectTypeOf, test } from "vitest";
import { isClusterError } from "../../../cluster/base/error.ts";
import { defineConfig, loadConfig } from "../../../cluster/config/config.ts";
import type { ConfigSources } from "../../../cluster/config/config-reader.ts";
import { choice, duration, integer } from "../../../cluster/config/config-value.ts";

const table = defineConfig({
  downOutInterval: duration({
    about: "how long an OSD may be down before its data moves",
    default: "10m",
    min: "1s",
    runtime: true,
  }),
  size: integer({ about: "copies of an object", default: 3, min: 1, max: 9, runtime: true }),
  queue: choice({ about: "scheduling policy", of: ["fifo", "mclock"], default: "mclock" }),
  limit: integer({ about: "has no default", runtime: true }),
});

function loadError(sources: ConfigSources): string {
  try {
    loadConfig(table, sources);
  } catch (error) {
    if (isClusterError(error, "CONFIG_INVALID")) return error.message;
    throw error;
  }
  return "";
}

test("value types are inferred from the table", () => {
  const config = loadConfig(table, {});
  expectTypeOf(config.values.size).toEqualTypeOf<number>();
  expectTypeOf(config.values.queue).toEqualTypeOf<"fifo" | "mclock">();
  expectTypeOf(config.values.limit).toEqualTypeOf<number | undefined>();
  expect(config.values).toEqual({
    downOutInterval: 600_000,
    size: 3,
    queue: "mclock",
    limit: undefined,
  });
});

test("a flag overrides the environment, which overrides the central configuration", () => {
  const sizeWith = (sources: ConfigSources): number => {
    const config = loadConfig(table, sources);
    config.updateCentral({ size: "6" });
    return config.values.size;
  };
  const environment = { KELP_SIZE: "5" };
  expect(sizeWith({ environment, flags: { size: "4" } })).toBe(4);
  expect(sizeWith({ environment })).toBe(5);
  expect(sizeWith({})).toBe(6);
});

test("reports all errors at once, with their locations", () => {
  const message = loadError({
    flags: { sise: "3", size: "0" },
    environment: { KELP_QUEUE: "lifo", KELP_SIZEE: "3" },
  });
  expect(message.split("\n")).toEqual([
    'KELP_QUEUE: queue is "lifo", expected one of fifo, mclock',
    'KELP_SIZEE: unknown setting "sizee", did you mean KELP_SIZE?',
    '--sise: unknown setting "sise", did you mean --size?',
    '--size: size is "0", expected an integer, at least 1, at most 9',
  ]);
});

test("unrelated KELP_ variables are only warnings", () => {
  const config = loadConfig(table, { environment: { KELP_HOME: "/srv", KELP_SIZE: "4" } });
  expect(config.values.size).toBe(4);
  expect(config.warnings).toEqual([expect.stringMatching(/^KELP_HOME: .* ignored$/)]);
});

describe("central changes", () => {
  test("to runtime settings apply immediately", () => {
    const config = loadConfig(table, {});
    expect(config.updateCentral({ size: "5", "down-out-interval": "1h" }).changes).toEqual([
      expect.objectContaining({ name: "down-out-interval", from: "10m", to: "1h", effect: "now" }),
      expect.objectContaining({ name: "size", from: "3", to: "5", effect: "now" }),
    ]);
    expect(config.values).toMatchObject({ size: 5, downOutInterval: 3_600_000 });
    config.updateCentral({ size: "5" });
    expect(config.values.downOutInterval).toBe(600_000);
    config.updateCentral({});
    expect(config.values.size).toBe(3);
  });

  test("to other settings are deferred until a restart", () => {
    const config = loadConfig(table, {});
    expect(config.updateCentral({ queue: "fifo" }).changes).toEqual([
      {
        name: "queue",
        from: "mclock",
        to: "fifo",
        effect: "restart",
        message: expect.stringMatching(/queue.*fifo.*mclock.*restart/),
      },
    ]);
    expect(config.values.queue).toBe("mclock");
    expect(config.updateCentral({ queue: "fifo" }).changes).toEqual([]);
    expect(config.updateCentral({}).changes).toEqual([]);
  });

  test("are reported as overridden if a flag sets the value", () => {
    const config = loadConfig(table, { flags: { size: "4" } });
    expect(config.updateCentral({ size: "5" }).changes).toEqual([
      expect.objectContaining({
        effect: "overridden",
        message: expect.stringContaining("--size"),
      }),
    ]);
    expect(config.values.size).toBe(4);
  });

  test("to the same value are not reported", () => {
    const config = loadConfig(table, {});
    expect(config.updateCentral({ size: "3", queue: "mclock" }).changes).toEqual([]);
  });

  test("distinguish unset from zero", () => {
    const config = loadConfig(table, {});
    expect(config.updateCentral({ limit: "0" }).changes).toHaveLength(1);
    expect(config.values.limit).toBe(0);
    expect(config.updateCentral({}).changes).toHaveLength(1);
    expect(config.values.limit).toBeUndefined();
  });

  test.each([
    ["a value out of range", { limit: "2", size: "10" }],
    ["a bad value beside an unknown name", { limit: "2", size: "ten", sizes: "4" }],
  ])("with %s change nothing", (_what, entries) => {
    const config = loadConfig(table, {});
    config.updateCentral({ limit: "1" });
    const before = config.values;
    expect(() => config.updateCentral(entries)).toThrow(/central configuration, /);
    expect(config.values).toEqual(before);
  });

  test("skip unknown names with a warning", () => {
    const central = { "from-the-future": "1", sizes: "4", limit: "2" };
    const config = loadConfig(table, {});
    const { changes, warnings } = config.updateCentral(central);
    expect(changes).toEqual([expect.objectContaining({ name: "limit", to: "2", effect: "now" })]);
    expect(config.values.limit).toBe(2);
    expect(warnings).toEqual([
      'central configuration, from-the-future: unknown setting "from-the-future"',
      'central configuration, sizes: unknown setting "sizes", did you mean size?',
    ]);
  });

  test("in any sequence give the same result as a fresh start with the last one", async () => {
    const entries = fc.record(
      {
        size: fc.constantFrom("3", "4", "5"),
        limit: fc.constantFrom("0", "1", "2"),
        queue: fc.constantFrom("fifo", "mclock"),
        "from-the-future": fc.constant("1"),
      },
      { requiredKeys: [] },
    );
    const flags = fc.constantFrom({}, { size: "4" }, { queue: "fifo" });
    await fc.assert(
      fc.property(fc.array(entries, { minLength: 1 }), flags, (updates, fixedFlags) => {
        const config = loadConfig(table, { flags: fixedFlags });
        const initialQueue = config.values.queue;
        for (const update of updates) config.updateCentral(update);
        const fresh = loadConfig(table, { flags: fixedFlags });
        fresh.updateCentral(updates.at(-1) ?? {});
        expect(config.values).toEqual({ ...fresh.values, queue: initialQueue });
      }),
    );
  });
});
