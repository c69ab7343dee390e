import { SaxesParser } from "saxes";
import { describe, expect, test } from "vitest";
import { pingFrame } from "../../../bench/load/frames.ts";
import { CONNECTION_LOSS, LoadSession } from "../../../bench/load/load-session.ts";
import { countRemappedBytes } from "../../../bench/load/local-kelp.ts";
import { terminalSvg } from "../../../bench/load/terminal-svg.ts";

describe("countRemappedBytes", () => {
  test("counts replicas that are new to an OSD and ignores reordering", () => {
    const before = [
      { pg: "1.0", up: [0, 1, 2], bytes: 10 },
      { pg: "1.1", up: [0, 1, 2], bytes: 100 },
      { pg: "1.2", up: [0, 1, 2], bytes: 1_000 },
    ];
    const after = [
      { pg: "1.0", up: [2, 0, 1], bytes: 10 },
      { pg: "1.1", up: [4, 1, 2], bytes: 101 },
      { pg: "1.2", up: [4, 3, 0], bytes: 1_000 },
    ];
    expect(countRemappedBytes(before, after)).toBe(2_101);
  });
});

test("a request sent without a connection fails immediately", async () => {
  const session = new LoadSession({ servers: [], first: 0, timeoutMs: 1_000 });
  const error = await new Promise((resolve) => session.send(pingFrame(), resolve));
  expect(error).toBe(CONNECTION_LOSS);
});

describe("terminalSvg", () => {
  const OPTIONS = { columns: 20, rows: 2, screenMs: 500, title: "A & B" };

  test("animates the screens in colour and clips them to the terminal size", () => {
    const svg = terminalSvg(
      [["\x1b[32mgood\x1b[0m  1 < 2\n", "second\n", "too much\n"], ["\x1b[1m\x1b[31mbad\x1b[0m\n"]],
      OPTIONS,
    );
    expect(svg).toContain('class="c32">good</tspan>');
    expect(svg).toContain(">  1 &lt; 2</tspan>");
    expect(svg).toContain('class="c1 c31">bad</tspan>');
    expect(svg).not.toContain("too much");
    expect(svg).toContain("animation:s 1000ms");
    expect([...svg.matchAll(/animation-delay:(\d+)ms/g)].map(([, ms]) => ms)).toEqual(["0", "500"]);
    expect(() => new SaxesParser().write(svg).close()).not.toThrow();
  });
});
