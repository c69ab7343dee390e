/**
 * Znode paths, validated exactly as by Apache ZooKeeper's PathUtils. A path is "/" or a sequence of
 * "/name", where no name is empty, "." or "..". Control characters, the private use area and
 * surrogates (hence all characters above U+FFFF) are not allowed.
 */
export const ROOT_PATH = "/";

/** Length of a sequential znode's numeric suffix. */
const SEQUENCE_DIGITS = 10;
const MAX_SEQUENCE = 2 ** 31 - 1;

const SLASH = 0x2f;
const DOT = 0x2e;

/**
 * Returns why `path` is invalid, or undefined. With `sequential`, the path is validated as if it
 * had its suffix, so it may end in "/" or ".".
 */
export function validatePath(path: string, options?: { sequential: boolean }): string | undefined {
  return options?.sequential === true ? validateFullPath(`${path}1`) : validateFullPath(path);
}

function validateFullPath(path: string): string | undefined {
  if (path.length === 0) return "path must not be empty";
  if (path.charCodeAt(0) !== SLASH) return "path must start with /";
  if (path.length === 1) return undefined;
  if (path.charCodeAt(path.length - 1) === SLASH) return "path must not end with /";
  let nameStart = 1;
  for (let index = 1; index <= path.length; index++) {
    const unit = index === path.length ? SLASH : path.charCodeAt(index);
    if (unit === SLASH) {
      const problem = validateName(path, nameStart, index);
      if (problem !== undefined) return problem;
      nameStart = index + 1;
    } else if (isIllegalCharacter(unit)) {
      const code = unit.toString(16).toUpperCase().padStart(4, "0");
      return `character U+${code} at index ${index} is not allowed`;
    }
  }
  return undefined;
}

function validateName(path: string, start: number, end: number): string | undefined {
  const size = end - start;
  if (size === 0) return `empty node name at index ${start}`;
  if (size > 2 || path.charCodeAt(start) !== DOT) return undefined;
  if (size === 2 && path.charCodeAt(start + 1) !== DOT) return undefined;
  return `relative node name at index ${start} is not allowed`;
}

function isIllegalCharacter(unit: number): boolean {
  if (unit < 0x7f) return unit <= 0x1f;
  return unit <= 0x9f || (unit >= 0xd800 && unit <= 0xf8ff) || unit >= 0xfff0;
}

/** `path` must be valid and not the root. */
export function parentOf(path: string): string {
  const slash = path.lastIndexOf("/");
  return slash === 0 ? ROOT_PATH : path.slice(0, slash);
}

/** Returns the last path component, or "" for the root. */
export function nameOf(path: string): string {
  return path.slice(path.lastIndexOf("/") + 1);
}

export function childPath(parent: string, name: string): string {
  return parent === ROOT_PATH ? `/${name}` : `${parent}/${name}`;
}

/**
 * Appends a sequence suffix, like Java's "%010d". The sequence is the parent's cversion, a signed
 * 32-bit integer that can wrap to negative values.
 */
export function sequentialPath(prefix: string, sequence: number): string {
  const digits = String(Math.abs(sequence));
  return sequence < 0
    ? `${prefix}-${digits.padStart(SEQUENCE_DIGITS - 1, "0")}`
    : `${prefix}${digits.padStart(SEQUENCE_DIGITS, "0")}`;
}

/**
 * Parses the suffix of a sequential znode's name, or returns undefined if there is none. A "-"
 * before ten digits is treated as part of the prefix unless the number overflows an int.
 */
export function sequenceOf(name: string): number | undefined {
  const tail = name.slice(-SEQUENCE_DIGITS);
  if (!/^(?:\d{10}|-\d{9})$/.test(tail)) return undefined;
  const number = Number(tail);
  return number > MAX_SEQUENCE ? -number : number;
}
