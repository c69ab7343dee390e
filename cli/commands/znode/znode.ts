/** `kelp znode`: a zkCli-style client for Kelp's monitors or any ZooKeeper. */

import { readFileSync } from "node:fs";
import { type Command, InvalidArgumentError, Option } from "@commander-js/extra-typings";
import { COUNTER_MODES } from "../../../admin/znodes/import.ts";
import { EMPTY_BYTES, utf8 } from "../../../cluster/base/bytes.ts";
import { formatQuantity } from "../../../cluster/base/format.ts";
import { usageError } from "../../../cluster/base/operation-error.ts";
import { readToEnd, STANDARD_INPUT } from "../../../cluster/runtime/standard-input.ts";
import type { WatchEvent, ZooKeeperClient } from "../../../cluster/zookeeper/client/client.ts";
import type { ClientStatus } from "../../../cluster/zookeeper/client/status-feed.ts";
import type { CreateMode, CreateOptions } from "../../../cluster/zookeeper/client/transaction.ts";
import { formatAcl } from "../../../cluster/zookeeper/protocol/acl.ts";
import { isZooKeeperError, ZooKeeperError } from "../../../cluster/zookeeper/protocol/errors.ts";
import {
  childPath,
  parentOf,
  ROOT_PATH,
  validatePath,
} from "../../../cluster/zookeeper/protocol/path.ts";
import { ANY_VERSION } from "../../../cluster/zookeeper/protocol/records.ts";
import { ensurePath } from "../../../cluster/zookeeper/recipe/ensure-path.ts";
import { znodeExists } from "../../../cluster/zookeeper/recipe/znode-exists.ts";
import { EXIT_CODE } from "../../args/errors.ts";
import { withFile } from "../../args/map-file.ts";
import { parseSize } from "../../args/parsers.ts";
import {
  addConfirmOption,
  type FlagsOf,
  requireConfirmation,
  subcommand,
} from "../../args/subcommand.ts";
import { addServerOptions, withClient } from "../../connect/zookeeper.ts";
import { formatJsonLine, pageOut, writeOut } from "../../output/output.ts";
import { formatBytesForTerminal } from "../../output/printable.ts";
import {
  dataJson,
  formatListingEntry,
  formatStat,
  formatZnodeTime,
  LISTING_HEADER,
  parseAcl,
  statJson,
} from "./format.ts";
import { type ExportFlags, type ImportFlags, runExport, runImport } from "./migrate.ts";
import { deleteAll, drawTree, listSubtree } from "./subtree.ts";

export interface WatchOptions {
  readonly client: ZooKeeperClient;
  readonly path: string;
  /** Also watch all descendants. */
  readonly isRecursive: boolean;
  readonly isJson: boolean;
  /** Stop after this many events. */
  readonly maxEvents: number;
  readonly print: (line: string) => void;
  readonly wallMs: () => number;
  /** Stops the watch. */
  readonly signal: AbortSignal;
}

/**
 * Resolves after `maxEvents` events or on abort. Rejects if the session expires or authentication
 * fails.
 */
export async function watchZnode(options: WatchOptions): Promise<void> {
  const { client, path, isRecursive, signal, maxEvents } = options;
  let count = 0;
  await new Promise<void>((resolve, reject) => {
    signal.addEventListener("abort", () => resolve(), { once: true });
    const onEvent = (event: WatchEvent): void => {
      if (signal.aborted || count >= maxEvents) return;
      if (event.type === "none") return; // Session events are handled by the status listener.
      count += 1;
      options.print(formatEvent(event, options));
      if (count >= maxEvents) resolve();
    };
    const onStatus = ({ status, reason }: ClientStatus): void => {
      if (status === "expired" || status === "authFailed") {
        const code = status === "expired" ? "SESSIONEXPIRED" : "AUTHFAILED";
        reject(new ZooKeeperError(code, { operation: "watch", path, hint: reason }));
      }
    };
    client.onStatus(onStatus);
    const mode = isRecursive ? "persistentRecursive" : "persistent";
    client.addWatch(path, mode, onEvent).catch(reject);
  });
}

function formatEvent({ type, path }: WatchEvent, { isJson, wallMs }: WatchOptions): string {
  if (isJson) return formatJsonLine({ timeMs: Math.floor(wallMs()), type, path });
  return `${formatZnodeTime(wallMs())}  ${type.padEnd(20)}${path}\n`;
}

