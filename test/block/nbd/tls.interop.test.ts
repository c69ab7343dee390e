/** GnuTLS clients against `kelp nbd run --tls`, which has a credential of the nbd role. */
import { type ChildProcess, execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { readdir, readFile, writeFile } from "node:fs/promises";
import { promisify } from "node:util";
import { afterAll, beforeAll, expect, test } from "vitest";
import { SecureCluster } from "../../cluster/auth/secure-cluster.ts";
import { waitFor } from "../../harness/cluster/wait.ts";
import { interopTool } from "../../harness/interop.ts";
import { KELP_SCRIPT } from "../../harness/kelp-script.ts";

const withQemu = interopTool({ command: "qemu-img", debianPackage: "qemu-utils" });
const withLibnbd = interopTool({ command: "nbdinfo", debianPackage: "libnbd-bin" });

let cluster: SecureCluster;
let server: ChildProcess;
let port: string;

async function kelp(...args: string[]): Promise<void> {
  const { exitCode, err } = await cluster.kelp("key", ...args);
  expect(exitCode, err).toBe(0);
}

async function run(command: string, ...args: string[]): Promise<string> {
  return (await promisify(execFile)(command, args, { timeout: 60_000 })).stdout;
}

function nbdinfo(directory: string, target: string, mode = "--size"): Promise<string> {
  const [host, name = ""] = target.split("/");
  const query = `tls-certificates=${cluster.pathOf(directory)}`;
  return run("nbdinfo", mode, `nbds://${host}:${port}/${name}?${query}`);
}

beforeAll(async () => {
  cluster = await SecureCluster.start();
  await cluster.startOsd("key");
  await cluster.createPool("volumes", 1);
  for (const name of ["disk", "secret"]) await kelp("volume", "create", name, "--size", "4MiB");
  await kelp("nbd", "credential", "alice", "--out", cluster.pathOf("alice"));
  await kelp("volume", "grant", "disk", "alice");
  await cluster.issue("nbd1", "nbd", { hosts: ["localhost"] });
  const access = ["--coordinator", cluster.coordinator, "--key-file", cluster.pathOf("nbd1")];
  const args = [KELP_SCRIPT, "nbd", "run", "--tls", "--listen", "127.0.0.1:0", ...access];
  const child = spawn(process.execPath, [...args, "--log-level", "warn"], {
    stdio: ["ignore", "pipe", "inherit"],
  });
  server = child;
  const [line] = await once(child.stdout, "data");
  port = String(/nbds:\/\/127\.0\.0\.1:(\d+)/.exec(String(line))?.[1]);
});

afterAll(async () => {
  const exited = once(server, "exit");
  server.kill();
  const [code] = await exited;
  await cluster.close();
  expect(code).toBe(0);
});

test("kelp nbd credential writes three files, and replaces nothing", async () => {
  const files = await readdir(cluster.pathOf("alice"));
  expect(files.sort()).toEqual(["ca-cert.pem", "client-cert.pem", "client-key.pem"]);
  for (const [name, out, exitCode, message, ...flags] of [
    ["bob", "alice", 2, cluster.pathOf("alice")],
    ["alice", "new", 3, "--rotate"],
    ["nbd1", "new", 3, "not for NBD", "--rotate"],
    ["agent.host1", "new", 2, "reserved"],
  ] as const) {
    const args = ["nbd", "credential", name, "--out", cluster.pathOf(out), ...flags];
    const outcome = await cluster.kelp("key", ...args);
    expect(outcome.exitCode).toBe(exitCode);
    expect(outcome.err.replaceAll(/\s+/g, " ")).toContain(message);
  }
});

withQemu("qemu-img", () => {
  const convert = (host: string, ...args: readonly (readonly string[])[]): Promise<string> => {
    const object = `tls-creds-x509,id=tls,endpoint=client,dir=${cluster.pathOf("alice")}`;
    const image = `driver=nbd,host=${host},port=${port},export=disk,tls-creds=tls`;
    const expanded = args.flat().map((arg) => (arg === "DISK" ? image : arg));
    return run("qemu-img", "convert", "--object", object, ...expanded);
  };

  test("copies an image to a volume and back", async () => {
    const [source, copy] = [cluster.pathOf("source"), cluster.pathOf("copy")];
    const image = Buffer.alloc(4 << 20).fill("kelp!", 1_000, 3 << 20);
    await writeFile(source, image);
    await convert("localhost", ["-n", "-f", "raw", source], ["--target-image-opts", "DISK"]);
    await convert("localhost", ["--image-opts", "DISK"], ["-O", "raw", copy]);
    expect((await readFile(copy)).equals(image)).toBe(true);
  });

  test("checks the server's host name", async () => {
    const copying = convert("127.0.0.1", ["--image-opts", "DISK", cluster.pathOf("copy")]);
    await expect(copying).rejects.toThrow("does not match the hostname");
  });
});

withLibnbd("nbdinfo", () => {
  test("sees only granted volumes, and only with TLS and the right host name", async () => {
    const listing = await nbdinfo("alice", "localhost", "--list");
    expect(listing.match(/export=".*"/g)).toEqual(['export="disk"']);
    await expect(nbdinfo("alice", "localhost/secret")).rejects.toThrow("No such file");
    await expect(nbdinfo("alice", "127.0.0.1/disk")).rejects.toThrow(/certificate/i);
    await expect(run("nbdinfo", `nbd://localhost:${port}/disk`)).rejects.toThrow();
  });

  test("is refused after its key is replaced or revoked", async () => {
    const isRefused = (directory: string) => () =>
      nbdinfo(directory, "localhost/disk").then(
        () => false,
        () => true,
      );
    await kelp("nbd", "credential", "bob", "--out", cluster.pathOf("old"));
    await kelp("volume", "grant", "disk", "bob", "--read-only");
    expect(await nbdinfo("old", "localhost/disk")).toBe(`${4 << 20}\n`);
    const rotation = ["--rotate", "--grace", "0s", "--out", cluster.pathOf("new")];
    await kelp("nbd", "credential", "bob", ...rotation);
    await waitFor("the old key is refused", isRefused("old"));
    expect(await nbdinfo("new", "localhost/disk")).toBe(`${4 << 20}\n`);
    await kelp("auth", "revoke", "bob");
    await waitFor("the new key is refused", isRefused("new"));
  });
});
