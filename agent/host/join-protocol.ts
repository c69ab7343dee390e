/**
 * The messages between `kelp join` and an agent that holds the cluster key.
 * Over TLS, each side sends one message, preceded by its length in four bytes.
 *
 * The applicant is the joining host's description of itself, and the grant is what it receives once
 * it is admitted. In a rejoin, a machine takes the identity of an existing host, for example after
 * a reinstall. A store is the data of one OSD, and is identified by a UUID. A seal holds the public
 * values from which the key of an encrypted disk is derived.
 */
import { createHash } from "node:crypto";
import type { Socket } from "node:net";
import { MAX_KEY_GENERATIONS } from "../../cluster/auth/secrets.ts";
import { toHex } from "../../cluster/base/bytes.ts";
import { ClusterError } from "../../cluster/base/error.ts";
import { hostRoles, MAX_DISKS_PER_JOIN } from "../../cluster/coordination/host-store.ts";
import {
  addressCodec as address,
  hashSecret,
  secretCodec as secret,
} from "../../cluster/coordination/join-tokens.ts";
import { SERVICE_ROLES } from "../../cluster/coordination/paths.ts";
import { MAX_OSD_COUNT, osdIdCodec } from "../../cluster/map/osd-info.ts";
import {
  bool,
  bytes,
  type Codec,
  checked,
  encode,
  list,
  map,
  oneOf,
  optional,
  record,
  str,
  type TypeOf,
  tryDecode,
  u32,
  u53,
  union,
} from "../../cluster/wire/codec.ts";
import { extended, versioned } from "../../cluster/wire/versioned.ts";

export const JOIN_PORT = 6787;
export const MAX_REQUEST_SIZE = 16 << 10;
export const MAX_RESPONSE_SIZE = 1 << 20;
/** A disk has two seals while its key is being replaced. */
const MAX_SEALS = 2 * MAX_DISKS_PER_JOIN;
const LENGTH_SIZE = 4;

/** A host name also names the host's credentials and peers, which limits its length. */
export function isHostName(text: string): boolean {
  return /^[a-z0-9][a-z0-9-]{0,39}$/.test(text);
}

const storeUuid = checked(str, (text) => (/^[\w-]{1,64}$/.test(text) ? text : undefined));
const applicant = {
  name: checked(str, (text) => (isHostName(text) ? text : undefined)),
  address,
  roles: hostRoles,
  /** The number of disks of a new host. A rejoining host sends 0, and lists `stores` instead. */
  disks: checked(u32, (count) => (count <= MAX_DISKS_PER_JOIN ? count : undefined)),
  /** Chosen by the joining host, which must present it again to repeat the join. */
  hostSecret: secret,
  /** The store UUIDs on the disks of a rejoining host. */
  stores: optional(list(storeUuid, { max: MAX_DISKS_PER_JOIN })),
};
const emptyDisk = record({
  uuid: storeUuid,
  bytes: u53,
  deviceClass: optional(oneOf("hdd", "ssd")),
});
export type EmptyDisk = TypeOf<typeof emptyDisk>;
/** Present if a rejoin brings empty disks, or is only a check. */
const replacement = record({
  /** The `stores` that do not exist yet. Their UUIDs come from `deriveStores`. */
  emptyDisks: list(emptyDisk, { max: MAX_DISKS_PER_JOIN }),
  /** Accepts empty disks that are too small. */
  force: bool,
  /** Only asks whether the host, whose daemons still run, could stop and rejoin. */
  isCheck: bool,
});
/** A request without `replacement` is encoded in the older version. */
export const joinRequest = extended(
  versioned(3, record({ token: secret, ...applicant })),
  record({ token: secret, ...applicant, replacement: optional(replacement) }),
  (request) => request.replacement !== undefined,
);
export type JoinRequest = TypeOf<typeof joinRequest>;
export type Applicant = Omit<JoinRequest, "token">;

/**
 * See disk-key-exchange.ts. The server tells the two requests apart by their first byte, the
 * version, so `joinRequest` must never reach version 64. `generation` is an index into the
 * response's `recipients`.
 */
export const diskKeyRequest = versioned(
  64,
  record({
    token: secret,
    seals: list(record({ generation: u32, ephemeral: bytes }), { max: MAX_SEALS }),
  }),
);
export type DiskKeyRequest = TypeOf<typeof diskKeyRequest>;

