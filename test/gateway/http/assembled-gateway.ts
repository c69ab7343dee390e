/** A gateway over any client of a cluster, and clients of S3 that send it signed requests without a socket between them. */
import { Readable } from "node:stream";
import type { Clock } from "../../../cluster/base/clock.ts";
import type { PoolId } from "../../../cluster/base/ids.ts";
import type { Log } from "../../../cluster/base/log.ts";
import { Secret } from "../../../cluster/config/config-value.ts";
import { respond } from "../../../gateway/http/respond.ts";
import { Authenticator } from "../../../gateway/s3/auth/authenticator.ts";
import { DocumentBudgets } from "../../../gateway/s3/body/read-document.ts";
import type { Gateway } from "../../../gateway/s3/handlers/gateway.ts";
import { XmlParseQueue } from "../../../gateway/s3/xml/xml-parse-queue.ts";
import { Buckets } from "../../../gateway/store/buckets.ts";
import type { Operating } from "../../../gateway/store/operation.ts";
import { Quotas } from "../../../gateway/store/quotas.ts";
import { Readers } from "../../../gateway/store/readers.ts";
import { UploadShares } from "../../../gateway/store/upload-shares.ts";
import { newUser } from "../../../gateway/users/user.ts";
import { UserIndex } from "../../../gateway/users/user-index.ts";
import { type Reply, S3Caller, type Send } from "../s3/handlers/s3-caller.ts";

const HOST = "s3.test";
export const ARRIVED = { ids: { requestId: "request", hostId: "host" } };
export const DAY_MS = 86_400_000;

export interface Assembly<Client extends Operating> {
  readonly client: Client;
  readonly clock: Clock;
  readonly log: Log;
  readonly pools: { readonly index: PoolId; readonly data: PoolId };
  /** Of this gateway alone, and of the same length as all others. */
  readonly name: string;
  readonly users: UserIndex;
}

export function assembleGateway<Client extends Operating>({
  client,
  clock,
  log,
  pools,
  name,
  users,
}: Assembly<Client>): Gateway & { readonly client: Client } {
  let count = 0;
  const newId = () => `${name}.${(count++).toString(36).padStart(8, "0")}`;
  const buckets = new Buckets({ client, clock, pool: pools.index, newId });
  return {
    client,
    buckets,
    quotas: new Quotas(buckets, clock),
    stripes: { client, pool: pools.data },
    uploads: new UploadShares(),
    documents: new DocumentBudgets(),
    xmlQueue: new XmlParseQueue(),
    readers: new Readers({ client, clock, pool: pools.index, name, log }),
    users,
    authenticator: new Authenticator({ keyOf: (accessKey) => users.byAccessKey(accessKey) }),
    clock,
    log,
    newId,
    region: "us-east-1",
    domains: [HOST],
    publicUrls: [],
    dayMs: DAY_MS,
    observe: () => {},
  };
}

/** By name, with their tenants. A user's name is also the access key, and the secret one. */
export function usersNamed(tenants: Readonly<Record<string, string>>): UserIndex {
  const users = new UserIndex();
  for (const [name, tenant] of Object.entries(tenants)) {
    const key = { accessKey: name, secretKey: new Secret(name), createdMs: 0 };
    users.update(new Map([[name, newUser({ name, tenant, keys: [key], createdMs: 0 })]]));
  }
  return users;
}

/** "" sends unsigned requests. */
export function callerTo(gateway: Gateway, name: string): S3Caller {
  return callerBy(gateway, name, async (request, bytes) => {
    const body = Readable.from(bytes.byteLength === 0 ? [] : [bytes], { objectMode: false });
    return await replyOf(await respond(gateway, { ...ARRIVED, request, body }));
  });
}

/** A client that withholds each request body until `wait`, called at the first read, resolves. */
export function slowCallerTo(
  gateway: Gateway,
  name: string,
  wait: () => Promise<unknown>,
): S3Caller {
  return callerBy(gateway, name, async (request, bytes) => {
    async function* chunks(): AsyncGenerator<Uint8Array> {
      await wait();
      yield bytes;
    }
    const body = Readable.from(chunks(), { objectMode: false });
    return await replyOf(await respond(gateway, { ...ARRIVED, request, body }));
  });
}

export function callerBy({ clock }: Pick<Gateway, "clock">, name: string, send: Send): S3Caller {
  const credentials = name === "" ? undefined : { accessKey: name, secretKey: name };
  return new S3Caller({ host: HOST, credentials, wallMs: () => clock.wallMs(), send });
}

async function replyOf({
  status,
  headers = {},
  body = "",
}: Awaited<ReturnType<typeof respond>>): Promise<Reply> {
  if (typeof body === "string" || body instanceof Uint8Array) {
    return { status, headers, bytes: Buffer.from(body as string) };
  }
  const pieces: Uint8Array[] = [];
  for await (const piece of body) pieces.push(piece);
  return { status, headers, bytes: Buffer.concat(pieces) };
}
