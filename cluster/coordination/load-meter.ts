/** Counts a server's requests by protocol and by consumer, in bounded memory. */
import {
  type BackgroundWork,
  CONSUMER_KINDS,
  type Consumer,
  type ConsumerKind,
  costOf,
  LATENCY_BUCKETS,
  type LoadReport,
  type Protocol,
  toLoadText,
  type Usage,
} from "../message/load.ts";

/** A full table keeps its busier half, so a busy consumer survives any number of one-time clients. */
const MAX_COUNTED = 2_048;
const MAX_REPORTED = 20;

/** Names are set only once they have been verified, so that a client cannot invent them. */
export type LoadSource = { protocol: Protocol } & {
  [Kind in Exclude<ConsumerKind, "background">]?: string | undefined;
};

export class LoadMeter {
  readonly #protocols;
  readonly #consumers = Object.fromEntries(
    CONSUMER_KINDS.map((kind) => [kind, new Map()]),
  ) as Record<ConsumerKind, Map<string, Usage>>;

  /** The protocols are reported even without requests, which distinguishes idle from unknown. */
  constructor(...protocols: readonly Protocol[]) {
    this.#protocols = new Map(protocols.map((name) => [name, createProtocolLoad(name)]));
  }

  recordRequest(source: LoadSource, bytes: number, latencyMs: number, hasFailed: boolean): void {
    const load = this.#charge(source, 1, bytes);
    const bucket = Math.min(LATENCY_BUCKETS - 1, 32 - Math.clz32(4 * latencyMs));
    load.latencies[bucket] = (load.latencies[bucket] ?? 0) + 1;
    if (hasFailed) load.errors += 1;
  }

  /** Counts a long transfer while it is in progress. */
  recordBytes(source: LoadSource, bytes: number): void {
    this.#charge(source, 0, bytes);
  }

  recordBackground(work: BackgroundWork, requests: number, bytes: number): void {
    count(this.#consumers.background, work, requests, bytes);
  }

  /** Returns the load since the previous call. */
  take(): LoadReport {
    const protocols = [...this.#protocols.values()];
    for (const { name } of protocols) this.#protocols.set(name, createProtocolLoad(name));
    const consumers: Consumer[] = [];
    for (const kind of CONSUMER_KINDS) {
      const table = this.#consumers[kind];
      for (const [name, usage] of sortByCost(table).slice(0, MAX_REPORTED))
        consumers.push({ kind, name: toLoadText(name), ...usage });
      table.clear();
    }
    return { protocols, consumers };
  }

  #charge(source: LoadSource, requests: number, bytes: number) {
    const { user, client, bucket, volume, fs } = this.#consumers;
    count(user, source.user, requests, bytes);
    count(client, source.client, requests, bytes);
    count(bucket, source.bucket, requests, bytes);
    count(volume, source.volume, requests, bytes);
    count(fs, source.fs, requests, bytes);
    let load = this.#protocols.get(source.protocol);
    if (load === undefined) {
      load = createProtocolLoad(source.protocol);
      this.#protocols.set(source.protocol, load);
    }
    load.requests += requests;
    load.bytes += bytes;
    return load;
  }
}

function createProtocolLoad(name: Protocol) {
  const latencies = Array<number>(LATENCY_BUCKETS).fill(0);
  return { name, requests: 0, bytes: 0, errors: 0, latencies };
}

function count(
  table: Map<string, Usage>,
  name: string | undefined,
  requests: number,
  bytes: number,
): void {
  if (name === undefined) return;
  const usage = table.get(name);
  if (usage !== undefined) {
    usage.requests += requests;
    usage.bytes += bytes;
    return;
  }
  if (table.size >= MAX_COUNTED)
    for (const [idle] of sortByCost(table).slice(MAX_COUNTED / 2)) table.delete(idle);
  table.set(name, { requests, bytes });
}

function sortByCost(table: ReadonlyMap<string, Usage>) {
  return [...table].sort((left, right) => costOf(right[1]) - costOf(left[1]));
}
