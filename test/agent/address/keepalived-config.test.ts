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
  "10.0.0.100/24,10.1.0.100/16",
  "10.0.0.100/24,10.0.0.255/24",
  "10.0.0.100/24,10.0.0.2/24",
  "10.0.0.100/24,",
])("refuses the address %s", (address) => {
  expect(() => plan({ address })).toThrow(INVALID);
});

test("further addresses and claims leave the first address's instance unchanged", () => {
  const { config } = plan({ address: "10.0.0.100/24,10.0.0.101/24", claim: "10.0.0.101/24" });
  const [before, added] = config.split(plan({}).config);
  expect(before).toBe("");
  expect(added).toContain("10.0.0.101/24 dev lan\n");
  expect(added).not.toContain("nopreempt");
});

test("addresses that hash to the same router ID get different ones", () => {
  const listIds = (address: string) => plan({ address }).config.match(/virtual_router_id \d+/g);
  const colliding = ["10.0.0.13/24", "10.0.0.35/24", "10.0.0.193/24"];
  expect(new Set(colliding.flatMap(listIds)).size).toBe(1);
  expect(new Set(listIds(colliding.join())).size).toBe(colliding.length);
});

test("N13: a request cannot add a line to the configuration", () => {
  const script = "\n}\nnotify_master script\n";
  const ipv6 = { address: "fd00::100/64", source: "fd00::2", candidates: ["fd00::2"] };
  expect(plan(ipv6).device).toBe("lan");
  const ignored = { address: `10.0.0.100/24,10.0.0.101/24${script}`, claim: script };
  expect(plan(ignored).config).not.toContain("script");
  for (const changes of [
    { address: `10.0.0.100/24${script}` },
    { address: `10.0.0.100${script}/24` },
    { address: `10.0.0.100/24,10.0.0.101${script}/24` },
    { ...ipv6, address: "fd00::100/64,fd00::101%lan/64" },
    { source: `10.1.0.2${script}` },
    { candidates: ["10.1.0.2", `10.1.0.1${script}`] },
    { candidates: ["10.1.0.2", ["10.1.0.1"]] },
    { ...ipv6, address: `fd00::100%${script}/64` },
    { ...ipv6, candidates: ["fd00::2", "fd00::1%lan"] },
  ])
    expect(() => plan(changes), JSON.stringify(changes)).toThrow(INVALID);
});
