/**
 * Opens thousands of idle or slow connections, in a child process because of the open file limit.
 */
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";

/** Connects in batches smaller than the listen backlog, to avoid one-second SYN retries. */
const SCRIPT = `
import { once } from "node:events";
import { connect } from "node:net";
const [port, count] = process.argv.slice(1).map(Number);
const clients = [];
while (clients.length < count) {
  const next = Array.from({ length: 100 }, () => connect({ host: "127.0.0.1", port }));
  for (const client of next) client.on("error", () => {});
  await Promise.all(next.map((client) => once(client, "connect")));
  next.slice(0, 20).forEach((client) => client.write("GET / HTTP/1.1\\r\\nx-slow"));
  clients.push(...next);
}
process.stdout.write("connected");
process.stdin.on("end", () => process.exit()).resume();
`;

export interface IdleClients {
  disconnect(): Promise<void>;
}

/** Resolves when all clients are connected. */
export async function connectIdleClients(host: string, count: number): Promise<IdleClients> {
  const [, port = ""] = host.split(":");
  const args = ["--input-type=module", "--eval", SCRIPT, port, String(count)];
  const child = spawn(process.execPath, args, { stdio: ["pipe", "pipe", "inherit"] });
  const exited = once(child, "exit");
  await Promise.race([
    once(child.stdout, "data"),
    exited.then(() => Promise.reject(new Error("the clients could not connect"))),
  ]);
  return {
    async disconnect() {
      child.stdin.end();
      await exited;
    },
  };
}

/** The number of connections that one process can open, with a margin for other files. */
export function maxConnections(): number {
  const limit = execFileSync("sh", ["-c", "ulimit -Hn"], { encoding: "utf8" });
  return (Number(limit) || Number.POSITIVE_INFINITY) - 500;
}
