import { expect, test } from "vitest";
import { epoch } from "../../../../cluster/base/ids.ts";
import { serveFragmentPull } from "../../../../osd/pg/erasure/fragment-queries.ts";
import { LocalPg } from "../../../../osd/pg/state/local-pg.ts";
import { PgLog } from "../../../../osd/pg/state/pg-log.ts";
import { createMemoryObjectStore } from "../../store/memory-object-store.ts";
import { hashOf, v } from "../entries.ts";
import { POOL } from "../stored-objects.ts";

test.each([
  ["1'4", false],
  ["1'5", false],
  ["1'6", true],
])("E4: a log trimmed to 1'5 proves that %s never arrived: %s", async (need, isUnwritten) => {
  const pg = { pool: POOL, seed: 0 };
  const { info, missing, duplicates } = new LocalPg(pg);
  const local = new LocalPg(pg, { info, missing, duplicates, log: new PgLog(v("1'5")) });
  const { message } = await serveFragmentPull(await createMemoryObjectStore(), local, {
    type: "pullFragment",
    sender: { nonce: 1, epoch: epoch(1) },
    pg,
    since: epoch(1),
    object: "o",
    hash: hashOf("o"),
    need: v(need),
  });
  expect(message).toMatchObject({ found: undefined, isUnwritten });
});