const diskKeys = record({
  /** Whether the cluster encrypts new disks. */
  encrypts: bool,
  /** Whether the token has no uses left. */
  isSpent: bool,
  /** The cluster's public keys for disk encryption, oldest first. */
  recipients: list(str, { max: MAX_KEY_GENERATIONS }),
  /** The key for each seal, or undefined if it is unknown. Empty if the token recovers no keys. */
  keys: list(optional(bytes), { max: MAX_SEALS }),
});

const grant = record({
  cluster: str,
  id: u32,
  coordinator: str,
  externalTls: optional(str),
  /** The contents of ca.pem. Like the key file, it has two generations during a key rotation. */
  authority: str,
  /** The contents of the key file, for a host with the monitor role. */
  clusterKey: optional(str),
  s3Url: optional(str),
  /** The credential files of the host's agent and servers, as far as its roles need them. */
  credentials: map(oneOf("agent", ...SERVICE_ROLES), str, { max: 1 + SERVICE_ROLES.length }),
  /** One for each disk, in order. */
  osds: list(record({ osd: osdIdCodec, uuid: str, credential: str }), { max: MAX_DISKS_PER_JOIN }),
  /** The OSDs of a rejoining host that are on none of its disks. */
  absentOsds: optional(list(osdIdCodec, { max: MAX_OSD_COUNT })),
});
export type Grant = TypeOf<typeof grant>;

export const joinResponse = versioned(
  3,
  record({
    result: union({
      granted: { id: 1, body: grant },
      /** The request changed nothing. */
      refused: { id: 2, body: record({ message: str }) },
      /** The request may have partly succeeded, and should be repeated. */
      failed: { id: 3, body: record({ message: str }) },
      diskKeys: { id: 4, body: diskKeys },
      /** The response to `isCheck`, if nothing prevents the rejoin. */
      checked: { id: 5, body: record({ message: str }) },
    }),
  }),
);
type Result = TypeOf<typeof joinResponse>["result"];
export type JoinResult = Exclude<Result, { type: "diskKeys" }>;
export type DiskKeyResult = Exclude<Result, { type: "granted" }>;
export type Refusal = Extract<Result, { type: "refused" }>;

export function refusal(message: string): Refusal {
  return { type: "refused", message };
}

export function isRefusal(value: object): value is Refusal {
  return "type" in value && value.type === "refused";
}

/**
 * The store UUIDs of a joining host's disks. They derive from its secret, so a repeated join gets
 * the same OSDs, and no join gets those of another host (invariant N5).
 */
export function deriveStores({ hostSecret, disks }: Pick<Applicant, "hostSecret" | "disks">) {
  return Array.from({ length: disks }, (_, index) => {
    const digest = createHash("sha256").update(hashSecret(hostSecret)).update(`${index}`).digest();
    // Format the first 16 bytes as a UUID.
    return toHex(digest).replace(/^(.{8})(.{4})(.{4})(.{4})(.{12}).*/, "$1-$2-$3-$4-$5");
  });
}

export function frameMessage<T>(codec: Codec<T>, message: T): Buffer {
  const body = encode(codec, message);
  const length = Buffer.alloc(LENGTH_SIZE);
  length.writeUInt32BE(body.byteLength);
  return Buffer.concat([length, body]);
}

/** Resolves with undefined if the message is malformed or too large. Throws CONNECTION_LOST. */
export async function readMessage<T>(socket: Socket, codec: Codec<T>, maxSize: number) {
  const body = await readFrame(socket, maxSize);
  return body && tryDecode(codec, body);
}

/**
 * Resolves with the bytes after the length, or with undefined if the length exceeds `maxSize`.
 * Rejects with CONNECTION_LOST if the socket closes first. It suits only one message per socket.
 */
export function readFrame(socket: Socket, maxSize: number) {
  return new Promise<Uint8Array | undefined>((resolve, reject) => {
    let received = Buffer.alloc(0);
    const onData = (chunk: Buffer): void => {
      received = Buffer.concat([received, chunk]);
      if (received.byteLength < LENGTH_SIZE) return;
      const size = received.readUInt32BE();
      const isTooLarge = size > maxSize;
      const isComplete = received.byteLength >= LENGTH_SIZE + size;
      if (!isTooLarge && !isComplete) return;
      socket.off("data", onData);
      resolve(isTooLarge ? undefined : received.subarray(LENGTH_SIZE));
    };
    socket.on("data", onData);
    socket.once("close", () => reject(new ClusterError("CONNECTION_LOST", "connection closed")));
  });
}
