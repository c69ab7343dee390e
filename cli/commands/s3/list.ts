/** `kelp s3 ls`, which holds only one page of a listing in memory. */
import type { Command } from "@commander-js/extra-typings";
import {
  type ListedEntry,
  listBuckets,
  listEntries,
  listVersions,
  type VersionEntry,
} from "../../../client/s3/listing.ts";
import { formatS3Url } from "../../../client/s3/protocol/uri.ts";
import { formatBytes, formatTime } from "../../../cluster/base/format.ts";
import { OperationError, usageError } from "../../../cluster/base/operation-error.ts";
import { formatJsonArray, pageOut, terminalOptions, writeOutAsync } from "../../output/output.ts";
import { type Cell, type Column, formatTable, RIGHT } from "../../output/table.ts";
import { JSON_OPTION, type S3Flags, s3Subcommand, withS3 } from "./connect.ts";
import { parseS3Url } from "./s3-url.ts";

const TIME_WIDTH = "2026-01-01 00:00:00".length;
const SIZE_COLUMN = { title: "SIZE", minWidth: "1000 KiB".length, ...RIGHT };
const BUCKET_COLUMNS = [{ title: "CREATED (UTC)", minWidth: TIME_WIDTH }, { title: "BUCKET" }];
const ENTRY_COLUMNS = [
  { title: "MODIFIED (UTC)", minWidth: TIME_WIDTH },
  SIZE_COLUMN,
  { title: "KEY" },
];
const VERSION_COLUMNS = ENTRY_COLUMNS.toSpliced(2, 0, { title: "VERSION", minWidth: 32 });

export function registerLs(s3: Command): void {
  s3Subcommand(s3, "ls", "list buckets, or the objects with a prefix")
    .argument("[url]", "s3://BUCKET or s3://BUCKET/PREFIX (default: list buckets)", parseS3Url)
    .option("-r, --recursive", "list all keys instead of grouping them by directory")
    .option("--versions", "list the versions and delete markers of all keys, newest first")
    .option(...JSON_OPTION)
    .action((url, flags) =>
      withS3(flags, async (client) => {
        if (url === undefined) {
          if (flags.versions) throw usageError("--versions needs a bucket");
          await printPages(flags, listBuckets(client), BUCKET_COLUMNS, ({ name, created }) => [
            formatTime(Date.parse(created)),
            name,
          ]);
          return;
        }
        const pages = listEntries(client, url, flags.recursive ? undefined : "/");
        const versions = listVersions(client, url.bucket, undefined, { prefix: url.key });
        const count = flags.versions
          ? await printPages(flags, versions, VERSION_COLUMNS, formatVersion)
          : await printPages(flags, pages, ENTRY_COLUMNS, formatEntry);
        if (count === 0 && url.key !== "" && !flags.json) {
          throw new OperationError("FAILED", `no keys start with ${formatS3Url(url)}`);
        }
      }),
    );
}

function formatEntry(entry: ListedEntry): Cell[] {
  if (entry.type === "prefix") return ["", "DIR", { text: entry.key, style: "strong" }];
  return [formatTime(Date.parse(entry.modified)), formatBytes(entry.size), entry.key];
}

function formatVersion({ modified, isDeleteMarker, size, versionId, key }: VersionEntry): Cell[] {
  const content = isDeleteMarker ? "deleted" : formatBytes(size);
  return [formatTime(Date.parse(modified)), content, versionId, key];
}

/** Prints each page as it arrives, and returns the number of items. */
export async function printPages<T>(
  { json }: Pick<S3Flags, "json">,
  pages: AsyncIterable<readonly T[]>,
  columns: readonly Column[],
  toRow: (item: T) => readonly Cell[],
): Promise<number> {
  let count = 0;
  async function* formatRows(): AsyncGenerator<string> {
    // No maximum width: a wrapped key could not be copied.
    const { paint } = terminalOptions();
    for await (const page of pages) {
      const omitHeader = count > 0 || page.length === 0;
      count += page.length;
      yield formatTable(columns, page.map(toRow), { paint, omitHeader }).join("");
    }
  }
  async function* formatJson(): AsyncGenerator<string> {
    // JSON.stringify does not escape the C1 controls, which some terminals interpret.
    const toEscape = (control: string) => `\\u00${control.charCodeAt(0).toString(16)}`;
    for await (const text of formatJsonArray(pages)) yield text.replace(/[\x7f-\x9f]/g, toEscape);
    yield "\n";
  }
  await (json ? writeOutAsync(process.stdout, formatJson()) : pageOut(formatRows()));
  return count;
}
