/** Network probes for `kelp doctor`. Each has a timeout, and returns its failure as a value. */
import { lookup } from "node:dns/promises";
import { once } from "node:events";
import { connect } from "node:net";
import { connect as connectTls, rootCertificates } from "node:tls";
import { type Clock, withDeadline } from "../../cluster/base/clock.ts";
import { forEachConcurrently } from "../../cluster/base/concurrency.ts";
import { messageOf } from "../../cluster/base/error.ts";
import { formatDuration } from "../../cluster/base/format.ts";
import { Semaphore } from "../../cluster/base/waiters.ts";
import { addressesOf, type Endpoint, ipOf } from "../../cluster/coordination/endpoint.ts";
import { parseAddress } from "../../cluster/net/address.ts";
import { realClock } from "../../cluster/runtime/real-clock.ts";

export const STEP_TIMEOUT_MS = 5_000;
/** Allows for one retransmitted SYN. */
const PROBE_TIMEOUT_MS = 2_500;
const MAX_CONCURRENT_PROBES = 128;

/** The value of a probe, or the text of its error. */
export type Attempt<T> =
  | { readonly value: T; readonly error?: undefined }
  | { readonly value?: undefined; readonly error: string };

/** Waits for `work` until the timeout. The work itself is not cancelled. */
export function attempt<T>(
  clock: Clock,
  work: Promise<T>,
  timeoutMs = STEP_TIMEOUT_MS,
): Promise<Attempt<T>> {
  const outcome = work.then(
    (value) => ({ value }),
    (cause: NodeJS.ErrnoException) => ({ error: messageOf(cause) || `${cause.code}` }),
  );
  const error = `no response within ${formatDuration(timeoutMs)}`;
  return withDeadline(outcome, timeoutMs, clock).then((result) => result ?? { error });
}

/**
 * Connects to each address and sends nothing. Returns "open" or an error code for each, or undefined
 * if its probe could not start within STEP_TIMEOUT_MS.
 */
export async function probePorts(addresses: readonly string[]): Promise<(string | undefined)[]> {
  const outcomes = addresses.map((): string | undefined => undefined);
  const deadlineMs = performance.now() + STEP_TIMEOUT_MS;
  const slots = new Semaphore(MAX_CONCURRENT_PROBES);
  await forEachConcurrently(addresses.entries(), slots, async ([index, address]) => {
    if (performance.now() > deadlineMs) return;
    const socket = connect({ ...parseAddress(address), timeout: PROBE_TIMEOUT_MS });
    outcomes[index] = await new Promise<string>((resolve) => {
      socket.on("connect", () => resolve("open")).on("timeout", () => resolve("ETIMEDOUT"));
      socket.on("error", ({ code }: NodeJS.ErrnoException) => resolve(`${code}`));
    });
    socket.destroy();
  });
  return outcomes;
}

export type EndpointSample = Awaited<ReturnType<typeof probeEndpoint>>;

/** Resolves the name and connects to it as a client would, so a proxy is checked too. */
export async function probeEndpoint(endpoint: Endpoint, clusterCa: string) {
  const { name, port, proxies } = endpoint;
  const resolve = async (host: string) =>
    (await lookup(host, { all: true })).map(({ address }) => address);
  const [addresses, subdomain] = await Promise.all([
    attempt(realClock, resolve(name)),
    // Any subdomain will do: this tests the wildcard record that bucket host names need.
    attempt(realClock, resolve(`kelp-doctor.${name}`)),
  ]);
  const verification =
    addresses.error === undefined ? await verifyCertificate(name, port, clusterCa) : addresses;
  // Behind a proxy, the name resolves to the proxy.
  const expectedIps = proxies.length === 0 ? addressesOf(endpoint).map(ipOf) : [];
  return { name, port, expectedIps, addresses, subdomain, verification };
}

/** Sends no data. The result's value is "valid", or the code of the verification error. */
function verifyCertificate(host: string, port: number, clusterCa: string) {
  const ca = [...rootCertificates, clusterCa];
  // Let the handshake finish even with a bad certificate, so that `verdict` can report the reason.
  const socket = connectTls({ host, servername: host, port, ca, rejectUnauthorized: false });
  socket.on("error", () => {});
  const verdict = () => (socket.authorized ? "valid" : `${socket.authorizationError}`);
  return attempt(realClock, once(socket, "secureConnect").then(verdict)).finally(() =>
    socket.destroy(),
  );
}
