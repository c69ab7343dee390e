/** Maps byte ranges of S3 objects, volumes and files to the objects that store them. */

export interface ByteRange {
  readonly offset: number;
  readonly length: number;
}

/** A range within one object. */
export interface ObjectRange extends ByteRange {
  readonly index: number;
}

export function* splitRange(range: ByteRange, objectSize: number): Generator<ObjectRange> {
  let { offset } = range;
  const end = offset + range.length;
  for (let index = Math.floor(offset / objectSize); offset < end; index++) {
    const next = Math.min(end, (index + 1) * objectSize);
    yield { index, offset: offset % objectSize, length: next - offset };
    offset = next;
  }
}
