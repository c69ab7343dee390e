/** Formats a plan for the terminal. */
import { sanitize } from "../../../cluster/base/format.ts";
import { formatLayout } from "../../../cluster/plan/layout.ts";
import type { Plan } from "../../../cluster/plan/plan.ts";
import {
  describeInventory,
  describeOption,
  describePlan,
  listLabels,
} from "../../../cluster/plan/plan-text.ts";
import { formatLayoutTable } from "../../output/layout-table.ts";
import { type TableOptions, withStandardWidth } from "../../output/table.ts";
import { plain, wrapText } from "../../output/text.ts";

/** `remarks` are sentences that follow those of the plan. */
export function* formatPlan(
  plan: Plan,
  remarks: readonly string[],
  terminal: TableOptions,
): Generator<string> {
  const options = withStandardWidth(terminal);
  const { paint = plain, maxWidth = 0 } = options;
  const wrap = (sentence: string, indent = "") =>
    wrapText(sanitize(sentence), maxWidth - indent.length).map((line) => `${indent}${line}\n`);
  yield `${describeInventory(plan.inventory)}\n\n`;
  yield* formatLayoutTable(plan, options);
  for (const option of plan.options) {
    const labels = listLabels(option).join(", ");
    const title = `${formatLayout(option.layout)}${option.isRecommended ? " *" : ""}`;
    yield `\n${paint("strong", title)}${labels && ` (${labels})`}\n`;
    for (const sentence of describeOption(option, plan)) yield* wrap(sentence, "  ");
  }
  const notes = [...describePlan(plan), ...remarks];
  if (notes.length > 0) yield "\n";
  for (const note of notes) yield* wrap(note);
}
