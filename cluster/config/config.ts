/**
 * Layered configuration of a process, comparable to Ceph's.
 *
 * Settings are declared in a table (see config-value.ts), from which their TypeScript types are
 * inferred. Precedence is flag > environment > central > default. All layers are kept, so
 * removing a central value restores the one beneath it.
 *
 * - All errors are reported together, with their locations. An invalid update changes nothing.
 * - Nothing is ignored silently: unknown names are errors, and a central change reports if it is
 *   overridden or needs a restart.
 * - Unknown names in the central configuration are only warnings, because daemons of different
 *   versions read it during an upgrade.
 */
import { assert } from "../base/assert.ts";
import { ClusterError } from "../base/error.ts";
import {
  ConfigReader,
  type ConfigSources,
  centralEntries,
  environmentEntries,
  flagEntries,
  keyToName,
  type Layers,
  type SourcedValue,
  topLayer,
} from "./config-reader.ts";
import { type ConfigTable, formatValue, type Setting } from "./config-value.ts";

export type ConfigValues<T extends ConfigTable> = {
  readonly [Key in keyof T]: T[Key] extends Setting<infer Value> ? Value : never;
};

export interface ConfigChange {
  readonly name: string;
  readonly from: string;
  readonly to: string;
  /** "overridden": a flag or environment variable takes precedence, so nothing changed. */
  readonly effect: "now" | "restart" | "overridden";
  /** Human-readable description of the change. */
  readonly message: string;
}

export interface CentralUpdate {
  readonly changes: readonly ConfigChange[];
  /** Warnings about unknown settings. */
  readonly warnings: readonly string[];
}

/** Returns `table`, after asserting that its names are valid and unique. */
export function defineConfig<const T extends ConfigTable>(table: T): T {
  new ConfigReader(table);
  return table;
}

/** Throws CONFIG_INVALID with one line per problem. */
export function loadConfig<T extends ConfigTable>(table: T, sources: ConfigSources): Config<T> {
  const problems: string[] = [];
  const warnings: string[] = [];
  const reader = new ConfigReader(table);
  const layers = reader.defaults();
  // Wrappers and other daemons also use KELP_ variables, so only a likely misspelling is an error.
  for (const entry of environmentEntries(sources.environment ?? {})) {
    if (reader.hasSimilar(entry.name)) reader.read([entry], layers, problems);
    else warnings.push(`${entry.location}: not a setting of this process; ignored`);
  }
  reader.read(flagEntries(sources.flags ?? {}), layers, problems);
  throwIfProblems(problems);
  return new Config(table, reader, layers, warnings);
}

export class Config<T extends ConfigTable> {
  /** Warnings about entries that were ignored at startup. */
  readonly warnings: readonly string[];
  readonly #table: T;
  readonly #reader: ConfigReader;
  readonly #layers: Map<string, Layers>;
  /** The values in effect. They differ from the top layer while a change awaits a restart. */
  readonly #current: Map<string, SourcedValue>;
  #snapshot: ConfigValues<T> | undefined;

  /** Use `loadConfig` instead. */
  constructor(
    table: T,
    reader: ConfigReader,
    layers: Map<string, Layers>,
    warnings: readonly string[],
  ) {
    this.#table = table;
    this.#reader = reader;
    this.#layers = layers;
    this.#current = new Map(Array.from(layers, ([key, keyLayers]) => [key, topLayer(keyLayers)]));
    this.warnings = warnings;
  }

  /** A snapshot of all current values. */
  get values(): ConfigValues<T> {
    this.#snapshot ??= Object.fromEntries(
      Array.from(this.#current, ([key, { value }]) => [key, value]),
    ) as ConfigValues<T>;
    return this.#snapshot;
  }

  /**
   * Replaces the central layer with `entries`. Unknown names are skipped. An invalid value throws
   * CONFIG_INVALID and changes nothing.
   */
  updateCentral(entries: Readonly<Record<string, string>>): CentralUpdate {
    const problems: string[] = [];
    const warnings: string[] = [];
    const central = this.#reader.defaults();
    for (const entry of centralEntries(entries)) {
      this.#reader.read([entry], central, this.#reader.has(entry.name) ? problems : warnings);
    }
    throwIfProblems(problems);
    this.#snapshot = undefined;
    const changes: ConfigChange[] = [];
    for (const [key, layers] of central) {
      const change = this.#applyCentral(key, layers.get("central"));
      if (change !== undefined) changes.push(change);
    }
    return { changes, warnings };
  }

  /** Sets or removes one central value. Returns the resulting change, if any. */
  #applyCentral(key: string, next: SourcedValue | undefined): ConfigChange | undefined {
    const setting = this.#table[key] as Setting<unknown>;
    const layers = this.#layersOf(key);
    const current = this.#currentValue(key);
    const before = layers.get("central");
    if (next === undefined) layers.delete("central");
    else layers.set("central", next);
    const effective = topLayer(layers);
    const from = formatValue(setting, current.value);
    const to = formatValue(setting, effective.value);
    if (setting.isRuntime) this.#current.set(key, effective);
    if (formatValue(setting, before?.value) === formatValue(setting, next?.value)) return undefined;

    const change = { name: keyToName(key), from: from ?? "", to: to ?? "" };
    const description = `${change.name} = ${change.to} (was ${change.from})`;
    if (from === to) {
      if (next === undefined || next === effective) return undefined;
      const message = `${next.location} has no effect: overridden by ${effective.location}`;
      return { ...change, effect: "overridden", message };
    }
    if (setting.isRuntime) return { ...change, effect: "now", message: description };
    return { ...change, effect: "restart", message: `${description} takes effect after a restart` };
  }

  #currentValue(key: string): SourcedValue {
    const sourced = this.#current.get(key);
    assert(sourced !== undefined, `unknown setting ${key}`);
    return sourced;
  }

  #layersOf(key: string): Layers {
    const layers = this.#layers.get(key);
    assert(layers !== undefined, `unknown setting ${key}`);
    return layers;
  }
}

function throwIfProblems(problems: readonly string[]): void {
  if (problems.length > 0) throw new ClusterError("CONFIG_INVALID", problems.join("\n"));
}
