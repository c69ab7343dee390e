/** Real LevelDB directories and log fragments for tests to inspect and corrupt. */
import { mkdtemp, readdir, readFile, rm, stat } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { utf8 } from "../../../cluster/base/bytes.ts";
import { openLevelStore } from "../../../cluster/kv/level-store.ts";
import { crc32c } from "../../../cluster/wire/crc.ts";

export class LevelFiles {
  readonly directory: string;

  private constructor(directory: string) {
    this.directory = directory;
  }

  /** Creates a closed database with several tables and a log by writing `count` keys 3 times. */
  static async create(count: number, options: { compression?: boolean } = {}): Promise<LevelFiles> {
    const files = new LevelFiles(await mkdtemp(join(tmpdir(), "kelp-level-files-")));
    for (let round = 0; round < 3; round++) {
      const store = await openLevelStore({ create: true, directory: files.directory, ...options });
      for (let index = 0; index < count; index++) {
        const key = utf8(`key-${(index * 7919) % count}`);
        const value = utf8(`${round}`.padEnd(20 + (index % 50), "abcdefg"));
        await store.batch([{ type: "put", key, value }], { durable: false });
      }
      await store.close();
    }
    return files;
  }

  /** Returns the table file names, largest first. */
  async tables(): Promise<string[]> {
    const names = (await readdir(this.directory)).filter((name) => name.endsWith(".ldb"));
    const sized = names.map(async (name) => ({ name, size: (await stat(this.path(name))).size }));
    return (await Promise.all(sized))
      .sort((left, right) => right.size - left.size)
      .map(({ name }) => name);
  }

  path(name: string): string {
    return join(this.directory, name);
  }

  async read(name: string): Promise<Uint8Array> {
    return new Uint8Array(await readFile(this.path(name)));
  }

  async largestTable(): Promise<Uint8Array> {
    return await this.read(assertDefined((await this.tables())[0], "a table"));
  }

  async manifest(): Promise<Uint8Array> {
    return await this.read((await readFile(this.path("CURRENT"), "utf8")).trim());
  }

  async remove(): Promise<void> {
    await rm(this.directory, { recursive: true });
  }
}

const FRAGMENT_TYPES = { full: 1, first: 2, middle: 3, last: 4 } as const;

/** Encodes a fragment in LevelDB's log format. */
export function logFragment(type: keyof typeof FRAGMENT_TYPES, data: Uint8Array): Uint8Array {
  const checked = Buffer.concat([Buffer.of(FRAGMENT_TYPES[type]), data]);
  const header = Buffer.alloc(6);
  const crc = crc32c(checked);
  header.writeUInt32LE(((((crc >>> 15) | (crc << 17)) >>> 0) + 0xa282ead8) >>> 0, 0);
  header.writeUInt16LE(data.byteLength, 4);
  return Buffer.concat([header, checked]);
}