/** Maximum stat requests in flight for `ls --long`. */
const STAT_WINDOW = 200;

export function registerZnode(program: Command): void {
  const znode = subcommand(program, "znode", "read and write ZooKeeper znodes").description(
    "Read and write znodes on Kelp's monitors or on any ZooKeeper.",
  );
  registerReading(znode);
  registerWriting(znode);
  registerDeleting(znode);
  registerMigration(znode);
}

/** Declares a subcommand with a path argument and the common options. */
function addPathCommand(
  znode: Command,
  name: string,
  summary: string,
  parse: (path: string) => string = parsePath,
) {
  return addCommand(znode, name, summary).argument("<path>", "znode path, e.g. /kelp/map", parse);
}

function addCommand(znode: Command, name: string, summary: string) {
  return addServerOptions(subcommand(znode, name, summary))
    .option("--auth <scheme:credentials...>", "authenticate, e.g. digest:user:password")
    .option("--json", "print one JSON value per line");
}

function registerReading(znode: Command): void {
  declareList(znode).action((path, flags) => {
    const { recursive, depth, json } = flags;
    if (depth !== undefined && !recursive) throw usageError("--depth requires --recursive");
    return withClient(flags, async (client) => {
      if (!recursive) await pageOut(formatListing(client, path, flags));
      else if (!json) await pageOut(drawTree({ client, path, depth }));
      else
        for (const each of await listSubtree(client, path)) write(formatJsonLine({ path: each }));
    });
  });
  addPathCommand(znode, "get", "print a znode's data (binary as a hex dump on a terminal)")
    .option("--acl", "print its ACL instead")
    .action((path, flags) =>
      withClient(flags, async (client) => {
        if (flags.acl) return await printAcl(client, path, flags.json);
        const { data, stat } = await client.getData(path);
        if (flags.json) {
          await writeOut(process.stdout, [
            formatJsonLine({ path, ...dataJson(data), stat: statJson(stat) }),
          ]);
        } else if (process.stdout.isTTY === true) await pageOut(once(formatBytesForTerminal(data)));
        else process.stdout.write(data);
      }),
    );
  addPathCommand(znode, "info", "print a znode's stat").action((path, flags) =>
    withClient(flags, async (client) => {
      const stat = await client.exists(path);
      if (stat === undefined) throw new ZooKeeperError("NONODE", { operation: "stat", path });
      const json = formatJsonLine({ path, ...statJson(stat) });
      await writeOut(process.stdout, flags.json ? [json] : formatStat(stat));
    }),
  );
  registerWatch(znode);
}

function declareList(znode: Command) {
  return addPathCommand(znode, "ls", "list a znode's children or descendants")
    .option("-l, --long", "include size, child count and modification time")
    .option("--after <name>", "list only names that sort after this one")
    .option("--limit <n>", "maximum number of names", parseUnsigned)
    .addOption(
      new Option("-r, --recursive", "show all descendants as a tree").conflicts([
        "long",
        "after",
        "limit",
      ]),
    )
    .option("--depth <n>", "maximum depth of the tree", parseUnsigned);
}

function registerWatch(znode: Command): void {
  addPathCommand(znode, "watch", "print changes to a znode until Ctrl-C")
    .option("-r, --recursive", "also watch all descendants")
    .option("--count <n>", "exit after this many events", parseUnsigned)
    .action(async (path, flags) => {
      const abort = new AbortController();
      const interrupted = (): void => abort.abort();
      process.once("SIGINT", interrupted);
      try {
        await withClient(
          flags,
          (client) =>
            watchZnode({
              client,
              path,
              isRecursive: flags.recursive ?? false,
              isJson: flags.json ?? false,
              maxEvents: flags.count ?? Number.POSITIVE_INFINITY,
              print: write,
              wallMs: Date.now,
              signal: abort.signal,
            }),
          {
            onStatus: ({ status, reason }) => {
              if (status === "disconnected")
                process.stderr.write(`kelp: connection lost: ${reason}\n`);
            },
          },
        );
      } finally {
        process.off("SIGINT", interrupted);
      }
      if (abort.signal.aborted) process.exitCode = EXIT_CODE.interrupted;
    });
}

type ListFlags = FlagsOf<typeof declareList>;

