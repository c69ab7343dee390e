import { spaceClass } from "../../client/class/space.ts";
import { bucketIndexMethods } from "../class/bucket-index/bucket-index.ts";
import { journalMethods } from "../class/catalog-journal.ts";
import { type ClassRegistry, implement } from "../class/object-class.ts";
import { ledgerMethods } from "../class/usage-ledger.ts";

/** The object classes that every OSD process serves. */
export const OBJECT_CLASSES: ClassRegistry = new Map([
  ...bucketIndexMethods,
  ...ledgerMethods,
  ...journalMethods,
  ...implement(spaceClass, { allowWhenFull: () => ({}), readTime: ({ time }) => time }),
]);
