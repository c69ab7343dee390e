/**
 * Central configuration, like Ceph's `ceph config` database. `/kelp/config/<who>/<key>` holds a
 * value as text. `who` is "global", a daemon type ("osd") or one daemon ("osd.3"); the most
 * specific wins.
 *
 * Values are validated before they are written. A daemon of another version that still finds one
 * invalid logs a warning and ignores it.
 */

import { assert } from "../base/assert.ts";
import { decodeUtf8Lossy, utf8 } from "../base/bytes.ts";
import { configError, isClusterError } from "../base/error.ts";
import { type PeerName, parsePeerName } from "../base/ids.ts";
import type { Log } from "../base/log.ts";
import { type CentralUpdate, type Config, loadConfig } from "../config/config.ts";
import { keyToName } from "../config/config-reader.ts";
import type { ConfigTable } from "../config/config-value.ts";
import type { ZooKeeperClient } from "../zookeeper/client/client.ts";
import { childPath } from "../zookeeper/protocol/path.ts";
import { ensurePath } from "../zookeeper/recipe/ensure-path.ts";
import { ignoreError, withRetries } from "../zookeeper/recipe/retry.ts";
import { MemberList } from "../zookeeper/recipe/service-registry.ts";
import { updateNode } from "../zookeeper/recipe/update-node.ts";
import { type CentralEntry, daemonTypeOf, GLOBAL, scopesFor } from "./config-scopes.ts";
import { configPath, PATHS } from "./paths.ts";
import { readExistingNodes } from "./read-many.ts";

/** Patterns for targets and setting names, which must be valid znode names. */
const TARGET_PATTERN = /^[a-z][a-z0-9._-]*$/;
const NAME_PATTERN = /^[a-z][a-z0-9-]*$/;

/** The configuration table of each daemon type. */
export type ConfigTables = Readonly<Record<string, ConfigTable>>;

/** Returns why the entry is invalid for `table`, or undefined. */
function validateEntry(
  table: ConfigTable,
  { name, text }: Pick<CentralEntry, "name" | "text">,
): string | undefined {
  try {
    const { warnings } = loadConfig(table, {}).updateCentral({ [name]: text });
    return warnings[0];
  } catch (error) {
    if (isClusterError(error, "CONFIG_INVALID")) return error.message;
    throw error;
  }
}

/**
 * Throws CONFIG_INVALID. A global entry must be valid for every daemon type that has the setting,
 * and at least one must have it.
 */
export function checkEntry(tables: ConfigTables, entry: CentralEntry): void {
  const { who } = entry;
  checkTarget(tables, who);
  const candidates = who === GLOBAL ? Object.values(tables) : [tables[daemonTypeOf(who)] ?? {}];
  const withSetting = candidates.filter((table) => hasSetting(table, entry.name));
  // If no table has the setting, any of them produces the "unknown setting" error.
  for (const table of withSetting.length > 0 ? withSetting : candidates.slice(0, 1)) {
    const problem = validateEntry(table, entry);
    if (problem !== undefined) throw configError(`${who}: ${problem}`);
  }
}

export function hasSetting(table: ConfigTable, name: string): boolean {
  return Object.keys(table).some((key) => keyToName(key) === name);
}

function checkTarget(tables: ConfigTables, who: string): void {
  if (who === GLOBAL || Object.hasOwn(tables, who)) return;
  if (parsePeerName(who) !== undefined && Object.hasOwn(tables, daemonTypeOf(who))) return;
  const daemonTypes = Object.keys(tables);
  throw configError(
    `invalid target "${who}"; use ${[GLOBAL, ...daemonTypes].join(", ")} or a daemon name such as ${daemonTypes[0]}.0`,
  );
}

/** Throws CONFIG_INVALID, without writing, if the entry is invalid. */
export async function setCentralConfig(
  client: ZooKeeperClient,
  tables: ConfigTables,
  entry: CentralEntry,
): Promise<void> {
  checkEntry(tables, entry);
  const path = childPath(configPath(entry.who), entry.name);
  const data = utf8(entry.text);
  await withRetries(client, async () => {
    if ((await ignoreError("NONODE", client.setData(path, data))) !== undefined) return;
    await ensurePath(client, configPath(entry.who));
    if ((await ignoreError("NODEEXISTS", client.create(path, data))) !== undefined) return;
    await client.setData(path, data);
  });
}

/**
 * Replaces an entry's text atomically. Undefined stands for a missing entry, in both the argument
 * and the result of `change`, which may run more than once. Throws CONFIG_INVALID, without writing,
 * if the new text is invalid.
 */
export async function updateCentralConfig(
  client: ZooKeeperClient,
  tables: ConfigTables,
  { who, name }: Pick<CentralEntry, "who" | "name">,
  change: (text: string | undefined) => string | undefined,
): Promise<void> {
  await updateNode(client, childPath(configPath(who), name), async (data) => {
    const text = change(data && decodeUtf8Lossy(data));
    if (text === undefined) return null;
    checkEntry(tables, { who, name, text });
    await ensurePath(client, configPath(who));
    return utf8(text);
  });
}

