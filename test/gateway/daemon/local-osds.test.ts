import { expect, test } from "vitest";
import { matchLocalOsds } from "../../../gateway/daemon/local-osds.ts";

test.each([
  ["node-a", "203.0.113.7:6800", true],
  ["node-b", "203.0.113.7:6800", false],
  ["h1", "127.0.0.2:6800", true],
  ["h1", "[::1]:6800", true],
  ["h1", "malformed", false],
])("an OSD of %s at %s is local to node-a: %s", (host, address, isLocal) => {
  expect(matchLocalOsds("pod", { KELP_CRUSH_HOST: "node-a" })({ host, address })).toBe(isLocal);
  expect(matchLocalOsds("node-a", {})({ host, address })).toBe(isLocal);
});
