import { expect, test } from "vitest";
import { countGatewayProcesses, readCgroupLimits } from "../../../agent/layout/gateway-size.ts";
import { newLayout } from "../../../agent/local/local-layout.ts";

const GIB = 2 ** 30;
const UNLIMITED = { cores: Infinity, bytes: Infinity };

test.each([
  { cores: 2, gib: 64, osds: 0, expected: 1 },
  { cores: 4, gib: 16, osds: 2, expected: 2 },
  { cores: 8, gib: 32, osds: 4, expected: 5 },
  { cores: 8, gib: 4, osds: 4, expected: 1 },
  { cores: 8, gib: 32, osds: 24, expected: 1 },
  { cores: 64, gib: 256, osds: 12, expected: 8 },
  { cores: 64, gib: 256, osds: 2, limits: { cores: 4 }, expected: 2 },
  // A pod has no layout.
  { cores: 2, gib: 64, expected: 1 },
  { cores: 16, gib: 64, expected: 4 },
  { cores: 16, gib: 64, limits: { cores: 6.5 }, expected: 6 },
  { cores: 16, gib: 64, limits: { bytes: GIB }, expected: 2 },
])("sizes a gateway for %j", ({ cores, gib, osds, limits, expected }) => {
  const others = { monitors: 1, gateways: 1, nbd: true, nfs: true };
  const layout = osds === undefined ? undefined : newLayout("one", { ...others, osds });
  const host = { cores, bytes: gib * GIB };
  expect(countGatewayProcesses(layout, { ...UNLIMITED, ...limits }, host)).toBe(expected);
});

test("reads the lowest limits of both cgroup versions", () => {
  const limitsOf = (files: Record<string, string>) =>
    readCgroupLimits((path) => files[path.replace("/sys/fs/cgroup/", "")] ?? "");
  const v2 = {
    "/proc/self/cgroup": "0::/slice/unit\n",
    "slice/cpu.max": "250000 100000\n",
    "slice/unit/cpu.max": "max 100000\n",
    "memory.max": "8192\n",
    "slice/unit/memory.max": "4096\n",
  };
  const v1 = {
    "cpu/cpu.cfs_quota_us": "300000\n",
    "cpu/cpu.cfs_period_us": "100000\n",
    "memory/memory.limit_in_bytes": "9223372036854771712\n",
  };
  expect(limitsOf(v2)).toEqual({ cores: 2.5, bytes: 4_096 });
  expect(limitsOf(v1)).toEqual({ cores: 3, bytes: Infinity });
  expect(limitsOf({})).toEqual(UNLIMITED);
});
