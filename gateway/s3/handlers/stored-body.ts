/**
 * Bytes on their way into the cluster. Few stay in the index, with their entry. More become stripes: an intent comes before the
 * first of them, so that whatever happens to this gateway the collector knows what to delete (G4).
 */
import { concatBytes, utf8 } from "../../../cluster/base/bytes.ts";
import { indexClass } from "../../../cluster/client/class/bucket-index/index-class.ts";
import { positionOfKey, rowKey } from "../../../cluster/client/class/bucket-index/index-keys.ts";
import {
  type ObjectData,
  STRIPE_BYTES,
  stripeCount,
} from "../../../cluster/client/class/bucket-index/index-rows.ts";
import type { Bucket } from "../../store/buckets.ts";
import { ClusterFullError } from "../../store/operation.ts";
import type { ReserveQuota } from "../../store/quotas.ts";
import { writeStripe } from "../../store/stripes.ts";
import type { Gateway } from "./gateway.ts";

export const INLINE_BYTES_MAX = 64 << 10;
/** An intent without news for longer is given up: who uploads slowly says that it goes on. */
const NEWS_MS = 5 * 60_000;

/** Where the bytes come from: an upload, or the copy of an object. */
export interface ByteSource {
  /** Exactly so many unless it ends; none if it has ended. */
  next(size: number): Promise<readonly Uint8Array[]>;
}

export interface StoredPlace {
  readonly gateway: Gateway;
  readonly bucket: Bucket;
  readonly key: string;
  readonly reserve: ReserveQuota;
  /** Stripe IDs for which this write has recorded an intent. */
  readonly intents: string[];
}

/** Runs a write that adds `objects` objects, charged to the quota of the bucket's owner. */
export function withQuota<T>(
  { gateway, bucket, key }: Omit<StoredPlace, "reserve" | "intents">,
  objects: number,
  write: (place: StoredPlace) => Promise<T>,
): Promise<T> {
  const intents: string[] = [];
  const written = gateway.quotas.withReservation(
    () => gateway.users.byId(bucket.owner),
    objects,
    (reserve) => write({ gateway, bucket, key, reserve, intents }),
  );
  return written.catch(async (error: unknown) => {
    if (error instanceof ClusterFullError) await abandonIntents({ gateway, bucket, key, intents });
    throw error;
  });
}

/**
 * Hands the stripes of a refused write to the collector. No S3 request can delete them, so they
 * would keep the cluster full until their intents expire. If this fails, the intents still expire.
 */
async function abandonIntents({ gateway, bucket, key, intents }: Omit<StoredPlace, "reserve">) {
  if (intents.length === 0) return;
  const position = positionOfKey(key);
  const rows = intents.map((id) => rowKey("i", position, utf8(id)));
  await bucket.index
    .at(indexClass.abandon, position, { bucket: bucket.id, intents: rows })
    .catch((error: unknown) => gateway.log.warn("failed to abandon a refused upload", { error }));
}

interface Striped {
  readonly id: string;
  readonly size: number;
}

/** `size` is how many bytes will come, if that is known. */
export async function storeBody(
  place: StoredPlace,
  source: ByteSource,
  size: number | undefined,
): Promise<ObjectData> {
  await place.reserve(size ?? 0);
  const first = await source.next(INLINE_BYTES_MAX + 1);
  if (sizeOf(first) <= INLINE_BYTES_MAX) {
    return { type: "inline", bytes: concatBytes(...first) };
  }
  const { id, size: stored } = await storeStripes(place, source, { first, size });
  return { type: "striped", segments: [{ stripes: id, size: stored, part: 0 }] };
}

interface Begun {
  /** Bytes that were taken from the source already, of a whole object; without them it is a part of one. */
  readonly first?: readonly Uint8Array[];
  readonly size: number | undefined;
}

export async function storeStripes(
  place: StoredPlace,
  source: ByteSource,
  begun: Begun,
): Promise<Striped> {
  if (begun.first === undefined) await place.reserve(begun.size ?? 0);
  return await place.gateway.uploads.during(() => writeStripes(place, source, begun));
}

async function writeStripes(
  { gateway, bucket, key, reserve, intents }: StoredPlace,
  source: ByteSource,
  { first = [], size }: Begun,
): Promise<Striped> {
  const { newId, stripes, clock, uploads } = gateway;
  const id = newId();
  let count = Math.max(1, stripeCount(size ?? STRIPE_BYTES));
  const intend = async (isAgain: boolean): Promise<void> => {
    await bucket.index.atKey(indexClass.intend, key, { stripes: { id, count }, isAgain });
  };
  await intend(false);
  intents.push(id);
  let saidMs = clock.nowMs();
  let stored = 0;
  let writing: Promise<void> = Promise.resolve();
  for (;;) {
    const taken = stored === 0 ? first : [];
    const offset = stored % STRIPE_BYTES;
    const wanted = Math.min(uploads.pieceBytes, STRIPE_BYTES - offset);
    const data = [...taken, ...(await source.next(wanted - sizeOf(taken)))];
    // One is on its way while the next one comes in.
    await writing;
    if (data.length === 0) return { id, size: stored };
    const index = Math.floor(stored / STRIPE_BYTES);
    if (index >= count || clock.nowMs() - saidMs > NEWS_MS) {
      count = Math.max(count, 2 * index);
      await intend(true);
      saidMs = clock.nowMs();
    }
    stored += sizeOf(data);
    if (size === undefined) await reserve(stored);
    writing = writeStripe(stripes, { id, index, offset }, data);
    // It is awaited in the next round; until then its failure is nobody's.
    writing.catch(() => {});
  }
}

function sizeOf(pieces: readonly Uint8Array[]): number {
  return pieces.reduce((sum, { byteLength }) => sum + byteLength, 0);
}
