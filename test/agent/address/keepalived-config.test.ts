import { expect, test } from "vitest";
import { planVrrp, type VrrpSettings } from "../../../agent/address/keepalived-config.ts";

const LOCAL = [
  { device: "storage", ip: "10.1.0.2", cidr: "10.1.0.2/16" },
  { device: "lan", ip: "10.0.0.2", cidr: "10.0.0.2/24" },
  { device: "lan", ip: "fd00::2", cidr: "fd00::2/64" },
];
const SETTINGS = {
  address: "10.0.0.100/24",
  source: "10.1.0.2",
  candidates: ["10.1.0.1", "10.1.0.2"],
};
const INVALID = expect.objectContaining({ name: "OperationError" });
const plan = (changes: object) => planVrrp({ ...SETTINGS, ...changes } as VrrpSettings, LOCAL);

test("advertises on the cluster's network, and puts the address on its own subnet", () => {
  const { config } = plan({});
  expect(config).toContain("interface storage\n");
  expect(config).toContain("unicast_peer {\n    10.1.0.1\n  }");
  expect(config).toContain("10.0.0.100/24 dev lan\n");
});

test.each([
  "10.2.0.100/24",
  "10.0.0.100/16",
  "10.0.0.100/32",
  "10.0.0.100",
  "10.0.0.0/24",
  "10.0.0.255/24",
  "10.0.0.2/24",
  "fd00::100/64",
])("refuses the address %s", (address) => {
  expect(() => plan({ address })).toThrow(INVALID);
});

test("S13: a request cannot add a line to the configuration", () => {
  const script = "\n}\nnotify_master script\n";
  const ipv6 = { address: "fd00::100/64", source: "fd00::2", candidates: ["fd00::2"] };
  expect(plan(ipv6).device).toBe("lan");
  for (const changes of [
    { address: `10.0.0.100/24${script}` },
    { address: `10.0.0.100${script}/24` },
    { source: `10.1.0.2${script}` },
    { candidates: ["10.1.0.2", `10.1.0.1${script}`] },
    { candidates: ["10.1.0.2", ["10.1.0.1"]] },
    { ...ipv6, address: `fd00::100%${script}/64` },
    { ...ipv6, candidates: ["fd00::2", "fd00::1%lan"] },
  ])
    expect(() => plan(changes), JSON.stringify(changes)).toThrow(INVALID);
});
