/** Network probes for `kelp doctor`. Each has a timeout, and returns its failure as a value. */
import { lookup } from "node:dns/promises";
import { once } from "node:events";
import { get, type IncomingMessage } from "node:http";
import { connect } from "node:net";
import { connect as connectTls, rootCertificates } from "node:tls";
import { expiryOf } from "../../cluster/auth/certificate.ts";
import { forEachConcurrently } from "../../cluster/base/concurrency.ts";
import { messageOf } from "../../cluster/base/error.ts";
import { formatDuration } from "../../cluster/base/format.ts";
import { Semaphore } from "../../cluster/base/waiters.ts";
import { type Endpoint, floatingIpOf } from "../../cluster/coordination/endpoint.ts";
import type { DaemonSample } from "../../cluster/message/doctor.ts";
import { readBody } from "../../cluster/net/bounded-fetch.ts";
import { parseAddress } from "../../cluster/net/tcp.ts";
import { withDeadline } from "../../cluster/runtime/real-clock.ts";

export const STEP_TIMEOUT_MS = 5_000;
/** Allows for one retransmitted SYN. */
const PROBE_TIMEOUT_MS = 2_500;
const MAX_CONCURRENT_PROBES = 128;
const MAX_METRICS_BYTES = 4 << 20;

export type Attempt<T> =
  | { readonly value: T; readonly error?: undefined }
  | { readonly value?: undefined; readonly error: string };

/** Waits for `work` until the timeout. The work itself is not cancelled. */
export function attempt<T>(work: Promise<T>, timeoutMs = STEP_TIMEOUT_MS): Promise<Attempt<T>> {
  const outcome = work.then(
    (value) => ({ value }),
    (cause: NodeJS.ErrnoException) => ({ error: messageOf(cause) || `${cause.code}` }),
  );
  const error = `no response within ${formatDuration(timeoutMs)}`;
  return withDeadline(outcome, timeoutMs).then((result) => result ?? { error });
}

/** A probe that has not started within STEP_TIMEOUT_MS is skipped, and its result is undefined. */
async function probeAll<T, R>(items: readonly T[], probe: (item: T) => Promise<R>) {
  const results = items.map((): R | undefined => undefined);
  const deadlineMs = performance.now() + STEP_TIMEOUT_MS;
  const slots = new Semaphore(MAX_CONCURRENT_PROBES);
  await forEachConcurrently(items.entries(), slots, async ([index, item]) => {
    if (performance.now() < deadlineMs) results[index] = await probe(item);
  });
  return results;
}

/** Connects to each address and sends nothing. Returns "open" or an error code for each. */
export function probePorts(addresses: readonly string[]): Promise<(string | undefined)[]> {
  return probeAll(addresses.map(parseAddress), (target) => {
    const socket = connect({ ...target, timeout: PROBE_TIMEOUT_MS });
    return new Promise<string>((resolve) => {
      socket.on("connect", () => resolve("open")).on("timeout", () => resolve("ETIMEDOUT"));
      socket.on("error", ({ code }: NodeJS.ErrnoException) => resolve(`${code}`));
    }).finally(() => socket.destroy());
  });
}

/** A remote wall clock minus the local one, and the largest possible measurement error. */
export interface ClockSample {
  readonly offsetMs: number;
  readonly errorMs: number;
}

/** Call this when the response arrives. `sentMs` is the `performance.now()` of the request. */
export function compareClock(wallMs: number, sentMs: number, resolutionMs = 0): ClockSample {
  const errorMs = (performance.now() - sentMs + resolutionMs) / 2;
  return { offsetMs: wallMs + errorMs - Date.now(), errorMs };
}

export type ScrapedDaemon = DaemonSample & { readonly clock?: ClockSample };

/** Reads each daemon's own view of its limits. /proc hides the servers that run as other users. */
export async function scrapeDaemons(
  targets: readonly { readonly name: string; readonly address: string }[],
): Promise<ScrapedDaemon[]> {
  const results = await probeAll(targets, ({ address }) => attempt(scrape(address)));
  return targets.map(({ name }, index) => {
    const result = results[index];
    return { name, ...result?.value, error: result ? result.error : "no time left" };
  });
}

async function scrape(address: string) {
  const sentMs = performance.now();
  const signal = AbortSignal.timeout(PROBE_TIMEOUT_MS);
  const request = get({ ...parseAddress(address), path: "/metrics", agent: false, signal });
  request.on("error", () => {});
  const [response] = (await once(request, "response")) as [IncomingMessage];
  const clock = compareClock(Date.parse(response.headers.date ?? ""), sentMs, 1_000);
  const lines = (await readBody(response, MAX_METRICS_BYTES)).split("\n");
  const read = (metric: string): number | undefined =>
    Number(
      lines
        .find((line) => line.startsWith(metric))
        ?.split(" ")
        .at(-1),
    ) || undefined;
  const expiry = read("kelp_s3_certificate_expiry_timestamp_seconds");
  return {
    clock,
    openFiles: read("kelp_process_open_fds"),
    maxOpenFiles: read("kelp_process_max_fds"),
    expiresMs: expiry && expiry * 1_000,
  };
}

export type EndpointSample = Awaited<ReturnType<typeof probeEndpoint>>;

/** Resolves the name and connects to it as a client would, so a proxy is checked too. */
export async function probeEndpoint(endpoint: Endpoint, clusterCa: string) {
  const { name, port, proxies } = endpoint;
  const resolve = async (host: string) =>
    (await lookup(host, { all: true })).map(({ address }) => address);
  const [addresses, subdomain] = await Promise.all([
    attempt(resolve(name)),
    attempt(resolve(`kelp-doctor.${name}`)),
  ]);
  const certificate =
    addresses.error === undefined
      ? await attempt(fetchCertificate(name, port, clusterCa))
      : addresses;
  // Behind a proxy, the name resolves to the proxy.
  const expectedIp = proxies.length === 0 ? floatingIpOf(endpoint) : undefined;
  return { name, port, expectedIp, addresses, subdomain, certificate };
}

/** Sends no data, and returns a verification error instead of throwing it. */
async function fetchCertificate(host: string, port: number, clusterCa: string) {
  const ca = [...rootCertificates, clusterCa];
  const socket = connectTls({ host, servername: host, port, ca, rejectUnauthorized: false });
  const { error } = await attempt(
    once(
      socket.on("error", () => {}),
      "secureConnect",
    ),
    PROBE_TIMEOUT_MS,
  );
  const leaf = error === undefined ? socket.getPeerX509Certificate() : undefined;
  socket.destroy();
  if (leaf === undefined) throw new Error(error ?? "the server sent no certificate");
  return {
    coversName: leaf.checkHost(host) !== undefined,
    issuedMs: Date.parse(leaf.validFrom),
    expiresMs: expiryOf(leaf),
    verifyError: socket.authorized ? undefined : `${socket.authorizationError}`,
  };
}
