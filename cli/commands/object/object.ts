/** `kelp object`: puts objects into pools, gets them out, and explains where they are. */
import type { Command } from "commander";
import { present } from "../../../cluster/base/assert.ts";
import type { ListCursor, ListedObject } from "../../../cluster/client/list-page.ts";
import { locate } from "../../../cluster/client/locate.ts";
import type { OperationResult } from "../../../cluster/client/pg-queue.ts";
import { readObject, writeObject } from "../../../cluster/client/whole-object.ts";
import { formatVersion } from "../../../cluster/message/object-version.ts";
import { subcommand } from "../../args/subcommand.ts";
import { type MapFlags, takesMap, withMap } from "../../connect/latest-map.ts";
import { type OsdFlags, takesOsds } from "../../connect/osd-access.ts";
import { formatBytes } from "../../output/amount.ts";
import { print, printJson, screen } from "../../output/output.ts";
import { pageOut } from "../../output/pager.ts";
import { Progress } from "../../output/progress.ts";
import { fieldLines, tableLines } from "../../output/table.ts";
import { writeOutSlowly } from "../../output/write-out.ts";
import { poolNamed } from "../pool/pool-list.ts";
import { locationLines, locationReport } from "./location-lines.ts";
import { type ObjectClient, withObjects } from "./object-client.ts";
import { withSource } from "./object-source.ts";
import { fileTarget, type ObjectTarget, screenTarget, streamTarget } from "./object-target.ts";

const NAME = "the object's name";
const POOL = "its pool's name";

const CHANGED = "it was changed while it was read; get it again";
const WRITTEN_BY_OTHERS = "somebody else wrote it at the same time";

export function registerObject(program: Command): void {
  const object = program
    .command("object")
    .summary("put, get, list and remove objects of a pool")
    .description("Puts objects into a pool, gets them out, and explains where they are.");
  registerTransfers(object);
  registerLooks(object);
  onObject(object, "rm", "remove an object").action((pool: string, name: string, flags: OsdFlags) =>
    withObjects(flags, pool, async (objects) => {
      await objects.carryOut(name, [{ type: "remove" }]);
      await print(flags, {
        value: () => ({ pool, object: name, removed: true }),
        lines: () => [],
      });
    }),
  );
}

function onObject(object: Command, name: string, summary: string): Command {
  return takesOsds(subcommand(object, name, summary))
    .argument("<pool>", POOL)
    .argument("<name>", NAME);
}

function registerTransfers(object: Command): void {
  onObject(object, "put", "write a file, or standard input, as an object")
    .argument("<file>", "- for standard input")
    .addHelpText(
      "after",
      "\nReplaces the object's data. Up to 16 MiB are written at once; readers of a\nlarger object see a part of it until all is written.",
    )
    .action(put);
  onObject(object, "get", "read an object into a file, or print it")
    .argument("[file]", "- for standard output, which it is anyway")
    .action(get);
}

async function put(pool: string, name: string, path: string, flags: OsdFlags): Promise<void> {
  await withSource(path, ({ size, pieces }) =>
    withObjects(flags, pool, async (objects) => {
      const at = { pool: objects.pool, object: name };
      let written = 0;
      const write = (show: Show): Promise<OperationResult> =>
        writeObject(objects, at, pieces, (bytes) => {
          written = bytes;
          show(written, size);
        });
      try {
        const { version } = objects.done(name, await showing("put", write), WRITTEN_BY_OTHERS);
        await print(flags, {
          value: () => ({ pool, object: name, size, version: version && formatVersion(version) }),
          lines: () => [],
        });
      } catch (error) {
        if (written > 0 && written < size) {
          const part = `${formatBytes(written)} of ${formatBytes(size)}`;
          process.stderr.write(`kelp: only ${part} were written; put it again\n`);
        }
        throw error;
      }
    }),
  );
}

async function get(
  pool: string,
  name: string,
  path: string | undefined,
  flags: OsdFlags,
): Promise<void> {
  await withObjects(flags, pool, async (objects) => {
    const isRaw = path === undefined || path === "-";
    if (flags.json === true && isRaw) {
      await printJson({ pool, object: name, ...(await dataOf(objects, name)) });
      return;
    }
    const target = targetOf(path);
    let size = 0;
    try {
      const at = { pool: objects.pool, object: name };
      const read = (show: Show) =>
        readObject(objects, at, async (piece) => {
          await target.take(piece);
          size = piece.size;
          show(piece.offset + piece.data.byteLength, size);
        });
      objects.done(name, await (isRaw ? read(() => {}) : showing("get", read)), CHANGED);
    } finally {
      await target.close();
    }
    if (flags.json === true) await printJson({ pool, object: name, size, file: path });
  });
}