async function* formatListing(
  client: ZooKeeperClient,
  path: string,
  { long, json, after, limit }: ListFlags,
): AsyncGenerator<string> {
  const { children } = await client.getChildren(path);
  const names = children
    .filter((name) => after === undefined || name > after)
    .toSorted()
    .slice(0, limit);
  if (!long) {
    yield names.map((name) => (json ? formatJsonLine({ name }) : `${name}\n`)).join("");
    return;
  }
  if (!json) yield LISTING_HEADER;
  for (let from = 0; from < names.length; from += STAT_WINDOW) {
    const window = names.slice(from, from + STAT_WINDOW);
    const stats = await Promise.all(window.map((name) => readStat(client, childPath(path, name))));
    for (const [index, name] of window.entries()) {
      const stat = stats[index];
      if (!json) yield formatListingEntry(name, stat === "unreadable" ? undefined : stat);
      else if (stat === "unreadable") yield formatJsonLine({ name });
      else if (stat !== undefined) yield formatJsonLine({ name, ...statJson(stat) });
    }
  }
}

async function readStat(client: ZooKeeperClient, path: string) {
  try {
    return await client.exists(path);
  } catch (error) {
    if (isZooKeeperError(error, "NOAUTH")) return "unreadable";
    throw error;
  }
}

function registerWriting(znode: Command): void {
  addPathCommand(znode, "set", "set a znode's data or ACL")
    .argument("[data]", "new data; - for standard input")
    .option("-f, --file <file>", "read the data from a file")
    .option("--acl <list>", "set the ACL instead, e.g. world:anyone:r,auth::cdrwa", parseAcl)
    .option("--if-version <n>", "fail unless the data or the ACL has this version", parseInteger)
    .action(async (path, text, { acl, ...flags }) => {
      if (acl !== undefined) {
        if ((text ?? flags.file) !== undefined) throw usageError("--acl cannot be used with data");
        return await withClient(flags, async (client) => {
          await client.setAcl(path, acl, flags.ifVersion ?? ANY_VERSION);
          await printAcl(client, path, flags.json);
        });
      }
      const data = readData(text, flags.file);
      if (data === undefined) {
        throw usageError(
          "no data given; pass it as an argument, with --file, or - for standard input",
        );
      }
      await withClient(flags, async (client) => {
        const stat = await client.setData(path, data, flags.ifVersion ?? ANY_VERSION);
        write(
          flags.json ? formatJsonLine({ path, ...statJson(stat) }) : `version ${stat.version}\n`,
        );
      });
    });
  declareCreate(znode).action(create);
}

type CreateFlags = FlagsOf<typeof declareCreate>;

function declareCreate(znode: Command) {
  return addPathCommand(znode, "create", "create a znode and print its path", parseNewPath)
    .argument("[data]", "initial data; - for standard input")
    .option("-f, --file <file>", "read the data from a file")
    .option("-p, --parents", "create missing parents; succeed if the znode exists")
    .option("--sequential", "append a sequence number to the path")
    .option("--container", "delete the znode after its last child is deleted")
    .option(
      "--ttl <ms>",
      "delete the znode once it is childless and unmodified for this long",
      parseUnsigned,
    )
    .option("--acl <list>", "ACL, e.g. world:anyone:r", parseAcl);
}

async function create(path: string, text: string | undefined, flags: CreateFlags): Promise<void> {
  const options: CreateOptions = {
    mode: createModeOf(flags),
    ...(flags.acl === undefined ? {} : { acl: flags.acl }),
    ...(flags.ttl === undefined ? {} : { ttlMs: flags.ttl }),
  };
  const data = readData(text, flags.file) ?? EMPTY_BYTES;
  await withClient(flags, async (client) => {
    if (flags.parents) {
      await ensurePath(client, parentOf(path));
      if (!flags.sequential && (await znodeExists(client, path))) {
        write(flags.json ? formatJsonLine({ path }) : `${path}\n`);
        return;
      }
    }
    const created = await client.create(path, data, options);
    const json = formatJsonLine({ path: created.path, ...statJson(created.stat) });
    write(flags.json ? json : `${created.path}\n`);
  });
}

function createModeOf({ sequential, container, ttl }: CreateFlags): CreateMode {
  if (container) {
    if (!sequential && ttl === undefined) return "CONTAINER";
    throw usageError("container znodes cannot be sequential or have a TTL");
  }
  if (ttl !== undefined) {
    return sequential ? "PERSISTENT_SEQUENTIAL_WITH_TTL" : "PERSISTENT_WITH_TTL";
  }
  return sequential ? "PERSISTENT_SEQUENTIAL" : "PERSISTENT";
}

