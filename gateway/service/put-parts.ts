/** Writes a copied multipart object with its original part boundaries. */
import { indexClass } from "../../client/class/bucket-index/index-class.ts";
import type { Segment } from "../../client/class/bucket-index/index-values.ts";
import type { ByteRange } from "../../client/striping.ts";
import { EMPTY_BYTES } from "../../cluster/base/bytes.ts";
import { encode } from "../../cluster/wire/codec.ts";
import { versioned } from "../../cluster/wire/versioned.ts";
import { ServiceError } from "../service-error.ts";
import { objectTags } from "../store/bucket-replication.ts";
import type { Buckets } from "../store/buckets.ts";
import { uploadMetadata } from "./object-metadata.ts";
import type {
  CommitGuard,
  CompletedPart,
  NewVersion,
  ObjectBody,
  ObjectService,
  WriteTarget,
} from "./object-service.ts";

/** S3 reads the tags of an upload to authorize aborting it. */
const NO_TAGS = encode(versioned(1, objectTags), []);

export interface PartedBody {
  readonly parts: readonly Pick<Segment, "part" | "size">[];
  /** Called for one part at a time, in order. */
  open(range: ByteRange): ObjectBody;
}

/** Like `ObjectService.put`. A crash leaves an incomplete multipart upload. */
export async function putParts(
  { objects, buckets }: { objects: ObjectService; buckets: Buckets },
  guard: CommitGuard,
  target: WriteTarget & { readonly upload: string },
  body: PartedBody,
  describe: () => NewVersion | Promise<NewVersion>,
) {
  const { key, storageClass, upload } = target;
  const envelope = await objects.commit(guard, async (current) => {
    const { owner } = current;
    const { envelope } = await objects.createUploadKeys(current, target);
    const metadata = encode(uploadMetadata, { headers: new Map(), initiator: owner, envelope });
    const details = { metadata, acl: EMPTY_BYTES, tags: NO_TAGS };
    await objects.beginUpload(guard.ticket, current, key, { upload, owner, storageClass, details });
    return envelope;
  });
  const started = { key, storageClass, upload, envelope, createdMs: 0, customerKey: undefined };
  try {
    const segments: CompletedPart[] = [];
    let offset = 0;
    for (const { part: number, size } of body.parts) {
      const data = body.open({ offset, length: size });
      const describePart = () => ({ etag: "", checksum: undefined });
      const { segment } = await objects.putPart(guard, { number, ...started }, data, describePart);
      if (segment.size !== size) {
        const message = `Part ${number} has ${segment.size} bytes instead of ${size}.`;
        throw new ServiceError("COPY_REJECTED", message);
      }
      segments.push(segment);
      offset += size;
    }
    return await objects.completeUpload(guard, started, segments, await describe());
  } catch (error) {
    // The guard is skipped, because its refusal may be the reason for the failure.
    await buckets
      .refresh(guard.boundBucket)
      .then((current) => buckets.mutate(current, indexClass.abortUpload, key, { upload }))
      .catch(() => {});
    throw error;
  }
}
