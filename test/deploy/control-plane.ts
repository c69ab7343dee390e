/** A Kubernetes control plane without a scheduler or kubelets. It creates pods, but runs none. */
import { generateKeyPairSync, randomUUID } from "node:crypto";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { Daemon } from "../support/cluster/daemon.ts";
import { freePorts } from "../support/free-ports.ts";
import { run } from "./containers.ts";

const { KELP_CONDA_TOOLS = "/usr/local" } = process.env;
const CONTROLLERS = "statefulset,deployment,replicaset,serviceaccount,root-ca-cert-publisher";
const START_TIMEOUT_MS = 180_000;

export function toolPath(name: string): string {
  return join(KELP_CONDA_TOOLS, "bin", name);
}

export class ControlPlane {
  readonly host: string;
  port = 0;
  readonly #directory: string;
  readonly #env: NodeJS.ProcessEnv;
  readonly #daemons: Daemon[] = [];

  constructor(directory: string, host: string) {
    this.#directory = directory;
    this.host = host;
    this.#env = { HOME: directory, KUBECONFIG: join(directory, "kubeconfig"), NO_PROXY: "*" };
  }

  async start(): Promise<void> {
    const [port = 0, etcdPort, etcdPeerPort] = await freePorts(3);
    this.port = port;
    const path = (name: string) => join(this.#directory, name);
    const ca = path("certificates/apiserver.crt");
    const token = randomUUID();
    const { privateKey } = generateKeyPairSync("ec", { namedCurve: "P-256" });
    writeFileSync(path("signing.key"), privateKey.export({ type: "sec1", format: "pem" }));
    writeFileSync(path("tokens.csv"), `${token},admin,1,system:masters\n`);
    const cluster = { server: `https://${this.host}:${port}`, "certificate-authority": ca };
    const kubeconfig = {
      clusters: [{ name: "test", cluster }],
      users: [{ name: "test", user: { token } }],
      contexts: [{ name: "test", context: { cluster: "test", user: "test" } }],
      "current-context": "test",
    };
    writeFileSync(path("kubeconfig"), JSON.stringify(kubeconfig), { mode: 0o600 });
    const etcdUrl = `http://127.0.0.1:${etcdPort}`;
    this.#spawn("etcd", {
      "data-dir": path("etcd"),
      "listen-client-urls": etcdUrl,
      "advertise-client-urls": etcdUrl,
      "listen-peer-urls": `http://127.0.0.1:${etcdPeerPort}`,
    });
    const server = this.#spawn("kube-apiserver", {
      "etcd-servers": etcdUrl,
      "bind-address": this.host,
      "advertise-address": this.host,
      "secure-port": port,
      "endpoint-reconciler-type": "none",
      "cert-dir": path("certificates"),
      "token-auth-file": path("tokens.csv"),
      "authorization-mode": "RBAC",
      "service-account-issuer": "test",
      "service-account-key-file": path("signing.key"),
      "service-account-signing-key-file": path("signing.key"),
    });
    const isReady = () => this.kubectl("get", "--raw=/readyz").catch(() => undefined);
    await server.until("it is ready", isReady, { intervalMs: 1_000, timeoutMs: START_TIMEOUT_MS });
    this.#spawn("kube-controller-manager", {
      kubeconfig: path("kubeconfig"),
      "root-ca-file": ca,
      "secure-port": 0,
      "leader-elect": "false",
      controllers: CONTROLLERS,
    });
  }

  #spawn(name: string, flags: Readonly<Record<string, string | number>>): Daemon {
    const args = Object.entries(flags).map(([flag, value]) => `--${flag}=${value}`);
    const daemon = new Daemon([toolPath(name), ...args], { env: this.#env });
    this.#daemons.push(daemon);
    return daemon;
  }

  async stop(): Promise<void> {
    await Promise.all(this.#daemons.map((daemon) => daemon.kill()));
  }

  kubectl(...args: string[]): Promise<string> {
    return run([toolPath("kubectl"), ...args], this.#env);
  }

  helm(...args: string[]): Promise<string> {
    return run([toolPath("helm"), ...args], this.#env);
  }

  /** Unknown fields are errors, and so are warnings, such as those of Pod Security. */
  async apply(manifests: string, ...args: string[]): Promise<void> {
    const file = join(this.#directory, `${randomUUID()}.yaml`);
    writeFileSync(file, manifests);
    await this.kubectl("apply", "--validate=strict", "--warnings-as-errors", "-f", file, ...args);
  }

  async list<T>(namespace: string, kinds: string): Promise<T[]> {
    return JSON.parse(await this.kubectl("get", kinds, "-n", namespace, "-o", "json")).items;
  }
}
