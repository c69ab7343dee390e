import { describe, expect, test } from "vitest";
import { freePorts } from "../../../cli/local-cluster/free-ports.ts";
import {
  coordinatorOf,
  emptiestHost,
  formatLayout,
  newLayout,
  parseLayout,
  resumed,
  resumeProblem,
  withKilled,
  withOsd,
} from "../../../cli/local-cluster/layout.ts";

const hostsOf = ({ osds }: ReturnType<typeof newLayout>) => osds.map(({ host }) => host);

describe("a new cluster", () => {
  test("has three monitors, an OSD on each of four hosts, and a gateway", () => {
    const layout = newLayout("x", {});
    expect(hostsOf(layout)).toEqual(["h0", "h1", "h2", "h3"]);
    expect(coordinatorOf(layout)).toBe("127.0.0.1:2181,127.0.0.1:2182,127.0.0.1:2183");
    expect(layout.ports).toMatchObject({ "gateway.1": 9000, "gateway.1 admin": 9001 });
  });

  test("spreads OSDs over the hosts that were asked for", () => {
    expect(hostsOf(newLayout("x", { osds: 5, hosts: 2 }))).toEqual(["h0", "h1", "h0", "h1", "h0"]);
    expect(hostsOf(newLayout("x", { osds: 2 }))).toEqual(["h0", "h1"]);
  });

  test("has no two things at one port, and none of its own choice if any is good", () => {
    const ports = Object.values(newLayout("x", { monitors: 5, gateways: 3 }).ports);
    expect(new Set(ports).size).toBe(ports.length);
    expect(new Set(Object.values(newLayout("x", { port: 0 }).ports))).toEqual(new Set([0]));
  });
});

describe("a cluster that is there", () => {
  const layout = { ...newLayout("x", {}), ports: { ...newLayout("x", {}).ports, "mon.1": 7 } };

  test("goes on as it was", () => {
    expect(resumed(layout, {})).toEqual(layout);
    expect(parseLayout(formatLayout(layout))).toEqual(layout);
  });

  test("takes more OSDs, other gateways and another port", () => {
    const grown = resumed(layout, { osds: 5, gateways: 2, port: 8000 });
    expect(grown.osds.at(-1)).toEqual({ id: 4, host: "h0", isKilled: false });
    expect(grown.ports).toMatchObject({ "mon.1": 7, "gateway.1": 8000, "gateway.2": 8002 });
  });

  test.each([
    [{ osds: 3 }, /4 OSDs/],
    [{ monitors: 1 }, /3 monitors/],
    [{ hosts: 2 }, /4 hosts/],
  ])("is refused %o", (wanted, why) => {
    expect(resumeProblem(layout, wanted)).toMatch(why);
  });

  test("can be asked for in the same words", () => {
    expect(resumeProblem(layout, { osds: 4, monitors: 3, hosts: 4, gateways: 1 })).toBeUndefined();
    const wanted = { osds: 2, hosts: 9 };
    expect(resumeProblem(newLayout("x", wanted), wanted)).toBeUndefined();
  });
});

test("an OSD that is added has an id of its own, and remembers that it was killed", () => {
  const one = withOsd(newLayout("x", { osds: 2 }), "h9");
  expect(one.osds.at(-1)).toEqual({ id: 2, host: "h9", isKilled: false });
  expect(withKilled(one, 2, true).osds.map(({ isKilled }) => isKilled)).toEqual([
    false,
    false,
    true,
  ]);
  expect(emptiestHost(withOsd(one, "h0"))).toBe("h1");
});

test("what is no layout, or one of another version, is none", () => {
  for (const text of ["", "{}", "null", '{"format":2}']) expect(parseLayout(text)).toBeUndefined();
});

test("S3 has the port that it is asked for, also where monitors usually are", async () => {
  const { ports } = await freePorts(newLayout("x", { port: 2181 }).ports, async () => true);
  expect(ports).toMatchObject({ "gateway.1": 2181, "gateway.1 admin": 2182, "mon.3": 2183 });
  expect(new Set(Object.values(ports)).size).toBe(Object.values(ports).length);
});
