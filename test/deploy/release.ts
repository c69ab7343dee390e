/** A release of the chart named kelp, in a namespace of its own. */
import { mkdirSync } from "node:fs";
import { join } from "node:path";
import { waitFor } from "../harness/cluster/wait.ts";
import { fetchStatus } from "./checks.ts";
import type { Shell } from "./containers.ts";
import type { Kubernetes } from "./kubernetes.ts";

// biome-ignore lint/suspicious/noExplicitAny: the API server has validated these objects.
export type Json = any;

export class Release {
  readonly #kubernetes: Kubernetes;
  readonly #namespace: string;

  constructor(kubernetes: Kubernetes, namespace: string) {
    this.#kubernetes = kubernetes;
    this.#namespace = namespace;
  }

  async createNamespace(podSecurity = "restricted"): Promise<this> {
    const labels = {
      "pod-security.kubernetes.io/enforce": podSecurity,
      "pod-security.kubernetes.io/warn": podSecurity,
    };
    await this.apply({ kind: "Namespace", metadata: { name: this.#namespace, labels } });
    return this;
  }

  /** `values` are separated by white space. Those with quotes are JSON. */
  helm(action: string, values: string, ...options: string[]): Promise<string> {
    const flags = `image.repository=localhost/kelp ${values}`
      .trim()
      .split(/\s+/)
      .map((value) => `--set${value.includes('"') ? "-json" : ""}=${value}`);
    const { api, chart } = this.#kubernetes;
    return api.helm(action, "kelp", chart, "-n", this.#namespace, ...flags, ...options);
  }

  kubectl(line: string, ...args: string[]): Promise<string> {
    return this.#kubernetes.api.kubectl("-n", this.#namespace, ...line.split(" "), ...args);
  }

  apply(...objects: object[]): Promise<void> {
    const manifests = objects.map((object) => JSON.stringify({ apiVersion: "v1", ...object }));
    return this.#kubernetes.api.apply(manifests.join("\n"), "-n", this.#namespace);
  }

  async get(what: string): Promise<Json> {
    return JSON.parse(await this.kubectl(`get ${what} --output=json`));
  }

  shellOf(pod: string): Shell {
    return (script) => this.kubectl(`exec ${pod} -- sh -ec`, script);
  }

  /** Prepares a disk on each of the given Nodes, and returns the value that lists them. */
  createDisks(component: "monitor" | "osd", nodes: readonly number[]): string {
    const disks = nodes.map((index, ordinal) => {
      const { name: node, directory } = this.#kubernetes.optionsOf(index);
      const path = `/mnt/${this.#namespace}${ordinal}`;
      mkdirSync(join(directory, path, `kelp-${component}`), { recursive: true });
      return { node, path };
    });
    return `${component}.storage.disks=${JSON.stringify(disks)}`;
  }

  /** Like `waitFor`, but the error describes the pods. */
  async until<T>(description: string, probe: Parameters<typeof waitFor<T>>[1]): Promise<T> {
    try {
      return await waitFor(description, probe, { timeoutMs: 420_000, intervalMs: 2_000 });
    } catch (cause) {
      throw new Error(await this.describe(), { cause });
    }
  }

  /** Returns the pods' states, warnings and logs. */
  async describe(): Promise<string> {
    const logs = "logs -l app.kubernetes.io/name --all-containers --prefix --ignore-errors";
    const lines = ["get pods,pvc", "events --types=Warning", logs];
    return (await Promise.all(lines.map((line) => this.kubectl(line).catch(String)))).join("\n");
  }

  async listReadyPods(): Promise<string[]> {
    const isReady = ({ metadata, status }: Json) =>
      metadata.deletionTimestamp === undefined &&
      status.conditions?.some((each: Json) => each.type === "Ready" && each.status === "True");
    return (await this.get("pods")).items.filter(isReady).map((pod: Json) => pod.metadata.name);
  }

  /** Waits until exactly `count` pods are ready, and returns their names. */
  waitForPods(count: number): Promise<string[]> {
    return this.until(`${count} pods are ready`, async () => {
      const names = await this.listReadyPods();
      return names.length === count && names;
    });
  }

  waitForIp(pod: string): Promise<string> {
    const line = `get pod/${pod} --ignore-not-found --output=jsonpath={.status.podIP}`;
    return this.until(`${pod} has an address`, async () => (await this.kubectl(line)) || false);
  }

  async addressOf(service: string): Promise<string> {
    const { spec } = await this.get(`service/${service}`);
    return `${spec.clusterIP}:${spec.ports[0].port}`;
  }

  /** Returns the HTTP status that the kubelet would get now. */
  async probe(pod: string, kind: "liveness" | "readiness"): Promise<number | undefined> {
    const { spec, status } = await this.get(`pod/${pod}`);
    return fetchStatus(
      `http://${status.podIP}:9100${spec.containers[0][`${kind}Probe`].httpGet.path}`,
    );
  }
}
