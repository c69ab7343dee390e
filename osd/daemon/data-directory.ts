/**
 * An OSD's directory: a small file that says whose data it is, for people and for the next start, and the store beside it.
 *
 *   osd.json    {"format": 1, "cluster": "...", "uuid": "...", "osd": 3}
 *   store/
 *
 * The uuid is made with the directory, and the id of the OSD is written down once there is a store: so an id without a store
 * means that the store is lost, and no empty one takes its place unnoticed (C6).
 */
import { randomBytes, randomUUID } from "node:crypto";
import { link, open, readdir, readFile, rename, rm } from "node:fs/promises";
import { join } from "node:path";
import { ClusterError } from "../../cluster/base/error.ts";
import { type OsdId, osdId } from "../../cluster/base/ids.ts";
import { createDirectory, syncDirectory } from "../../cluster/kv/durable-directory.ts";

const FILE = "osd.json";
const STORE = "store";
const FORMAT = 1;
const DRAFT = /^osd\.json\.[0-9a-f]+$/;
/** What mkfs leaves on a new disk. */
const LOST_AND_FOUND = "lost+found";

export interface DataIdentity {
  readonly cluster: string;
  /** Of the store: whoever has lost it is another OSD, whatever its id. */
  readonly uuid: string;
  /** Undefined until it has joined the cluster. */
  readonly osd: OsdId | undefined;
}

export function storeDirectory(directory: string): string {
  return join(directory, STORE);
}

/** Undefined if there is no such directory, or nothing in it. Throws what is wrong with one that is no OSD's. */
export async function readIdentity(directory: string): Promise<DataIdentity | undefined> {
  const names = await readdir(directory).catch((cause: NodeJS.ErrnoException): string[] => {
    if (cause.code === "ENOENT") return [];
    throw failed(`${directory} cannot be read`, cause);
  });
  if (names.includes(FILE)) return await readIdentityFile(directory, names);
  const others = names.filter((name) => !DRAFT.test(name) && name !== LOST_AND_FOUND);
  if (others.length === 0) return undefined;
  const what = others.includes(STORE)
    ? `${directory} has a store, but no ${FILE} that says whose it is; restore that file`
    : `${directory} is no OSD's, and it is not empty; name an empty directory`;
  throw new ClusterError("CONFIG_INVALID", what);
}

/** What is there, or a new one where there is nothing. Throws CONFIG_INVALID if it belongs to another cluster. */
export async function claimDirectory(directory: string, cluster: string): Promise<DataIdentity> {
  const found = await readIdentity(directory);
  const identity = found ?? (await createIdentity(directory, cluster));
  if (identity.cluster === cluster) return identity;
  const whose = identity.osd === undefined ? "an OSD" : `osd.${identity.osd}`;
  throw new ClusterError(
    "CONFIG_INVALID",
    `${directory} holds ${whose} of the cluster ${identity.cluster}, and this is the cluster ${cluster}; ` +
      "name that one's coordinator, or another directory",
  );
}

/** The store is there, and it is this OSD's from now on. */
export async function recordOsd(
  directory: string,
  identity: DataIdentity,
  osd: OsdId,
): Promise<DataIdentity> {
  const joined = { ...identity, osd };
  const draft = await writeDraft(directory, joined);
  await rename(draft, join(directory, FILE));
  await syncDirectory(directory);
  return joined;
}

/** Of a directory that came to nothing. What else is in it stays. */
export async function removeIdentity(directory: string): Promise<void> {
  await rm(join(directory, FILE), { force: true });
}

/** Of two processes that find an empty directory one makes the file; both read it. */
async function createIdentity(directory: string, cluster: string): Promise<DataIdentity> {
  const identity = { cluster, uuid: randomUUID(), osd: undefined };
  try {
    await createDirectory(directory);
    const draft = await writeDraft(directory, identity);
    try {
      // Unlike a rename, a link fails if the name is taken.
      await link(draft, join(directory, FILE));
    } finally {
      await rm(draft);
    }
    await syncDirectory(directory);
    return identity;
  } catch (error) {
    if (codeOf(error) === "EEXIST") {
      const made = await readIdentity(directory);
      if (made !== undefined) return made;
    }
    throw failed(`no OSD can be made in ${directory}`, error);
  }
}

/** Under another name until it is whole, so that a crash leaves no half of it behind the name that counts. */
async function writeDraft(directory: string, identity: DataIdentity): Promise<string> {
  const path = join(directory, `${FILE}.${randomBytes(6).toString("hex")}`);
  const file = await open(path, "wx");
  try {
    await file.writeFile(`${JSON.stringify({ format: FORMAT, ...identity }, undefined, 2)}\n`);
    await file.sync();
  } finally {
    await file.close();
  }
  return path;
}

async function readIdentityFile(
  directory: string,
  names: readonly string[],
): Promise<DataIdentity> {
  const path = join(directory, FILE);
  const identity = parseIdentity(await readFile(path, "utf8"), path);
  if (identity.osd === undefined || names.includes(STORE)) return identity;
  const { osd } = identity;
  throw new ClusterError(
    "STORE_CORRUPT",
    `${directory} is the directory of osd.${osd}, and its store is gone; is a disk not mounted? If it is lost: ` +
      `kelp osd destroy ${osd}, then kelp osd mkfs --osd ${osd} with an empty directory`,
  );
}

function parseIdentity(text: string, path: string): DataIdentity {
  const { format, cluster, uuid, osd } = parseObject(text);
  if (typeof format === "number" && format > FORMAT) {
    const what = `${path} has the format ${format}, and this program knows ${FORMAT}`;
    throw new ClusterError("PROGRAM_OUTDATED", what);
  }
  const isWhole =
    format === FORMAT &&
    typeof cluster === "string" &&
    typeof uuid === "string" &&
    (osd === undefined || (Number.isSafeInteger(osd) && Number(osd) >= 0));
  if (isWhole) return { cluster, uuid, osd: osd === undefined ? undefined : osdId(Number(osd)) };
  throw new ClusterError("STORE_CORRUPT", `${path} does not say whose data this is`);
}

function parseObject(text: string): Readonly<Record<string, unknown>> {
  try {
    const value: unknown = JSON.parse(text);
    return typeof value === "object" && value !== null ? { ...value } : {};
  } catch {
    return {};
  }
}

function failed(what: string, cause: unknown): ClusterError {
  const why = cause instanceof Error ? cause.message : String(cause);
  return new ClusterError("STORE_FAILED", `${what}: ${why}`, { cause });
}

function codeOf(error: unknown): unknown {
  return error instanceof Error && "code" in error ? error.code : undefined;
}
