/** Prints the findings of a check as they arrive, as text or as one JSON document. */
import type { CheckSummary } from "../../admin/check/check.ts";
import { formatInstant } from "../../admin/view/history.ts";
import { type Finding, formatSubject, type Location } from "../../client/damage.ts";
import { formatCount } from "../../cluster/base/format.ts";
import type { Loss } from "../../cluster/coordination/loss-list.ts";
import { wrapText } from "./text.ts";

/** Maximum findings printed per subject. Those with a repair have a separate count. */
const MAX_PRINTED_FINDINGS = 100;
const INDENT = " ".repeat("  unavailable  ".length);
const MIN_WIDTH = 40;
const SNAPSHOT_ADVICE =
  "A restore cannot repair snapshots. Remove the named ones once you no longer need them; history expires by itself.";

/** A `planned` finding is one that a running repair is about to act on. */
export type PrintedFinding = Omit<Finding, "state"> & {
  readonly state: Finding["state"] | "planned";
};

export interface FindingPrinter {
  print(finding: PrintedFinding): void;
  end(summary: CheckSummary, lines: readonly string[]): void;
}

export function createJsonPrinter(write: (text: string) => void): FindingPrinter {
  const start = '{"findings":[';
  let isFirst = true;
  return {
    print(finding) {
      write(`${isFirst ? start : ","}\n${JSON.stringify(finding)}`);
      isFirst = false;
    },
    end: (summary) => write(`${isFirst ? start : "\n"}],"summary":${JSON.stringify(summary)}}\n`),
  };
}

export function createTextPrinter(
  write: (text: string) => void,
  columns: number,
  hasBackups = true,
): FindingPrinter {
  const writeLine = (text: string, prefix = ""): void => {
    const lines = wrapText(escapeControls(text), Math.max(MIN_WIDTH, columns) - prefix.length);
    write(`${prefix}${lines.join(`\n${" ".repeat(prefix.length)}`)}\n`);
  };
  let section: { heading: string; plain: number; repairable: number; omitted: number } | undefined;
  let restore: string | undefined;
  let hasDamagedSnapshot = false;
  const endSection = (): void => {
    if (section?.omitted)
      writeLine(`and ${formatCount(section.omitted)} more; use --json to list all`, "  ");
    if (restore && hasBackups)
      writeLine(`restore: kelp restore ${restore} --at TIME --from-backup`, "  ");
    else if (hasDamagedSnapshot) writeLine(SNAPSHOT_ADVICE, "  ");
    restore = undefined;
    hasDamagedSnapshot = false;
    if (section !== undefined) write("\n");
  };
  return {
    print({ subject, location, state, message, repair }) {
      const heading = `${state === "planned" ? "Repairing " : ""}${formatSubject(subject)}`;
      if (section?.heading !== heading) {
        endSection();
        section = { heading, plain: 0, repairable: 0, omitted: 0 };
        writeLine(heading);
      }
      const isDamaged = state === "damaged" || state === "planned";
      if (isInSnapshot(location)) hasDamagedSnapshot ||= state === "damaged" && !repair;
      else if (isDamaged && subject.kind === "volume") restore = `volume:${subject.name}`;
      else if (isDamaged && subject.kind === "file-system") restore = `fs:${subject.name}/PATH`;
      if (++section[repair === undefined ? "plain" : "repairable"] > MAX_PRINTED_FINDINGS) {
        section.omitted += 1;
        return;
      }
      const text = [formatLocation(location), message].filter(Boolean).join(": ");
      writeLine(text, `  ${state === "planned" ? "damaged" : state}`.padEnd(INDENT.length));
      if (repair !== undefined) writeLine(`repair: ${repair}`, INDENT);
    },
    end({ losses = [] }, lines) {
      endSection();
      for (const line of lines) writeLine(line);
      for (const line of losses.flatMap((loss) => formatLoss(loss, hasBackups))) write(`${line}\n`);
      if (losses.some(({ range }) => range)) writeLine("To add the lost keys: kelp check --refill");
    },
  };
}

/** Returns the lines that describe a loss, and how to restore a volume or file system. */
export function formatLoss(
  { target, message, range, recordedMs }: Loss,
  hasBackups: boolean,
): string[] {
  const keys = range ? ` (${formatLocation({ type: "key-range", ...range })})` : "";
  const text = wrapText(escapeControls(`${target}: ${message}${keys}`), 78).join("\n  ");
  if (!hasBackups || !/^(?:volume|fs):/.test(target)) return [text];
  const command = `kelp restore ${target} --at ${formatInstant(recordedMs)} --from-backup`;
  const advice = "To return all of it to a backup, which also undoes later writes:";
  return [text, `  ${advice}`, `  ${command}`];
}

function isInSnapshot(location: Location): boolean {
  if (location.type === "path") return location.path.startsWith("/.snapshot/");
  return location.type === "byte-range" && location.snapshot !== undefined;
}

function formatLocation(location: Location): string {
  const quote = JSON.stringify;
  switch (location.type) {
    case "all":
      return "";
    case "key":
      return `${quote(location.key)}${location.versionId ? ` version ${location.versionId}` : ""}`;
    case "history":
      return `history of ${quote(location.key)} (kelp history purge discards it)`;
    case "key-range": {
      const from = location.from === "" ? "" : ` from ${quote(location.from)}`;
      return `all keys${from}${location.until === undefined ? "" : ` before ${quote(location.until)}`}`;
    }
    case "byte-range": {
      const snapshot = location.snapshot === undefined ? "" : ` of snapshot ${location.snapshot}`;
      // Operators zero this range, so a rounded length could destroy intact data.
      return `${location.length} bytes at offset ${location.offset}${snapshot}`;
    }
    case "path":
      return quote(location.path);
  }
}

/** Clients choose keys and paths, which must not drive the terminal or reorder its text. */
function escapeControls(text: string): string {
  return text.replaceAll(
    /[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]/gu,
    (character) => `\\u{${character.codePointAt(0)?.toString(16)}}`,
  );
}
