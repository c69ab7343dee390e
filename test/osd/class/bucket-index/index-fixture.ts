/** A single bucket index shard, with helpers that call its methods. */

import {
  type IndexCondition,
  indexClass,
  type VersionRef,
  type VersionSelector,
} from "../../../../client/class/bucket-index/index-class.ts";
import {
  type IndexVersioning,
  NO_COUNTS,
  type ObjectData,
  type ShardHeader,
  type VersionSummary,
} from "../../../../client/class/bucket-index/index-values.ts";
import { decodeListedItems } from "../../../../client/class/bucket-index/listed-items.ts";
import { EMPTY_BYTES, utf8 } from "../../../../cluster/base/bytes.ts";
import type { TypeOf } from "../../../../cluster/wire/codec.ts";
import { ClassFixture } from "../class-fixture.ts";

export const BUCKET = "b1";
/** Request fields that pass the bucket generation check and leave timestamps to the OSD. */
export const AUTHORIZED = { generation: 2 ** 32 - 1, versioning: "off", gatewayTimeMs: 0 } as const;
export const CURRENT: VersionSelector = { type: "current" };
export const NO_DETAILS = { metadata: EMPTY_BYTES, acl: EMPTY_BYTES, tags: EMPTY_BYTES };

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

export const summaryOf = (etag: string, size = 0): VersionSummary => ({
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

export class IndexFixture extends ClassFixture {
  #generation = 1;

  static async start(header: Partial<ShardHeader> = {}): Promise<IndexFixture> {
    const fixture = new IndexFixture();
    await fixture.call(indexClass.create, { header: { ...HEADER, ...header } });
    return fixture;
  }

  /** Returns the new version or the error code. */
  async put(
    key: string,
    etag: string,
    { data = inline(etag), size = etag.length, condition }: PutOptions = {},
  ): Promise<VersionRef | string> {
    const result = await this.call(indexClass.put, {
      ...AUTHORIZED,
      bucket: BUCKET,
      key,
      summary: summaryOf(etag, size),
      details: NO_DETAILS,
      data,
      condition,
    });
    return typeof result === "string" ? result : result.version;
  }

  async remove(key: string, selector = CURRENT, condition?: IndexCondition) {
    const input = { ...AUTHORIZED, bucket: BUCKET, key, selector, condition, owner: "alice" };
    const removed = await this.call(indexClass.remove, input);
    return typeof removed === "string" ? removed : removed.version;
  }

  async etag(key: string, selector = CURRENT): Promise<string> {
    const found = await this.call(indexClass.get, { bucket: BUCKET, key, selector });
    if (typeof found === "string") return found;
    return found.version.isDeleteMarker ? "delete marker" : found.version.summary.etag;
  }

  async recordIntent(key: string, id: string, count = 1, isRenewal = false) {
    const stripes = { id, count };
    return await this.call(indexClass.intend, { bucket: BUCKET, key, stripes, isRenewal });
  }

  /** Starts a multipart upload and uploads one part. */
  async uploadPart(key: string, upload: string, size: number): Promise<void> {
    const request = { ...AUTHORIZED, bucket: BUCKET, key, upload };
    const fields = { owner: "alice", storageClass: "STANDARD", details: NO_DETAILS };
    await this.call(indexClass.beginUpload, { ...request, ...fields });
    await this.recordIntent(key, upload);
    const part = { size, etag: "part", checksum: EMPTY_BYTES, stripes: upload };
    await this.call(indexClass.putPart, { ...request, number: 1, part });
  }

  async setVersioning(versioning: IndexVersioning): Promise<void> {
    this.#generation += 1;
    const input = { bucket: BUCKET, generation: this.#generation, versioning };
    await this.call(indexClass.configure, input);
  }

  async header(): Promise<ShardHeader> {
    return (await this.callOk(indexClass.header, {})).header;
  }
}

export async function listObjects(
  fixture: IndexFixture,
  input: TypeOf<typeof indexClass.list.input>,
) {
  const page = await fixture.callOk(indexClass.list, input);
  return { ...page, items: decodeListedItems(page.items) };
}

interface PutOptions {
  readonly data?: ObjectData;
  readonly size?: number;
  readonly condition?: IndexCondition;
}
