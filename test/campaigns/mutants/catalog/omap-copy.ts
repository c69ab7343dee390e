import type { Mutant } from "../mutant.ts";

const test = "test/osd/pg/recovery/omap-copy.test.ts";

export const OMAP_COPY_MUTANTS: readonly Mutant[] = [
  {
    name: "omap-copy/write-not-forwarded",
    invariant: "O24: the target gets the writes that follow a page.",
    file: "osd/pg/recovery/omap-copy.ts",
    find: "this.#queue.push(change);",
    replace: "",
    killedBy: { test, title: "writes continue" },
  },
  {
    name: "omap-copy/last-writes-lost",
    invariant: "O24: the copy is installed only with the last write.",
    file: "osd/pg/recovery/omap-copy.ts",
    find: "await this.sendWrites();",
    replace: "",
    killedBy: { test, title: "just before" },
  },
  {
    name: "omap-copy/late-request",
    invariant: "O24: a late request does not restart the copy.",
    file: "osd/pg/recovery/push-receiver.ts",
    find: "if (sequence <= last.sequence)",
    replace: "if (sequence === last.sequence)",
    killedBy: { test, title: "no late one" },
  },
  {
    name: "omap-copy/corrupt-page-ends-omap",
    invariant: "O24: a corrupt page abandons the copy.",
    file: "osd/pg/recovery/omap-copy.ts",
    find: "return this.close();",
    replace: 'return void (this.#state = "following");',
    killedBy: { test, title: "corrupt page" },
  },
  {
    name: "omap-copy/slow-pages-grow",
    invariant: "A client's read does not queue behind a large page on a slow disk.",
    file: "osd/pg/recovery/omap-copy.ts",
    find: " && clock.nowMs() - startMs < FAST_PAGE_MS",
    replace: " && startMs >= 0",
    killedBy: { test, title: "pages small on a slow disk" },
  },
];
