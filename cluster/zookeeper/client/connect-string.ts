/** ZooKeeper connect strings: `host:port,host:port/chroot`. Ports and chroot are optional. */

import { configError } from "../../base/error.ts";
import { ROOT_PATH, validatePath } from "../protocol/path.ts";

const DEFAULT_PORT = 2181;
const MAX_PORT = 65_535;
const MAX_SERVERS = 1000;

export interface Ensemble {
  /** Distinct `host:port` addresses. */
  readonly servers: readonly string[];
  /** "/" if there is none. */
  readonly chroot: string;
}

/** Throws CONFIG_INVALID. */
export function parseConnectString(text: string): Ensemble {
  const slash = text.indexOf("/");
  const hosts = slash < 0 ? text : text.slice(0, slash);
  const servers = [...new Set(hosts.split(",").map((host) => parseServer(host.trim(), text)))];
  if (servers.length > MAX_SERVERS) {
    throw configError(`too many servers: ${servers.length}`);
  }
  const chroot = slash < 0 ? ROOT_PATH : text.slice(slash);
  const problem = validatePath(chroot);
  if (problem === undefined) return { servers, chroot };
  throw configError(`"${text}": invalid chroot: ${problem}`);
}

function parseServer(server: string, text: string): string {
  const match = /^(\[[0-9a-fA-F:.]+\]|[^\s:[\],/]+)(?::(\d{1,5}))?$/.exec(server);
  const port = Number(match?.[2] ?? DEFAULT_PORT);
  if (match === null || port === 0 || port > MAX_PORT) {
    const problem = server === "" ? "empty server address" : `invalid server address "${server}"`;
    throw configError(`"${text}": ${problem}; expected host:port,host:port/chroot`);
  }
  return `${match[1]}:${port}`;
}

/** Translates paths between a chrooted client's view and the server's. */
export class Chroot {
  readonly #prefix: string;

  constructor(path: string) {
    this.#prefix = path === ROOT_PATH ? "" : path;
  }

  toServer(path: string): string {
    if (this.#prefix === "") return path;
    return path === ROOT_PATH ? this.#prefix : this.#prefix + path;
  }

  /** Returns paths outside the chroot, such as the empty path of a session event, unchanged. */
  toClient(path: string): string {
    if (this.#prefix === "" || path === "") return path;
    if (path === this.#prefix) return ROOT_PATH;
    return path.startsWith(`${this.#prefix}/`) ? path.slice(this.#prefix.length) : path;
  }
}
