/** Reports Kelp's rates, for each blob store, next to those of Ceph. */
import type { ConnectionInfo } from "../../agent/local/local-cluster.ts";
import { assertDefined } from "../../cluster/base/assert.ts";
import { type Measurement, summarize } from "../support/bench.ts";
import { type LocalKelp, withLocalKelp } from "./local-kelp.ts";

export interface Comparison {
  readonly title: string;
  /** Minimum ratio to Ceph, for each blob store that has a target. */
  readonly targets: Readonly<Record<string, number>>;
}

/** Starts the same daemons as `CephCluster` does. */
export async function startKelp(kelp: LocalKelp, blobStore: string): Promise<ConnectionInfo> {
  const layout = ["--monitors=1", "--osds=3", "--hosts=3", `--blob-store=${blobStore}`];
  return JSON.parse(await kelp.run("up", "--detach", "--json", "--port=0", ...layout));
}

/** Runs `body` with one cluster per blob store. */
export async function withKelpPerStore<Server, T>(
  [store, ...remaining]: readonly string[],
  prepare: (kelp: LocalKelp, info: ConnectionInfo) => Promise<Server>,
  body: (servers: ReadonlyMap<string, Server>) => Promise<T>,
): Promise<T> {
  if (store === undefined) return await body(new Map());
  return await withLocalKelp(async (kelp) => {
    const server = await prepare(kelp, await startKelp(kelp, store));
    return await withKelpPerStore(remaining, prepare, (others) =>
      body(new Map([[store, server], ...others])),
    );
  });
}

/** `rates` has the rounds of each store, followed by those of `peer` if it was measured. */
export function compareRates(
  { title, targets }: Comparison,
  stores: readonly string[],
  peer: string,
  rates: readonly (readonly number[])[],
): Measurement[] {
  const peerRates = rates[stores.length];
  const measurements: Measurement[] = [];
  for (const [position, store] of stores.entries()) {
    const own = assertDefined(rates[position], store);
    measurements.push({ what: `${title}, Kelp ${store}`, ...summarize(own), unit: "/s" });
    if (peerRates === undefined) continue;
    const atLeast = targets[store];
    const ratio = ratioOf(`${title}, Kelp ${store} vs ${peer}`, own, peerRates);
    measurements.push({ ...ratio, ...(atLeast && { atLeast }) });
  }
  if (peerRates !== undefined)
    measurements.push({ what: `${title}, ${peer}`, ...summarize(peerRates), unit: "/s" });
  return measurements;
}

export function ratioOf(
  what: string,
  rates: readonly number[],
  others: readonly number[],
): Measurement {
  const ratios = rates.map((rate, round) => rate / (others[round] ?? Number.NaN));
  return { what, ...summarize(ratios), unit: "x" };
}
