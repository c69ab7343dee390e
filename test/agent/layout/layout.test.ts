import { describe, expect, test } from "vitest";
import {
  buildDaemon,
  connectStringOf,
  endpointsOf,
  formatZooCfg,
  listDaemons,
  minimumMemory,
  osdMemory,
} from "../../../agent/layout/daemons.ts";
import { type Layout, osdsOf, parseLayout, withDaemon } from "../../../agent/layout/layout.ts";
import { assignPorts } from "../../../agent/layout/preflight.ts";
import {
  findLayoutConflict,
  newLayout,
  updateLayout,
  withOsd,
} from "../../../agent/local/local-layout.ts";
import { emptiestHost } from "../../../cluster/map/osd-hosts.ts";
import { buildConnectString, parseZooCfg } from "../../../monitor/config/zoo-cfg.ts";
import { MIN_OSD_MEMORY } from "../../../osd/config/osd-memory.ts";
import { JOINED_LAYOUT } from "./joined-layout.ts";

const hostsOf = (layout: Layout) => osdsOf(layout).map(({ host }) => host);

describe("a new cluster", () => {
  test("has three monitors, an OSD on each of four hosts, and a gateway", () => {
    const layout = newLayout("x", {});
    expect(hostsOf(layout)).toEqual(["h0", "h1", "h2", "h3"]);
    expect(connectStringOf(layout)).toBe("127.0.0.1:2181,127.0.0.1:2182,127.0.0.1:2183");
    expect(layout.ports).toMatchObject({ "gateway.1": 9000, "gateway.1 admin": 9001 });
  });

  test("spreads OSDs over the requested hosts", () => {
    expect(hostsOf(newLayout("x", { osds: 5, hosts: 2 }))).toEqual(["h0", "h1", "h0", "h1", "h0"]);
    expect(hostsOf(newLayout("x", { osds: 2 }))).toEqual(["h0", "h1"]);
  });

  test("uses distinct ports, or 0 for all with --port 0", () => {
    const ports = Object.values(newLayout("x", { monitors: 5, gateways: 3 }).ports);
    expect(new Set(ports).size).toBe(ports.length);
    expect(new Set(Object.values(newLayout("x", { port: 0 }).ports))).toEqual(new Set([0]));
  });
});

describe("an existing cluster", () => {
  const layout = { ...newLayout("x", {}), ports: { ...newLayout("x", {}).ports, "mon.1": 7 } };

  test("keeps its layout", () => {
    expect(updateLayout(layout, {})).toEqual(layout);
    expect(parseLayout(JSON.stringify(layout))).toEqual({ type: "valid", layout });
  });

  test.each([
    ["nbd", 10_809],
    ["nfs", 2_049],
  ])("gains an %s server, which stays off once disabled and keeps its port", (kind, port) => {
    const name = `${kind}.1`;
    const find = (changed: Layout) => listDaemons(changed, "/d").find((each) => each.name === name);
    const { ports } = newLayout("x", { [kind]: false });
    expect(updateLayout({ ...layout, ports }, {}).ports[name]).toBe(port);
    const off = updateLayout({ ...layout, ports: { ...ports, [name]: 8 } }, { [kind]: false });
    expect(find(updateLayout(off, {}))).toBeUndefined();
    expect(find(updateLayout(off, { [kind]: true, port: 0 }))?.args).toContain("127.0.0.1:8");
  });

  test("accepts more OSDs, more gateways and a new port", () => {
    const grown = updateLayout(layout, { osds: 5, gateways: 2, port: 8000 });
    expect(osdsOf(grown).at(-1)).toMatchObject({ id: 4, host: "h0" });
    expect(grown.ports).toMatchObject({ "mon.1": 7, "gateway.1": 8000, "gateway.2": 8002 });
  });

  test.each([
    [{ osds: 3 }, /4 OSDs/],
    [{ monitors: 1 }, /3 monitors/],
    [{ hosts: 2 }, /4 hosts/],
  ])("rejects %o", (options, why) => {
    expect(findLayoutConflict(layout, options)).toMatch(why);
  });

  test("accepts the options that created it", () => {
    expect(
      findLayoutConflict(layout, { osds: 4, monitors: 3, hosts: 4, gateways: 1 }),
    ).toBeUndefined();
    const options = { osds: 2, hosts: 9 };
    expect(findLayoutConflict(newLayout("x", options), options)).toBeUndefined();
  });
});

test("an added OSD gets the next ID", () => {
  const one = withOsd(newLayout("x", { osds: 2 }), "h9");
  expect(osdsOf(one).at(-1)).toMatchObject({ id: 2, host: "h9" });
  expect(emptiestHost(osdsOf(withOsd(one, "h0")))).toBe("h1");
});

