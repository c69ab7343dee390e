/** `kelp s3 locate`: shows the PGs and OSDs of an S3 object. It reads the bucket index directly. */
import type { Command } from "@commander-js/extra-typings";
import type { OperationContext } from "../../../admin/core/context.ts";
import { openIndex } from "../../../admin/s3/gateway.ts";
import { describeMissingFragments, listHolders } from "../../../admin/view/fragments.ts";
import { locateObject } from "../../../admin/view/object-location.ts";
import type { ObjectLocation, ObjectPiece } from "../../../admin/view/schemas.ts";
import { formatS3Url, type S3Url } from "../../../client/s3/protocol/uri.ts";
import { formatBytes, formatQuantity } from "../../../cluster/base/format.ts";
import { OperationError } from "../../../cluster/base/operation-error.ts";
import { formatProfile } from "../../../cluster/erasure/profile.ts";
import { ServiceError } from "../../../gateway/service-error.ts";
import { parseCount } from "../../args/parsers.ts";
import { type FlagsOf, subcommand } from "../../args/subcommand.ts";
import { addOsdOptions, withContext } from "../../connect/controller.ts";
import { print } from "../../output/output.ts";
import { numberColumn, tabulate, textColumn } from "../../output/table.ts";
import { wrapHanging } from "../../output/text.ts";
import { VERSION_OPTION } from "./connect.ts";
import { parseObjectUrl } from "./s3-url.ts";

const DEFAULT_LIMIT = 16;

export function registerLocate(s3: Command): void {
  declareLocate(s3).action((url, flags) =>
    withContext(flags, async (context) => {
      const location = await findLocation(context, url, flags).catch((cause: unknown) => {
        if (!(cause instanceof ServiceError)) throw cause;
        const message = `${formatS3Url(url)}: ${cause.message}`;
        throw new OperationError("REJECTED", message, { cause });
      });
      await print(flags, location, () => formatLocation(url, location));
    }),
  );
}

type Flags = FlagsOf<typeof declareLocate>;

function declareLocate(s3: Command) {
  return addOsdOptions(subcommand(s3, "locate", "show the PGs and OSDs that store an object"))
    .argument("<url>", "s3://BUCKET/KEY, or s3://TENANT:BUCKET/KEY", parseObjectUrl)
    .option(...VERSION_OPTION)
    .option("--limit <n>", "maximum number of stripes to show", parseCount, DEFAULT_LIMIT)
    .addHelpText(
      "after",
      "\nThis command needs the cluster key or an admin credential, not S3 keys.",
    );
}

async function findLocation(
  context: OperationContext,
  url: S3Url,
  { versionId, limit }: Flags,
): Promise<ObjectLocation> {
  const { client, pools, buckets } = await openIndex(context);
  const colon = url.bucket.indexOf(":");
  const bucket = await buckets.get({
    tenant: url.bucket.slice(0, Math.max(colon, 0)),
    name: url.bucket.slice(colon + 1),
  });
  return await locateObject({ client, pools, bucket }, { key: url.key, versionId }, limit);
}

function formatLocation(url: S3Url, location: ObjectLocation): string[] {
  const { size, versionId, stripeCount, pieces } = location;
  const pools = new Set(
    pieces
      .filter(({ role }) => role === "stripe")
      .map(({ pool, erasure }) => (erasure ? `${pool} (${formatProfile(erasure)})` : pool)),
  );
  const where = pools.size === 0 ? "" : ` in pool ${[...pools].join(" and ")}`;
  const layout =
    stripeCount === 0
      ? "inline in the bucket index"
      : `in ${formatQuantity(stripeCount, "stripe")}${where}`;
  const version = versionId === undefined ? "" : ` (version ${versionId})`;
  const table = tabulate(pieces, {}, [
    textColumn("PIECE", (piece) => piece.role),
    numberColumn("OFFSET", (piece) => (piece.length === 0 ? "-" : formatBytes(piece.offset))),
    numberColumn("SIZE", (piece) => (piece.length === 0 ? "-" : formatBytes(piece.length))),
    textColumn("PG", (piece) => piece.pg),
    textColumn(pieces.some(({ erasure }) => erasure) ? "DATA + PARITY" : "OSDS", formatOsds),
    textColumn("OBJECT", (piece) => piece.object),
  ]);
  const omitted = stripeCount - (pieces.length - 1);
  return [
    `${wrapHanging(`${formatS3Url(url)}${version}: ${formatBytes(size)} ${layout}`, 80)}\n\n`,
    ...table,
    omitted > 0 ? `... and ${omitted} more; use --limit ${stripeCount} to show all\n` : "",
    ...formatProblems(pieces),
  ];
}

/** Lists fragments by position, as in "3,-,0,6 + 5,2 -> 4", where osd.4 is yet to get one. */
function formatOsds(piece: ObjectPiece): string {
  const { up, acting, erasure, fragments = [] } = piece;
  if (erasure === undefined)
    return `${acting.join() || "none"}${up.join() === acting.join() ? "" : ` -> ${up.join()}`}`;
  const holders = listHolders(piece).map((osds) => osds.join("/") || "-");
  const targets = fragments.filter(({ state }) => state === "missing").map(({ osd }) => osd);
  const pending = targets.length === 0 ? "" : ` -> ${targets.join()}`;
  return `${holders.slice(0, erasure.k).join()} + ${holders.slice(erasure.k).join()}${pending}`;
}

function formatProblems(pieces: readonly ObjectPiece[]): string[] {
  const summary = describeMissingFragments(pieces);
  if (summary === undefined) return [];
  const causes = new Set<string>();
  for (const { osd, state } of pieces.flatMap(({ fragments = [] }) => fragments)) {
    if (state === "corrupt") causes.add(`osd.${osd} has a corrupt fragment.\n`);
    if (state === "unreachable") causes.add(`osd.${osd} did not respond.\n`);
  }
  return [`\n${summary}\n`, ...causes];
}
