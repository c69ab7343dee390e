/** The actions of `kelp znode export` and `import`: files, pipes, progress and summaries. */
import { randomBytes } from "node:crypto";
import { type FileHandle, open, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { readTree } from "../../../admin/znodes/export.ts";
import { type ExportFile, encodeExport, verifyExport } from "../../../admin/znodes/export-file.ts";
import { type ImportOptions, importTree } from "../../../admin/znodes/import.ts";
import { isInSubtree, SYSTEM_PATH, type TransferOptions } from "../../../admin/znodes/transfer.ts";
import { formatBytes, formatCount, formatQuantity } from "../../../cluster/base/format.ts";
import { OperationError, usageError } from "../../../cluster/base/operation-error.ts";
import { REAL_MACHINE } from "../../../cluster/runtime/real-machine.ts";
import { Chroot, parseConnectString } from "../../../cluster/zookeeper/client/connect-string.ts";
import { JUTE_MAXBUFFER } from "../../../cluster/zookeeper/protocol/packets.ts";
import { toFileError } from "../../args/map-file.ts";
import { writeOutputFile } from "../../args/output-file.ts";
import { type ConnectionFlags, resolveServer, withClient } from "../../connect/zookeeper.ts";
import { formatJsonLine, type OutputFlags, writeOutAsync } from "../../output/output.ts";
import { Progress } from "../../output/progress.ts";

/** An export holds data and password hashes that ACLs protect on the server. */
const FILE_MODE = 0o600;
const READ_BYTES = 256 << 10;
/** Progress is shown only for work that takes longer than this. */
const PROGRESS_DELAY_MS = 1_000;
const REDRAW_INTERVAL_MS = 100;

export interface ExportFlags extends Omit<ConnectionFlags, "maxRequestSize">, OutputFlags {
  readonly exclude?: readonly string[];
}

export async function runExport(root: string, file: string, flags: ExportFlags): Promise<void> {
  const excluded = new Set(flags.exclude);
  const outside = [...excluded].find((path) => path === root || !isInSubtree(path, root));
  if (outside !== undefined) throw usageError(`--exclude ${outside} is not below ${root}`);
  if (file === "-" && process.stdout.isTTY) {
    throw usageError("an export is binary; redirect standard output, or name a file");
  }
  const counts = { znodes: 0, dataBytes: 0, skippedEphemerals: 0 };
  await withTransfer(flags, async (transfer) => {
    if (transfer.isSystemPath(root)) {
      throw usageError(`cannot export ${root}: ${SYSTEM_PATH} belongs to the server`);
    }
    const header = { root, password: randomBytes(16).toString("hex") };
    const chunks = encodeExport(header, readTree({ ...transfer, root, excluded }, counts));
    await (file === "-" ? writeToStdout(chunks) : writeOutputFile(file, chunks));
  });
  const { znodes, dataBytes, skippedEphemerals } = counts;
  const text =
    `exported ${formatQuantity(znodes, "znode")} (${formatBytes(dataBytes)}), ` +
    `skipped ${formatQuantity(skippedEphemerals, "ephemeral znode")}\n`;
  const output = file === "-" ? process.stderr : process.stdout;
  output.write(flags.json ? formatJsonLine({ path: root, ...counts }) : text);
}

async function writeToStdout(chunks: AsyncIterable<Uint8Array>): Promise<void> {
  let isComplete = false;
  async function* trackCompletion(): AsyncGenerator<Uint8Array> {
    yield* chunks;
    isComplete = true;
  }
  await writeOutAsync(process.stdout, trackCompletion());
  if (isComplete) return;
  throw new OperationError("FAILED", "standard output was closed during the export");
}

export interface ImportFlags extends ConnectionFlags, OutputFlags {
  readonly to?: string;
  readonly overwrite?: true;
  readonly counters: ImportOptions["counters"];
}

export async function runImport(name: string, flags: ImportFlags): Promise<void> {
  const { counters, overwrite = false, maxRequestSize = JUTE_MAXBUFFER } = flags;
  await withExportFile(name, async (file) => {
    const root = flags.to ?? file.root;
    const counts = await withTransfer(flags, (transfer) =>
      importTree({ ...transfer, file, root, overwrite, counters, maxRequestSize }),
    );
    const parts = Object.entries(counts).map(([what, count]) => `${formatCount(count)} ${what}`);
    const text = `imported ${formatQuantity(file.znodeCount, "znode")}: ${parts.join(", ")}\n`;
    process.stdout.write(flags.json ? formatJsonLine({ path: root, ...counts }) : text);
  });
}

async function withExportFile(
  path: string,
  body: (file: ExportFile) => Promise<void>,
): Promise<void> {
  const name = path === "-" ? "standard input" : path;
  let handle: FileHandle | undefined;
  try {
    const opened = await openRewindable(path);
    handle = opened;
    await body(await verifyExport({ name, read: () => readChunks(opened) }));
  } catch (error) {
    throw toFileError(name, error);
  } finally {
    await handle?.close();
  }
}

/** Copies a pipe to a temporary file, because an import reads its input several times. */
async function openRewindable(path: string): Promise<FileHandle> {
  if (path === "-") return await spool(process.stdin);
  const handle = await open(path);
  return (await handle.stat()).isFile() ? handle : await spool(handle.createReadStream());
}

async function spool(chunks: AsyncIterable<Uint8Array>): Promise<FileHandle> {
  const path = join(tmpdir(), `kelp-import-${randomBytes(8).toString("hex")}`);
  const handle = await open(path, "wx+", FILE_MODE);
  try {
    await rm(path); // The data then disappears with this process, however it ends.
    await writeFile(handle, chunks);
    return handle;
  } catch (error) {
    await handle.close();
    throw toFileError(`cannot buffer the input in ${tmpdir()}`, error);
  }
}

async function* readChunks(handle: FileHandle): AsyncGenerator<Uint8Array> {
  for (let position = 0; ;) {
    const buffer = Buffer.allocUnsafe(READ_BYTES);
    const { bytesRead } = await handle.read({ buffer, position });
    if (bytesRead === 0) return;
    position += bytesRead;
    yield buffer.subarray(0, bytesRead);
  }
}

/** Runs `body` with a session and a progress bar. */
export function withTransfer<T>(
  flags: ConnectionFlags,
  body: (transfer: TransferOptions) => Promise<T>,
  location = resolveServer(flags),
): Promise<T> {
  const transfer = async (client: TransferOptions["client"]): Promise<T> => {
    const chroot = new Chroot(parseConnectString(location.server).chroot);
    let current: { readonly step: string; readonly bar: Progress } | undefined;
    let drawAtMs = performance.now() + PROGRESS_DELAY_MS;
    const onProgress = (step: string, done: number, total: number): void => {
      if (performance.now() < drawAtMs) return;
      drawAtMs = performance.now() + REDRAW_INTERVAL_MS;
      if (current?.step !== step) current = { step, bar: new Progress(step, process.stderr) };
      current.bar.show({ done, total, label: `${formatCount(done)} of ${formatCount(total)}` });
    };
    const isSystemPath = (path: string) => isInSubtree(chroot.toServer(path), SYSTEM_PATH);
    try {
      return await body({ client, random: REAL_MACHINE, isSystemPath, onProgress });
    } finally {
      current?.bar.clear();
    }
  };
  return withClient(flags, transfer, { location });
}
