/**
 * The bucket index object class, the counterpart of Ceph's cls_rgw. Each shard is one object: its
 * header is an xattr, and its omap entries are laid out as in index-keys.ts in client/class. Every
 * method is one transaction on one shard, which makes the shard the commit point of an S3 write.
 */

import { indexClass } from "../../../client/class/bucket-index/index-class.ts";
import { implement, type MethodsOf } from "../object-class.ts";
import { copyMethods } from "./copies.ts";
import { eventMethods } from "./events.ts";
import { expirationMethods } from "./expiration.ts";
import { gcMethods } from "./gc.ts";
import { historyMethods } from "./history.ts";
import { listingMethods } from "./listings.ts";
import { markMethods } from "./mark-methods.ts";
import { readMark, setMark } from "./marks.ts";
import { mergingMethods } from "./merging.ts";
import { objectMethods, recordIntent } from "./objects.ts";
import { pendingMethods } from "./pending.ts";
import { relocationMethods } from "./relocation.ts";
import { reservationMethods } from "./reservations.ts";
import { sealingMethods } from "./sealing.ts";
import { failWith, openForKey, openShard, openUnsealed, readHeader, Shard } from "./shard.ts";
import { splittingMethods } from "./splitting.ts";
import { uploadMethods } from "./uploads.ts";

const shardMethods = {
  create(context, { header }) {
    if (context.exists) failWith(context, "EXISTS");
    new Shard(context, header).save();
    // The first shard of a new bucket is reported with the bucket, whose creation can still fail.
    if (header.sequence > 0 || header.from.byteLength > 0) setMark(context, "usage", 0);
    return {};
  },
  header(context) {
    return { header: readHeader(context) };
  },
  readStamp(context, { bucket, from }) {
    const shard = openShard(context, bucket);
    if (shard.header.state === "filling") failWith(context, "BUSY");
    if (!shard.owns(from)) failWith(context, "ELSEWHERE");
    return { expiresAtMs: readMark(context, "expiry"), ...shard.header };
  },
  configure(context, { bucket, ...settings }) {
    const shard = openUnsealed(context, bucket);
    if (shard.applySettings(settings)) shard.save();
    return { to: shard.header.to };
  },
  close(context, { bucket, generation }) {
    const shard = openUnsealed(context, bucket);
    const { header } = shard;
    if (header.state === "filling" || generation < header.generation) failWith(context, "BUSY");
    // `counts.keys` counts the keys that have at least one version.
    if (header.counts.keys > 0) failWith(context, "NOT_EMPTY");
    Object.assign(header, { generation, state: "closing" });
    shard.endSplit();
    shard.save();
    return { to: header.to };
  },
  discard(context, { bucket }) {
    const { state, counts, next } = openShard(context, bucket).header;
    const isUnused = state === "sealed" || (state === "closing" && counts.entries === 0);
    if (!isUnused) failWith(context, "NOT_EMPTY");
    context.remove();
    return { next };
  },
  intend(context, request) {
    return recordIntent(openForKey(context, request), request);
  },
} satisfies Partial<MethodsOf<typeof indexClass>>;

export const bucketIndexMethods = implement(indexClass, {
  ...shardMethods,
  ...objectMethods,
  ...expirationMethods,
  ...listingMethods,
  ...uploadMethods,
  ...eventMethods,
  ...copyMethods,
  ...pendingMethods,
  ...historyMethods,
  ...relocationMethods,
  ...gcMethods,
  ...markMethods,
  ...reservationMethods,
  ...splittingMethods,
  ...sealingMethods,
  ...mergingMethods,
});