function registerDeleting(znode: Command): void {
  addConfirmOption(addPathCommand(znode, "rm", "delete a znode"))
    .addOption(
      new Option("-r, --recursive", "also delete all its descendants").conflicts("ifVersion"),
    )
    .option("--dry-run", "with --recursive, print the paths without deleting them")
    .option("--if-version <n>", "fail unless the znode has this version", parseInteger)
    .action(async (path, flags) => {
      if (!flags.recursive) {
        if (flags.dryRun) throw usageError("--dry-run requires --recursive");
        return await withClient(flags, async (client) => {
          await client.delete(path, flags.ifVersion ?? ANY_VERSION);
          if (flags.json) write(formatJsonLine({ deleted: 1 }));
        });
      }
      if (path === ROOT_PATH || path === "/zookeeper") {
        throw usageError(`${path} cannot be deleted; specify a path below it`);
      }
      await withClient(flags, async (client) => {
        if (flags.dryRun) {
          const paths = await listSubtree(client, path);
          const lines = paths.map((each) =>
            flags.json ? formatJsonLine({ path: each }) : `${each}\n`,
          );
          await writeOut(process.stdout, lines);
          return;
        }
        requireConfirmation(flags, `this deletes ${path} and all its descendants`);
        const deleted = await deleteAll(client, path);
        const text = `deleted ${formatQuantity(deleted, "node")}\n`;
        write(flags.json ? formatJsonLine({ deleted }) : text);
      });
    });
}

async function printAcl(
  client: ZooKeeperClient,
  path: string,
  isJson: boolean | undefined,
): Promise<void> {
  const { acl, stat } = await client.getAcl(path);
  const json = formatJsonLine({ path, acl: acl.map(formatAcl), aversion: stat.aversion });
  write(isJson ? json : acl.map((entry) => `${formatAcl(entry)}\n`).join(""));
}

function registerMigration(znode: Command): void {
  addPathCommand(znode, "export", "write a subtree with its ACLs to a file")
    .argument("<file>", "file to write; - for standard output")
    .option(
      "--exclude <path...>",
      "leave out these subtrees",
      (path: string, earlier: readonly string[] = []) => [...earlier, parsePath(path)],
    )
    .action((path, file, flags) =>
      runExport(path, file, flags satisfies Pick<typeof flags, keyof ExportFlags>),
    );
  addCommand(znode, "import", "create the znodes of an exported subtree")
    .argument("<file>", "file from kelp znode export; - for standard input")
    .option("--to <path>", "new path of the subtree (default: its old path)", parsePath)
    .option("--overwrite", "replace the data and ACLs of existing znodes")
    .addOption(
      new Option("--counters <mode>", "how far to advance sequence counters")
        .choices(COUNTER_MODES)
        .default("children"),
    )
    .option("--max-request-size <size>", "the server's jute.maxbuffer, if raised", parseSize)
    .action((file, flags) =>
      runImport(file, flags satisfies Pick<typeof flags, keyof ImportFlags>),
    );
}

/** Returns undefined if neither an argument nor a file was given. */
function readData(text: string | undefined, file: string | undefined): Uint8Array | undefined {
  if (text !== undefined && file !== undefined) {
    throw usageError("the data argument cannot be used with --file");
  }
  if (text === "-" || file === "-")
    return withFile("standard input", () => readToEnd(STANDARD_INPUT));
  if (file !== undefined) return withFile(file, () => readFileSync(file));
  return text === undefined ? undefined : utf8(text);
}

export function parsePath(path: string): string {
  return checkPath(path, false);
}

/** A trailing slash is allowed for a sequential znode, whose name is then only its number. */
function parseNewPath(path: string): string {
  return checkPath(path, path.endsWith("/") && path.length > 1);
}

function checkPath(path: string, sequential: boolean): string {
  const problem = validatePath(path, { sequential });
  if (problem === undefined) return path;
  throw new InvalidArgumentError(`${problem.charAt(0).toUpperCase()}${problem.slice(1)}.`);
}

function parseInteger(text: string): number {
  if (/^-?\d{1,10}$/.test(text)) return Number(text);
  throw new InvalidArgumentError("Expected an integer.");
}

function parseUnsigned(text: string): number {
  if (/^\d{1,12}$/.test(text)) return Number(text);
  throw new InvalidArgumentError("Expected a non-negative integer.");
}

function write(text: string): void {
  process.stdout.write(text);
}

async function* once(text: string): AsyncGenerator<string> {
  yield text;
}
