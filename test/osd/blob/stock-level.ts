import { Level } from "level";

/** Reads a partition without any of Kelp's code, by a scan and by lookups. Keys ascend. */
export async function readWithLevel(directory: string): Promise<Map<number, Buffer>> {
  const options = { createIfMissing: false, keyEncoding: "buffer", valueEncoding: "buffer" };
  const database = new Level<Buffer, Buffer>(directory, options);
  await database.open();
  try {
    const blobs = new Map<number, Buffer>();
    for await (const [key, value] of database.iterator()) {
      const number = Number(key.readBigUInt64BE());
      if (!(await database.get(key))?.equals(value)) throw new Error(`cannot look up ${number}`);
      blobs.set(number, value);
    }
    return blobs;
  } finally {
    await database.close();
  }
}
