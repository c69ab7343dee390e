/** Reads and validates the file of `kelp apply`, and the secrets that it refers to. */
import { createHmac } from "node:crypto";
import { closeSync, openSync, statSync } from "node:fs";
import { dirname, resolve } from "node:path";
import {
  type Document,
  isAlias,
  isMap,
  isNode,
  isScalar,
  isSeq,
  LineCounter,
  parseDocument,
  visit,
} from "yaml";
import type { Keyring } from "../../cluster/auth/keyring.ts";
import { formatBytes, sanitize, truncate } from "../../cluster/base/format.ts";
import { isOperationError, isSystemError, usageError } from "../../cluster/base/operation-error.ts";
import { Secret } from "../../cluster/config/config-value.ts";
import { readToEnd, STANDARD_INPUT } from "../../cluster/runtime/standard-input.ts";
import { formatUnknownName } from "../view/did-you-mean.ts";
import { findProblem } from "../view/json-schema.ts";
import {
  type Declaration,
  type FieldPath,
  fileSchema,
  PARSE,
  type ParsedSchema,
  type Problem,
  type SecretReader,
  type SecretReference,
} from "./schema.ts";

export const MAX_APPLY_FILE_BYTES = 1 << 20;
export const MAX_APPLY_ALIASES = 100;
/** Keeps the recursive passes within the stack. A mapping and its entry are one level each. */
const MAX_DEPTH = 64;
const MAX_SECRET_BYTES = 16 << 10;
const MAX_LISTED_PROBLEMS = 20;
const MAX_NAME_WIDTH = 140;

type Environment = Readonly<Record<string, string | undefined>>;

export interface DeclarationFile {
  readonly name: string;
  readonly declaration: Declaration;
  /** Returns the line of a field, or that of its nearest ancestor if the file omits it. */
  lineOf(path: FieldPath): number;
}

/**
 * `path` may be "-" for standard input. Throws INVALID with the mistakes and their lines. Reading a
 * pipe or a terminal can block the whole process indefinitely, so servers pass `regularFilesOnly`.
 */
export function loadDeclaration(
  path: string,
  env: Environment,
  { regularFilesOnly = false } = {},
): DeclarationFile {
  const isStdin = path === "-";
  const source = readText(isStdin ? 0 : path, MAX_APPLY_FILE_BYTES, regularFilesOnly);
  const readSecret = ({ file, env: name = "" }: SecretReference) => {
    if (file === undefined) return requireSecret(Object.hasOwn(env, name) ? env[name] : "", name);
    const secretPath = resolve(dirname(path), file);
    return requireSecret(readText(secretPath, MAX_SECRET_BYTES, regularFilesOnly), secretPath);
  };
  return parseDeclaration(isStdin ? "stdin" : path, source, readSecret);
}

function requireSecret(text: string | undefined, origin: string): string {
  if (text?.trim()) return text.trim();
  throw usageError(`${origin} is empty or not set`);
}

function readText(file: string | 0, maxBytes: number, regularFilesOnly: boolean): string {
  const name = file === 0 ? "standard input" : file;
  if (name.includes("\0")) throw usageError("a path must not contain a null character");
  let content: Buffer;
  let descriptor: number | undefined;
  try {
    if (regularFilesOnly && (file === 0 || !statSync(file).isFile()))
      throw usageError(`cannot read ${name} at startup; use a regular file`);
    descriptor = file === 0 ? STANDARD_INPUT : openSync(file, "r");
    content = readToEnd(descriptor, maxBytes);
  } catch (error) {
    throw isSystemError(error) ? usageError(`cannot read ${name}: ${error.code}`, error) : error;
  } finally {
    if (descriptor) closeSync(descriptor);
  }
  if (content.length > maxBytes)
    throw usageError(`${name} is larger than ${formatBytes(maxBytes)}`);
  return content.toString();
}

export function parseDeclaration(
  name: string,
  source: string,
  readSecret: SecretReader,
): DeclarationFile {
  const lineCounter = new LineCounter();
  const document = parseDocument(source, {
    lineCounter,
    schema: "core",
    resolveKnownTags: false,
    stringKeys: true,
    prettyErrors: false,
    // The library's check takes quadratic time, so `findSyntaxProblems` has its own.
    uniqueKeys: false,
  });
  const lineAt = (offset: number) => Math.max(1, lineCounter.linePos(offset).line);
  const syntaxProblems = findSyntaxProblems(document).map(
    ({ offset, message }) => `${name}:${lineAt(offset)}: ${message}`,
  );
  if (syntaxProblems.length > 0) throw usageError(formatList(`invalid ${name}`, syntaxProblems));

  const problems: Problem[] = [];
  const value = expandAliases(document, name);
  const declaration = convert(fileSchema, value, [], { readSecret, problems }) as Declaration;
  const file = { name, declaration, lineOf: (path: FieldPath) => lineAt(offsetOf(document, path)) };
  if (problems.length > 0) throw usageError(formatProblems(`invalid ${name}`, file, problems));
  return file;
}

