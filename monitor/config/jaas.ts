/**
 * Reads SASL users from the `Server` section of a JAAS login configuration file:
 *
 *   Server {
 *     org.apache.zookeeper.server.auth.DigestLoginModule required
 *       user_alice="secret";
 *   };
 *
 * Other sections and options are ignored. Errors give a position but never quote a value, since it
 * may be a password.
 */
import { type ClusterError, configError } from "../../cluster/base/error.ts";
import { type ConfigText, formatPosition } from "./properties.ts";

const SECTION = "Server";
const USER_PREFIX = "user_";
const CONTROL_FLAGS = ["required", "requisite", "sufficient", "optional"];

interface Token {
  /** Punctuation, a word, a string with its quotes, or empty at the end of the file. */
  readonly text: string;
  readonly offset: number;
}

interface LoginModule {
  readonly className: Token;
  readonly options: readonly (readonly [name: Token, value: Token])[];
}

/** Returns the passwords by user name. Throws CONFIG_INVALID. */
export function parseJaasUsers(file: ConfigText): ReadonlyMap<string, string> {
  const parser = new JaasParser(file);
  const modules = parser.readSections().get(SECTION) ?? [];
  const users = new Map<string, string>();
  for (const { className, options } of modules) {
    if (className.text.includes("Krb5LoginModule")) {
      throw parser.error(className, "Kerberos is not supported; use DigestLoginModule");
    }
    for (const [name, value] of options) {
      if (!unquote(name).startsWith(USER_PREFIX)) continue;
      const user = unquote(name).slice(USER_PREFIX.length);
      const problem = findUserProblem(user, value, users);
      if (problem !== undefined) throw parser.error(name, problem);
      users.set(user, unquote(value));
    }
  }
  if (users.size > 0) return users;
  throw configError(
    `${file.path}: no SASL users; add user_NAME="password" to a section named ${SECTION}`,
  );
}

function findUserProblem(
  user: string,
  password: Token,
  users: ReadonlyMap<string, string>,
): string | undefined {
  if (user === "") return `the user name is empty; write ${USER_PREFIX}NAME="password"`;
  if (users.has(user)) return `user ${user} is defined twice; remove one definition`;
  if (unquote(password) === "") return `the password of user ${user} is empty; set one`;
  // Java would substitute these, so reading them literally would change the password.
  if (/\\|\$\{/.test(password.text.replaceAll(/\\["\\]/g, ""))) {
    return `the password of user ${user} has a property reference or an escape other than \\" and \\\\; write it literally`;
  }
  return undefined;
}

function unquote({ text }: Token): string {
  return text.startsWith('"') ? text.slice(1, -1).replaceAll(/\\(.)/g, "$1") : text;
}

class JaasParser {
  readonly #file: ConfigText;
  #token: Token;

  constructor(file: ConfigText) {
    this.#file = file;
    this.#token = this.#scan(0);
  }

  readSections(): Map<string, LoginModule[]> {
    const sections = new Map<string, LoginModule[]>();
    while (this.#token.text !== "") {
      const name = this.#takeValue("a section name");
      if (sections.has(unquote(name))) {
        throw this.error(name, `section ${unquote(name)} is defined twice; remove one definition`);
      }
      this.#expect("{");
      const modules: LoginModule[] = [];
      while (!this.#skip("}")) modules.push(this.#readModule());
      this.#expect(";");
      sections.set(unquote(name), modules);
    }
    return sections;
  }

  error({ offset }: Pick<Token, "offset">, problem: string): ClusterError {
    const lines = this.#file.text.slice(0, offset).split("\n");
    const column = (lines.at(-1)?.length ?? 0) + 1;
    const position = formatPosition({ path: this.#file.path, line: lines.length, column });
    return configError(`${position}: ${problem}`);
  }

  #readModule(): LoginModule {
    const className = this.#takeValue('a login module or "}"');
    if (!CONTROL_FLAGS.includes(this.#token.text.toLowerCase())) {
      throw this.error(this.#token, `expected one of ${CONTROL_FLAGS.join(", ")}`);
    }
    this.#take();
    const options: [Token, Token][] = [];
    while (!this.#skip(";")) {
      const name = this.#takeValue('an option or ";"');
      this.#expect("=");
      options.push([name, this.#takeValue("a value in double quotes")]);
    }
    return { className, options };
  }

  #takeValue(expected: string): Token {
    if (/^[{};=]?$/.test(this.#token.text)) throw this.error(this.#token, `expected ${expected}`);
    return this.#take();
  }

  #expect(punctuation: string): void {
    if (!this.#skip(punctuation)) throw this.error(this.#token, `expected "${punctuation}"`);
  }

  #skip(punctuation: string): boolean {
    if (this.#token.text !== punctuation) return false;
    this.#take();
    return true;
  }

  #take(): Token {
    const token = this.#token;
    this.#token = this.#scan(token.offset + token.text.length);
    return token;
  }

  /** Returns the first token at or after `start`, skipping white space and comments. */
  #scan(start: number): Token {
    const pattern = /\s+|\/\/.*|\/\*[\s\S]*?\*\/|("(?:[^\n"\\]|\\.)*"|[\p{L}\d$*._-]+|[{};=]|$)/uy;
    pattern.lastIndex = start;
    for (;;) {
      const offset = pattern.lastIndex;
      const match = pattern.exec(this.#file.text);
      if (match === null) {
        throw this.error({ offset }, "unexpected character, or an unterminated string or comment");
      }
      if (match[1] !== undefined) return { text: match[1], offset };
    }
  }
}