/** In base64: JSON has no bytes. */
async function dataOf(
  objects: ObjectClient,
  name: string,
): Promise<{ readonly size: number; readonly data: string }> {
  const pieces: Uint8Array[] = [];
  const at = { pool: objects.pool, object: name };
  const read = await readObject(objects, at, ({ data }) => void pieces.push(data));
  objects.done(name, read, CHANGED);
  const all = Buffer.concat(pieces);
  return { size: all.byteLength, data: all.toString("base64") };
}

function targetOf(path: string | undefined): ObjectTarget {
  const { stdout } = process;
  if (path === undefined && stdout.isTTY === true) return screenTarget(stdout);
  return path === undefined || path === "-" ? streamTarget(stdout) : fileTarget(path);
}

type Show = (done: number, total: number) => void;

/** Only for who looks: in a log it would say nothing that the end does not. */
async function showing<T>(title: string, body: (show: Show) => Promise<T>): Promise<T> {
  if (process.stderr.isTTY !== true) return await body(() => {});
  const progress = new Progress(title, process.stderr);
  try {
    return await body((done, total) => {
      progress.show({ done, total, what: `${formatBytes(done)} of ${formatBytes(total)}` });
    });
  } finally {
    progress.clear();
  }
}

function registerLooks(object: Command): void {
  takesOsds(subcommand(object, "ls", "list a pool's objects, in no certain order"))
    .argument("<pool>", POOL)
    .action((pool: string, flags: OsdFlags) =>
      withObjects(flags, pool, async (objects) => {
        if (flags.json === true) await writeOutSlowly(process.stdout, jsonListing(objects));
        else await pageOut(listing(objects));
      }),
    );
  onObject(object, "stat", "print an object's size and version").action(
    (pool: string, name: string, flags: OsdFlags) =>
      withObjects(flags, pool, async (objects) => {
        const [stat] = (await objects.carryOut(name, [{ type: "stat" }])).results;
        if (stat?.type !== "stat") throw new Error("a stat has no result of its kind");
        const { size } = stat;
        const version = formatVersion(stat.version);
        await print(flags, {
          value: () => ({ pool, object: name, size, version }),
          lines: () =>
            fieldLines([
              ["object", `${pool}/${name}`],
              ["size", `${formatBytes(size)} (${size} bytes)`],
              ["version", version],
            ]),
        });
      }),
  );
  takesMap(subcommand(object, "locate", "explain on which OSDs an object is, and why"))
    .argument("<pool>", POOL)
    .argument("<name>", `${NAME}; it need not exist`)
    .action((pool: string, name: string, flags: MapFlags) =>
      withMap(flags, async (map) => {
        const { pool: id, pgNum } = poolNamed(map, pool);
        const location = present(locate(map, id, name), "the place of an object in a known pool");
        const report = locationReport(map, location);
        await print(flags, {
          value: () => report,
          lines: () => locationLines(report, pgNum, screen()),
        });
      }),
    );
}

const COLUMNS = [{ title: "SIZE", align: "right", widthMin: 8 }, { title: "NAME" }] as const;

async function* listing(objects: ObjectClient): AsyncGenerator<string> {
  let isFirst = true;
  for await (const page of pages(objects)) {
    const rows = page.map(({ name, size }) => [formatBytes(size), name]);
    yield tableLines(COLUMNS, rows, { ...screen(), withoutTitles: !isFirst }).join("");
    isFirst = false;
  }
}

async function* jsonListing(objects: ObjectClient): AsyncGenerator<string> {
  let separator = "[";
  for await (const page of pages(objects)) {
    if (page.length === 0) continue;
    yield separator + page.map((object) => JSON.stringify(object)).join(",");
    separator = ",";
  }
  yield separator === "[" ? "[]\n" : "]\n";
}

async function* pages(objects: ObjectClient): AsyncGenerator<readonly ListedObject[]> {
  let cursor: ListCursor | undefined;
  do {
    const page = await objects.list(cursor);
    yield page.objects;
    ({ cursor } = page);
  } while (cursor !== undefined);
}
