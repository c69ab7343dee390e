/**
 * Reads settings from flags, the environment and the central configuration, and validates them
 * against a table. Error messages name the location of the invalid entry.
 */

import { assert } from "../base/assert.ts";
import type { ConfigTable, Setting } from "./config-value.ts";

/** In order of decreasing precedence. */
const SOURCES = ["flag", "environment", "central", "default"] as const;
export type Source = (typeof SOURCES)[number];

export interface Entry {
  readonly source: Source;
  readonly name: string;
  readonly text: string;
  /** Where the entry was set: "--listen", "KELP_LISTEN" or "central configuration, listen". */
  readonly location: string;
}

export interface ConfigSources {
  /** Values by flag name, such as `{ "down-out-interval": "10m" }`. */
  readonly flags?: Readonly<Record<string, string>>;
  readonly environment?: Readonly<Record<string, string | undefined>>;
}

export function flagEntries(flags: Readonly<Record<string, string>>): Entry[] {
  return Object.entries(flags).map(([name, text]) => {
    return { source: "flag", name, text, location: `--${name}` };
  });
}

/**
 * Returns the KELP_ variables. An empty value counts as unset, because Compose files and systemd
 * units cannot always remove a variable.
 */
export function environmentEntries(
  environment: Readonly<Record<string, string | undefined>>,
): Entry[] {
  const entries: Entry[] = [];
  for (const [variable, text] of Object.entries(environment)) {
    if (!variable.startsWith(ENVIRONMENT_PREFIX) || text === undefined || text === "") continue;
    const name = variableToName(variable);
    entries.push({ source: "environment", name, text, location: variable });
  }
  return entries;
}

export function centralEntries(central: Readonly<Record<string, string>>): Entry[] {
  return Object.entries(central).map(([name, text]) => {
    return { source: "central", name, text, location: `central configuration, ${name}` };
  });
}

// A setting has three spellings: `downOutInterval` in code, `down-out-interval` in flags and
// the central configuration, and `KELP_DOWN_OUT_INTERVAL` in the environment.

const ENVIRONMENT_PREFIX = "KELP_";

export function keyToName(key: string): string {
  return key.replace(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`);
}

export function nameToVariable(name: string): string {
  return ENVIRONMENT_PREFIX + name.replaceAll("-", "_").toUpperCase();
}

export function variableToName(variable: string): string {
  return variable.slice(ENVIRONMENT_PREFIX.length).replaceAll("_", "-").toLowerCase();
}

/** Maximum edit distance for a "did you mean" suggestion. */
const MAX_EDIT_DISTANCE = 2;
const MAX_SUGGESTION_LENGTH = 64;

/** Returns the known name that `name` is probably a misspelling of, if any. */
export function closestName(name: string, knownNames: Iterable<string>): string | undefined {
  if (name.length > MAX_SUGGESTION_LENGTH) return undefined;
  let closest: string | undefined;
  let minDistance = Math.min(MAX_EDIT_DISTANCE, Math.floor(name.length / 3)) + 1;
  for (const candidate of knownNames) {
    const edits = editDistance(name, candidate);
    if (edits < minDistance) {
      closest = candidate;
      minDistance = edits;
    }
  }
  return closest;
}

/** Levenshtein distance. */
export function editDistance(left: string, right: string): number {
  let row = Array.from({ length: right.length + 1 }, (_, index) => index);
  for (let i = 1; i <= left.length; i++) {
    const next = [i];
    for (let j = 1; j <= right.length; j++) {
      const replaced = (row[j - 1] as number) + (left[i - 1] === right[j - 1] ? 0 : 1);
      next.push(Math.min(replaced, (row[j] as number) + 1, (next[j - 1] as number) + 1));
    }
    row = next;
  }
  return row[right.length] as number;
}

/** A parsed value and its origin. */
export interface SourcedValue {
  readonly source: Source;
  readonly location: string;
  readonly value: unknown;
}

/** The values of one setting, by source. The default is always present. */
export type Layers = Map<Source, SourcedValue>;

/** The setting that a name refers to. */
interface NameBinding {
  readonly key: string;
  readonly setting: Setting<unknown>;
}

const MAX_QUOTED_LENGTH = 100;

/** An invalid entry. The caller prefixes the message with the entry's location. */
class EntryError extends Error {}

export function topLayer(layers: Layers): SourcedValue {
  const source = SOURCES.find((candidate) => layers.has(candidate));
  assert(source !== undefined, "setting has no default layer");
  return layers.get(source) as SourcedValue;
}

export class ConfigReader {
  readonly #table: ConfigTable;
  readonly #bindings = new Map<string, NameBinding>();

  constructor(table: ConfigTable) {
    this.#table = table;
    for (const [key, setting] of Object.entries(table)) {
      assert(/^[a-z][a-zA-Z0-9]*$/.test(key), `setting key must be camelCase, got ${key}`);
      this.#bindings.set(keyToName(key), { key, setting });
    }
  }

  defaults(): Map<string, Layers> {
    const layers = new Map<string, Layers>();
    for (const [key, { default: value }] of Object.entries(this.#table)) {
      layers.set(key, new Map([["default", { source: "default", location: "default", value }]]));
    }
    return layers;
  }

  has(name: string): boolean {
    return this.#bindings.has(name);
  }

  /** Whether `name` is a setting or a likely misspelling of one. */
  hasSimilar(name: string): boolean {
    return this.has(name) || closestName(name, this.#bindings.keys()) !== undefined;
  }

  /** Adds valid entries to `layers`, and an error message to `problems` for each invalid one. */
  read(entries: readonly Entry[], layers: Map<string, Layers>, problems: string[]): void {
    for (const entry of entries) {
      try {
        const { key, sourced } = this.#parseEntry(entry);
        const earlier = layers.get(key)?.get(entry.source);
        if (earlier !== undefined) throw new EntryError(`already set by ${earlier.location}`);
        layers.get(key)?.set(entry.source, sourced);
      } catch (error) {
        if (!(error instanceof EntryError)) throw error;
        problems.push(`${entry.location}: ${error.message}`);
      }
    }
  }

  #parseEntry(entry: Entry): { readonly key: string; readonly sourced: SourcedValue } {
    const binding = this.#bindings.get(entry.name);
    if (binding === undefined) throw new EntryError(this.#describeUnknown(entry));
    const { key, setting } = binding;
    const value = setting.parse(entry.text);
    if (value === undefined) {
      const name = keyToName(key);
      throw new EntryError(`${name} is ${quote(entry.text)}, expected ${setting.expects}`);
    }
    return { key, sourced: { source: entry.source, location: entry.location, value } };
  }

  #describeUnknown(entry: Entry): string {
    const closest = closestName(entry.name, this.#bindings.keys());
    const hint = closest === undefined ? "" : `, did you mean ${SPELLING[entry.source](closest)}?`;
    return `unknown setting ${quote(entry.name)}${hint}`;
  }
}

const SPELLING: Readonly<Record<Source, (name: string) => string>> = {
  flag: (name) => `--${name}`,
  environment: nameToVariable,
  central: (name) => name,
  default: (name) => name,
};

function quote(text: string): string {
  return JSON.stringify(
    text.length > MAX_QUOTED_LENGTH ? `${text.slice(0, MAX_QUOTED_LENGTH)}...` : text,
  );
}