describe("parseLayout", () => {
  const parse = (json: unknown) => parseLayout(JSON.stringify(json));
  const joined = JOINED_LAYOUT;

  test("reads the daemons and ports of a joined host", () => {
    const daemons = listDaemons(joined, "/d");
    expect(daemons.map(({ name }) => name)).toEqual(["mon.2", "osd.1", "gateway.host2"]);
    expect(daemons.map(({ args }) => args)).toEqual([
      ["monitor", "--config", "/d/mon.2/zoo.cfg"],
      expect.arrayContaining(["/mnt/disk1", "--existing", "10.0.0.2:6802", "10.0.0.2:6803"]),
      expect.arrayContaining(["10.0.0.2:443", "--tls", "/d/tls/gateway.host2.pem"]),
    ]);
    expect(parse(joined)).toEqual({ type: "valid", layout: joined });
  });

  test("rejects a missing or mistyped field", () => {
    for (const field of ["format", "cluster", "address", "tls", "daemons", "ports", "member"]) {
      for (const value of [undefined, -1])
        expect(parse({ ...joined, [field]: value }), field).toMatchObject({ type: "invalid" });
    }
  });

  test("rejects a host name that would escape a path or a unit setting", () => {
    for (const name of ["a\nMakeDirectory=yes", "a\n", "a/../../etc"])
      expect(parse({ ...joined, member: { ...joined.member, name } })).toMatchObject({
        type: "invalid",
      });
  });

  test("rejects other text, a newer format and invalid daemons", () => {
    const names = ["mon.2", "mds.1", "nfs.../key", "osd.7"];
    const extended = names.map((name) => ({ ...joined, daemons: [...joined.daemons, { name }] }));
    for (const json of [null, {}, { ...joined, format: 3 }, { ...joined, tls: false }, ...extended])
      expect(parse(json)).toMatchObject({ type: "invalid" });
  });
});

test("the S3 port takes precedence over a monitor's default port", async () => {
  const { ports } = await assignPorts(newLayout("x", { port: 2181 }).ports, async () => true);
  expect(ports).toMatchObject({ "gateway.1": 2181, "gateway.1 admin": 2182, "mon.3": 2183 });
  expect(new Set(Object.values(ports)).size).toBe(Object.values(ports).length);
});

describe("the daemons of a layout", () => {
  const layout = newLayout("x", {});

  test("lists all daemons except killed OSDs", () => {
    const names = listDaemons(withDaemon(layout, { name: "osd.2", isStopped: true }), "/d").map(
      ({ name }) => name,
    );
    expect(names.join(" ")).toBe("mon.1 mon.2 mon.3 osd.0 osd.1 osd.3 gateway.1 nbd.1 nfs.1");
  });

  test.each([
    [{}, "nbd://127.0.0.1:10809"],
    [{ tls: true }, "nbds://127.0.0.1:10809"],
    [{ address: "10.0.0.1" }, "nbds://10.0.0.1:10809"],
  ])("with %j, the block server is at %s", (change, url) => {
    const changed = { ...layout, ...change };
    expect(endpointsOf(changed).nbd).toBe(url);
    expect(buildDaemon({ name: "nbd.1" }, changed, "/d").args.includes("--tls")).toBe(
      url.startsWith("nbds:"),
    );
  });

  test("every daemon uses a four-second session timeout", () => {
    const timeouts = listDaemons(layout, "/d").map(({ args }) => {
      return args[args.indexOf("--session-timeout") + 1];
    });
    expect(timeouts).toEqual(Array(10).fill("4000ms"));
  });

  test("command lines pass the key by path and use only loopback addresses", () => {
    const args = listDaemons(layout, "/d").flatMap((daemon) => daemon.args);
    expect(args).toContain("/d/key");
    const addresses = args.filter((word) => /:\d+$/.test(word)).flatMap((word) => word.split(","));
    expect(addresses.filter((address) => !address.startsWith("127.0.0.1:"))).toEqual([]);
  });

  test("uses per-daemon addresses from the layout", () => {
    const spread = ["mon.1", "osd.2", "gateway.1"].reduce(
      (each, name, index) => withDaemon(each, { name, address: `10.0.0.${index + 1}` }),
      layout,
    );
    const daemons = listDaemons(spread, "/d");
    const argsOf = (name: string) => daemons.find((daemon) => daemon.name === name)?.args;
    expect(argsOf("osd.2")).toContain("10.0.0.2:0");
    expect(argsOf("gateway.1")).toContain("10.0.0.3:9000");
    expect(argsOf("osd.0")).toContain("10.0.0.1:2181,127.0.0.1:2182,127.0.0.1:2183");
    const cfg = parseZooCfg({
      path: "zoo.cfg",
      text: formatZooCfg("mon.1", spread, "/d"),
    });
    expect(cfg.controller).toEqual({ host: "10.0.0.1", port: 6789 });
  });

  test.each([1, 3])("generates a valid zoo.cfg for %i monitors", (monitors) => {
    const cfg = parseZooCfg({
      path: "zoo.cfg",
      text: formatZooCfg("mon.1", newLayout("x", { monitors }), "/d"),
    });
    expect(cfg.warnings).toEqual([]);
    expect(cfg.controller).toEqual({ host: "127.0.0.1", port: 6789 });
    const self = { id: 1, client: { host: "127.0.0.1", port: 2181 } };
    expect(buildConnectString(cfg, self).split(",").length).toBe(monitors);
  });

  const GIB = 2 ** 30;

  test("OSDs share the remaining memory budget, subject to a minimum", () => {
    expect(osdMemory(minimumMemory(layout), layout)).toBe(MIN_OSD_MEMORY);
    const budget = minimumMemory(layout) + 4 * GIB;
    expect(osdMemory(budget, updateLayout(layout, { nbd: false, nfs: false }))).toBe(
      MIN_OSD_MEMORY + GIB,
    );
    expect(osdMemory(budget, layout)).toBe(MIN_OSD_MEMORY + GIB - (32 << 20));
    expect(osdMemory(0, layout)).toBe(MIN_OSD_MEMORY);
  });

  test("passes --memory to OSDs only if a budget is set", () => {
    const countWithMemory = (memory?: number): number =>
      listDaemons(newLayout("x", { memory }), "/d").filter(({ args }) => args.includes("--memory"))
        .length;
    expect([countWithMemory(), countWithMemory(2 * GIB)]).toEqual([0, 4]);
  });
});
