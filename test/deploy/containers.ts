/**
 * Builds deploy/Containerfile with buildah and runs the image with podman, in private storage that
 * is deleted afterwards. Each container uses one of the test's network namespaces, and a shared
 * /etc/hosts takes the place of DNS.
 */
import { execFile, spawnSync } from "node:child_process";
import { existsSync, mkdirSync, readdirSync, realpathSync, writeFileSync } from "node:fs";
import { basename, dirname, join } from "node:path";
import { promisify } from "node:util";
import { stageNode } from "../../deploy/package/runtime.ts";
import { Daemon } from "../harness/cluster/daemon.ts";
import { type NetHost, NetHosts } from "../harness/cluster/net-hosts.ts";

const MAX_HOSTS = 40;
const BASE_PACKAGES = "base-files,coreutils,dash,libc-bin,libstdc++6,util-linux";
/** The default limits can exceed those of a sandbox, and there may be no systemd. */
const CONTAINERS_CONF = `
[containers]
default_ulimits = []
[engine]
runtime = "runc"
cgroup_manager = "cgroupfs"
events_logger = "none"
`;

/** Resolves with standard output. The error of a failed command includes standard error. */
export async function run(
  command: readonly string[],
  env: NodeJS.ProcessEnv = {},
): Promise<string> {
  const [file = "", ...args] = command;
  const options = { env: { ...process.env, ...env }, maxBuffer: 1 << 24 };
  return (await promisify(execFile)(file, args, options)).stdout;
}

/** Runs a script in a container, and resolves with its standard output. */
export type Shell = (script: string) => Promise<string>;

export interface Container {
  readonly name: string;
  readonly host: NetHost;
  /** Options of `podman run`, then the image and its arguments. */
  readonly args: readonly string[];
}

export class Containers {
  readonly network = new NetHosts(MAX_HOSTS);
  readonly #directory: string;
  readonly #env: NodeJS.ProcessEnv;
  readonly #storage: readonly string[];
  readonly #podman: readonly string[];
  readonly #names = new Map<string, string>();
  readonly #daemons = new Map<string, Daemon>();
  #hostCount = 0;

