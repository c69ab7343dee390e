/** `kelp pg`, as far as it asks the OSD that leads a PG: what it knows, and what it is to do. */
import type { Command } from "commander";
import type { PgId } from "../../../cluster/map/pg-id.ts";
import type { PgOrder } from "../../../cluster/message/osd-op.ts";
import { EXIT_CODE } from "../../args/exit-code.ts";
import { CommandError } from "../../args/failure.ts";
import { pgOperand } from "../../args/operand.ts";
import {
  CONFIRM_FLAG,
  type Confirmed,
  subcommand,
  takesConfirmation,
} from "../../args/subcommand.ts";
import { type OsdFlags, takesOsds, withOsds } from "../../connect/osd-access.ts";
import { print, screen } from "../../output/output.ts";
import { checkPg } from "./pg-mapping.ts";
import { type DescribedPg, inconsistencyLines, pgQueryLines } from "./pg-query.ts";

const PG = "as 1.2f";

export function registerPgWork(pg: Command): void {
  onPg(pg, "query", "show what the OSD that leads a PG knows of it").action(
    async (id: PgId, flags: OsdFlags) => {
      const found = await described(id, flags);
      await print(flags, { value: () => found, lines: () => pgQueryLines(found, screen()) });
    },
  );
  onPg(pg, "inconsistent", "list objects whose copies differed in the last scrub").action(
    async (id: PgId, flags: OsdFlags) => {
      const { inconsistent, pg: name } = await described(id, flags);
      const lines = (): string[] => inconsistencyLines(name, inconsistent, screen());
      await print(flags, { value: () => inconsistent, lines });
    },
  );
  ordering(pg, "scrub", "compare attributes, rows and versions between a PG's OSDs now");
  ordering(pg, "deep-scrub", "compare the data, too");
  ordering(pg, "repair", "deep-scrub, and where nobody can tell what is right, keep the primary's");
  takesConfirmation(
    onPg(
      pg,
      "give-up-unfound",
      "go on without objects of which no copy is left that is up to date",
    ),
  )
    .option("--delete", "also where an older version is left, which would be the object again")
    .addHelpText("after", "\nAn OSD that is down may still have them: kelp pg query says which.")
    .action(async (id: PgId, flags: OsdFlags & Confirmed & { readonly delete?: true }) => {
      if (flags.yesIReallyMeanIt !== true) {
        const what = "what was written last to these objects would be lost for good";
        throw new CommandError(EXIT_CODE.refused, `${what}; add ${CONFIRM_FLAG} to do it`);
      }
      await order(id, flags.delete === true ? "delete-unfound" : "revert-unfound", flags);
    });
}

function onPg(pg: Command, name: string, summary: string): Command {
  return takesOsds(subcommand(pg, name, summary)).argument("<pg>", PG, pgOperand);
}

function ordering(pg: Command, name: PgOrder, summary: string): void {
  onPg(pg, name, summary).action((id: PgId, flags: OsdFlags) => order(id, name, flags));
}

async function order(id: PgId, what: PgOrder, flags: OsdFlags): Promise<void> {
  const text = await withOsds(flags, ({ client, map, timeoutMs }) => {
    checkPg(map, id);
    return client.orderPg(id, what, timeoutMs);
  });
  await print(flags, { value: () => ({ text }), lines: () => [`${text}\n`] });
}

async function described(id: PgId, flags: OsdFlags): Promise<DescribedPg> {
  const json = await withOsds(flags, ({ client, map, timeoutMs }) => {
    checkPg(map, id);
    return client.describePg(id, timeoutMs);
  });
  return JSON.parse(json) as DescribedPg;
}
