import * as journal from "../../client/class/catalog-journal.ts";
import { encode, u53 } from "../../cluster/wire/codec.ts";
import { implement } from "./object-class.ts";

export const journalMethods = implement(journal.journalClass, {
  append(context, change) {
    const { sequence, digest: previous } = journal.readJournalHead(context.attributes);
    const entry = encode(journal.catalogChange, { previous, ...change });
    context.setOmapValue(journal.journalKey(sequence + 1), entry);
    context.setAttribute(journal.JOURNAL_ATTRIBUTE, encode(u53, sequence + 1));
    return {};
  },
});
