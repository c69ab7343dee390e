/**
 * Scanner for the text format. Tokens depend on context (`12` may be a number or a name), so the
 * parser asks for each expected token instead of reading a token stream.
 */
import {
  CrushError,
  type CrushErrorCode,
  type CrushErrorLocation,
  locateErrors,
} from "../map/error.ts";

/** Creates errors that point into a text. Lines and columns are computed only on error. */
export class TextErrors {
  readonly #text: string;

  constructor(text: string) {
    this.#text = text;
  }

  at(offset: number, code: CrushErrorCode, message: string): CrushError {
    return new CrushError(code, message, this.#locationOf(offset));
  }

  /** Runs `body`, and attributes any CrushError without a location to `offset`. */
  withLocation<T>(offset: number, body: () => T): T {
    return locateErrors(() => this.#locationOf(offset), body);
  }

  #locationOf(offset: number): CrushErrorLocation {
    const text = this.#text;
    let line = 1;
    let start = 0;
    for (let end = text.indexOf("\n"); end >= 0 && end < offset; end = text.indexOf("\n", start)) {
      line += 1;
      start = end + 1;
    }
    return { line, column: offset - start + 1 };
  }
}

/** A token and its offset in the text. */
export interface Token {
  readonly text: string;
  readonly at: number;
}

export interface Integer {
  readonly value: number;
  readonly at: number;
}

/** Bounds the input that is examined for one token. */
const MAX_TOKEN_LENGTH = 1024;
const MAX_QUOTED_LENGTH = 40;

const NAME = /^[A-Za-z0-9_.-]+/;
const DIGITS = /^[0-9]+/;
const INTEGER = /^-?[0-9]+/;
const REAL = /^[+-]?(?:[0-9]+\.?[0-9]*|\.[0-9]+)(?:[eE][+-]?[0-9]+)?/;

export class TextScanner {
  readonly errors: TextErrors;
  readonly #text: string;
  #at = 0;

  constructor(text: string) {
    this.errors = new TextErrors(text);
    this.#text = text;
    this.#skipWhitespaceAndComments();
  }

  /** Offset of the next token. */
  get at(): number {
    return this.#at;
  }

  get isAtEnd(): boolean {
    return this.#at >= this.#text.length;
  }

  /** Whether the next tokens match `patterns`. Consumes nothing. */
  looksLike(...patterns: readonly RegExp[]): boolean {
    const start = this.#at;
    const matches = patterns.every((pattern) => this.#take(pattern) !== undefined);
    this.#at = start;
    return matches;
  }

  /**
   * Consumes `keyword` if it is the next token. A number or punctuation may follow it without
   * whitespace.
   */
  maybeKeyword(keyword: string): boolean {
    const end = this.#at + keyword.length;
    if (!this.#text.startsWith(keyword, this.#at) || /^[A-Za-z_]/.test(this.#text.charAt(end))) {
      return false;
    }
    this.#advanceTo(end);
    return true;
  }

  keyword(...choices: readonly string[]): string {
    const found = choices.find((choice) => this.maybeKeyword(choice));
    return found ?? this.fail(choices.map((word) => `"${word}"`).join(" or "));
  }

  maybeSymbol(symbol: string): boolean {
    if (this.#text[this.#at] !== symbol) return false;
    this.#advanceTo(this.#at + 1);
    return true;
  }

  symbol(symbol: string): void {
    if (!this.maybeSymbol(symbol)) this.fail(`"${symbol}"`);
  }

  maybeName(): Token | undefined {
    return this.#take(NAME);
  }

  name(what: string): Token {
    return this.maybeName() ?? this.fail(what);
  }

  maybeReal(): Token | undefined {
    return this.#take(REAL);
  }

  real(what: string): Token {
    return this.maybeReal() ?? this.fail(what);
  }

  /** Returns an unsigned integer as text, for values that may not fit a number. */
  digits(what: string): Token {
    return this.#take(DIGITS) ?? this.fail(what);
  }

  maybeInteger(what: string, range: { min: number; max: number }): Integer | undefined {
    return this.looksLike(INTEGER) ? this.integer(what, range) : undefined;
  }

  integer(what: string, range: { min: number; max: number }): Integer {
    const { text, at } = this.#take(INTEGER) ?? this.fail(what);
    const value = Number(text);
    // Reject "-0" wherever negative numbers are invalid.
    const isSigned = text.startsWith("-") && range.min >= 0;
    if (isSigned || value < range.min || value > range.max) {
      const found = text.slice(0, MAX_QUOTED_LENGTH);
      throw this.errors.at(
        at,
        "LIMIT",
        `${what} must be from ${range.min} to ${range.max}, got ${found}`,
      );
    }
    // Adding 0 normalizes negative zero.
    return { value: value + 0, at };
  }

  /** Throws a syntax error at the next token. */
  fail(expected: string): never {
    const message = `expected ${expected}, found ${this.#describeNextToken()}`;
    throw this.errors.at(this.#at, "SYNTAX", message);
  }

  #describeNextToken(): string {
    if (this.isAtEnd) return "the end of the text";
    const rest = this.#text.slice(this.#at, this.#at + MAX_QUOTED_LENGTH);
    return JSON.stringify(NAME.exec(rest)?.[0] ?? String.fromCodePoint(rest.codePointAt(0) ?? 0));
  }

  #take(pattern: RegExp): Token | undefined {
    const at = this.#at;
    const text = pattern.exec(this.#text.slice(at, at + MAX_TOKEN_LENGTH + 1))?.[0];
    if (text === undefined) return undefined;
    if (text.length > MAX_TOKEN_LENGTH) {
      throw this.errors.at(at, "LIMIT", `token is longer than ${MAX_TOKEN_LENGTH} characters`);
    }
    this.#advanceTo(at + text.length);
    return { text, at };
  }

  #advanceTo(at: number): void {
    this.#at = at;
    this.#skipWhitespaceAndComments();
  }

  #skipWhitespaceAndComments(): void {
    const text = this.#text;
    let at = this.#at;
    for (; at < text.length; at += 1) {
      const char = text.charCodeAt(at);
      if (char === 0x23) {
        const end = text.indexOf("\n", at);
        at = end < 0 ? text.length : end;
      } else if (char !== 0x20 && (char < 0x09 || char > 0x0d)) {
        break;
      }
    }
    this.#at = Math.min(at, text.length);
  }
}
