/** The cost of TLS: S3 throughput of `kelp up --tls` relative to the same cluster without it. */

import { startLocalKelp } from "../load/local-kelp.ts";
import { measureSides } from "../s3/rounds.ts";
import type { Side } from "../s3/sides.ts";
import { WORKLOADS } from "../s3/workloads.ts";
import { workloadName } from "../s3-load/load-generator.ts";
import { type Bench, summarize } from "../support/bench.ts";

const TOPOLOGY = ["--monitors", "1", "--osds", "3"];
const MIN_RATIO = { small: 0.75, large: 0.6 };
const LARGE_OBJECT_BYTES = 1 << 20;

const PLAINTEXT: Side = {
  title: "plaintext",
  kind: "kelp",
  setUp: "A gateway, a monitor and 3 OSDs.",
  start: () => startLocalKelp(...TOPOLOGY),
};
const TLS: Side = {
  title: "TLS",
  kind: "kelp",
  setUp: "The same, with HTTPS to the gateway and mutual TLS between the daemons.",
  start: () => startLocalKelp(...TOPOLOGY, "--tls"),
};

export const tlsBench: Bench = {
  name: "tls",
  about: "S3 throughput with TLS on every connection, relative to plaintext",
  async run(scale, progress) {
    const names = ["put-4k", "get-4k", "put-4m", "get-4m"] as const;
    const selected = names.map((name) => WORKLOADS[name]);
    const { workloads, failures } = await measureSides([PLAINTEXT, TLS], selected, scale, progress);
    if (failures.length > 0) throw new Error(failures.join("\n"));
    return workloads.flatMap(({ workload, rounds }) => {
      const name = workloadName(workload);
      const ratesOf = (side: Side) => (rounds.get(side) ?? []).map(({ perSecond }) => perSecond);
      const [plain, secure] = [ratesOf(PLAINTEXT), ratesOf(TLS)];
      const ratios = secure.map((rate, round) => rate / (plain[round] ?? Number.NaN));
      const atLeast = workload.size < LARGE_OBJECT_BYTES ? MIN_RATIO.small : MIN_RATIO.large;
      return [
        { what: `${name}, plaintext`, ...summarize(plain), unit: "/s" },
        { what: `${name}, TLS`, ...summarize(secure), unit: "/s" },
        { what: `${name}, TLS vs plaintext`, ...summarize(ratios), unit: "x", atLeast },
      ];
    });
  },
};
