/**
 * The cluster's endpoint: the name, floating address and certificates that clients use.
 *
 * It is one znode, so every change is atomic. Every credential may read it, and its private keys
 * are encrypted for the gateways and the holders of the cluster key (invariant S12).
 */
import { configError, isClusterError } from "../base/error.ts";
import type { Log } from "../base/log.ts";
import { Latch } from "../base/waiters.ts";
import {
  bytes,
  encode,
  list,
  optional,
  record,
  str,
  type TypeOf,
  tryDecode,
  u32,
} from "../wire/codec.ts";
import { extendedRecord } from "../wire/versioned.ts";
import type { ZooKeeperClient } from "../zookeeper/client/client.ts";
import { Reconciler } from "../zookeeper/recipe/reconciler.ts";
import { ignoreError } from "../zookeeper/recipe/retry.ts";
import { readNode, updateNode } from "../zookeeper/recipe/update-node.ts";
import { ENDPOINT_PATH } from "./paths.ts";

export const MAX_PROXIES = 32;
export const MAX_ADDRESSES = 16;
const DAMAGED = `${ENDPOINT_PATH} is damaged; run kelp endpoint rm, and set the endpoint again`;

/** A PEM certificate chain and its encrypted private key. */
const sealedCertificate = record({ chain: str, sealedKey: bytes });
export type SealedCertificate = TypeOf<typeof sealedCertificate>;

const certificateFiles = record({ host: str, certFile: str, keyFile: str });

export const endpointRecord = extendedRecord(
  {
    /** A lowercase DNS name. */
    name: str,
    /** The first floating address, as IP/PREFIX. NFS is served only on this one. */
    address: optional(str),
    /** The port in the S3 URL. */
    port: u32,
    /** An origin. If undefined, each dashboard has only its own URL. */
    dashboardUrl: optional(str),
    /** CIDR ranges of trusted reverse proxies, which may also use plain HTTP. */
    proxies: list(str, { max: MAX_PROXIES }),
    /** Issued by the cluster's CA for the name, its subdomains and the addresses. */
    clusterCertificate: sealedCertificate,
    /** Takes precedence for the names that it covers. */
    operatorCertificate: optional(sealedCertificate),
    /** Where an agent looks for renewals of the operator's certificate. */
    certificateFiles: optional(certificateFiles),
  },
  { extraAddresses: optional(list(str, { max: MAX_ADDRESSES - 1 })) },
);
export type Endpoint = TypeOf<typeof endpointRecord>;

export type FloatingAddresses = Pick<Endpoint, "address" | "extraAddresses">;

/** Returns all floating addresses, as IP/PREFIX. */
export function addressesOf({ address, extraAddresses = [] }: FloatingAddresses = {}): string[] {
  return address === undefined ? [] : [address, ...extraAddresses];
}

export function ipOf(address: string): string {
  return address.split("/", 1).join();
}

export function s3UrlOf({ name, port }: Pick<Endpoint, "name" | "port">): string {
  return port === 443 ? `https://${name}` : `https://${name}:${port}`;
}

/** How clients reach S3. `caFile` is undefined if they need no additional CA. */
export interface AdvertisedUrl {
  readonly origin: string;
  readonly caFile: string | undefined;
}

export function advertiseUrl(direct: AdvertisedUrl, endpoint: Endpoint | undefined): AdvertisedUrl {
  if (endpoint === undefined) return direct;
  const origin = s3UrlOf(endpoint);
  if (endpoint.operatorCertificate || endpoint.proxies.length > 0)
    return { origin, caFile: undefined };
  // A local cluster without --tls has no CA file.
  return direct.caFile === undefined ? direct : { ...direct, origin };
}

/** Returns undefined if no endpoint is set. Throws CONFIG_INVALID if the record is damaged. */
export async function readEndpoint(client: ZooKeeperClient): Promise<Endpoint | undefined> {
  return decodeEndpoint((await readNode(client, ENDPOINT_PATH))?.data);
}

/** For callers that can fall back to the hosts' own addresses. Health reports a damaged record. */
export function tryReadEndpoint(client: ZooKeeperClient): Promise<Endpoint | undefined> {
  return readEndpoint(client).catch((error: unknown) => {
    if (!isClusterError(error, "CONFIG_INVALID")) throw error;
    return undefined;
  });
}

function decodeEndpoint(data: Uint8Array | undefined): Endpoint | undefined {
  const endpoint = data && tryDecode(endpointRecord, data);
  if (data !== undefined && endpoint === undefined) throw configError(DAMAGED);
  return endpoint;
}

/**
 * Stores the result of `change`, unless that is undefined or its argument. `change` runs again
 * after a concurrent or unconfirmed write.
 */
export async function updateEndpoint<T extends Endpoint | undefined>(
  client: ZooKeeperClient,
  change: (current: Endpoint | undefined) => T | Promise<T>,
): Promise<T> {
  let next: T | undefined;
  await updateNode(client, ENDPOINT_PATH, async (data) => {
    const current = decodeEndpoint(data);
    next = await change(current);
    return next === undefined || next === current ? undefined : encode(endpointRecord, next);
  });
  return next as T;
}

export interface EndpointWatchOptions {
  readonly client: ZooKeeperClient;
  readonly log: Log;
  /** Called after the first read and after each change, but not for a damaged record. */
  readonly onChange?: (endpoint: Endpoint | undefined) => void;
  readonly onFailure: (error: unknown) => void;
}

export class EndpointWatch {
  readonly #options: EndpointWatchOptions;
  readonly #reconciler: Reconciler;
  readonly #firstRead = new Latch();
  /** Resolves after the first read, even if the record is damaged. */
  readonly loaded = this.#firstRead.released;
  #current: Endpoint | undefined;
  #zxid: number | undefined;

  constructor(options: EndpointWatchOptions) {
    const { client, onFailure } = options;
    this.#options = options;
    this.#reconciler = new Reconciler({ client, onFailure, reconcile: () => this.#read() });
  }

  /** The last readable record. May be stale while disconnected. */
  get current(): Endpoint | undefined {
    return this.#current;
  }

  stop(): void {
    this.#reconciler.stop();
  }

  async #read(): Promise<void> {
    const { client, log, onChange } = this.#options;
    const exists = await client.exists(ENDPOINT_PATH, { watch: this.#reconciler.trigger });
    const node = exists && (await ignoreError("NONODE", client.getData(ENDPOINT_PATH)));
    const zxid = node?.stat.mzxid ?? 0;
    if (zxid === this.#zxid || this.#reconciler.isStopped) return;
    this.#zxid = zxid;
    const endpoint = node && tryDecode(endpointRecord, node.data);
    if (node !== undefined && endpoint === undefined) log.warn(DAMAGED);
    else {
      this.#current = endpoint;
      onChange?.(endpoint);
    }
    this.#firstRead.release();
  }
}
