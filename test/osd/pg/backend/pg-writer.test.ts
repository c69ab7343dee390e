import { expect, test } from "vitest";
import { epoch } from "../../../../cluster/base/ids.ts";
import { CopyWriter } from "../../../../osd/pg/backend/pg-writer.ts";
import { loadCopies, PgCopy } from "../../../../osd/pg/state/local-pg.ts";
import { PG_ROWS } from "../../../../osd/pg/state/pg-rows.ts";
import type { ObjectStore, OpenObject } from "../../../../osd/store/object-store.ts";
import { createMemoryObjectStore } from "../../store/memory-object-store.ts";
import { entry, hashOf, v } from "../entries.ts";
import { damagedStore, getObject, keyOf, POOL, putObject } from "../stored-objects.ts";

const PG = { pool: POOL, seed: 0 };
const fail = (error: unknown): never => {
  throw error;
};

/** One whose objects open when the test says so. */
function slowly(store: ObjectStore): { readonly store: ObjectStore; readonly open: () => void } {
  let open = (): void => {};
  const opened = new Promise<void>((resolve) => {
    open = resolve;
  });
  const slow: Partial<ObjectStore> = {
    openNow: () => undefined,
    open: (key) => opened.then(() => store.open(key)),
    openAnew: (key) => store.openAnew(key),
    commit: (transaction) => store.commit(transaction),
  };
  return { store: slow as ObjectStore, open };
}

test("what was decided first is written first, though its object takes longer to open", async () => {
  const { store, open } = slowly(await createMemoryObjectStore());
  const copy = new PgCopy(PG);
  const writer = new CopyWriter(store, copy, fail);
  const order: string[] = [];
  const first = writer.apply([keyOf("o")], () => ({ rows: [] })).then(() => order.push("first"));
  const second = writer.write([copy.infoRow()]).then(() => order.push("second"));
  open();
  await Promise.all([first, second]);
  expect(order).toEqual(["first", "second"]);
});

test("a primary's word about its copy goes well with the log that clients' writes have made since", async () => {
  const memory = await createMemoryObjectStore();
  const { store, open } = slowly(memory);
  const copy = new PgCopy(PG);
  const writer = new CopyWriter(store, copy, fail);
  await memory.commit({ lane: copy.name, rows: [copy.infoRow()] });
  const waiting = writer.apply([keyOf("o")], () => ({ rows: [] }));
  const said = writer.set({ started: epoch(7) });
  for (let number = 1; number <= 200; number++) {
    const rows = [copy.append(entry(`1'${number}`), 0), ...copy.trimTo(number - 50, { nowMs: 0 })];
    void memory.commit({ lane: copy.name, rows });
  }
  open();
  await Promise.all([waiting, said]);
  const [loaded] = await loadCopies(memory.scanRows(PG_ROWS), 0);
  expect(loaded?.info).toEqual(copy.info);
  expect(loaded?.log.tail).toEqual(v("1'128"));
});

test("damage ends the process only where something has to be read", async () => {
  const memory = await createMemoryObjectStore();
  await putObject(memory, "o", { rows: { a: "1" } });
  const store: Partial<ObjectStore> = {
    ...damagedStore(),
    openAnew: (key) => memory.openAnew(key),
    commit: (transaction) => memory.commit(transaction),
  };
  const failures: unknown[] = [];
  const writer = new CopyWriter(store as ObjectStore, new PgCopy(PG), (error) =>
    failures.push(error),
  );
  const seen: (readonly OpenObject[])[] = [];
  await writer.apply([keyOf("o")], (objects) => ({ rows: [], seen: seen.push(objects) }), {
    ifDamaged: () => {},
  });
  expect(seen[0]?.[0]?.head).toBeUndefined();
  await writer.remove([{ object: "o", hash: hashOf("o") }], []);
  expect(await getObject(memory, "o")).toBeUndefined();
  expect(failures).toEqual([]);
  await expect(writer.apply([keyOf("o")], () => ({}))).rejects.toThrow("not what was written");
  expect(failures).toHaveLength(1);
});
