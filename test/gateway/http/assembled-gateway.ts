/** Assembles a gateway over any cluster client, and S3 clients that call it without a socket. */
import { randomBytes } from "node:crypto";
import { Readable } from "node:stream";
import type { ReportDamage } from "../../../client/damage.ts";
import { Keyring } from "../../../cluster/auth/keyring.ts";
import { TextSeal } from "../../../cluster/auth/text-seal.ts";
import type { Clock } from "../../../cluster/base/clock.ts";
import type { PoolId } from "../../../cluster/base/ids.ts";
import type { Log } from "../../../cluster/base/log.ts";
import { createPrng, randomBytes as seededBytes } from "../../../cluster/base/prng.ts";
import { Secret } from "../../../cluster/config/config-value.ts";
import { ALL_FEATURES } from "../../../cluster/map/features.ts";
import { respond } from "../../../gateway/http/respond.ts";
import { Notifier, type NotifierOptions } from "../../../gateway/jobs/notifier.ts";
import { Issuers } from "../../../gateway/oidc/issuers.ts";
import { RemoteStore } from "../../../gateway/remotes/remote-store.ts";
import { Authenticator } from "../../../gateway/s3/auth/authenticator.ts";
import { Signers } from "../../../gateway/s3/auth/signers.ts";
import type { S3Response } from "../../../gateway/s3/handlers/call.ts";
import type { Gateway } from "../../../gateway/s3/handlers/gateway.ts";
import {
  ObjectService,
  type ObjectServiceOptions,
} from "../../../gateway/service/object-service.ts";
import { Buckets } from "../../../gateway/store/buckets.ts";
import type { CallSender } from "../../../gateway/store/call-batcher.ts";
import type { CollectorOptions } from "../../../gateway/store/collector.ts";
import { KeyStore } from "../../../gateway/store/key-store.ts";
import type { DataClient, IndexPool } from "../../../gateway/store/operation.ts";
import { Quotas } from "../../../gateway/store/quotas.ts";
import { ReadTracker } from "../../../gateway/store/read-tracker.ts";
import { createWaker } from "../../../gateway/store/replication-status.ts";
import { Reservations } from "../../../gateway/store/reservations.ts";
import type { RootMarker } from "../../../gateway/store/roots.ts";
import {
  createSwiftServices,
  type SwiftGateway,
  type SwiftOptions,
} from "../../../gateway/swift/gateway.ts";
import { MIN_TRANSFER_BYTES, UNLIMITED_TICKET } from "../../../gateway/ticket.ts";
import { newUser } from "../../../gateway/users/user.ts";
import { UserIndex } from "../../../gateway/users/user-directory.ts";
import { WebhookStore } from "../../../gateway/webhooks/webhook-store.ts";
import { type RawResponse, S3Caller, type Send } from "../s3/handlers/s3-caller.ts";
import { createMemoryMarker, FakeClient } from "../store/fake-cluster.ts";

export const KEYRING = new Keyring(Buffer.alloc(32, "secret"));
const HOST = "s3.test";
export const WEBSITE_DOMAIN = "website.test";
export const REQUEST_IDS = {
  ids: { requestId: "request", hostId: "host" },
  // With little spare memory, a test needs no body of several stripes to cover streamed uploads.
  ticket: { ...UNLIMITED_TICKET, spareBytes: MIN_TRANSFER_BYTES },
};
export const DAY_MS = 86_400_000;

export interface AssemblyOptions<Client extends CollectorOptions["client"] & DataClient> {
  readonly client: Client;
  readonly clock: Clock;
  readonly log: Log;
  readonly pools: { readonly index: PoolId; readonly data: PoolId };
  /** The gateway's name. It must be unique, and all gateways' names must have the same length. */
  readonly name: string;
  readonly users: UserIndex;
  /** Receives the bucket notifications. By default, every delivery fails. */
  readonly post?: NotifierOptions["sender"]["post"];
  /** The storage classes that the operator has defined. */
  readonly classPools?: ReadonlyMap<string, PoolId>;
  readonly marker?: RootMarker;
  /** By default, damage is logged as an error. */
  readonly reportDamage?: ReportDamage;
  readonly keystone?: SwiftOptions["keystone"];
  readonly readDefaultHistory?: () => Promise<number>;
  readonly maxRetentionMs?: () => number;
  readonly reservedIds?: number;
  /** For a model that must inspect the index after every single call. */
  readonly isUnbatched?: boolean;
}

export function sendSingly({ client, pool }: Pick<IndexPool, "client" | "pool">): CallSender {
  return { call: async (object, step) => await client.operate({ pool, object }, [step]) };
}

/** Small enough for tests to use up reservations. */
export const RESERVED_IDS = 8;

/** A gateway that also exposes the components behind its object service. */
export type AssembledGateway<Client> = SwiftGateway &
  ObjectServiceOptions & { readonly client: Client; readonly notifier: Notifier };

