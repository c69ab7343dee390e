import { expect, test } from "vitest";
import { type PeerSection, peersDocument } from "../../../bench/cluster/peers-document.ts";
import { compareTurns } from "../../../bench/support/comparison.ts";

const GIB = 2 ** 30;
const measured: PeerSection = {
  peer: "Ceph RGW",
  packages: ["radosgw", "ceph-osd"],
  version: "16.2.15",
  setUp: "A gateway before three OSDs.",
  comparisons: [
    compareTurns({ what: "PUT 4 KiB", unit: "/s", turns: [[1_000, 250]] }),
    compareTurns({ what: "PUT 4 KiB, CPU each", unit: "ms", turns: [[2, 1]] }),
  ],
};
const leftOut: PeerSection = {
  peer: "Apache ZooKeeper",
  packages: ["zookeeper"],
  version: undefined,
  setUp: "Three servers.",
  comparisons: [],
};
const text = peersDocument({
  date: "2026-12-24",
  version: "1.2.3",
  machine: { cpu: "AMD EPYC", cores: 2, memoryBytes: 24 * GIB, node: "20.20.2", platform: "linux" },
  sections: [measured, leftOut],
});

test("the document has a table of ratios for each peer", () => {
  expect(text).toContain(`## Ceph RGW

A gateway before three OSDs.

| | Kelp | Ceph RGW | times as good |
|---|--:|--:|--:|
| PUT 4 KiB | 1,000/s | 250/s | **4.00** (4.00–4.00) |
| PUT 4 KiB, CPU each | 2.00 ms | 1.00 ms | **0.500** (0.500–0.500) |
`);
});

test("it says what was not installed", () => {
  expect(text).toContain("## Apache ZooKeeper\n\nNot measured: it was not installed.");
  expect(text).not.toContain("Three servers.");
});

test("it says with what, on what and when it was made", () => {
  expect(text).toContain("apt-get install --no-install-recommends radosgw ceph-osd zookeeper\n");
  expect(text).toContain("| date | 2026-12-24 |");
  expect(text).toContain("| machine | AMD EPYC, 2 cores, 24 GiB, linux, Node 20.20.2 |");
  expect(text).toContain("| Ceph RGW | Debian's radosgw 16.2.15 |");
});
