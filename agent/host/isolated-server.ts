/**
 * Runs a gateway, block or NFS server as its own Unix user, without giving the supervisor the
 * privilege to change users (invariant N8).
 *
 *   supervisor (kelp) --- /run/kelp-ROLE.sock ---> runner (kelp-ROLE) ---> server
 *
 * For each connection, systemd starts a runner whose host directory is an empty tmpfs. The
 * supervisor sends copies of the server's files, and sends them again when they change. Files never
 * flow back, and the two users share no directory. The supervisor may be of an older build, so the
 * messages must stay compatible.
 */
import { readFileSync } from "node:fs";
import { connect } from "node:net";
import { dirname, resolve } from "node:path";
import { createInterface } from "node:readline";
import { isDeepStrictEqual } from "node:util";
import { sanitize } from "../../cluster/base/format.ts";
import { createDirectory } from "../../cluster/kv/durable-directory.ts";
import { writeDurableFile } from "../../cluster/kv/durable-file.ts";
import type { Daemon } from "../layout/daemons.ts";
import { caPath, credentialPath, keystonePath, kindOf, layoutPath } from "../layout/layout.ts";
import { type DaemonProcess, type ProcessEvents, spawnDaemon } from "../supervisor/supervisor.ts";

const COPY_INTERVAL_MS = 500;
/** Time that a runner has to disconnect after it is told to kill its server. */
const KILL_TIMEOUT_MS = 2_000;
/** Longer lines from a runner are truncated. */
export const MAX_LINE_LENGTH = 64 << 10;
const MAX_UNSENT_LOG_BYTES = 1 << 20;

/** One line of JSON. The runner responds with the lines "ready TEXT", "log TEXT" and "exit TEXT". */
interface RunnerRequest {
  /** Contents by absolute path. */
  readonly files?: Readonly<Record<string, string>>;
  /** Starts the server with these arguments. Only the first request has them. */
  readonly args?: readonly string[];
  readonly signal?: NodeJS.Signals;
}

export const runnerSocketOf = (role: string): string => `/run/kelp-${role}.sock`;

/**
 * The supervisor's side: starts the server through a runner. A compromised server controls its
 * runner, so responses are untrusted.
 */
export function launchIsolated(
  directory: string,
  { name, args }: Daemon,
  events: ProcessEvents,
  socketPath = runnerSocketOf(kindOf(name)),
): DaemonProcess {
  const socket = connect(socketPath).setEncoding("utf8");
  const send = (request: RunnerRequest) => socket.write(`${JSON.stringify(request)}\n`);
  let sentFiles = readServerFiles(directory, name);
  send({ files: sentFiles, args });
  const timer = setInterval(() => {
    const files = readServerFiles(directory, name);
    if (socket.writableNeedDrain || isDeepStrictEqual(files, sentFiles)) return;
    sentFiles = files;
    send({ files });
  }, COPY_INTERVAL_MS);
  let reason: string | undefined;
  let partialLine = "";
  socket.on("data", (chunk: string) => {
    const lines = (partialLine + chunk).split("\n").map((line) => line.slice(0, MAX_LINE_LENGTH));
    partialLine = lines.pop() ?? "";
    for (const line of lines) {
      const text = line.slice(line.indexOf(" ") + 1);
      if (line.startsWith("ready ")) events.onReady(text);
      else if (line.startsWith("exit ")) reason = sanitize(text);
      else events.onLog(text);
    }
  });
  socket.on("error", (error) => (reason ??= error.message));
  socket.on("close", () => {
    clearInterval(timer);
    events.onExit(reason ?? `an unknown status (see journalctl -u 'kelp-${kindOf(name)}@*')`);
  });
  return {
    kill(signal) {
      send({ signal });
      if (signal === "SIGKILL") setTimeout(() => socket.destroy(), KILL_TIMEOUT_MS).unref();
    },
  };
}

/**
 * Returns the files to copy to the server, by path. The server can read all of them, so add no
 * secret of another daemon. Reading stops at the first file that is unusable.
 */
function readServerFiles(directory: string, name: string): Record<string, string> {
  const files: Record<string, string> = {};
  const add = (path: string, source = path): string => {
    const text = readFileSync(source, "utf8");
    files[path] = text;
    return text;
  };
  try {
    for (const pathOf of [layoutPath, caPath, credentialPath]) add(pathOf(directory, name));
    if (kindOf(name) !== "gateway") return files;
    const keystone = JSON.parse(add(keystonePath(directory)));
    // The password file may be anywhere. Put its copy into the host's directory, which the runner
    // can write, and make the copy of the Keystone settings point there.
    const passwordFile = resolve(directory, "keystone.password");
    add(passwordFile, resolve(directory, keystone.passwordFile));
    files[keystonePath(directory)] = JSON.stringify({ ...keystone, passwordFile });
  } catch {
    // Keystone is optional. The server reports any file that it needs and cannot use.
  }
  return files;
}

/** The runner's side. Its standard input and output are the connection. */
export async function runIsolated(program: readonly [string, ...string[]]): Promise<void> {
  const respond = (type: string) => (text: string) => process.stdout.write(`${type} ${text}\n`);
  const onLog = (text: string): void => {
    if (process.stdout.writableLength < MAX_UNSENT_LOG_BYTES) respond("log")(text);
  };
  const events = { onReady: respond("ready"), onLog, onExit: respond("exit") };
  // Exit only after the pending output has been flushed.
  const exit = () => process.stdout.write("", () => process.exit());
  const { KELP_CAPABILITY_ON_DEMAND } = process.env;
  let server: DaemonProcess | undefined;
  for await (const line of createInterface({ input: process.stdin })) {
    const { files = {}, args, signal }: RunnerRequest = JSON.parse(line);
    for (const [path, text] of Object.entries(files)) {
      await createDirectory(dirname(path));
      await writeDurableFile(path, text);
    }
    // The gateway's unit may hold the capability to bind low ports only in case the endpoint uses
    // port 443. Drop it unless this server is to listen there (invariant N8).
    const mustDrop = KELP_CAPABILITY_ON_DEMAND === "true" && !args?.includes("--https-port");
    const command = mustDrop
      ? (["setpriv", "--ambient-caps=-net_bind_service", ...program] as const)
      : program;
    if (args) server = spawnDaemon([...command, ...args], "pipe", events).on("close", exit);
    if (signal) server?.kill(signal);
  }
  // The supervisor has disconnected, so nothing controls the server any more.
  server?.kill("SIGKILL");
}
