/**
 * `npm run dev -- [OPTION]...`: runs `kelp up` with these options, and serves the dashboard from its
 * sources, so that the browser reloads on every change.
 */
import { fork } from "node:child_process";
import { join } from "node:path";
import { createServer } from "vite";
import { ROOT } from "./sources.mjs";

const cluster = fork(join(ROOT, "dist/cli/main.js"), ["up", ...process.argv.slice(2)], {
  // The banner would link to the dashboard's last build.
  stdio: ["inherit", "ignore", "inherit", "ipc"],
});
cluster.once("exit", (code) => process.exit(code ?? 1));
process.once("exit", () => cluster.kill());
// Ctrl-C also reaches the cluster, which stops first.
process.on("SIGINT", () => {});

const { dashboard, s3 } = await new Promise((resolve) => {
  cluster.on("message", ({ type, ready }) => type === "ready" && resolve(ready));
});
const { origin, hash, protocol } = new URL(dashboard);
if (protocol !== "http:") {
  process.stderr.write("npm run dev needs a cluster without TLS; choose another with -- --dir\n");
  process.exit(1);
}
// The admin API compares Origin with Host, so the proxy must keep both.
const proxy = { "^/(?:v1|oidc)/": { target: origin, changeOrigin: false } };
// By default Vite serves the whole checkout, which contains the keys in .kelp. Imports are exempt.
const fs = { allow: ["dashboard", "node_modules"].map((folder) => join(ROOT, folder)) };
const vite = await createServer({
  root: join(ROOT, "dashboard"),
  clearScreen: false,
  server: { host: "127.0.0.1", proxy, fs },
});
await vite.listen();
process.stdout.write(
  `Dashboard  ${vite.resolvedUrls.local[0]}${hash}\nS3         ${s3.endpoint}\n`,
);
