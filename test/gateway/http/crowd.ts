/** Thousands of clients that say nothing, or hardly anything: in a process of their own, as each may open only so many files. */
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";

/** Fewer at once than wait to be accepted, else the system lets some of them try again a second later. */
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

export interface Crowd {
  leave(): Promise<void>;
}

/** Resolves when all are connected. */
export async function startCrowd(host: string, count: number): Promise<Crowd> {
  const [, port = ""] = host.split(":");
  const words = ["--input-type=module", "--eval", SCRIPT, port, String(count)];
  const child = spawn(process.execPath, words, { stdio: ["pipe", "pipe", "inherit"] });
  const left = once(child, "exit");
  await Promise.race([
    once(child.stdout, "data"),
    left.then(() => Promise.reject(new Error("the clients could not connect"))),
  ]);
  return {
    async leave() {
      child.stdin.end();
      await left;
    },
  };
}

/** So many connections fit into one process, with room for what else it has open. */
export function connectionsMax(): number {
  const limit = execFileSync("sh", ["-c", "ulimit -Hn"], { encoding: "utf8" });
  return (Number(limit) || Number.POSITIVE_INFINITY) - 500;
}