export function assembleGateway<Client extends CollectorOptions["client"] & DataClient>({
  client,
  clock,
  log,
  pools,
  name,
  users,
  post = () => Promise.reject(new Error("no receiver")),
  classPools,
  keystone,
  reservedIds = RESERVED_IDS,
  isUnbatched,
  readDefaultHistory = async () => 0,
  maxRetentionMs = () => Infinity,
  marker = createMemoryMarker(),
  reportDamage = (subject, error) => log.error(`${subject.name} is damaged`, { error }),
}: AssemblyOptions<Client>): AssembledGateway<Client> {
  let count = 0;
  const newId = () => `${name}.${(count++).toString(36).padStart(8, "0")}`;
  const prng = createPrng(1);
  const index = { client, pool: pools.index, marker, reportDamage };
  const webhooks = new WebhookStore(index, [new Uint8Array(32)], (size) => seededBytes(prng, size));
  const sender = { post, close: () => {} };
  const notifier = new Notifier({
    webhooks,
    sender,
    region: "us-east-1",
    clock,
    log,
    observe: () => {},
  });
  const onPending = createWaker(index, clock, name);
  const buckets = new Buckets({
    ...index,
    lister: client,
    clock,
    newId,
    features: () => (client instanceof FakeClient ? client.features : ALL_FEATURES),
    sender: isUnbatched ? sendSingly(index) : undefined,
    readDefaultHistory,
    delivery: notifier,
    onPending,
  });
  const parts = {
    buckets,
    quotas: new Quotas(buckets, clock),
    stripes: { client, pool: pools.data },
    reservations: new Reservations({ ...index, clock, log, newId, batchSize: reservedIds }),
    maxRetentionMs,
    findClassPool: (storageClass: string) => classPools?.get(storageClass),
    reportDamage,
    keys: new KeyStore({ ...index, clock, keyring: KEYRING, randomBytes }),
    readers: new ReadTracker({ client, clock, pool: pools.index, name, log }),
    users,
    clock,
    log,
    newId,
  };
  const signers = new Signers({ users, clock, secrets: [new Uint8Array(32)], randomBytes });
  return {
    ...parts,
    client,
    objects: new ObjectService(parts),
    swift: createSwiftServices(parts, {
      index,
      secrets: [KEYRING.clusterKey],
      seal: new TextSeal([KEYRING.clusterKey], { randomBytes }),
      keystone,
      isEnabled: () => true,
    }),
    webhooks,
    remotes: new RemoteStore(index, [new Uint8Array(32)], (size) => seededBytes(prng, size)),
    notifier,
    randomBytes,
    authenticator: new Authenticator({ findKey: signers.find.bind(signers) }),
    signers,
    issuers: new Issuers({ clock, log, readProviders: async () => [] }),
    region: "us-east-1",
    health: { isReady: () => true, checkStorage: async () => "writable" },
    domains: [HOST],
    websiteDomain: () => WEBSITE_DOMAIN,
    publicUrls: [],
    dayMs: DAY_MS,
    observe: () => {},
  };
}

/** Creates users from a map of name to tenant. Access key and secret key equal the name. */
export function createUserIndex(tenants: Readonly<Record<string, string>>): UserIndex {
  const users = new UserIndex();
  for (const [name, tenant] of Object.entries(tenants)) {
    const key = { accessKey: name, secretKey: new Secret(name), createdMs: 0 };
    users.update(new Map([[name, newUser({ name, tenant, keys: [key], createdMs: 0 })]]));
  }
  return users;
}

/** Returns a client for the named user. With an empty name, requests are unsigned. */
export function callerTo(
  gateway: SwiftGateway,
  name: string,
  ticket = REQUEST_IDS.ticket,
): S3Caller {
  return createCaller(gateway, name, async (request, bytes) => {
    const body = Readable.from(bytes.byteLength === 0 ? [] : [bytes], { objectMode: false });
    return await bufferResponse(await respond(gateway, { ...REQUEST_IDS, ticket, request, body }));
  });
}

/**
 * Returns a client that delays each request body. It calls `wait` when the gateway first reads the
 * body, and sends the body once `wait` resolves.
 */
export function slowCallerTo(
  gateway: SwiftGateway,
  name: string,
  wait: () => Promise<unknown>,
): S3Caller {
  return createCaller(gateway, name, async (request, bytes) => {
    async function* chunks(): AsyncGenerator<Uint8Array> {
      await wait();
      yield bytes;
    }
    const body = Readable.from(chunks(), { objectMode: false });
    return await bufferResponse(await respond(gateway, { ...REQUEST_IDS, request, body }));
  });
}

export function createCaller(
  { clock }: Pick<Gateway, "clock">,
  name: string,
  send: Send,
): S3Caller {
  const credentials = name === "" ? undefined : { accessKey: name, secretKey: name };
  return new S3Caller({ host: HOST, credentials, wallMs: () => clock.wallMs(), send });
}

export async function bufferResponse({
  status,
  headers = {},
  body = "",
}: S3Response): Promise<RawResponse> {
  if (typeof body === "string" || body instanceof Uint8Array) {
    return { status, headers, bytes: Buffer.from(body as string) };
  }
  const chunks: Uint8Array[] = [];
  for await (const chunk of body) chunks.push(chunk);
  return { status, headers, bytes: Buffer.concat(chunks) };
}