function findSyntaxProblems(document: Document): { offset: number; message: string }[] {
  // The library's messages can quote the source, in which a secret may be misplaced.
  const problems = [...document.errors, ...document.warnings].map(({ code, pos: [offset] }) => ({
    offset,
    message: `YAML error: ${code.toLowerCase().replaceAll("_", " ")}`,
  }));
  if (problems.length > 0) return problems;
  const report = (node: unknown, message: string) =>
    problems.push({ offset: startOf(node) ?? 0, message });
  let aliasCount = 0;
  visit(document, {
    Alias(_, alias, ancestors) {
      aliasCount += 1;
      if (aliasCount > MAX_APPLY_ALIASES) {
        report(alias, `use at most ${MAX_APPLY_ALIASES} aliases`);
        return visit.BREAK;
      }
      const target = alias.resolve(document);
      if (target === undefined) report(alias, "this alias has no anchor");
      else if (ancestors.includes(target)) report(alias, "this alias contains itself");
      return undefined;
    },
    Collection(_, collection, ancestors) {
      if (ancestors.length > MAX_DEPTH) {
        report(collection, "this value is nested too deeply");
        return visit.BREAK;
      }
      const seen = new Set<string>();
      for (const { key } of isMap(collection) ? collection.items : []) {
        if (seen.has(`${key}`)) report(key, "this key appears twice");
        seen.add(`${key}`);
      }
      return undefined;
    },
  });
  return problems;
}

function expandAliases(document: Document, name: string): unknown {
  try {
    return document.toJS({ maxAliasCount: MAX_APPLY_ALIASES + 1 });
  } catch (error) {
    if (!(error instanceof ReferenceError)) throw error;
    throw usageError(`the aliases in ${name} expand too far; do not nest them`);
  }
}

function startOf(node: unknown): number | undefined {
  return isNode(node) ? node.range?.[0] : undefined;
}

function offsetOf(document: Document, path: FieldPath): number {
  let node: unknown = document.contents;
  let offset = startOf(node) ?? 0;
  for (const step of path) {
    if (isAlias(node)) node = node.resolve(document);
    const pair = isMap(node)
      ? node.items.find(({ key }) => isScalar(key) && key.value === step)
      : undefined;
    node = isSeq(node) ? node.items[Number(step)] : pair?.value;
    offset = startOf(pair?.key ?? node) ?? offset;
  }
  return offset;
}

interface Conversion {
  readonly readSecret: SecretReader;
  readonly problems: Problem[];
}

/** Validates like `findProblem`, but collects all problems, and converts the parsed fields. */
function convert(schema: ParsedSchema, value: unknown, path: FieldPath, job: Conversion): unknown {
  const report = (message: string, at = path) => void job.problems.push({ path: at, message });
  if (job.problems.length > MAX_LISTED_PROBLEMS) return undefined;
  const { [PARSE]: parse, properties = {}, items, additionalProperties, ...keywords } = schema;
  if (parse !== undefined) {
    try {
      return parse(value, job.readSecret);
    } catch (error) {
      if (!isOperationError(error, "INVALID")) throw error;
      return report(error.message);
    }
  }
  const { required = [], ...ownKeywords } = keywords;
  const problem = findProblem(ownKeywords, value, "it");
  if (problem !== undefined) return report(problem.replace(/^it /, ""));
  if (Array.isArray(value) && items)
    return value.map((item, index) => convert(items, item, [...path, index], job));
  if (schema.type !== "object") return value;
  const entries = Object.entries(value as object).map(([name, member]) => {
    const expected = Object.hasOwn(properties, name) ? properties[name] : additionalProperties;
    if (expected) return [name, convert(expected, member, [...path, name], job)];
    if (job.problems.length > MAX_LISTED_PROBLEMS) return [];
    // Without a space after the colon, `{ secretKey:VALUE }` makes the secret part of the name.
    const shown = truncate(name.replace(/([\s:=]).+/s, "$1..."), MAX_NAME_WIDTH);
    const at = [...path, /[\s:=]/.test(name) ? shown : name];
    report(formatUnknownName({ kind: "field" }, shown, Object.keys(properties)), at);
    return [];
  });
  for (const name of required)
    if (!Object.hasOwn(value as object, name)) report("is required", [...path, name]);
  return Object.fromEntries(entries);
}

/** Returns the heading, and below it the first problems with their lines. */
export function formatProblems(
  heading: string,
  { name, lineOf }: DeclarationFile,
  problems: readonly Problem[],
): string {
  const lines = problems.slice(0, MAX_LISTED_PROBLEMS + 1).map(({ path, message }) => {
    const field = path.map((step) => truncate(`${step}`, MAX_NAME_WIDTH)).join(".");
    return `${name}:${lineOf(path)}: ${field || "the file"}: ${message}`;
  });
  return formatList(heading, lines);
}

function formatList(heading: string, lines: readonly string[]): string {
  const more = lines.length > MAX_LISTED_PROBLEMS ? ["and more"] : [];
  const listed = lines.slice(0, MAX_LISTED_PROBLEMS).map(sanitize);
  return [`${heading}; nothing was changed`, ...listed, ...more].join("\n  ");
}

/**
 * Returns a keyed hash that changes with any declared value or secret, but not with comments. It
 * survives a rotation of the cluster key. Gateways have its key, so store it out of their reach.
 */
export function digestDeclaration(keyring: Keyring, { declaration }: DeclarationFile): string {
  const text = JSON.stringify(declaration, function (this: Record<string, unknown>, name, value) {
    const original = this[name];
    return original instanceof Secret ? original.reveal() : value;
  });
  const hmac = createHmac("sha256", keyring.secret("userClaims"));
  return hmac.update(`declaration:${text}`).digest("hex");
}