/** Returns whether the entry existed. After a lost response, the result may be wrong. */
export async function removeCentral(
  client: ZooKeeperClient,
  { who, name }: Pick<CentralEntry, "who" | "name">,
): Promise<boolean> {
  if (!TARGET_PATTERN.test(who) || !NAME_PATTERN.test(name)) return false;
  const path = childPath(configPath(who), name);
  return await withRetries(client, async () => {
    if ((await client.exists(path)) === undefined) return false;
    await ignoreError("NONODE", client.delete(path));
    return true;
  });
}

/** Lists all entries, sorted by target and name. */
export function listCentralConfig(client: ZooKeeperClient): Promise<CentralEntry[]> {
  return withRetries(client, async () => {
    const targets = (await ignoreError("NONODE", client.getChildren(PATHS.config)))?.children ?? [];
    const found: CentralEntry[] = [];
    for (const who of targets.toSorted()) {
      const names =
        (await ignoreError("NONODE", client.getChildren(configPath(who))))?.children ?? [];
      const sorted = names.toSorted();
      const texts = await readExistingNodes(
        client,
        sorted.map((name) => childPath(configPath(who), name)),
      );
      for (const [index, name] of sorted.entries()) {
        const data = texts[index];
        if (data !== undefined) found.push({ who, name, text: decodeUtf8Lossy(data) });
      }
    }
    return found;
  });
}

type LevelEntries = ReadonlyMap<string, string>;

/** Merges configuration levels; later ones override. An invalid entry keeps its old value. */
export class LevelMerger {
  readonly #validate: (name: string, text: string) => string | undefined;
  readonly #validEntries: Map<string, string>[];

  constructor(levelCount: number, validate: (name: string, text: string) => string | undefined) {
    this.#validate = validate;
    this.#validEntries = Array.from({ length: levelCount }, () => new Map());
  }

  /** Replaces one level's entries. Returns an error message for each invalid one. */
  update(level: number, texts: LevelEntries): string[] {
    const before = this.#validEntries[level];
    assert(before !== undefined, `no such level: ${level}`);
    const problems: string[] = [];
    const validEntries = new Map<string, string>();
    for (const [name, text] of texts) {
      const problem = this.#validate(name, text);
      if (problem !== undefined) problems.push(problem);
      const effective = problem === undefined ? text : before.get(name);
      if (effective !== undefined) validEntries.set(name, effective);
    }
    this.#validEntries[level] = validEntries;
    return problems;
  }

  get merged(): Record<string, string> {
    return Object.fromEntries(this.#validEntries.flatMap((level) => [...level]));
  }
}

export interface CentralConfigWatchOptions<T extends ConfigTable> {
  readonly client: ZooKeeperClient;
  readonly daemon: PeerName;
  readonly table: T;
  /** The Config to update. It must have been loaded from `table`. */
  readonly config: Config<T>;
  readonly log: Log;
  /** Called after each update, once all levels have been read. */
  readonly onUpdate?: (update: CentralUpdate) => void;
  readonly onFailure: (error: unknown) => void;
}

export class CentralConfigWatch<T extends ConfigTable> {
  readonly #options: CentralConfigWatchOptions<T>;
  readonly #lists: readonly MemberList[];
  readonly #merger: LevelMerger;
  readonly #loadedLevels = new Set<number>();
  /** Current problems that have already been logged, by level. */
  readonly #loggedProblems: ReadonlySet<string>[] = [];

  constructor(options: CentralConfigWatchOptions<T>) {
    const { client, daemon, table, onFailure } = options;
    this.#options = options;
    const levels = scopesFor(daemon);
    // Unknown names are not errors: they may be meant for another daemon type or version.
    this.#merger = new LevelMerger(levels.length, (name, text) =>
      hasSetting(table, name) ? validateEntry(table, { name, text }) : undefined,
    );
    this.#lists = levels.map(
      (who, level) =>
        new MemberList({
          client,
          path: configPath(who),
          onChange: (members) => this.#onLevelChanged(level, who, decodeEntries(members)),
          onFailure,
        }),
    );
  }

  async stop(): Promise<void> {
    await Promise.all(this.#lists.map((list) => list.stop()));
  }

  #onLevelChanged(level: number, who: string, texts: LevelEntries): void {
    const { config, log, onUpdate } = this.#options;
    const problems = new Set(this.#merger.update(level, texts));
    const loggedProblems = this.#loggedProblems[level];
    for (const problem of problems) {
      if (loggedProblems?.has(problem) !== true) {
        log.warn(`ignored in the central configuration of ${who}: ${problem}`);
      }
    }
    this.#loggedProblems[level] = problems;
    this.#loadedLevels.add(level);
    // Wait for all levels, so that an overridden value never takes effect briefly.
    if (this.#loadedLevels.size < this.#lists.length) return;
    const update = config.updateCentral(this.#merger.merged);
    for (const { message } of update.changes) log.info(message);
    onUpdate?.(update);
  }
}

function decodeEntries(members: ReadonlyMap<string, Uint8Array>): LevelEntries {
  return new Map(Array.from(members, ([name, data]) => [name, decodeUtf8Lossy(data)]));
}