  constructor(directory: string) {
    this.#directory = directory;
    writeFileSync(join(directory, "containers.conf"), CONTAINERS_CONF);
    this.#env = { CONTAINERS_CONF: join(directory, "containers.conf"), TMPDIR: directory };
    this.#storage = [
      `--root=${directory}/storage`,
      `--runroot=${directory}/run`,
      "--storage-driver=overlay",
      "--storage-opt=overlay.skip_mount_home=true",
    ];
    this.#podman = ["podman", ...this.#storage, `--tmpdir=${directory}/podman`];
    this.#writeHosts();
    process.once("exit", this.close);
  }

  readonly #buildah = (...args: string[]) => run(["buildah", ...this.#storage, ...args], this.#env);

  /** Builds an image that has one static program as its entry point, and is named after it. */
  async buildProgramImage(program: string, ...args: string[]): Promise<void> {
    const name = basename(program);
    const container = (await this.#buildah("from", "scratch")).trim();
    await this.#buildah("copy", "--quiet", container, program, `/bin/${name}`);
    const entrypoint = JSON.stringify([`/bin/${name}`, ...args]);
    await this.#buildah("config", `--entrypoint=${entrypoint}`, "--env=PATH=/bin", container);
    await this.#buildah("commit", "--quiet", "--rm", container, name);
  }

  async saveImage(name: string, tag: string, file: string): Promise<void> {
    await this.#buildah("push", "--quiet", name, `docker-archive:${file}:localhost/${name}:${tag}`);
  }

  /** Runs a command whose calls of buildah use the private storage. */
  runWithStorage(command: readonly string[]): Promise<string> {
    const bin = join(this.#directory, "bin");
    mkdirSync(bin, { recursive: true });
    const script = `#!/bin/sh\nexec /usr/bin/buildah ${this.#storage.join(" ")} "$@"`;
    writeFileSync(join(bin, "buildah"), script, { mode: 0o755 });
    const { PATH } = process.env;
    return run(command, { ...this.#env, PATH: `${bin}:${PATH}`, BUILDAH_ISOLATION: "chroot" });
  }

  /** Builds the image `base` from Debian's packages and the pinned Node. */
  async buildBase(): Promise<void> {
    const buildah = this.#buildah;
    const base = await buildah("from", "scratch").then((name) => name.trim());
    await buildah("copy", "--quiet", base, await this.#createBaseTree(), "/");
    await buildah("config", "--env=PATH=/usr/local/bin:/usr/bin:/bin", base);
    await buildah("commit", "--quiet", "--rm", base, "base");
  }

  /** Builds the image `kelp` from the sources. */
  async buildImage(): Promise<void> {
    await this.buildBase();
    const [registry, cache, cafile = ""] = await Promise.all(
      ["registry", "cache", "cafile"].map(async (key) =>
        (await run(["npm", "config", "get", key])).trim(),
      ),
    );
    const npmrc = join(this.#directory, "npmrc");
    const settings = [`registry=${registry}`, "cache=/npm-cache", "prefer-offline=true"];
    const volumes = [`--volume=${cache}:/npm-cache`];
    if (existsSync(cafile)) {
      settings.push("cafile=/npm-ca.pem");
      volumes.push(`--volume=${cafile}:/npm-ca.pem:ro`);
    }
    writeFileSync(npmrc, settings.join("\n"));
    await this.#buildah(
      "build",
      "--isolation=chroot",
      "--pull-never",
      "--format=docker",
      "--build-arg=BASE=base",
      `--secret=id=npmrc,src=${npmrc}`,
      ...volumes,
      "--file=deploy/Containerfile",
      "--tag=kelp",
      ".",
    );
  }

  async #createBaseTree(): Promise<string> {
    const tree = join(this.#directory, "base");
    const sources = [
      "/etc/apt/sources.list",
      ...readdirSync("/etc/apt/sources.list.d").map((name) => `/etc/apt/sources.list.d/${name}`),
    ].filter((path) => /\/(?:sources\.list|debian\.sources)$/.test(path) && existsSync(path));
    const options = [
      "--variant=extract",
      `--include=${BASE_PACKAGES}`,
      "--aptopt=Acquire::Retries 3",
    ];
    const settings = await run(["apt-config", "dump", "Acquire"]);
    writeFileSync(`${tree}.conf`, settings);
    await run(["mmdebstrap", ...options, `--aptopt=${tree}.conf`, "", tree, ...sources]);
    const npm = realpathSync((await run(["sh", "-c", "command -v npm"])).trim());
    mkdirSync(join(tree, "usr/local/bin"), { recursive: true });
    stageNode(join(tree, "usr/local/node"));
    await run(["ln", "-s", "../node/libexec/node", join(tree, "usr/local/bin/node")]);
    await run(["cp", "-a", dirname(dirname(npm)), join(tree, "usr/local/npm")]);
    await run(["ln", "-s", "../npm/bin/npm-cli.js", join(tree, "usr/local/bin/npm")]);
    return tree;
  }

  /** Returns a network namespace whose address has not been used before. */
  addHost(): NetHost {
    return this.network.host(++this.#hostCount);
  }

  /** Makes the name resolve to the host's address, in running containers too. */
  setName(name: string, { address }: NetHost): void {
    this.#names.set(name, address);
    this.#writeHosts();
  }

  #writeHosts(): void {
    const lines = [...this.#names].map(([name, address]) => `${address} ${name}\n`);
    writeFileSync(join(this.#directory, "hosts"), `127.0.0.1 localhost\n${lines.join("")}`);
  }

  podman(...args: string[]): Promise<string> {
    return run([...this.#podman, ...args], this.#env);
  }

  shellOf(name: string): Shell {
    return (script) => this.podman("exec", name, "sh", "-ec", script);
  }

  start({ name, host, args }: Container): Daemon {
    const options = [
      `--name=${name}`,
      "--pull=never",
      "--read-only-tmpfs=false",
      `--network=ns:/run/netns/${host.namespace}`,
      "--no-hosts",
      `--volume=${this.#directory}/hosts:/etc/hosts:ro`,
    ];
    const daemon = new Daemon([...this.#podman, "run", ...options, ...args], { env: this.#env });
    this.#daemons.set(name, daemon);
    return daemon;
  }

  /** Runs a container to its end. Throws unless it succeeds. */
  async complete(container: Container): Promise<void> {
    const daemon = this.start(container);
    await daemon.until(`${container.name} exits`, () => !daemon.isRunning, { timeoutMs: 180_000 });
    if (daemon.exitCode !== 0) throw new Error(`${container.name} failed: ${daemon.outputTail}`);
    await this.remove(container.name);
  }

  /** Stops the containers with SIGTERM, and deletes them. */
  async remove(...names: string[]): Promise<void> {
    await this.podman("rm", "--force", "--time=30", ...names);
    for (const name of names) this.#daemons.delete(name);
  }

  async removeAll(): Promise<void> {
    await this.podman("rm", "--force", "--time=0", "--all");
    this.#daemons.clear();
  }

  /** The end of every container's output, for error messages. */
  readonly logs = (): string =>
    [...this.#daemons]
      .map(([name, { outputTail }]) => `\n${name}: ${outputTail.slice(-1_500)}`)
      .join("");

  readonly close = (): void => {
    process.off("exit", this.close);
    const options = { env: { ...process.env, ...this.#env } };
    spawnSync("podman", [...this.#podman.slice(1), "rm", "--force", "--time=0", "--all"], options);
    spawnSync("buildah", [...this.#storage, "rm", "--all"], options);
    this.network.remove();
  };
}
