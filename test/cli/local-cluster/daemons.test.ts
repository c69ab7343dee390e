import { expect, test } from "vitest";
import { daemonsOf, zooCfg } from "../../../cli/local-cluster/daemons.ts";
import { newLayout, withKilled } from "../../../cli/local-cluster/layout.ts";
import { coordinatorOf, parseZooCfg } from "../../../monitor/config/zoo-cfg.ts";

const layout = newLayout("x", {});

test("all daemons run, but for those that were killed", () => {
  const names = daemonsOf(withKilled(layout, 2, true), "/d").map(({ name }) => name);
  expect(names).toEqual(["mon.1", "mon.2", "mon.3", "osd.0", "osd.1", "osd.3", "gateway.1"]);
});

test("a daemon that is gone is missed after four seconds", () => {
  const timeouts = daemonsOf(layout, "/d").map(({ words }) => {
    return words[words.indexOf("--session-timeout") + 1];
  });
  expect(timeouts).toEqual(Array(8).fill("4000ms"));
});

test("no word of a daemon is a secret, and each address is of this machine alone", () => {
  const words = daemonsOf(layout, "/d").flatMap((daemon) => daemon.words);
  expect(words).toContain("/d/key");
  const addresses = words.filter((word) => /:\d+$/.test(word)).flatMap((word) => word.split(","));
  expect(addresses.filter((address) => !address.startsWith("127.0.0.1:"))).toEqual([]);
});

test("daemons that have addresses of their own are there, and found there", () => {
  const addresses = { "mon.1": "10.0.0.1", "osd.2": "10.0.0.2", "gateway.1": "10.0.0.3" };
  const daemons = daemonsOf({ ...layout, addresses }, "/d");
  const wordsOf = (name: string) => daemons.find((daemon) => daemon.name === name)?.words;
  expect(wordsOf("osd.2")).toContain("10.0.0.2:0");
  expect(wordsOf("gateway.1")).toContain("10.0.0.3:9000");
  expect(wordsOf("osd.0")).toContain("10.0.0.1:2181,127.0.0.1:2182,127.0.0.1:2183");
  const cfg = parseZooCfg({ path: "zoo.cfg", text: zooCfg(1, { ...layout, addresses }, "/d") });
  expect(cfg.controller).toEqual({ host: "10.0.0.1", port: 6789 });
});

test.each([1, 3])("monitors take their zoo.cfg, of %i", (monitors) => {
  const cfg = parseZooCfg({ path: "zoo.cfg", text: zooCfg(1, newLayout("x", { monitors }), "/d") });
  expect(cfg.remarks).toEqual([]);
  expect(cfg.controller).toEqual({ host: "127.0.0.1", port: 6789 });
  const self = { id: 1, client: { host: "127.0.0.1", port: 2181 } };
  expect(coordinatorOf(cfg, self).split(",").length).toBe(monitors);
});
