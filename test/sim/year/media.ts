/** An erasure-coded file system, with large files that users mostly change in small parts. */
import { changeMap } from "../../../admin/cluster/cluster.ts";
import { createFileSystem } from "../../../admin/files/file-systems.ts";
import { randomChance, randomInt } from "../../../cluster/base/prng.ts";
import { openShare } from "./clients.ts";
import { generateData, Model } from "./model.ts";
import { check } from "./violation.ts";
import type { CodedShare, Subject, World } from "./world.ts";

const NAME = "media";
const FILE_COUNT = 2;
/** The first object of a file is written directly to the pool, and the rest is converted later. */
const FILE_BYTES = (1 << 20) + 100_000;
const MAX_EDIT_BYTES = 20_000;
const REPLACEMENT_CHANCE = 0.02;

export class Media implements CodedShare {
  readonly subject: Subject = {
    target: `fs:${NAME}`,
    model: new Model(),
    nameCount: FILE_COUNT,
    maxBytes: FILE_BYTES,
  };
  readonly #world: World;
  readonly #files = new Map<string, Uint8Array>();

  private constructor(world: World) {
    this.#world = world;
  }

  /** The pool has a fragment on each host, so it is read-only while any OSD is down. */
  static async create(world: World): Promise<Media> {
    const pool = { name: NAME, application: "", pgNum: 2, erasure: { k: 2, m: 1 }, confirm: true };
    await world.site.run(changeMap, { command: { type: "poolCreate", ...pool } });
    await world.site.run(createFileSystem, { name: NAME, pool: NAME });
    return new Media(world);
  }

  /** Overwrites a part of a file, or replaces it. */
  async work(): Promise<void> {
    const world = this.#world;
    const { prng } = world;
    const name = `${randomInt(prng, FILE_COUNT)}`;
    const old = randomChance(prng, REPLACEMENT_CHANCE) ? undefined : this.#files.get(name);
    const data = old ? Uint8Array.from(old) : generateData(prng, FILE_BYTES);
    const client = await openShare(world.site, NAME);
    const edit = () => {
      // A write that spans two objects could be refused in part.
      const offset = randomInt(prng, (1 << 20) - MAX_EDIT_BYTES);
      const part = generateData(prng, 1 + randomInt(prng, MAX_EDIT_BYTES));
      data.set(part, offset);
      return () => client.overwrite(name, offset, part);
    };
    const write = old ? edit() : () => client.put(name, data);
    if (await world.apply(this.subject, client, { name, data }, write)) this.#files.set(name, data);
    client.close();
  }

  async expectConverted(): Promise<void> {
    const { rows } = await this.#world.site.withContext((context) =>
      context.request({ type: "queryPoolDf" }, "poolDf"),
    );
    const { storedBytes = 0 } = rows.find(({ name }) => name === NAME) ?? {};
    check(storedBytes >= FILE_COUNT * FILE_BYTES, `pool ${NAME} has only ${storedBytes} bytes`);
  }
}
