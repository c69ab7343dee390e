#!/usr/bin/env node
// The image's health check. It is also linked as `curl` and `mc`, and then runs only the health
// checks that are written for MinIO's image. It loads none of Kelp's code, to stay cheap.
import { readFileSync } from "node:fs";
import { basename, join } from "node:path";

// The container's command may be wrapped by an init process or by `sh -c`.
const words = readFileSync("/proc/1/cmdline", "utf8").split(/[\0\s=]+/);
const [name, args] = [basename(process.argv[1]), process.argv.slice(2)];
// With a command, `kelp test` uses a free port, and ends by itself.
const isTestServer = words[words.indexOf("test") - 1]?.endsWith("kelp") && !words.includes("--");
const url = args.find((arg) => arg.includes("/minio/health/"));

process.on("uncaughtException", ({ message }) => {
  process.stderr.write(`${name}: ${message}\n`);
  process.exit(1);
});
if (name === "curl" && url) await probe(url.includes("://") ? url : `http://${url}`);
else if (name === "mc" && args[0] === "ready") await probe(locateProbe("cluster"));
else if (name === "curl" || name === "mc") throw new Error("this stand-in runs only health checks");
else if (words.includes("up") || isTestServer) await probe(locateProbe("ready"));

function readOption(option) {
  return words.find((_, at) => words[at - 1] === option);
}

function locateProbe(path) {
  if (isTestServer) {
    const address = formatHost(readOption("--listen") ?? "127.0.0.1");
    return `http://${address}:${readOption("--port") ?? 9000}/minio/health/${path}`;
  }
  const directory = readOption("--dir") ?? process.env.KELP_DIR;
  const layout = readFileSync(join(directory || ".kelp", "host.json"), "utf8");
  const { tls, listen = "127.0.0.1", ports } = JSON.parse(layout);
  return `${tls ? "https" : "http"}://${formatHost(listen)}:${ports["gateway.1"]}/minio/health/${path}`;
}

function formatHost(ip) {
  return ip.includes(":") ? `[${ip}]` : ip;
}

/** Accepts any certificate, because a probe sends no secret. */
async function probe(target) {
  const { get } = await import(target.startsWith("https:") ? "node:https" : "node:http");
  get(target, { rejectUnauthorized: false }, ({ statusCode }) => {
    if (statusCode !== 200) throw new Error(`${target} returned ${statusCode}`);
    process.exit(0);
  });
}
