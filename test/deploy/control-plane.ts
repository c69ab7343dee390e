/** A Kubernetes control plane with a DNS server, in one network namespace. */
import { randomUUID } from "node:crypto";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { Daemon } from "../harness/cluster/daemon.ts";
import type { NetHost } from "../harness/cluster/net-hosts.ts";
import { condaToolPath } from "../harness/interop.ts";
import { run } from "./containers.ts";

const START_TIMEOUT_MS = 180_000;

export class ControlPlane {
  readonly #host: NetHost;
  readonly #directory: string;
  readonly #env: NodeJS.ProcessEnv;
  readonly #daemons: Daemon[] = [];

  constructor(directory: string, host: NetHost) {
    this.#directory = directory;
    this.#host = host;
    this.#env = { HOME: directory, KUBECONFIG: join(directory, "kubeconfig"), NO_PROXY: "*" };
  }

  async start(serviceCidr: string): Promise<void> {
    const { address } = this.#host;
    const path = (name: string) => join(this.#directory, name);
    const ca = path("certificates/apiserver.crt");
    const token = randomUUID();
    const request =
      "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=api";
    await run([...request.split(" "), "-keyout", path("signing.key"), "-out", path("client.crt")]);
    writeFileSync(path("tokens.csv"), `${token},admin,1,system:masters\n`);
    const cluster = { server: `https://${address}:6443`, "certificate-authority": ca };
    const kubeconfig = {
      clusters: [{ name: "test", cluster }],
      users: [{ name: "test", user: { token } }],
      contexts: [{ name: "test", context: { cluster: "test", user: "test" } }],
      "current-context": "test",
    };
    writeFileSync(path("kubeconfig"), JSON.stringify(kubeconfig), { mode: 0o600 });
    this.#spawn("etcd", { "data-dir": path("etcd"), "unsafe-no-fsync": "true" });
    const server = this.#spawn("kube-apiserver", {
      "etcd-servers": "http://127.0.0.1:2379",
      "bind-address": address,
      "advertise-address": address,
      "service-cluster-ip-range": serviceCidr,
      "allow-privileged": "true",
      "kubelet-preferred-address-types": "InternalIP",
      "kubelet-client-certificate": path("client.crt"),
      "kubelet-client-key": path("signing.key"),
      "cert-dir": path("certificates"),
      "token-auth-file": path("tokens.csv"),
      "authorization-mode": "RBAC",
      "service-account-issuer": "test",
      "service-account-key-file": path("client.crt"),
      "service-account-signing-key-file": path("signing.key"),
    });
    const isReady = () => this.kubectl("get", "--raw=/readyz").catch(() => undefined);
    await server.until("it is ready", isReady, { intervalMs: 1_000, timeoutMs: START_TIMEOUT_MS });
    const common = { kubeconfig: path("kubeconfig"), "secure-port": 0, "leader-elect": "false" };
    this.#spawn("kube-controller-manager", { "root-ca-file": ca, ...common });
    this.#spawn("kube-scheduler", common);
    const plugin = `kubernetes cluster.local {\nkubeconfig ${path("kubeconfig")} test\n}`;
    writeFileSync(path("Corefile"), `. {\n${plugin}\n}\n`);
    this.#spawn("coredns", { conf: path("Corefile") });
  }

  #spawn(name: string, flags: Readonly<Record<string, string | number>>): Daemon {
    const args = Object.entries(flags).map(([flag, value]) => `--${flag}=${value}`);
    const daemon = new Daemon([condaToolPath(name), ...args], {
      env: this.#env,
      namespace: this.#host.namespace,
    });
    this.#daemons.push(daemon);
    return daemon;
  }

  async stop(): Promise<void> {
    await Promise.all(this.#daemons.map((daemon) => daemon.kill()));
  }

  kubectl(...args: string[]): Promise<string> {
    return run([condaToolPath("kubectl"), ...args], this.#env);
  }

  helm(...args: string[]): Promise<string> {
    return run([condaToolPath("helm"), ...args], this.#env);
  }

  /** Unknown fields are errors, and so are warnings, such as those of Pod Security. */
  async apply(manifests: string, ...args: string[]): Promise<void> {
    const file = join(this.#directory, `${randomUUID()}.yaml`);
    writeFileSync(file, manifests);
    await this.kubectl("apply", "--validate=strict", "--warnings-as-errors", "-f", file, ...args);
  }
}
