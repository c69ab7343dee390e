/** One shard that has all keys of a bucket, and short ways to ask it. */
import { EMPTY_BYTES, utf8 } from "../../../../cluster/base/bytes.ts";
import {
  type IndexCondition,
  indexClass,
  type NamedVersion,
  type WhichVersion,
} from "../../../../cluster/client/class/bucket-index/index-class.ts";
import {
  type IndexVersioning,
  NO_COUNTS,
  type ObjectData,
  type ShardHeader,
  type ShownVersion,
} from "../../../../cluster/client/class/bucket-index/index-rows.ts";
import { decodeListed } from "../../../../cluster/client/class/bucket-index/listed-items.ts";
import type { TypeOf } from "../../../../cluster/wire/codec.ts";
import { ClassWorld } from "../class-world.ts";

export const BUCKET = "b1";
/** Fields for a mutation that is never out of date and leaves timestamps to the OSD. */
export const AUTHORIZED = { generation: 2 ** 32 - 1, versioning: "off", gatewayMs: 0 } as const;
export const CURRENT: WhichVersion = { type: "current" };
export const NO_DETAILS = { about: EMPTY_BYTES, acl: EMPTY_BYTES, tags: EMPTY_BYTES };

export const HEADER: ShardHeader = {
  bucket: BUCKET,
  generation: 1,
  versioning: "off",
  state: "open",
  token: "",
  from: EMPTY_BYTES,
  to: undefined,
  next: undefined,
  sequence: 0,
  counts: NO_COUNTS,
};

export const shown = (etag: string, size = 0): ShownVersion => ({
  size,
  etag,
  owner: "alice",
  storageClass: "STANDARD",
  checksum: "",
});

export const inline = (text: string): ObjectData => ({ type: "inline", bytes: utf8(text) });
export const striped = (id: string, size: number): ObjectData => ({
  type: "striped",
  segments: [{ stripes: id, size, part: 0 }],
});

export class IndexWorld extends ClassWorld {
  #generation = 1;

  static async start(header: Partial<ShardHeader> = {}): Promise<IndexWorld> {
    const world = new IndexWorld();
    await world.call(indexClass.create, { header: { ...HEADER, ...header } });
    return world;
  }

  /** Its name, or why it was refused. */
  async put(
    key: string,
    etag: string,
    { data = inline(etag), size = etag.length, condition }: PutOptions = {},
  ): Promise<NamedVersion | string> {
    const made = await this.call(indexClass.put, {
      ...AUTHORIZED,
      bucket: BUCKET,
      key,
      shown: shown(etag, size),
      details: NO_DETAILS,
      data,
      condition,
    });
    return typeof made === "string" ? made : made.version;
  }

  async remove(key: string, which = CURRENT, condition?: IndexCondition) {
    const input = { ...AUTHORIZED, bucket: BUCKET, key, which, condition, owner: "alice" };
    const removed = await this.call(indexClass.remove, input);
    return typeof removed === "string" ? removed : removed.version;
  }

  async etag(key: string, which = CURRENT): Promise<string> {
    const found = await this.call(indexClass.get, { bucket: BUCKET, key, which });
    if (typeof found === "string") return found;
    return found.version.isDeleteMarker ? "delete marker" : found.version.shown.etag;
  }

  async intend(key: string, id: string, count = 1, isAgain = false) {
    const stripes = { id, count };
    return await this.call(indexClass.intend, { bucket: BUCKET, key, stripes, isAgain });
  }

  /** A part of a new upload, which nobody completes. */
  async uploadPart(key: string, upload: string, size: number): Promise<void> {
    const place = { ...AUTHORIZED, bucket: BUCKET, key, upload };
    const about = { owner: "alice", storageClass: "STANDARD", details: NO_DETAILS };
    await this.call(indexClass.beginUpload, { ...place, ...about });
    await this.intend(key, upload);
    const part = { size, etag: "part", checksum: EMPTY_BYTES, stripes: upload };
    await this.call(indexClass.putPart, { ...place, number: 1, part });
  }

  async version(versioning: IndexVersioning): Promise<void> {
    this.#generation += 1;
    const input = { bucket: BUCKET, generation: this.#generation, versioning };
    await this.call(indexClass.configure, input);
  }

  async header(): Promise<ShardHeader> {
    const answer = await this.call(indexClass.header, {});
    if (typeof answer === "string") throw new Error(answer);
    return answer.header;
  }
}

export async function listObjects(world: IndexWorld, input: TypeOf<typeof indexClass.list.input>) {
  const page = await world.call(indexClass.list, input);
  return typeof page === "string" ? page : { ...page, items: decodeListed(page.items) };
}

interface PutOptions {
  readonly data?: ObjectData;
  readonly size?: number;
  readonly condition?: IndexCondition;
}
